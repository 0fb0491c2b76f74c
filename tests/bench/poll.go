package main

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// pollWait is how long a fetch waits for records.
const pollWait = 500 * time.Millisecond

// poll measures a fetch session over all partitions: its creation, its CPU use while idle, and the
// latency of a record.
func (h *harness) poll(ctx context.Context) error {
	req := kmsg.NewPtrFetchRequest()
	req.Version = 15
	req.MaxWaitMillis = 1
	req.MinBytes = 1
	req.MaxBytes = 1 << 26
	req.SessionEpoch = 0
	for i := range h.n {
		p := kmsg.NewFetchRequestTopicPartition()
		name, index := h.partition(i)
		p.Partition = index
		p.FetchOffset = 0
		p.PartitionMaxBytes = 1 << 20
		if index == 0 {
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{TopicID: h.topicIDs[name]})
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, p)
	}
	var first *kmsg.FetchResponse
	err := h.timed("a fetch session of all partitions", func() (err error) {
		first, err = h.fetch(ctx, req)
		return err
	})
	if err != nil {
		return err
	}
	next := kmsg.NewPtrFetchRequest()
	next.Version = 15
	next.MaxWaitMillis = int32(pollWait.Milliseconds())
	next.MinBytes = 1
	next.MaxBytes = 1 << 26
	next.SessionID = first.SessionID
	next.SessionEpoch = 1
	// Skip the existing records, so that later fetches block.
	for _, t := range first.Topics {
		skip := kmsg.FetchRequestTopic{TopicID: t.TopicID}
		for _, p := range t.Partitions {
			if len(p.RecordBatches) > 0 {
				s := kmsg.NewFetchRequestTopicPartition()
				s.Partition = p.Partition
				s.FetchOffset = p.HighWatermark
				s.PartitionMaxBytes = 1 << 20
				skip.Partitions = append(skip.Partitions, s)
			}
		}
		next.Topics = append(next.Topics, skip)
	}
	return h.follow(ctx, next)
}

// follow measures incremental fetches in a session that has caught up.
func (h *harness) follow(ctx context.Context, req *kmsg.FetchRequest) error {
	step := func() error {
		_, err := h.fetch(ctx, req)
		req.SessionEpoch++
		req.Topics = nil
		return err
	}
	if err := step(); err != nil {
		return err
	}
	if h.process != nil {
		before, err := h.process.cpu()
		if err != nil {
			return err
		}
		start := time.Now()
		for time.Since(start) < h.idle {
			if err := step(); err != nil {
				return err
			}
		}
		after, err := h.process.cpu()
		if err != nil {
			return err
		}
		printFigure("processor while it waits",
			100*(after-before).Seconds()/time.Since(start).Seconds(), "%")
	}
	return h.timed("a record to its reader", func() error {
		done := make(chan error, 1)
		go func() { done <- h.produceRetry(ctx, []int{h.n / 2}) }()
		return errors.Join(step(), <-done)
	})
}

func (h *harness) fetch(ctx context.Context, req *kmsg.FetchRequest) (*kmsg.FetchResponse, error) {
	resp, err := h.client.Request(ctx, req)
	if err != nil {
		return nil, err
	}
	f := resp.(*kmsg.FetchResponse)
	for _, t := range f.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return nil, err
			}
		}
	}
	return f, kerr.ErrorForCode(f.ErrorCode)
}
