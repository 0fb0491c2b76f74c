package survey

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Pending reports whether the record's Transaction or Unstable may still change in a way that
// matters to a consumer.
func (r Record) Pending() bool { return r.Unstable && !r.Marker && r.Transaction != Aborted }

// RecheckRecords updates the Transaction and Unstable of pending records, of which it also uses the
// Partition, Offset and ProducerID. A record stays as it is if its partition cannot be read now.
func RecheckRecords(ctx context.Context, c Cluster, topic string, records []Record) error {
	byPartition := map[TopicPartition][]*Record{}
	var partitions []TopicPartition
	for i := range records {
		p := TopicPartition{topic, records[i].Partition}
		byPartition[p] = append(byPartition[p], &records[i])
		partitions = append(partitions, p)
	}
	x, err := rangesOf(ctx, c, partitions)
	err = cmp.Or(err, x.topics[topic])
	if err != nil {
		return err
	}
	s := newRecordScan(c, RecordQuery{Topic: topic})
	undecided := map[*partitionCursor][]*Record{} // below the last stable offset, sorted
	for p, own := range byPartition {
		l := &partitionCursor{TopicPartition: p, offsetRange: *x.of(p), maxBytes: 64 << 10}
		if l.err != nil {
			continue
		}
		s.cursors = append(s.cursors, l)
		slices.SortFunc(own, func(a, b *Record) int { return cmp.Compare(a.Offset, b.Offset) })
		for _, r := range own {
			switch decided := r.Transaction != StillOpen && r.Transaction != Ended; {
			case decided:
				r.Unstable = r.Offset >= l.stable
			case r.Offset < l.start: // deleted
				r.Transaction = Ended
				r.Unstable = false
			case r.Offset < l.stable:
				undecided[l] = append(undecided[l], r)
			}
		}
	}
	s.readOutcomes(ctx, undecided)
	s.settle(ctx, records)
	return ctx.Err()
}

// readOutcomes decides the states of records that have become stable, by reading them again.
func (s *recordScan) readOutcomes(ctx context.Context, records map[*partitionCursor][]*Record) {
	for !s.spent() && ctx.Err() == nil {
		var cursors []*partitionCursor
		for l, own := range records {
			if len(own) > 0 && l.err == nil {
				l.frontier = own[0].Offset
				cursors = append(cursors, l)
			}
		}
		if len(cursors) == 0 {
			return
		}
		s.fetch(ctx, cursors, func(l *partitionCursor, f fetched) {
			own := records[l]
			aborts := newAbortFilter(f.aborted)
			decide := func(end int64, state string) {
				for ; len(own) > 0 && own[0].Offset < end; own = own[1:] {
					own[0].Transaction = state
					own[0].Unstable = false
				}
			}
			for _, b := range f.batches {
				h := b.Header()
				decide(h.BaseOffset, Ended) // compacted
				decide(h.LastOffset()+1, batchState(b, aborts.covers(&h), true))
			}
			decide(f.reached, Ended)
			records[l] = own
			s.advanced = true
		})
	}
}

// settle decides the states of transactional records above the last stable offset. Their
// transactions may have ended while an earlier one is open, and only their markers tell how.
func (s *recordScan) settle(ctx context.Context, records []Record) {
	waiting := map[int32][]*Record{}
	for i := range records {
		if r := &records[i]; r.Unstable &&
			(r.Transaction == StillOpen || r.Transaction == Ended) {
			waiting[r.Partition] = append(waiting[r.Partition], r)
		}
	}
	work := map[int32][]int32{}
	for _, l := range s.cursors {
		if waiting[l.Partition] != nil {
			work[l.leader] = append(work[l.leader], l.Partition)
		}
	}
	answers, _ := Each(ctx, work, func(
		ctx context.Context, node int32, led []int32,
	) (*kmsg.DescribeProducersResponse, error) {
		req := kmsg.DescribeProducersRequest{
			Topics: []kmsg.DescribeProducersRequestTopic{{Topic: s.query.Topic, Partitions: led}},
		}
		return req.RequestWith(ctx, At(s.cluster, node))
	})
	for _, resp := range answers {
		for _, t := range resp.Topics {
			for _, row := range t.Partitions {
				markEnded(waiting[row.Partition], row)
			}
		}
	}
	s.findMarkers(ctx, waiting)
}

func markEnded(records []*Record, row kmsg.DescribeProducersResponseTopicPartition) {
	for _, r := range records {
		if row.ErrorCode == 0 && !slices.ContainsFunc(row.ActiveProducers,
			func(p kmsg.DescribeProducersResponseTopicPartitionActiveProducer) bool {
				first := p.CurrentTxnStartOffset
				return p.ProducerID == r.ProducerID && first >= 0 && first <= r.Offset
			}) {
			r.Transaction = Ended
		}
	}
}

// findMarkers reads forward from ended records until each has met its producer's next marker.
func (s *recordScan) findMarkers(ctx context.Context, records map[int32][]*Record) {
	search := &recordScan{cluster: s.cluster, budget: fetchBytes, advanced: true}
	var cursors []*partitionCursor
	for _, l := range s.cursors {
		cursors = append(cursors, &partitionCursor{
			TopicPartition: l.TopicPartition, offsetRange: l.offsetRange, maxBytes: l.maxBytes,
		})
	}
	for !search.spent() && ctx.Err() == nil {
		cursors = slices.DeleteFunc(cursors, func(l *partitionCursor) bool {
			first := l.end
			for _, r := range records[l.Partition] {
				if r.Transaction == Ended {
					first = min(first, r.Offset)
				}
			}
			l.frontier = max(l.frontier, first)
			return l.err != nil || l.frontier >= l.end
		})
		if len(cursors) == 0 {
			return
		}
		search.fetch(ctx, cursors, func(l *partitionCursor, f fetched) {
			l.frontier = f.reached
			for _, b := range f.batches {
				for _, r := range records[l.Partition] {
					if h := b.Header(); r.Transaction == Ended && h.Control() &&
						h.ProducerID == r.ProducerID && h.BaseOffset > r.Offset {
						r.Transaction = cmp.Or(batchState(b, false, false), Ended)
					}
				}
			}
		})
	}
}
