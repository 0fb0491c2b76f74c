package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareLoad fills a topic, then measures a share group that takes and accepts all of it.
type shareLoad struct {
	records, size int // at full scale; bytes per record
	partitions    int
	members       int
	maxRecords    int32 // per fetch
}

// shareBatchBytes is the Java producer's default batch size.
const shareBatchBytes = 16 << 10

func (l shareLoad) run(ctx context.Context, b *testbed) (result, error) {
	topic, err := b.createTopic(ctx, l.partitions)
	if err != nil {
		return result{}, err
	}
	records := b.scaled(l.records)
	id, err := l.prepare(ctx, b, topic, records)
	if err != nil {
		return result{}, err
	}
	var left atomic.Int64
	left.Store(int64(records))
	if err := b.begin(); err != nil {
		return result{}, err
	}
	var group sync.WaitGroup
	errs := make([]error, l.members)
	for i := range errs {
		group.Go(func() {
			errs[i] = l.consume(ctx, b, topic, id, fmt.Sprint(i), &left)
			if errs[i] != nil {
				left.Store(0)
			}
		})
	}
	group.Wait()
	if err := errors.Join(append(errs, b.end())...); err != nil {
		return result{}, err
	}
	return result{work: float64(records), unit: "record"}, b.deleteTopic(ctx, topic)
}

// prepare fills the topic, and starts a share group of the same name at its first offsets.
func (l shareLoad) prepare(
	ctx context.Context, b *testbed, topic string, records int,
) (id [16]byte, err error) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.address), kgo.DefaultProduceTopic(topic),
		kgo.ProducerBatchMaxBytes(shareBatchBytes), kgo.ProducerLinger(5*time.Millisecond),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return id, err
	}
	defer cl.Close()
	var failed error
	list := values(l.size)
	for k := range records {
		cl.Produce(ctx, &kgo.Record{Value: list[k%len(list)]},
			func(_ *kgo.Record, err error) { failed = cmp.Or(failed, err) })
	}
	if err := errors.Join(cl.Flush(ctx), failed); err != nil {
		return id, err
	}
	topics, err := kadm.NewClient(cl).ListTopics(ctx, topic)
	if err != nil {
		return id, err
	}
	starts := kmsg.AlterShareGroupOffsetsRequestTopic{Topic: topic}
	for i := range int32(l.partitions) {
		starts.Partitions = append(starts.Partitions,
			kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: i})
	}
	return topics[topic].ID, alterShareOffsets(ctx, cl, &kmsg.AlterShareGroupOffsetsRequest{
		GroupID: topic, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{starts},
	})
}

// alterShareOffsets repeats req while the coordinators are loading.
func alterShareOffsets(
	ctx context.Context, cl *kgo.Client, req *kmsg.AlterShareGroupOffsetsRequest,
) error {
	for {
		resp, err := req.RequestWith(ctx, cl)
		if err == nil {
			code := resp.ErrorCode
			for _, t := range resp.Topics {
				for _, p := range t.Partitions {
					code = cmp.Or(code, p.ErrorCode)
				}
			}
			err = kerr.ErrorForCode(code)
		}
		if !kerr.IsRetriable(err) {
			return err
		}
		if err := pause(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

// consume fetches until no record is left. Like Java's consumer, it accepts the records of one
// response with the next request.
func (l shareLoad) consume(
	ctx context.Context, b *testbed, group string, id [16]byte, member string, left *atomic.Int64,
) error {
	cl, err := dial(ctx, b.address)
	if err != nil {
		return err
	}
	defer cl.close()
	req := &kmsg.ShareFetchRequest{
		Version: 1, GroupID: &group, MemberID: &member, MaxWaitMillis: 20, MinBytes: 1,
		MaxBytes: 50 << 20, MaxRecords: l.maxRecords, BatchSize: l.maxRecords,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: id}},
	}
	t := &req.Topics[0]
	for i := range int32(l.partitions) {
		t.Partitions = append(t.Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: i})
	}
	for ; ctx.Err() == nil; req.ShareSessionEpoch++ {
		if req.ShareSessionEpoch > 0 && left.Load() <= 0 {
			req.ShareSessionEpoch = -1
		}
		resp, err := cl.roundTrip(req)
		if err != nil {
			return err
		}
		t.Partitions, err = acceptAll(resp.(*kmsg.ShareFetchResponse), left)
		if err != nil || req.ShareSessionEpoch < 0 {
			return err
		}
	}
	return ctx.Err()
}

// acceptAll returns the acknowledgements for the records of a response, and subtracts them from
// those left.
func acceptAll(
	resp *kmsg.ShareFetchResponse, left *atomic.Int64,
) (acks []kmsg.ShareFetchRequestTopicPartition, err error) {
	err = kerr.ErrorForCode(resp.ErrorCode)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			err = cmp.Or(err, kerr.ErrorForCode(cmp.Or(p.ErrorCode, p.AcknowledgeErrorCode)))
			ack := kmsg.ShareFetchRequestTopicPartition{Partition: p.Partition}
			for _, a := range p.AcquiredRecords {
				if a.DeliveryCount != 1 {
					return nil, fmt.Errorf("offset %d was delivered again", a.FirstOffset)
				}
				left.Add(a.FirstOffset - a.LastOffset - 1)
				ack.AcknowledgementBatches = append(ack.AcknowledgementBatches,
					kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
						FirstOffset: a.FirstOffset, LastOffset: a.LastOffset,
						AcknowledgeTypes: []int8{1},
					})
			}
			if len(p.AcquiredRecords) > 0 {
				acks = append(acks, ack)
			}
		}
	}
	return acks, err
}

// limit returns a limit that only sends the records' bytes.
func (l shareLoad) limit() *limit {
	bound := bulkLimit("send", l.records*l.size)
	send := bound.drive
	bound.drive = func(ctx context.Context, b *testbed) (result, error) {
		_, err := send(ctx, b)
		return result{work: float64(b.scaled(l.records)), unit: "record"}, err
	}
	return bound
}

func shareLoads() []load {
	large := shareLoad{1_000_000, 1 << 10, 4, 4, 500}
	goals := []goal{{figure: rate, min: 1}, {figure: cpuCost, max: 0.4}}
	return []load{
		{
			name:  "share/100B",
			about: "a share group of 4 accepts 100 B records, 500 per fetch, 4 partitions",
			run:   shareLoad{5_000_000, 100, 4, 4, 500}.run,
			goals: goals,
		},
		{
			name:  "share/1KiB",
			about: "the same with 1 KiB records",
			run:   large.run,
			limit: large.limit(),
			goals: goals,
		},
		{
			name:  "share/1partition",
			about: "16 members take one 16 KiB batch of 1 KiB records at a time from 1 partition",
			run:   shareLoad{300_000, 1 << 10, 1, 16, 1}.run,
			goals: goals,
		},
	}
}
