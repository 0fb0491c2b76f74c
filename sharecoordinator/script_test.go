package sharecoordinator

import (
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"oncelog/coordinator"
)

// harness replaces the shard. It commits at once, and keeps a transcript of records and replies.
type harness struct {
	t       *testing.T
	m       *Machine
	now     time.Time
	topics  map[[16]byte]int32
	log     []coordinator.Record
	start   int // of the log, after pruning
	failing bool
	out     strings.Builder
}

func newHarness(t *testing.T) *harness {
	h := &harness{t: t, now: time.UnixMilli(0), topics: map[[16]byte]int32{{'t'}: 2, {'u'}: 1}}
	h.m = h.load()
	return h
}

func (h *harness) load() *Machine {
	m := New(Options{
		UpdatesPerSnapshot: 3, ColdInterval: time.Minute, PruneInterval: time.Minute,
		Partitions: func(id [16]byte) int32 { return h.topics[id] },
	})
	for offset := h.start; offset < len(h.log); offset++ {
		if err := m.Replay(int64(offset), h.log[offset]); err != nil {
			h.t.Fatal(err)
		}
	}
	return m
}

// apply processes out as a shard would. It checks that the pruned log still yields the state.
func (h *harness) apply(out coordinator.Output) {
	if !out.Batch.Empty() && h.failing {
		h.failing = false
		h.out.WriteString("append fails\n")
		return
	}
	for _, kv := range out.Batch.Records {
		r := coordinator.Record{Key: kv.Key, Value: kv.Value}
		if err := h.m.Replay(int64(len(h.log)), r); err != nil {
			h.t.Fatal(err)
		}
		fmt.Fprintf(&h.out, "%d: %s\n", len(h.log), formatRecord(r))
		h.log = append(h.log, r)
	}
	for _, r := range out.Replies {
		switch s, isState := r.Value.(State); {
		case r.Err != nil:
			fmt.Fprintln(&h.out, "<-", r.Err)
		case isState:
			fmt.Fprintf(&h.out, "<- state=%d %s\n", s.StateEpoch, formatState(s))
		default:
			h.out.WriteString("<- ok\n")
		}
	}
	for _, e := range out.Effects {
		h.start = int(e.(Prune).Offset)
		fmt.Fprintln(&h.out, "prune below", h.start)
	}
	for _, next := range out.Next {
		h.apply(next(h.now))
	}
	if got, want := durable(h.m), durable(h.load()); !reflect.DeepEqual(got, want) {
		h.t.Fatalf("the state is not the fold of the log:\n%v\nbut\n%v", got, want)
	}
}

func durable(m *Machine) map[Key]string {
	all := map[Key]string{}
	for k, e := range m.entries {
		all[k] = fmt.Sprint(e.value, e.offset, e.updates)
	}
	return all
}

func formatState(s State) string {
	text := fmt.Sprintf("leader=%d start=%d done=%d", s.LeaderEpoch, s.StartOffset, s.CompleteCount)
	for _, b := range s.Batches {
		text += fmt.Sprintf(" %d-%d:%d:%d", b.First, b.Last, b.State, b.Count)
	}
	return text
}

func formatRecord(r coordinator.Record) string {
	kind, k, _ := decodeKey(r.Key)
	name := fmt.Sprintf("%s %c/%d", k.Group, k.TopicID[0], k.Partition)
	v, _ := decodeValue(kind, r.Value)
	switch {
	case r.Value == nil:
		return name + " tombstone"
	case kind == updateType:
		return fmt.Sprintf("%s update %d %s", name, v.snapshotEpoch, formatState(v.State))
	default:
		return fmt.Sprintf("%s snapshot %d times=%d,%d state=%d %s",
			name, v.snapshotEpoch, v.created, v.written, v.StateEpoch, formatState(v.State))
	}
}

// TestScripts runs testdata/scripts. A request has the optional arguments topic, p, state, leader,
// start and done, and batches as first-last:state:count. Topic t has two partitions and u has one.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/scripts", func(t *testing.T, path string) {
		h := newHarness(t)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			h.t = t
			defer h.out.Reset()
			for line := range strings.Lines(d.Input) {
				h.command(strings.Fields(line))
			}
			return h.out.String()
		})
	})
}

func (h *harness) command(words []string) {
	ops := map[string]Op{
		"initialize": OpInitialize, "read": OpRead, "write": OpWrite,
		"delete": OpDelete, "summary": OpSummary,
	}
	switch op, isRequest := ops[words[0]]; {
	case isRequest:
		h.apply(h.m.Do(h.now, coordinator.NewToken(), parseRequest(op, words[1:])))
	case words[0] == "advance":
		d, _ := time.ParseDuration(words[1])
		until := h.now.Add(d)
		for due := h.m.Deadline(); !due.IsZero() && !due.After(until); due = h.m.Deadline() {
			h.now = due
			h.apply(h.m.Tick(due))
		}
		h.now = until
		if h.m.Deadline().IsZero() {
			h.out.WriteString("idle\n")
		}
	case words[0] == "restart":
		h.m = h.load()
		h.apply(h.m.Recover(h.now))
	case words[0] == "fail-next":
		h.failing = true
	case words[0] == "delete-topic":
		delete(h.topics, [16]byte{words[1][0]})
	case words[0] == "forget":
		h.apply(h.m.ForgetDeletedTopics())
	default:
		h.t.Fatalf("unknown command %q", words[0])
	}
}

func parseRequest(op Op, args []string) *Request {
	r := &Request{Op: op, Key: Key{Group: "g", TopicID: [16]byte{'t'}}}
	for _, arg := range args {
		name, text, _ := strings.Cut(arg, "=")
		n, _ := strconv.ParseInt(text, 10, 64)
		switch name {
		case "topic":
			r.TopicID[0] = text[0]
		case "p":
			r.Partition = int32(n)
		case "state":
			r.StateEpoch = int32(n)
		case "leader":
			r.LeaderEpoch = int32(n)
		case "start":
			r.StartOffset = n
		case "done":
			r.CompleteCount = int32(n)
		default:
			var b StateBatch
			_, err := fmt.Sscanf(arg, "%d-%d:%d:%d", &b.First, &b.Last, &b.State, &b.Count)
			if err != nil {
				panic(err)
			}
			r.Batches = append(r.Batches, b)
		}
	}
	return r
}
