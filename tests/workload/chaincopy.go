package workload

import (
	"cmp"
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// copy is the session of a copier.
func (l *link) copy(ctx context.Context, cl *kgo.Client, from, to string) error {
	positions, err := l.committed(ctx, cl, from)
	if err != nil {
		return err
	}
	cl.AddConsumePartitions(map[string]map[int32]kgo.Offset{from: positions})
	for {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		began := time.Now()
		next := map[int32]int64{}
		var records []*kgo.Record
		fetches.EachRecord(func(r *kgo.Record) {
			records = append(records, l.record(to, r.Value))
			next[r.Partition] = r.Offset + 1
		})
		if records == nil {
			continue
		}
		err = cl.BeginTransaction()
		if err == nil {
			err = l.produce(ctx, cl, records)
		}
		if err == nil {
			err = l.sendOffsets(ctx, cl, from, next)
		}
		if err == nil {
			err = cl.EndTransaction(ctx, kgo.TryCommit)
		}
		if err == nil {
			l.succeeded(began)
			err = l.pace(ctx)
		}
		if err != nil {
			return err
		}
	}
}

// committed returns the stable offsets of the link's group.
func (l *link) committed(
	ctx context.Context, cl *kgo.Client, topic string,
) (positions map[int32]kgo.Offset, err error) {
	req := &kmsg.OffsetFetchRequest{RequireStable: true, Groups: []kmsg.OffsetFetchRequestGroup{{
		Group: l.name, MemberEpoch: -1,
		Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: topic, Partitions: []int32{0, 1, 2}}},
	}}}
	for ; ; Wait(ctx, 50*time.Millisecond) {
		resp, err := req.RequestWith(ctx, cl)
		if err != nil {
			return nil, err
		}
		positions = map[int32]kgo.Offset{}
		err = kerr.ErrorForCode(resp.Groups[0].ErrorCode)
		for _, t := range resp.Groups[0].Topics {
			for _, p := range t.Partitions {
				positions[p.Partition] = kgo.NewOffset().At(max(p.Offset, 0))
				err = cmp.Or(err, kerr.ErrorForCode(p.ErrorCode))
			}
		}
		if !kerr.IsRetriable(err) {
			return positions, err
		}
	}
}

func (l *link) sendOffsets(
	ctx context.Context, cl *kgo.Client, topic string, next map[int32]int64,
) error {
	id, epoch, err := cl.ProducerID(ctx)
	retried := func(send func() (int16, error)) {
		for ; err == nil; Wait(ctx, 20*time.Millisecond) {
			code, failure := send()
			failure = cmp.Or(failure, kerr.ErrorForCode(code))
			if !kerr.IsRetriable(failure) &&
				failure != kerr.ConcurrentTransactions {
				err = failure
				return
			}
			err = ctx.Err()
		}
	}
	if l.oldProtocol {
		retried(func() (int16, error) {
			resp, err := (&kmsg.AddOffsetsToTxnRequest{
				TransactionalID: l.name, ProducerID: id, ProducerEpoch: epoch, Group: l.name,
			}).RequestWith(ctx, cl)
			return cmp.Or(resp, new(kmsg.AddOffsetsToTxnResponse)).ErrorCode, err
		})
	}
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID = l.name
	req.Group = l.name
	req.ProducerID = id
	req.ProducerEpoch = epoch
	t := kmsg.TxnOffsetCommitRequestTopic{Topic: topic}
	for p := range int32(ChainPartitions) {
		if offset, moved := next[p]; moved {
			t.Partitions = append(t.Partitions, kmsg.TxnOffsetCommitRequestTopicPartition{
				Partition: p, Offset: offset, LeaderEpoch: -1,
			})
		}
	}
	req.Topics = append(req.Topics, t)
	retried(func() (int16, error) {
		resp, err := req.RequestWith(ctx, cl)
		if err != nil {
			return 0, err
		}
		return resp.Topics[0].Partitions[0].ErrorCode, nil
	})
	return err
}
