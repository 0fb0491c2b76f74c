package relay

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
	"oncelog/internal/outbox"
	"oncelog/internal/request"
	"oncelog/survey"
)

// findLast reads the last record of a partition whose log reaches beyond it. A log may have lost
// only the record's marker, so a record counts only if its transaction has committed there.
func (r *relay) findLast(
	ctx context.Context, v topicView, partition int32, last outbox.End,
) (presence, error) {
	offset := last.Offset - 1
	p := kclient.PartitionOf(v.name, partition)
	fetched, err := r.fetch(ctx, p, offset, 1, true)
	isHidden := err == nil && fetched.ErrorCode == 0 && fetched.LastStableOffset <= offset
	if isHidden { // by an open transaction
		fetched, err = r.fetch(ctx, p, offset, 1, false)
	}
	if err != nil {
		return lost, err
	}
	found, record, err := presenceOf(last, fetched)
	if found == present && isHidden {
		found, err = r.outcomeOf(ctx, p, record, fetched.HighWatermark)
	}
	if found == present && record.LeaderEpoch != last.Epoch {
		r.setEpoch(v.name, partition, record.LeaderEpoch) // The topic is a copy.
	}
	return found, err
}

func (r *relay) fetch(
	ctx context.Context, p survey.TopicPartition, offset int64, bytes int32, committed bool,
) (*kmsg.FetchResponseTopicPartition, error) {
	req := request.Fetch(bytes, committed)
	request.AddPartition(req, p.Topic, p.Partition, offset, bytes)
	resp, err := req.RequestWith(ctx, r.leaderOf(p.Topic, p.Partition))
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, cmp.Or(err, errUnsure)
	}
	return &resp.Topics[0].Partitions[0], nil
}

// presenceOf judges the result of a fetch of a last record, and returns that record if present.
func presenceOf(
	last outbox.End, p *kmsg.FetchResponseTopicPartition,
) (presence, *kgo.Record, error) {
	offset := last.Offset - 1
	switch {
	case p.ErrorCode == kerr.OffsetOutOfRange.Code:
		return trimmed, nil, nil
	case p.ErrorCode != 0:
		return lost, nil, kerr.ErrorForCode(p.ErrorCode)
	case p.HighWatermark <= offset: // The log has just been longer.
		return lost, nil, errUnsure
	}
	records, _, err := decode(p, offset)
	if len(records) == 0 || records[0].Offset != offset {
		return compacted, nil, err
	}
	record := records[0]
	isAborted := slices.ContainsFunc(p.AbortedTransactions,
		func(t kmsg.FetchResponseTopicPartitionAbortedTransaction) bool {
			return t.ProducerID == record.ProducerID && t.FirstOffset <= offset
		})
	if isAborted || rowDigest(record) != last.Row {
		return lost, nil, nil
	}
	return present, record, nil
}

// decode returns all records from an offset on, markers too, and the next offset to fetch.
func decode(p *kmsg.FetchResponseTopicPartition, offset int64) ([]*kgo.Record, int64, error) {
	decoded, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{
		Offset: offset, KeepControlRecords: true,
	}, p, kgo.DefaultDecompressor(), nil)
	return decoded.Records, next, decoded.Err
}

// outcomeOf looks for the marker of a record's transaction, up to the end of its log.
func (r *relay) outcomeOf(
	ctx context.Context, p survey.TopicPartition, record *kgo.Record, end int64,
) (presence, error) {
	for offset := record.Offset + 1; offset < end; {
		fetched, err := r.fetch(ctx, p, offset, 1<<20, false)
		if err != nil {
			return lost, err
		}
		records, next, err := decode(fetched, offset)
		if err != nil || next <= offset {
			return lost, cmp.Or(err, errUnsure)
		}
		for _, marker := range records {
			if !marker.Attrs.IsControl() || marker.ProducerID != record.ProducerID {
				continue
			}
			var key kmsg.ControlRecordKey
			if key.ReadFrom(marker.Key) == nil && key.Type == kmsg.ControlRecordKeyTypeCommit {
				return present, nil
			}
			return lost, nil
		}
		offset = next
	}
	return lost, fmt.Errorf("the transaction of its last record is open in %s. If that lasts, the "+
		"partition has lost the commit: abort the transaction as \"oncelog transactions\" says", p)
}
