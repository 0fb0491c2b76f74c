package groupcoordinator

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/groupcoordinator/assignor"
	"oncelog/groupcoordinator/streamstopology"
	"oncelog/internal/flex"
	"oncelog/internal/testenv"
)

// kafkaStreamsLog returns a harness with a partition that Kafka 4.4 wrote while it served the
// differential scripts for streams groups.
func kafkaStreamsLog(t *testing.T) *harness {
	h := newHarness(t)
	h.m = h.machine()
	loadSegment(t, h, "testdata/streams.segment")
	return h
}

func TestStreamsRecordsHaveKafkasBytes(t *testing.T) {
	seen := map[int16]bool{}
	for _, l := range kafkaStreamsLog(t).log {
		key := flex.Reader{Src: l.record.Key}
		keyType := key.Int16()
		id := key.KeyString()
		member := key.KeyString()
		if modernKeys[keyType].kind != kindStreams || l.record.Value == nil {
			continue
		}
		var again coordinator.KeyValue
		g := decodeStreamsRecord(keyType, id, member, l.record.Value[2:])
		switch keyType {
		case streamsTypes.epoch:
			again = g.epochRecord(g.epoch, g.hash, g.basis)
		case streamsTypes.member:
			again = g.memberRecord(member, g.members[member].instanceID, g.members[member].details)
		case streamsTypes.targetEpoch:
			again = g.targetEpochRecord(g.targetEpoch, g.targetTime)
		case streamsTypes.target:
			again = g.targetRecord(member, g.targets[member])
		case streamsTypes.current:
			again = g.progressRecord(member, g.members[member].progress)
		default:
			again = g.topologyRecord(&g.topology.Definition)
		}
		if !bytes.Equal(again.Key, l.record.Key) || !bytes.Equal(again.Value, l.record.Value) {
			t.Errorf("offset %d: got %x, want %x", l.offset, again.Value, l.record.Value)
		}
		seen[keyType] = true
	}
	if len(seen) != 6 {
		t.Errorf("the log has only the types %v", seen)
	}
}

// TestCompactionKeepsStreamsGroups drops random records that a later one supersedes.
func TestCompactionKeepsStreamsGroups(t *testing.T) {
	h := kafkaStreamsLog(t)
	last := map[string]int64{}
	for _, l := range h.log {
		last[string(l.record.Key)] = l.offset
	}
	rng := rand.New(rand.NewPCG(1, 1))
	for range 100 {
		m := h.machine()
		for _, l := range h.log {
			if l.record.Value != nil && last[string(l.record.Key)] > l.offset && rng.IntN(2) == 0 {
				continue
			}
			if err := m.Replay(l.offset, l.record); err != nil {
				t.Fatal(err)
			}
		}
		if got, want := h.hardState(m), h.hardState(h.m); got != want {
			t.Fatalf("got\n%s\nwant\n%s", got, want)
		}
	}
}

// FuzzStreamsRecord replaces one record of a group, which must then serve requests.
func FuzzStreamsRecord(f *testing.F) {
	start := func(tb testing.TB) *harness {
		h := newHarness(tb)
		h.command("topics", args{"t": "2", "r": "2", "c": "2"})
		h.command("group-config", args{"streams.initial.rebalance.delay.ms": "0"})
		h.command("streams", args{"topology": "count", "host": "h", "tags": "zone"})
		return h
	}
	seeds := start(f).log
	for i, l := range seeds {
		f.Add(uint8(i), l.record.Value)
	}
	f.Fuzz(func(t *testing.T, i uint8, value []byte) {
		h := start(t)
		r := coordinator.Record{Key: seeds[int(i)%len(seeds)].record.Key, Value: value}
		if len(value) == 0 {
			r.Value = nil
		}
		if h.m.Replay(h.end, r) != nil {
			return
		}
		h.log = append(h.log, logEntry{h.end, r})
		h.m.describeStreams(coordinator.Token{}, "g")
		h.command("streams", args{"epoch": "2", "endpoints": "9"})
		h.command("streams", args{"topology": "count"})
		h.advance(time.Minute)
	})
}

// streamsClient is a member that follows the protocol.
type streamsClient struct {
	id, process string
	epoch       int32
	runs        taskSet
}

// beat sends a heartbeat. The client adopts the response unless it is lost.
func (c *streamsClient) beat(h *harness, lost bool) {
	r := parseStreamsHeartbeat(args{
		"member": c.id, "process": c.process, "epoch": strconv.Itoa(int(c.epoch)),
		"topology": "count", "rebalance": "60000",
	})
	r.ActiveTasks = c.runs.list(activeRole)
	r.StandbyTasks = c.runs.list(standbyRole)
	r.WarmupTasks = []kmsg.TaskIDs{}
	out := h.m.heartbeatStreams(h.now, coordinator.Token{}, Client{}, r)
	for ; ; out = out.Next[0](h.now) {
		for _, kv := range out.Batch.Records {
			record := coordinator.Record{Key: kv.Key, Value: kv.Value}
			if err := h.m.Replay(h.end, record); err != nil {
				h.tb.Fatal(err)
			}
			h.log = append(h.log, logEntry{h.end, record})
			h.end++
		}
		if len(out.Next) == 0 {
			break
		}
	}
	result, ok := out.Replies[0].Value.(StreamsHeartbeatResult)
	switch {
	case lost:
	case !ok:
		*c = streamsClient{id: c.id, process: c.process}
	case result.Response.ActiveTasks == nil:
		c.epoch = result.Response.MemberEpoch
	default:
		c.epoch = result.Response.MemberEpoch
		c.runs = taskSet{}
		for i, list := range [][]kmsg.TaskIDs{
			result.Response.ActiveTasks, result.Response.StandbyTasks,
		} {
			for _, t := range list {
				c.runs.addAll(assignor.Tasks{t.SubtopologyID: t.Partitions}, taskRoles[i])
			}
		}
	}
}

// settle sends heartbeats until the group is stable, and checks that the clients run its target.
func settle(h *harness, clients []*streamsClient) {
	for range 5 {
		h.now = h.now.Add(time.Second)
		for _, c := range clients {
			c.beat(h, false)
		}
	}
	g, _ := findModern[*streamsGroup](h.m.groups, "g")
	if tasks := 2 * int(h.view.topics["t"].Partitions); g.stateName() != "Stable" ||
		len(g.running) != tasks {
		h.tb.Fatalf("%d of %d tasks run:\n%s", len(g.running), tasks, formatStreamsGroup(g))
	}
	for _, c := range clients {
		if !c.runs.sameRoles(g.targets[c.id]) {
			h.tb.Fatalf("%s runs %v, but its target is %v", c.id, c.runs, g.targets[c.id])
		}
	}
}

// TestNoTaskRunsTwice lets members join, leave and lose responses while the coordinator restarts.
// No task may be active in two members, or present twice in a process.
func TestNoTaskRunsTwice(t *testing.T) {
	for seed := range testenv.Size[uint64](8, 30) {
		rng := rand.New(rand.NewPCG(seed, 0))
		h := newHarness(t)
		h.command("topics", args{"t": "4", "r": "4", "c": "4"})
		var clients []*streamsClient
		for i := range 6 {
			clients = append(clients, &streamsClient{id: fmt.Sprint(i), process: fmt.Sprint(i % 3)})
		}
		for step := range 200 {
			c := clients[rng.IntN(len(clients))]
			n := rng.IntN(100)
			switch {
			case step == 0 || n < 3:
				h.command("group-config", args{
					"streams.initial.rebalance.delay.ms": "0",
					"streams.num.standby.replicas":       fmt.Sprint(rng.IntN(3)),
				})
			case n < 5:
				h.restart()
			case n < 12:
				h.command("streams", args{"member": c.id, "epoch": "-1"})
				*c = streamsClient{id: c.id, process: c.process}
			default:
				c.beat(h, n < 25)
				h.advance(100 * time.Millisecond)
			}
			for i, a := range clients {
				for _, b := range clients[:i] {
					for task, held := range a.runs {
						if other := b.runs[task].role; held.role&other == activeRole ||
							other != 0 && a.process == b.process {
							t.Fatalf("seed %d: %s and %s have %v", seed, a.id, b.id, task)
						}
					}
				}
			}
		}
		settle(h, clients)
		h.check()
	}
}

func BenchmarkStreamsRebalanceOf1000(b *testing.B) {
	for b.Loop() {
		h := newHarness(b)
		h.command("topics", args{"t": "1000", "r": "1000", "c": "1000"})
		h.command("group-config", args{
			"streams.initial.rebalance.delay.ms": "0", "streams.num.standby.replicas": "1",
		})
		var clients []*streamsClient
		for i := range 1000 {
			clients = append(clients, &streamsClient{id: fmt.Sprint(i), process: fmt.Sprint(i / 4)})
		}
		settle(h, clients)
	}
}

// TestWarmupTasksChangeRoles covers targets that only other assignors produce.
func TestWarmupTasksChangeRoles(t *testing.T) {
	const (
		active  = activeRole
		standby = standbyRole
		warmup  = warmupRole
	)
	set := func(roles ...taskRole) taskSet {
		s := taskSet{}
		for p, role := range roles {
			s[taskOf("0", int32(p))] = taskClaim{role: role}
		}
		return s
	}
	g := newStreamsGroup(&New(0, 0, Options{}).groupTable, "g")
	mem := &streamsMember{id: "a", progress: progress[streamsTasks]{state: streamsStable}}
	mem.current.assigned = set(standby, warmup, warmup, active)
	g.targets["a"] = set(warmup, standby, active, warmup)
	var steps []string
	for _, owned := range []ownedTasks{{}, {{}, {}, {}}} {
		g.index(mem, 1)
		next, _ := g.reconcile(mem, &owned)
		g.index(mem, -1)
		mem.progress = next
		steps = append(steps, formatStreamsProgress(mem))
	}
	if want := []string{
		"epoch 0 after 0 state 2 {standby 0:1 warmup 0:02} revoking {0:3}",
		"epoch 1 after 0 state 1 {0:2 standby 0:1 warmup 0:03} since [1]",
	}; !slices.Equal(steps, want) {
		t.Errorf("got %q", steps)
	}
}

// TestStreamsIDsAreLimited sends each id at its limit and one byte longer.
func TestStreamsIDsAreLimited(t *testing.T) {
	for _, extra := range []int{0, 1} {
		id := strings.Repeat("x", streamstopology.MaxIDBytes+extra)
		named := parseStreamsHeartbeat(args{})
		named.Topology.Subtopologies = []streamstopology.Subtopology{
			{SubtopologyID: id, SourceTopics: []string{"t"}},
		}
		for field, r := range map[string]*kmsg.StreamsGroupHeartbeatRequest{
			"topology": named,
			"task":     parseStreamsHeartbeat(args{"epoch": "2", "active": id + ":0"}),
		} {
			if err := CheckStreamsHeartbeat(r); (err != nil) != (extra > 0) {
				t.Errorf("an id of %d bytes in the %s: %v", len(id), field, err)
			}
		}
	}
}
