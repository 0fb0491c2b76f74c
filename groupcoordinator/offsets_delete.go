package groupcoordinator

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
)

// OffsetDelete deletes offsets of topics that the group is not subscribed to. It replies with a
// *kmsg.OffsetDeleteResponse.
func (m *Machine) OffsetDelete(
	to coordinator.Token, r *kmsg.OffsetDeleteRequest,
) coordinator.Output {
	resp := kmsg.NewPtrOffsetDeleteResponse()
	resp.Version = r.Version
	if err := m.checkOffsetDelete(r.Group); err != nil {
		resp.ErrorCode = err.Code
		return to.Reply(resp)
	}
	g := m.groups[r.Group]
	out := to.Reply(resp)
	for i := range r.Topics {
		topic := r.Topics[i].Topic
		respTopic := kmsg.NewOffsetDeleteResponseTopic()
		respTopic.Topic = topic
		subscribed := g.subscribedTo(topic)
		for j := range r.Topics[i].Partitions {
			tp := topicPartition{topic, r.Topics[i].Partitions[j].Partition}
			row := kmsg.NewOffsetDeleteResponseTopicPartition()
			row.Partition = tp.partition
			if subscribed {
				row.ErrorCode = kerr.GroupSubscribedToTopic.Code
			} else if g.hasOffset(tp) {
				out.Batch.Records = append(out.Batch.Records,
					offsetTombstone(g.id, tp.topic, tp.partition))
			}
			respTopic.Partitions = append(respTopic.Partitions, row)
		}
		resp.Topics = append(resp.Topics, respTopic)
	}
	m.metrics.deleted(len(out.Batch.Records))
	return out
}

func (m *Machine) checkOffsetDelete(id string) *kerr.Error {
	if id == "" {
		return kerr.InvalidGroupID
	}
	g := m.groups[id]
	switch {
	case g == nil || g.kind == kindShare:
		return kerr.GroupIDNotFound
	case g.state != stateEmpty && g.protocolType != consumerProtocol:
		return kerr.NonEmptyGroup
	}
	return nil
}

// hasOffset reports whether a partition has a committed or pending offset.
func (o *offsetTable) hasOffset(tp topicPartition) bool {
	_, ok := o.offsets[tp.topic][tp.partition]
	return ok || o.hasPending(tp)
}

// offsetTombstones returns tombstones for the committed and pending offsets of the wanted topics.
// It spares a partition that has an offset whose topic ID satisfies keep, which may be nil.
func (g *group) offsetTombstones(
	wanted func(topic string) bool, keep func(id [16]byte) bool,
) []coordinator.KeyValue {
	found := map[topicPartition]bool{} // true if it is spared
	note := func(tp topicPartition, id [16]byte) {
		found[tp] = found[tp] || keep != nil && keep(id)
	}
	for topic, partitions := range g.offsets {
		if wanted(topic) {
			for p, c := range partitions {
				note(topicPartition{topic, p}, c.topicID)
			}
		}
	}
	for _, offsets := range g.pending {
		for tp, c := range offsets {
			if wanted(tp.topic) {
				note(tp, c.topicID)
			}
		}
	}
	maps.DeleteFunc(found, func(_ topicPartition, spared bool) bool { return spared })
	tps := slices.SortedFunc(maps.Keys(found), compareTopicPartitions)
	records := make([]coordinator.KeyValue, len(tps))
	for i, tp := range tps {
		records[i] = offsetTombstone(g.id, tp.topic, tp.partition)
	}
	return records
}

// ForgetTopic deletes the offsets of a deleted topic from every group, and replies with nil. If the
// topic has been recreated, successor is the new topic's ID, and offsets for that one stay. So do
// those that await an undelete.
func (m *Machine) ForgetTopic(
	to coordinator.Token, topic string, successor [16]byte,
) coordinator.Output {
	isDeleted := func(t string) bool { return t == topic }
	stays := func(id [16]byte) bool { return id == successor && id != [16]byte{} || m.follows(id) }
	var records, shares []coordinator.KeyValue
	for _, id := range sortedKeys(m.groups) {
		records = append(records, m.groups[id].offsetTombstones(isDeleted, stays)...)
		if g, ok := findModern[*shareGroup](m.groups, id); ok {
			shares = append(shares, g.forgetTopic(topic, stays)...)
		}
	}
	m.metrics.deleted(len(records))
	records = append(records, shares...)
	return appendInBatches(records, to, nil)
}

// appendInBatches appends records in batches of about maxBatchBytes, and then replies with result.
func appendInBatches(
	records []coordinator.KeyValue, to coordinator.Token, result any,
) coordinator.Output {
	n := 0
	size := 0
	for n < len(records) && size < maxBatchBytes {
		size += recordSize(records[n])
		n++
	}
	out := coordinator.Output{Batch: coordinator.Batch{Records: records[:n]}}
	if n == len(records) {
		out.Replies = []coordinator.Reply{{To: to, Value: result}}
		return out
	}
	out.Next = []coordinator.Step{func(time.Time) coordinator.Output {
		return appendInBatches(records[n:], to, result)
	}}
	out.Failed = func(err error) []coordinator.Reply {
		return []coordinator.Reply{{To: to, Err: err}}
	}
	return out
}

func compareTopicPartitions(a, b topicPartition) int {
	return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.partition, b.partition))
}
