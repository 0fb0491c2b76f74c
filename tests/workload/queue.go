package workload

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// The types of acknowledgement.
const (
	ackGap int8 = iota
	ackAccept
	ackRelease
)

type (
	fetched  = kmsg.ShareFetchResponseTopicPartition
	ackBatch = kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch
)

// A delivery is the history of one record in the share group. Groups.mu guards it.
type delivery struct {
	processed  bool   // a member has tried to accept it
	acceptedAt int64  // when an acceptance was first acknowledged, or 0
	acceptedBy string // the address of that leader
}

// CheckQueue returns an error unless the share group has processed exactly the committed records,
// which are given as offsets by partition. From the first call on, the members work faster.
func (g *Groups) CheckQueue(committed map[int32][]int64) error {
	g.hurry.Store(true)
	g.mu.Lock()
	defer g.mu.Unlock()
	others := maps.Clone(g.queue)
	for _, p := range slices.Sorted(maps.Keys(committed)) {
		for _, offset := range committed[p] {
			at := position{p, offset}
			if d := others[at]; d == nil || !d.processed {
				return fmt.Errorf("the share group has not processed %+v", at)
			}
			delete(others, at)
		}
	}
	if len(others) > 0 {
		return fmt.Errorf("the share group got %d records that are not committed", len(others))
	}
	return nil
}

// configureQueue makes the share group read every committed record, however often it fails.
func (c *client) configureQueue() error {
	req := &kmsg.IncrementalAlterConfigsRequest{
		Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: c.group,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
				{Name: "share.auto.offset.reset", Value: new("earliest")},
				{Name: "share.isolation.level", Value: new("read_committed")},
				{Name: "share.delivery.count.limit", Value: new("25")},
			},
		}},
	}
	resp, err := sendToAny[*kmsg.IncrementalAlterConfigsResponse](c.router, req)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

// A shareMember accepts most records. It releases some, and lets the lock of others expire.
type shareMember struct {
	*client
	id         string
	epoch      int32
	topicID    [16]byte
	partitions []int32
	sessions   map[string]int32 // the next epoch, by the leader's address
}

func (m *shareMember) heartbeat(leave bool) error {
	if leave {
		m.epoch = -1
	}
	resp, err := sendToCoordinator(m.router, m.group, &kmsg.ShareGroupHeartbeatRequest{
		Version: 1, GroupID: m.group, MemberID: m.id, MemberEpoch: m.epoch,
		SubscribedTopicNames: []string{m.Topic},
	}, func(r *kmsg.ShareGroupHeartbeatResponse) int16 { return r.ErrorCode })
	if err != nil || leave {
		return err
	}
	m.epoch = resp.MemberEpoch
	m.partitions = nil
	for _, t := range resp.Assignment.TopicPartitions {
		m.topicID = t.TopicID
		m.partitions = t.Partitions
	}
	return nil
}

func (m *shareMember) work() {
	for _, p := range m.partitions {
		if leader := m.router.leaderOf(m.topicID, p); leader != "" {
			m.consume(leader, p)
		}
	}
}

// advance moves the session with a leader past a request, and reports whether that succeeded.
func (m *shareMember) advance(leader string, err error) bool {
	m.sessions[leader]++
	if err != nil {
		m.sessions[leader] = 0
	}
	if err != kerr.ShareSessionNotFound && err != kerr.InvalidShareSessionEpoch {
		m.tolerate("the share session", err)
	}
	return err == nil
}

func (m *shareMember) consume(leader string, partition int32) {
	var beganAt int64
	began := time.Now()
	m.locked(func(now int64) { beganAt = now })
	req := &kmsg.ShareFetchRequest{
		Version: 2, GroupID: &m.group, MemberID: &m.id, ShareSessionEpoch: m.sessions[leader],
		MaxWaitMillis: 20, MinBytes: 1, MaxBytes: 1 << 20, BatchSize: 50,
		MaxRecords:       []int32{2, 500}[m.random.IntN(2)],
		ShareAcquireMode: int8(m.random.IntN(2)),
		Topics: []kmsg.ShareFetchRequestTopic{{
			TopicID:    m.topicID,
			Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: partition}},
		}},
	}
	if m.hurry.Load() {
		req.MaxRecords = 500
	}
	resp, err := send[*kmsg.ShareFetchResponse](m.router, leader, req)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if !m.advance(leader, err) {
		return
	}
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			m.tolerate("ShareFetch", kerr.ErrorForCode(t.Partitions[i].ErrorCode))
			if m.process(leader, &t.Partitions[i], beganAt) {
				m.locked(func(int64) { m.progress[m.group] = began })
			}
		}
	}
}

// process acknowledges the records that a fetch has acquired, and reports whether that succeeded.
// No node may deliver a record that was accepted before the fetch began.
func (m *shareMember) process(leader string, p *fetched, began int64) bool {
	var batches []ackBatch
	var accepted []position
	isRecord := recordsIn(p.Records)
	m.locked(func(int64) {
		for _, r := range p.AcquiredRecords {
			abandon := r.DeliveryCount < 3 && m.random.IntN(16) == 0
			var types []int8
			for offset := r.FirstOffset; offset <= r.LastOffset; offset++ {
				at := position{p.Partition, offset}
				ack := ackGap
				if isRecord[offset] {
					ack = ackRelease
					d := cmp.Or(m.queue[at], &delivery{})
					m.queue[at] = d
					if d.acceptedAt != 0 && d.acceptedAt < began {
						m.Fail("%s has delivered %+v, which %s had accepted",
							leader, at, d.acceptedBy)
					}
					if !abandon && (r.DeliveryCount > 2 || m.random.IntN(8) > 0) {
						ack = ackAccept
						d.processed = true
						accepted = append(accepted, at)
					}
				}
				types = append(types, ack)
			}
			if !abandon {
				batches = append(batches, ackBatch{
					FirstOffset: r.FirstOffset, LastOffset: r.LastOffset, AcknowledgeTypes: types,
				})
			}
		}
	})
	if len(batches) == 0 || !m.acknowledge(leader, p.Partition, batches) {
		return false
	}
	m.locked(func(now int64) {
		for _, at := range accepted {
			if d := m.queue[at]; d.acceptedAt == 0 {
				d.acceptedAt = now
				d.acceptedBy = leader
			}
		}
	})
	return true
}

// recordsIn returns the offsets of the batches that are not markers.
func recordsIn(data []byte) map[int64]bool {
	offsets := map[int64]bool{}
	for {
		b, rest, err := protocol.SplitBatch(data)
		if err != nil {
			return offsets
		}
		for h, offset := b.Header(), b.Header().BaseOffset; offset <= h.LastOffset(); offset++ {
			offsets[offset] = !h.Control()
		}
		data = rest
	}
}

func (m *shareMember) acknowledge(leader string, partition int32, batches []ackBatch) bool {
	req := &kmsg.ShareAcknowledgeRequest{
		Version: 2, GroupID: &m.group, MemberID: &m.id, ShareSessionEpoch: m.sessions[leader],
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{
			TopicID: m.topicID, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{
				{Partition: partition, AcknowledgementBatches: batches},
			},
		}},
	}
	resp, err := send[*kmsg.ShareAcknowledgeResponse](m.router, leader, req)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if !m.advance(leader, err) {
		return false
	}
	// After a reload, the leader no longer knows that the member has these offsets.
	err = kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	if err != kerr.InvalidRecordState && err != kerr.InvalidRequest {
		m.tolerate("ShareAcknowledge", err)
	}
	return err == nil
}
