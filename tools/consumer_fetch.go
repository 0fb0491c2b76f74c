package tools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// maxRecordBytes bounds the memory for one record of a compressed batch.
const maxRecordBytes = 1 << 30

// fetch reads once from each leader in turn. A leader that fails does not hold up the others.
func (r *consumer) fetch(ctx context.Context) (failed error) {
	leaders := r.byLeader(sortedPartitions(r.positions))
	delete(leaders, "")
	if len(leaders) == 0 {
		return pause(ctx, r.backoff)
	}
	for address, led := range leaders {
		req := r.request
		req.MaxWaitMillis /= int32(len(leaders))
		// Only the first partition may exceed the size limits, so rotate the order (KIP-74).
		first := r.round % len(led)
		for _, p := range slices.Concat(led[first:], led[:first]) {
			if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != p.topic {
				req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: p.topic})
			}
			part := kmsg.NewFetchRequestTopicPartition()
			part.Partition, part.FetchOffset = p.index, r.positions[p].offset
			part.PartitionMaxBytes = r.partitionBytes
			t := &req.Topics[len(req.Topics)-1]
			t.Partitions = append(t.Partitions, part)
		}
		resp, err := req.RequestWith(ctx, r.at(address))
		if err == nil {
			err = r.printResponse(resp)
		}
		if err != nil && !isTransient(err) {
			return err
		}
		if r.count == r.limit {
			return nil
		}
		failed = cmp.Or(failed, err)
	}
	r.round++
	return failed
}

func (r *consumer) printResponse(resp *kmsg.FetchResponse) error {
	failed := codeError(resp.ErrorCode, nil)
	for _, t := range resp.Topics {
		for _, data := range t.Partitions {
			p := partition{t.Topic, data.Partition}
			switch err := codeError(data.ErrorCode, nil); {
			case errors.Is(err, kerr.OffsetOutOfRange):
				delete(r.positions, p)
			case errors.Is(err, kerr.UnknownTopicOrPartition):
				failed = cmp.Or[error](failed, kerr.LeaderNotAvailable) // retry with fresh metadata
			case err != nil:
				failed = cmp.Or(failed, fmt.Errorf("%s: %w", p, err))
			default:
				if err := r.printPartition(p, data); err != nil {
					return fmt.Errorf("%s at offset %d: %v", p, r.positions[p].offset, err)
				}
			}
		}
	}
	err := r.stdout.Flush()
	if r.printing {
		r.printing = false
		r.idle.Reset(r.idleTimeout)
	}
	return cmp.Or(err, failed)
}

// printPartition prints the fetched batches, except for markers and aborted transactions.
func (r *consumer) printPartition(p partition, data kmsg.FetchResponseTopicPartition) error {
	return eachBatch(data.RecordBatches, data.AbortedTransactions,
		func(batch protocol.Batch, visible bool) (err error) {
			if visible && r.count != r.limit {
				err = r.printBatch(p, batch)
			}
			if h := batch.Header(); err == nil && r.count != r.limit {
				next := max(r.positions[p].offset, h.LastOffset()+1)
				r.positions[p] = position{next, h.LeaderEpoch}
			}
			return err
		})
}

// eachBatch visits the complete batches of a response. A batch is visible if it has records that
// are neither markers nor aborted. Only read_committed responses list aborted transactions.
func eachBatch(
	data []byte, aborted []kmsg.FetchResponseTopicPartitionAbortedTransaction,
	visit func(batch protocol.Batch, visible bool) error,
) error {
	slices.SortFunc(aborted, func(a, b kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
		return cmp.Compare(a.FirstOffset, b.FirstOffset)
	})
	aborting := map[int64]bool{} // by producer id
	for {
		batch, rest, err := protocol.SplitBatch(data)
		if errors.Is(err, protocol.ErrShort) {
			return nil // a response may end within a batch
		}
		if err == nil {
			err = batch.CheckCRC()
		}
		if err != nil {
			return err
		}
		data = rest
		h := batch.Header()
		for ; len(aborted) > 0 && aborted[0].FirstOffset <= h.LastOffset(); aborted = aborted[1:] {
			aborting[aborted[0].ProducerID] = true
		}
		if h.Control() {
			delete(aborting, h.ProducerID)
		}
		hidden := h.Control() || h.NumRecords == 0 || h.Transactional() && aborting[h.ProducerID]
		if err := visit(batch, !hidden); err != nil {
			return err
		}
	}
}

// printBatch prints the records from the partition's position on, and advances it past each.
func (r *consumer) printBatch(p partition, batch protocol.Batch) (err error) {
	r.printing = true
	r.idle.Stop()
	h, at, records := batch.Header(), r.positions[p], batch.Records(maxRecordBytes)
	defer func() {
		records.Close()
		r.positions[p] = at
	}()
	for r.count != r.limit && records.Next() {
		record := records.Record()
		offset := h.BaseOffset + int64(record.OffsetDelta)
		if offset < at.offset {
			continue
		}
		if r.line, err = r.formatter.format(r.line, p.index, &h, record); err == nil {
			_, err = r.stdout.Write(r.line)
		} else if r.has("skip-message-on-error") {
			r.notef("Error processing message, skipping this message: %s at offset %d: %v",
				p, offset, err)
			err = nil
		}
		if err != nil {
			return err
		}
		r.count++
		at = position{offset + 1, h.LeaderEpoch}
	}
	return records.Err()
}
