package sharepartition

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"oncelog/sharecoordinator"
)

var stateNames = []string{"available", "acquired", "acknowledged", "archiving", "archived"}
var ackNames = []string{"gap", "accept", "release", "reject", "renew"}

var epoch = time.Unix(0, 0)

// A bench drives a machine as a Partition does, over a log that consists of offset ranges.
type bench struct {
	*machine
	limits Limits
	log    []logBatch
	now    time.Time
}

func newBench() *bench {
	b := &bench{now: epoch, limits: Limits{
		LockDuration: 30 * time.Second, DeliveryLimit: 5, MaxLocks: 2000, Renewable: true,
	}}
	b.machine = newMachine(0, nil, &b.limits)
	return b
}

// fetch acquires from at most maxBatches batches of the log.
func (b *bench) fetch(member string, d Demand, maxBatches int) []Acquired {
	for {
		from, ok := b.next(&b.limits)
		i := slices.IndexFunc(b.log, func(l logBatch) bool { return l.last >= from })
		if !ok || i < 0 {
			return nil
		}
		horizon := b.horizon(max(from, b.log[i].first), d, &b.limits)
		n := 1
		for n < maxBatches && i+n < len(b.log) && b.log[i+n-1].last < horizon {
			n++
		}
		got := b.acquire(member, d, b.log[i:i+n], &b.limits, b.now)
		if next, _ := b.next(&b.limits); got != nil || next <= from {
			return got
		}
	}
}

// TestScripts runs the scripts in testdata. Each command prints its result and the machine.
//
//	reset [limit=N] [locks=N] [queue] [norenew] [start=N]   input: "RANGE STATE COUNT" lines
//	log RANGE...                 replaces the log; a range that ends in ! is aborted
//	fetch MEMBER [max=N] [batch=N] [exact]
//	ack MEMBER RANGE:TYPE[+TYPE...]...
//	begin, end [fail], write     a write's halves, and both
//	wait SECONDS, abandon MEMBER, logstart OFFSET, archive, counts LOGEND
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		b := newBench()
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			result := b.run(t, d)
			if d.Cmd == "log" {
				return ""
			}
			return result + b.describe()
		})
	})
}

func number(text string) int64 {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		panic(err)
	}
	return n
}

func offsets(text string) (first, last int64) {
	from, to, ok := strings.Cut(text, "-")
	if !ok {
		to = from
	}
	return number(from), number(to)
}

func (b *bench) run(t *testing.T, d *datadriven.TestData) (out string) {
	arg := func(name string, value int64) int64 {
		d.MaybeScanArgs(t, name, &value)
		return value
	}
	switch d.Cmd {
	case "reset":
		*b = *newBench()
		b.limits.DeliveryLimit = int16(arg("limit", 5))
		b.limits.MaxLocks = arg("locks", 2000)
		b.limits.DeadLetters = d.HasArg("queue")
		b.limits.Renewable = !d.HasArg("norenew")
		var stored []sharecoordinator.StateBatch
		for f := range slices.Chunk(strings.Fields(d.Input), 3) {
			first, last := offsets(f[0])
			stored = append(stored, sharecoordinator.StateBatch{First: first, Last: last,
				State: int8(slices.Index(stateNames, f[1])), Count: int16(number(f[2]))})
		}
		b.machine = newMachine(arg("start", 0), stored, &b.limits)
	case "log":
		b.log = nil
		for _, a := range d.CmdArgs {
			text, aborted := strings.CutSuffix(a.Key, "!")
			first, last := offsets(text)
			b.log = append(b.log, logBatch{first: first, last: last, aborted: aborted})
		}
	case "fetch":
		demand := Demand{arg("max", 500), arg("batch", 500), d.HasArg("exact")}
		return fmt.Sprintln("got", b.fetch(d.CmdArgs[0].Key, demand, len(b.log)))
	case "ack":
		return b.runAck(d.CmdArgs[0].Key, d.CmdArgs[1:])
	case "begin", "write":
		if len(b.changes) == 0 {
			return "nothing to write\n"
		}
		w := b.beginWrite()
		if d.Cmd == "write" {
			b.endWrite(nil)
		}
		return fmt.Sprintln("write start", w.StartOffset, "complete", w.CompleteCount, w.Batches)
	case "end":
		b.endWrite(map[bool]error{true: errors.New("failed")}[d.HasArg("fail")])
	case "wait":
		b.now = b.now.Add(time.Duration(number(d.CmdArgs[0].Key)) * time.Second)
		return fmt.Sprintln("expired", b.expire(&b.limits, b.now))
	case "abandon":
		b.abandon(func(m string) bool { return m == d.CmdArgs[0].Key }, &b.limits, b.now)
	case "logstart":
		b.moveStart(number(d.CmdArgs[0].Key))
	case "archive":
		dead := b.dead()
		b.archive(dead)
		return fmt.Sprintf("dead %+v\n", dead)
	case "counts":
		return fmt.Sprintf("%+v\n", b.counts(number(d.CmdArgs[0].Key)))
	default:
		t.Fatalf("unknown command %s", d.Cmd)
	}
	return ""
}

func (b *bench) runAck(member string, args []datadriven.CmdArg) string {
	var acks []Acknowledgement
	for _, arg := range args {
		text, types, _ := strings.Cut(arg.Key, ":")
		var a Acknowledgement
		a.First, a.Last = offsets(text)
		for name := range strings.FieldsFuncSeq(types, func(r rune) bool { return r == '+' }) {
			a.Types = append(a.Types, int8(slices.Index(ackNames, name)))
		}
		acks = append(acks, a)
	}
	if !WellFormed(acks, true) {
		return "malformed\n"
	}
	if _, err := b.acknowledge(member, acks, &b.limits, b.now); err != nil {
		return fmt.Sprintf("%s: %v\n", codeOf(err).Message, err)
	}
	return ""
}

func (b *bench) describe() string {
	out := fmt.Sprintf("[%d, %d)", b.start, b.end)
	if at := b.nextDeadline(); !at.IsZero() {
		out += fmt.Sprint(" timer ", at.Sub(epoch))
	}
	for _, s := range b.spans {
		out += fmt.Sprintf("\n  %d-%d %s x%d", s.first, s.last, stateNames[s.state], s.count)
		if s.state == acquired {
			out += fmt.Sprintf(" by %s until %v", s.owner, s.deadline.Sub(epoch))
		}
		if s.write != 0 {
			out += " -> " + stateNames[s.next]
		}
	}
	return out
}
