package sim

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A view is what one replica would serve to a read_committed consumer.
type view struct {
	start, stable int64
	records       []*kgo.Record // of a compacted topic, the last one of each key that has a value
	served        []*kgo.Record // all records, also those of the replicas compared so far
	aborted       []string
	producers     []string
}

// compareReplicas returns the views of the lossy topics, or an error if two replicas differ. Their
// logs may start at different offsets, so it compares them from the highest.
func (s *sim) compareReplicas() (map[topicPartition]view, error) {
	meta, err := s.metadata(s.firstBroker())
	if err != nil {
		return nil, err
	}
	views := map[topicPartition]view{}
	for _, t := range meta.Topics {
		for _, p := range t.Partitions {
			tp := topicPartition{*t.Topic, p.Partition}
			// On a slow network, an election for the preferred leader may come before its turn.
			if now := partitionOf(s.image(), tp); now != nil && now.Leader >= 0 {
				p.Leader = now.Leader
			}
			start := int64(0)
			end, err := s.latest(int(p.Leader), tp, 0)
			for _, id := range p.Replicas {
				resp, failed := s.fetch(int(id), 12, tp, end)
				start = max(start, resp.LogStartOffset)
				err = cmp.Or(err, failed)
			}
			for i := 0; err == nil && i < len(p.Replicas); i++ {
				var v view
				v, err = s.view(int(p.Replicas[i]), tp, start)
				if i > 0 && err == nil {
					err = v.compare(views[tp])
				}
				v.served = append(v.served, views[tp].served...)
				views[tp] = v
				if err != nil {
					err = fmt.Errorf("node %d of %v: %w", p.Replicas[i], p.Replicas, err)
				}
			}
			if err == nil && tp.trimmed() && s.tiered(tp.topic) { // only the leader serves the tier
				start, err = s.listOffset(int(p.Leader), tp, 0, -2)
				if err == nil {
					views[tp], err = s.view(int(p.Leader), tp, start)
				}
			}
			if err != nil {
				return nil, fmt.Errorf("%v: %w", tp, err)
			}
		}
	}
	return views, nil
}

func (v view) compare(other view) error {
	describe := func(v view) (records []string) {
		for _, r := range v.records {
			records = append(records, fmt.Sprintf("%d: %q=%.40q", r.Offset, r.Key, r.Value))
		}
		return records
	}
	if v.stable != other.stable {
		return fmt.Errorf("the last stable offset is %d, elsewhere %d", v.stable, other.stable)
	}
	return cmp.Or(
		difference("record", describe(v), describe(other)),
		difference("aborted transaction", v.aborted, other.aborted),
		difference("producer", v.producers, other.producers))
}

func difference[T comparable](what string, got, want []T) error {
	for _, x := range got {
		if !slices.Contains(want, x) {
			return fmt.Errorf("it has the extra %s %v", what, x)
		}
	}
	for _, x := range want {
		if !slices.Contains(got, x) {
			return fmt.Errorf("it lacks the %s %v", what, x)
		}
	}
	return nil
}

func (s *sim) view(node int, tp topicPartition, start int64) (view, error) {
	v := view{start: start}
	for offset := start; offset == start || offset < v.stable; {
		resp, err := s.fetch(node, 12, tp, offset)
		if err != nil {
			return v, err
		}
		p, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{
			Offset: offset, IsolationLevel: kgo.ReadCommitted(),
		}, &resp, kgo.DefaultDecompressor(), nil)
		if p.Err != nil {
			return v, p.Err
		}
		v.stable = resp.LastStableOffset
		v.records = append(v.records, p.Records...)
		for _, a := range resp.AbortedTransactions {
			v.aborted = append(v.aborted, fmt.Sprint(a.ProducerID, "@", a.FirstOffset))
		}
		if next <= offset && offset < v.stable && len(resp.RecordBatches) == 0 && s.bucket != nil {
			return v, fmt.Errorf("offset %d has no records", offset)
		}
		if next <= offset {
			break
		}
		offset = next
	}
	v.served = slices.Clip(v.records)
	if s.compacted(tp) {
		last := map[string]*kgo.Record{}
		for _, r := range v.records {
			last[string(r.Key)] = r
			if r.Value == nil {
				delete(last, string(r.Key))
			}
		}
		v.records = slices.SortedFunc(maps.Values(last), func(a, b *kgo.Record) int {
			return cmp.Compare(a.Offset, b.Offset)
		})
	}
	if s.lossy(tp) { // a replica may never have had the batches that were removed
		v.aborted = nil
	}
	// Only compaction keeps the last batch of each producer, and a cut may remove that one.
	if tp.trimmed() || s.returned && s.compacted(tp) {
		return v, nil
	}
	producers, err := s.producers(node, tp)
	if err != nil {
		return v, err
	}
	for _, p := range producers {
		if time.Duration(s.aged.Load()) > expiry && p.LastSequence < 0 {
			continue // expireAll may cause an abort, which expires on a node that jumps after it
		}
		if s.compacted(tp) {
			p.CoordinatorEpoch = -1 // it is lost with the record of a marker
		}
		v.producers = append(v.producers, fmt.Sprintf("%d/%d sequence %d coordinator %d open at %d",
			p.ProducerID, p.ProducerEpoch, p.LastSequence, p.CoordinatorEpoch,
			p.CurrentTxnStartOffset))
	}
	// Only a snapshot knows the producers of tiered records, and this fault destroys it.
	if s.tiered(tp.topic) && start > 0 && s.on["derived-files"] {
		v.aborted = nil
		v.producers = nil
	}
	return v, nil
}

// checkView compares what the replicas of a lossy topic serve with the visible writes.
func (s *sim) checkView(tp topicPartition, v view, visible []bool) error {
	h := &s.history
	if v.start > h.deleted[tp] && (s.compacted(tp) || !s.on["retention"] && !s.on["budget"]) {
		return fmt.Errorf("it starts at %d, beyond the deletion at %d", v.start, h.deleted[tp])
	}
	for _, r := range v.served {
		if string(r.Key) != fillerKey && !visible[writeOf(r)] {
			return fmt.Errorf("a replica serves the aborted offset %d", r.Offset)
		}
	}
	last := map[string]int64{}
	for i, w := range h.writes {
		if w.to == tp && visible[i] {
			last[w.key] = max(last[w.key], w.offset)
		}
	}
	var got, want []entry
	for i, w := range h.writes {
		remains := !s.compacted(tp) || w.offset == last[w.key] && !w.tombstone
		if w.to == tp && visible[i] && w.offset >= v.start && remains {
			want = append(want, entry{w.offset, i, true})
		}
	}
	for _, r := range v.records {
		// A copy that began at the log start rejects the retry of a batch that is already removed.
		// The client then sends all unacknowledged ones again in a new epoch.
		resent := func(later *kgo.Record) bool {
			return v.start > 0 && later.ProducerID == r.ProducerID &&
				later.ProducerEpoch > r.ProducerEpoch && writeOf(later) == writeOf(r)
		}
		if string(r.Key) != fillerKey && !slices.ContainsFunc(v.records, resent) {
			got = append(got, entry{r.Offset, writeOf(r), true})
		}
	}
	return difference("{offset record}", got, want)
}

// producers returns the producers that a node's replica knows.
func (s *sim) producers(
	node int, tp topicPartition,
) ([]kmsg.DescribeProducersResponseTopicPartitionActiveProducer, error) {
	resp, err := ask[*kmsg.DescribeProducersResponse](s, node, &kmsg.DescribeProducersRequest{
		Topics: []kmsg.DescribeProducersRequestTopic{
			{Topic: tp.topic, Partitions: []int32{tp.partition}},
		},
	})
	err = failure(resp, err)
	if err != nil {
		return nil, err
	}
	return resp.Topics[0].Partitions[0].ActiveProducers, nil
}
