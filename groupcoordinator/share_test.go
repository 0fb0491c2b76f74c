package groupcoordinator

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
	"oncelog/groupcoordinator/assignor"
	"oncelog/internal/flex"
	"oncelog/sharecoordinator"
)

// fakePersister notes its calls, and fails those for some partitions.
type fakePersister struct {
	mu      sync.Mutex
	calls   []string
	failing []string // as topic/partition
}

func (p *fakePersister) Initialize(
	_ context.Context, k sharecoordinator.Key, epoch int32, start int64,
) error {
	return p.call(k, "initialize", fmt.Sprintf(" epoch=%d start=%d", epoch, start))
}

func (p *fakePersister) Delete(_ context.Context, k sharecoordinator.Key) error {
	return p.call(k, "delete", "")
}

func (p *fakePersister) call(k sharecoordinator.Key, op, args string) (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	name := fmt.Sprintf("%c/%d", k.TopicID[15], k.Partition)
	if slices.Contains(p.failing, name) {
		args += " fails"
		err = kerr.CoordinatorNotAvailable
	}
	p.calls = append(p.calls, "persister: "+op+" "+name+args+"\n")
	return err
}

func init() {
	share := func(name string, op func(*harness, coordinator.Token, args) coordinator.Output) {
		commands[name] = func(h *harness, a args) {
			to := h.token(a.text("member", name))
			h.apply(op(h, to, a), to)
		}
	}
	share("share-beat", func(h *harness, to coordinator.Token, a args) coordinator.Output {
		r := &kmsg.ShareGroupHeartbeatRequest{
			GroupID: a.text("g", "g"), MemberID: a["member"], RackID: a.pointer("rack"),
			MemberEpoch: int32(a.number("epoch", 0)),
		}
		if a.pointer("topics") != nil {
			r.SubscribedTopicNames = append([]string{}, a.list("topics")...)
		}
		if invalid := CheckShareGroupHeartbeat(r); invalid != nil {
			return to.Reply(invalid)
		}
		c := Client{a.text("client", "c"), "/h"}
		return h.m.shareGroupHeartbeat(h.now, to, c, r)
	})
	share("share-describe", func(h *harness, to coordinator.Token, a args) coordinator.Output {
		return h.m.shareGroupDescribe(to, a.text("g", "g"))
	})
	share("share-topics", func(h *harness, to coordinator.Token, a args) coordinator.Output {
		return h.m.shareOffsetTopics(to, a.text("g", "g"))
	})
	share("share-alter", func(h *harness, to coordinator.Token, a args) coordinator.Output {
		r := &kmsg.AlterShareGroupOffsetsRequest{GroupID: a.text("g", "g")}
		for _, o := range a.offsets() {
			r.Topics = append(r.Topics, kmsg.AlterShareGroupOffsetsRequestTopic{
				Topic: o.topic, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{
					{Partition: o.partition, StartOffset: o.offset},
				},
			})
		}
		return h.m.alterShareGroupOffsets(h.now, to, r)
	})
	share("share-delete", func(h *harness, to coordinator.Token, a args) coordinator.Output {
		r := &kmsg.DeleteShareGroupOffsetsRequest{GroupID: a.text("g", "g")}
		for _, name := range a.list("topics") {
			r.Topics = append(r.Topics, kmsg.DeleteShareGroupOffsetsRequestTopic{Topic: name})
		}
		return h.m.deleteShareGroupOffsets(h.now, to, r)
	})
	// persist is like effects, but shows the persister's calls. Those in fail=t/0,... fail.
	commands["persist"] = func(h *harness, a args) {
		effects := h.effects
		h.effects = nil
		h.persister.failing = a.list("fail")
		for _, e := range effects {
			op := e.(task)(context.Background())
			h.printf("%s", strings.Join(slices.Sorted(slices.Values(h.persister.calls)), ""))
			h.persister.calls = nil
			h.apply(op(h.m, h.now), coordinator.Token{})
		}
	}
	recordFormats[kindShare] = formatShareRecord
	groupFormats[kindShare] = func(g modernGroup) string {
		return formatShareGroup(g.(*shareGroup))
	}
	replyFormats = append(replyFormats, formatShareReply)
}

func formatShared(a assignor.Assignment) (text string) {
	for _, id := range sortedTopicIDs(a) {
		text += fmt.Sprintf("%c%v", id[15], a[id])
	}
	return "{" + text + "}"
}

func (t shareTopics) String() (text string) {
	for i, set := range t.sets() {
		text += [...]string{"initializing={", "} initialized={", "} deleting={"}[i]
		for _, id := range sortedTopicIDs(set) {
			text += fmt.Sprintf("%s%v", set[id].name, set[id].partitions)
		}
	}
	return text + "}"
}

func (d shareDetails) String() string {
	return fmt.Sprintf("rack=%s client=%s topics=%v", stringOrEmpty(d.rack), d.client.ID, d.topics)
}

func formatShareRecord(keyType int16, name string, value []byte) string {
	g := newShareGroup(&New(0, 0, Options{}).groupTable, "")
	g.replay(keyType, name, &flex.Reader{Src: value})
	mem := g.members[name]
	switch keyType {
	case shareTypes.member:
		return mem.details.String()
	case shareTypes.epoch:
		return fmt.Sprintf("epoch=%d hash=%04x", g.epoch, uint16(g.hash))
	case shareTypes.targetEpoch:
		return fmt.Sprintf("target epoch=%d time=%d", g.targetEpoch, g.targetTime%1e8)
	case shareTypes.target:
		return "target " + formatShared(g.targets[name])
	case shareTypes.current:
		return fmt.Sprintf("epoch=%d previous=%d %s",
			mem.epoch, mem.previousEpoch, formatShared(mem.current))
	}
	return g.topics.String()
}

func formatShareGroup(g *shareGroup) string {
	text := fmt.Sprintf("  epoch=%d target=%d subscribers=%v %v\n",
		g.epoch, g.targetEpoch, g.subscribers, g.topics)
	for _, mem := range g.sortedMembers() {
		text += fmt.Sprintf("  %s %v epoch=%d %s target=%s\n", mem.id, mem.details, mem.epoch,
			formatShared(mem.current), formatShared(g.targets[mem.id]))
	}
	return text
}

func formatShareError(code int16, message *string) string {
	if code == 0 {
		return "ok"
	}
	return kerr.TypedErrorForCode(code).Message + " " + strconv.Quote(stringOrEmpty(message))
}

func formatShareReply(reply any) (text string) {
	switch r := reply.(type) {
	case *kmsg.ShareGroupHeartbeatResponse:
		if r.ErrorCode != 0 {
			return formatShareError(r.ErrorCode, r.ErrorMessage)
		}
		text = fmt.Sprintf("epoch=%d interval=%d", r.MemberEpoch, r.HeartbeatIntervalMillis)
		if r.Assignment != nil {
			a := assignor.Assignment{}
			for _, t := range r.Assignment.TopicPartitions {
				a[t.TopicID] = t.Partitions
			}
			text += " " + formatShared(a)
		}
	case *kmsg.ShareGroupDescribeResponseGroup:
		text = fmt.Sprintf("%s %s epoch=%d target=%d",
			formatShareError(r.ErrorCode, r.ErrorMessage), r.GroupState,
			r.GroupEpoch, r.AssignmentEpoch)
		for _, mem := range r.Members {
			text += fmt.Sprintf("\n  %s epoch=%d %v", mem.MemberID, mem.MemberEpoch,
				mem.SubscribedTopicNames)
			for _, t := range mem.Assignment.TopicPartitions {
				text += fmt.Sprintf(" %s%v", t.Topic, t.Partitions)
			}
		}
	case []kmsg.DescribeShareGroupOffsetsRequestGroupTopic:
		text = "topics"
		for _, t := range r {
			text += fmt.Sprintf(" %s%v", t.Topic, t.Partitions)
		}
	case *kmsg.AlterShareGroupOffsetsResponse:
		text = formatShareError(r.ErrorCode, r.ErrorMessage)
		for _, t := range r.Topics {
			text += fmt.Sprintf(" %s/%d=%s", t.Topic, t.Partitions[0].Partition,
				errorName(t.Partitions[0].ErrorCode))
		}
	case *kmsg.DeleteShareGroupOffsetsResponse:
		text = formatShareError(r.ErrorCode, r.ErrorMessage)
		for _, t := range r.Topics {
			text += "\n  " + t.Topic + " " + formatShareError(t.ErrorCode, t.ErrorMessage)
		}
	}
	return text
}

// kafkaShareRecords returns what Kafka 4.4.0 wrote for two groups, of which one is deleted.
func kafkaShareRecords(tb testing.TB) (records []coordinator.Record) {
	text, err := os.ReadFile("testdata/kafka_share_records.txt")
	if err != nil {
		tb.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		r := coordinator.Record{Key: unhex(fields[0])}
		if fields[1] != "-" {
			r.Value = unhex(fields[1])
		}
		records = append(records, r)
	}
	return records
}

// Each value is replayed, and then encoded again from the group's state.
func TestShareRecordsMatchKafka(t *testing.T) {
	m := newHarness(t).m
	types := map[int16]bool{}
	for i, r := range kafkaShareRecords(t) {
		if err := m.Replay(int64(i), r); err != nil {
			t.Fatal(err)
		}
		if r.Value == nil {
			continue
		}
		key := flex.Reader{Src: r.Key}
		keyType := key.Int16()
		id := key.KeyString()
		member := key.KeyString()
		g, _ := findModern[*shareGroup](m.groups, id)
		kv := g.topicsRecord(g.topics)
		types[keyType] = true
		switch keyType {
		case shareTypes.member:
			kv = g.memberRecord(member, nil, g.members[member].details)
		case shareTypes.epoch:
			kv = g.epochRecord(g.epoch, g.hash)
		case shareTypes.targetEpoch:
			kv = g.targetEpochRecord(g.targetEpoch, g.targetTime)
		case shareTypes.target:
			kv = g.targetRecord(member, g.targets[member])
		case shareTypes.current:
			kv = g.progressRecord(member, g.members[member].progress)
		}
		if !bytes.Equal(kv.Key, r.Key) || !bytes.Equal(kv.Value, r.Value) {
			t.Errorf("record %d is encoded as %x %x", i, kv.Key, kv.Value)
		}
	}
	if len(types) != 6 || len(m.groups) != 1 {
		t.Errorf("types %v, groups %v", types, sortedKeys(m.groups))
	}
}

// Compaction keeps the last record of each key, up to any point of the log.
func TestCompactedShareLogHasTheSameState(t *testing.T) {
	h := newHarness(t)
	all := kafkaShareRecords(t)
	for end := range len(all) + 1 {
		whole := h.machine()
		compacted := h.machine()
		for i, r := range all[:end] {
			_ = whole.Replay(int64(i), r)
			sameKey := func(later coordinator.Record) bool { return bytes.Equal(later.Key, r.Key) }
			if !slices.ContainsFunc(all[i+1:end], sameKey) {
				_ = compacted.Replay(int64(i), r)
			}
		}
		if got, want := h.hardState(compacted), h.hardState(whole); got != want {
			t.Errorf("%d records:\n%s\nbut\n%s", end, got, want)
		}
	}
}

// A group that replays must also serve a heartbeat.
func FuzzShareReplay(f *testing.F) {
	for _, r := range kafkaShareRecords(f) {
		f.Add(r.Key, r.Value)
	}
	view := newHarness(f).view
	f.Fuzz(func(t *testing.T, key, value []byte) {
		m := New(0, 0, Options{View: func() View { return view }})
		if m.Replay(0, coordinator.Record{Key: key, Value: value}) != nil {
			return
		}
		for id, g := range m.groups {
			if g.kind == kindShare {
				m.Recover(startTime)
				m.shareGroupHeartbeat(startTime, coordinator.Token{}, Client{},
					&kmsg.ShareGroupHeartbeatRequest{
						GroupID: id, MemberID: "a", SubscribedTopicNames: []string{"t"},
					})
			}
		}
	})
}
