package txncoordinator

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/coordinator"
	"oncelog/protocol"
)

// TestScripts runs the scripts in testdata/script, which list requests with their expected replies
// and records.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/script", func(t *testing.T, path string) {
		// datadriven logs every ten seconds while a command runs, and scripts advance the fake
		// clock by days. So it reads and checks the script outside the bubble.
		var commands []datadriven.TestData
		datadriven.RunTest(t, path, func(_ *testing.T, d *datadriven.TestData) string {
			commands = append(commands, *d)
			return d.Expected
		})
		outputs := map[string]string{} // by position in the script
		synctest.Test(t, func(t *testing.T) {
			h := newHarness(t)
			defer func() { h.host.Close() }()
			for _, d := range commands {
				outputs[d.Pos] = h.run(t, &d)
			}
		})
		datadriven.RunTest(t, path, func(_ *testing.T, d *datadriven.TestData) string {
			return outputs[d.Pos]
		})
	})
}

// run runs one command, checks the machine, and returns the command's output.
func (h *harness) run(t *testing.T, d *datadriven.TestData) string {
	out := h.command(t, d)
	synctest.Wait()
	h.checkFold()
	out += h.newEvents()
	if out == "" || d.HasArg("quiet") {
		return "ok\n"
	}
	return out
}

func (h *harness) command(t *testing.T, d *datadriven.TestData) string {
	switch d.Cmd {
	case "init", "add", "end", "verify", "describe", "list", "hold-commits", "release-commits":
		return h.request(t, d)
	case "mark":
		return h.mark(t, d)
	case "unacked":
		return h.unackedText()
	case "advance":
		by, err := time.ParseDuration(d.CmdArgs[0].Key)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(by)
	case "restart":
		h.restart()
	case "seed":
		a := parseArguments(t, d)
		h.seed(a.id, a.producer, a.timeout)
	case "hold":
		h.log.Hold()
	case "commit":
		h.log.Commit()
	case "fail":
		h.log.Fail(kerr.NotEnoughReplicas)
	case "fail-after-one":
		h.failNext = true
	case "stop-failing":
		h.log.Fail(nil)
	case "set":
		h.set(t, d)
	default:
		t.Fatalf("unknown command %q", d.Cmd)
	}
	return ""
}

func (h *harness) set(t *testing.T, d *datadriven.TestData) {
	for _, a := range d.CmdArgs {
		switch a.Key {
		case "level":
			level, _ := strconv.ParseInt(a.Vals[0], 10, 16)
			h.settings.TransactionVersion = int16(level)
		case "provisional":
			h.provisional = a.Vals[0] == "yes"
		case "ids":
			h.noIDs = a.Vals[0] == "no"
		default:
			t.Fatalf("unknown setting %q", a.Key)
		}
	}
}

// seed appends an Empty record for id and restarts the coordinator.
func (h *harness) seed(id string, p Producer, timeoutMillis int32) {
	now := time.Now().UnixMilli()
	m := metadata{
		producerID: p.ID, previousProducerID: p.ID, nextProducerID: noProducerID,
		epoch: p.Epoch, lastEpoch: noEpoch, timeoutMillis: timeoutMillis, updateMillis: now,
		startMillis: -1,
	}
	spec := protocol.BatchSpec{
		BaseTimestamp: now, MaxTimestamp: now, ProducerID: -1, ProducerEpoch: -1,
	}
	b, err := protocol.AppendBatch(nil, spec,
		[]protocol.Record{{Key: encodeKey(id), Value: encodeValue(&m, 1)}})
	if err != nil {
		h.t.Fatal(err)
	}
	h.log.Put(b)
	h.restart()
}

// arguments holds the parsed arguments of a script command.
type arguments struct {
	id         string
	producer   Producer
	partitions Partitions
	version    int16
	wait       time.Duration
	timeout    int32
	commit     bool
}

func parseArguments(t *testing.T, d *datadriven.TestData) arguments {
	a := arguments{producer: NoProducer, timeout: 60000, commit: d.HasArg("commit")}
	if d.HasArg("v2") {
		a.version = 2
	}
	for i, arg := range d.CmdArgs {
		switch {
		case i == 0:
			a.id = arg.Key
		case strings.Contains(arg.Key, "/"):
			id, epoch, _ := strings.Cut(arg.Key, "/")
			a.producer.ID, _ = strconv.ParseInt(id, 10, 64)
			e, _ := strconv.ParseInt(epoch, 10, 16)
			a.producer.Epoch = int16(e)
		case strings.Contains(arg.Key, "-"):
			a.partitions = a.partitions.with(parsePartition(arg.Key))
		case arg.Key == "wait":
			wait, err := time.ParseDuration(arg.Vals[0])
			if err != nil {
				t.Fatal(err)
			}
			a.wait = wait
		case arg.Key == "timeout":
			timeout, _ := strconv.ParseInt(arg.Vals[0], 10, 32)
			a.timeout = int32(timeout)
		}
	}
	return a
}

func parsePartition(s string) (string, int32) {
	i := strings.LastIndexByte(s, '-')
	p, _ := strconv.ParseInt(s[i+1:], 10, 32)
	return s[:i], int32(p)
}

func (h *harness) request(t *testing.T, d *datadriven.TestData) string {
	a := parseArguments(t, d)
	return h.do(func(m *Machine, now time.Time, to coordinator.Token) coordinator.Output {
		switch d.Cmd {
		case "init":
			return m.InitProducerID(now, to, InitProducerID{a.id, a.timeout, a.producer, a.wait})
		case "add":
			return m.AddPartitions(now, to, AddPartitions{
				a.id, a.producer, a.partitions, a.version, a.wait, d.HasArg("provisional"), 0,
			})
		case "verify":
			return m.Verify(now, to, Verify{a.id, a.producer, a.partitions})
		case "end":
			return m.EndTxn(now, to, EndTxn{
				TransactionalID: a.id, Producer: a.producer, Commit: a.commit,
				ClientVersion: a.version, Wait: a.wait,
			})
		case "describe":
			return m.Describe(now, to, a.id)
		case "hold-commits":
			return m.HoldCommits(now, to, a.wait)
		case "release-commits":
			return m.ReleaseCommits(now, to)
		}
		return m.List(now, to, Filter{LongerThan: -1})
	})
}

// mark acknowledges an id's markers for the listed partitions, or for all if none is listed.
func (h *harness) mark(t *testing.T, d *datadriven.TestData) string {
	a := parseArguments(t, d)
	for i, m := range h.unacked {
		if m.TransactionalID != a.id {
			continue
		}
		if a.partitions == nil {
			a.partitions = m.Partitions
		}
		rest := *m
		rest.Partitions = m.Partitions.minus(a.partitions)
		if len(rest.Partitions) > 0 {
			h.unacked[i] = &rest
		} else {
			h.unacked = slices.Delete(h.unacked, i, i+1)
		}
		h.shard().Tell(func(machine *Machine, now time.Time) coordinator.Output {
			if d.HasArg("overtaken") {
				return machine.overtaken(now, m)
			}
			if d.HasArg("outdated") {
				return machine.outdated(now, m, a.partitions)
			}
			return machine.Marked(now, m, a.partitions)
		})
		return ""
	}
	return "no markers are owed\n"
}
