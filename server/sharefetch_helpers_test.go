package server

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
	"oncelog/sharecoordinator"
)

// A queue is share group "g" on topic "t".
type queue struct {
	*client
	server *Server
	id     [16]byte
}

// queueTest runs test in a bubble, with a topic of two partitions. Unless configs override it, the
// group starts at the earliest offset.
func queueTest(t *testing.T, configs []string, test func(*queue), settings ...string) {
	synctest.Test(t, func(t *testing.T) {
		s := startInMemory(t, append(settings, "share.coordinator.state.topic.num.partitions=1")...)
		q := &queue{client: dial(t, s), server: s}
		q.id = q.createTopic("t", 2)
		q.initialize(0, 1, -1)
		q.initialize(1, 1, -1)
		q.configure("share.auto.offset.reset=earliest")
		q.configure(configs...)
		test(q)
	})
}

func (q *queue) initialize(partition, stateEpoch int32, start int64) {
	q.t.Helper()
	key := sharecoordinator.Key{Group: "g", TopicID: q.id, Partition: partition}
	err := q.server.coordinators.persister.Initialize(q.t.Context(), key, stateEpoch, start)
	if err != nil {
		q.t.Fatal(err)
	}
}

func (q *queue) configure(configs ...string) {
	q.t.Helper()
	if got := q.alter(kmsg.ConfigResourceTypeGroupConfig, "g", configs...); got[0] != '0' {
		q.t.Fatal(got)
	}
}

// fill appends batches of the given sizes to partition 0.
func (q *queue) fill(sizes ...int) {
	for _, n := range sizes {
		q.produce("t", 0, batch(q.t, n, 10))
	}
}

func (q *queue) is(got, want string) {
	q.t.Helper()
	if got != want {
		q.t.Errorf("got %q, want %q", got, want)
	}
}

// after checks the result of a call and how long it takes.
func (q *queue) after(d time.Duration, call func() string, want string) {
	q.t.Helper()
	began := time.Now()
	got := call()
	q.is(fmt.Sprint(time.Since(began), " ", got), fmt.Sprint(d, " ", want))
}

// counts returns the queue counts of partition 0.
func (q *queue) counts() string {
	synctest.Wait()
	req := (&shareMember{id: q.id}).ackRequest("")
	req.MemberID = nil
	protocol.AskQueueCounts(req)
	p := do(q.client, req).Topics[0].Partitions[0]
	if c, ok := protocol.QueueCountsOf(&p); ok {
		return fmt.Sprintf("%+v", c)
	}
	return fmt.Sprint("error ", codeName(p.ErrorCode))
}

// A shareMember is a member with its own connection. It uses partition 0 unless a request is
// edited.
type shareMember struct {
	*client
	id    [16]byte
	name  string
	epoch int32 // of the next request
}

func (q *queue) member(name string) *shareMember {
	return &shareMember{client: dial(q.t, q.server), id: q.id, name: name}
}

// at sets the next session epoch.
func (m *shareMember) at(epoch int32) *shareMember {
	m.epoch = epoch
	return m
}

// ackRequest takes batches such as "0-3:1 4-5:23", with a digit for each type.
func (m *shareMember) ackRequest(acks string) *kmsg.ShareAcknowledgeRequest {
	var p kmsg.ShareAcknowledgeRequestTopicPartition
	for text := range strings.FieldsSeq(acks) {
		var b kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch
		var types string
		fmt.Sscanf(text, "%d-%d:%s", &b.FirstOffset, &b.LastOffset, &types)
		for _, digit := range types {
			b.AcknowledgeTypes = append(b.AcknowledgeTypes, int8(digit-'0'))
		}
		p.AcknowledgementBatches = append(p.AcknowledgementBatches, b)
	}
	m.epoch++
	return &kmsg.ShareAcknowledgeRequest{
		Version: 2, GroupID: new("g"), MemberID: &m.name, ShareSessionEpoch: m.epoch - 1,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{
			{TopicID: m.id, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{p}},
		},
	}
}

// ack returns the top-level error of a ShareAcknowledge, or else that of the partition.
func (m *shareMember) ack(acks string, edits ...func(*kmsg.ShareAcknowledgeRequest)) string {
	req := m.ackRequest(acks)
	for _, edit := range edits {
		edit(req)
	}
	resp := do(m.client, req)
	if resp.ErrorCode != 0 {
		return fmt.Sprint("error ", codeName(resp.ErrorCode))
	}
	p := resp.Topics[0].Partitions[0]
	out := codeNames(p.ErrorCode)
	for _, n := range resp.NodeEndpoints {
		out += fmt.Sprintf(" leader %d at %s", p.CurrentLeader.LeaderID, n.Host)
	}
	return out
}

type shareEdit = func(*kmsg.ShareFetchRequest)

func withAcks(acks string) shareEdit {
	return func(req *kmsg.ShareFetchRequest) {
		p := &req.Topics[0].Partitions[0]
		parsed := new(shareMember).ackRequest(acks).Topics[0].Partitions[0]
		for _, b := range parsed.AcknowledgementBatches {
			p.AcknowledgementBatches = append(p.AcknowledgementBatches,
				kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch(b))
		}
	}
}

func withPartition(id [16]byte, index int32) shareEdit {
	return func(req *kmsg.ShareFetchRequest) {
		req.Topics = append(req.Topics, kmsg.ShareFetchRequestTopic{
			TopicID: id, Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: index}},
		})
	}
}

func withRecords(n int32) shareEdit { return func(r *kmsg.ShareFetchRequest) { r.MaxRecords = n } }

func withWait(n int32) shareEdit { return func(r *kmsg.ShareFetchRequest) { r.MaxWaitMillis = n } }

func (m *shareMember) fetchRequest(edits ...shareEdit) *kmsg.ShareFetchRequest {
	req := &kmsg.ShareFetchRequest{
		Version: 2, GroupID: new("g"), MemberID: &m.name, ShareSessionEpoch: m.epoch,
		MaxWaitMillis: 5000, MinBytes: 1, MaxBytes: 1 << 20, MaxRecords: 500, BatchSize: 500,
	}
	m.epoch++
	withPartition(m.id, 0)(req)
	for _, edit := range edits {
		edit(req)
	}
	return req
}

// poll sends a ShareFetch, and returns a function that awaits and formats its response.
func (m *shareMember) poll(edits ...shareEdit) func() string {
	req := m.fetchRequest(edits...)
	correlation := m.send(req)
	synctest.Wait()
	return func() string {
		return formatShareFetch(m.receive(req, correlation).(*kmsg.ShareFetchResponse))
	}
}

func (m *shareMember) fetch(edits ...shareEdit) string { return m.poll(edits...)() }

// formatShareFetch lists each partition with its errors, its acquired ranges and their delivery
// counts, and in brackets the offsets of its batches.
func formatShareFetch(resp *kmsg.ShareFetchResponse) string {
	if resp.ErrorCode != 0 {
		return fmt.Sprint("error ", codeName(resp.ErrorCode))
	}
	var rows []string
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			row := fmt.Sprint("p", p.Partition)
			if p.ErrorCode != 0 || p.AcknowledgeErrorCode != 0 {
				row += fmt.Sprintf(" errors %v/%v", codeName(p.ErrorCode),
					codeName(p.AcknowledgeErrorCode))
			}
			for _, n := range resp.NodeEndpoints {
				row += fmt.Sprintf(" leader %d at %s", p.CurrentLeader.LeaderID, n.Host)
			}
			for _, a := range p.AcquiredRecords {
				row += fmt.Sprintf(" %d-%dx%d", a.FirstOffset, a.LastOffset, a.DeliveryCount)
			}
			rows = append(rows, row+formatBatchRange(p.Records))
		}
	}
	slices.Sort(rows)
	return strings.Join(rows, ", ")
}

func formatBatchRange(records []byte) (out string) {
	for first := int64(-1); len(records) > 0; {
		b, rest, err := protocol.SplitBatch(records)
		if err != nil || b.CheckCRC() != nil {
			return " damaged"
		}
		if first < 0 {
			first = b.Header().BaseOffset
		}
		out = fmt.Sprintf(" [%d-%d]", first, b.Header().LastOffset())
		records = rest
	}
	return out
}

// deadLetters returns the records of a dead-letter topic's partition 0.
func deadLetters(c *client, topic string) string {
	synctest.Wait()
	var rows []string
	records := do(c, fetchRequest(12, topic, 0, 0)).Topics[0].Partitions[0].RecordBatches
	for len(records) > 0 {
		b, rest, _ := protocol.SplitBatch(records)
		r := b.Records(1 << 20)
		for r.Next() {
			row := fmt.Sprintf("%s/%d", r.Record().Key, len(r.Record().Value))
			for _, h := range r.Record().Headers {
				row += fmt.Sprintf(" %s=%s", strings.TrimPrefix(h.Key, "__dlq.errors."), h.Value)
			}
			rows = append(rows, row)
		}
		r.Close()
		records = rest
	}
	return strings.Join(rows, "\n")
}
