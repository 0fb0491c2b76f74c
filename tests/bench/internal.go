package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	internalClients = 4                // number of transactional ids and of groups
	cleanerPause    = 16 * time.Second // more than log.cleaner.backoff.ms
)

// internal implements "bench internal".
func (o options) internal(ctx context.Context, command []string) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	h := &harness{options: o, command: command, topicIDs: map[string][16]byte{}}
	h.n = 1
	h.perTopic = 1
	h.topics = []string{"bench-internal"}
	return h.withBroker(ctx, func() error { return h.measureInternal(ctx, o.n) })
}

// measureInternal runs n transactions and n offset commits, then times two restarts.
func (h *harness) measureInternal(ctx context.Context, n int) error {
	perClient := n / internalClients
	t := kmsg.CreateTopicsRequestTopic{Topic: h.topics[0], NumPartitions: 1, ReplicationFactor: -1}
	if err := h.createTopics(ctx, t); err != nil {
		return err
	}
	if err := h.produceRetry(ctx, []int{0}); err != nil {
		return err
	}
	err := h.timed(fmt.Sprintf("%d transactions", n), func() error {
		return h.eachClient(func(i int) error { return h.transact(ctx, i, perClient) })
	})
	if err != nil {
		return err
	}
	err = h.timed(fmt.Sprintf("%d offset commits", n), func() error {
		return h.eachClient(func(i int) error { return h.commitOffsets(ctx, i, perClient) })
	})
	if err != nil {
		return err
	}
	if err := h.printInternalSizes("at once"); err != nil {
		return err
	}
	if err := pause(ctx, cleanerPause); err != nil {
		return err
	}
	if err := h.measureIdle(ctx, "idle"); err != nil {
		return err
	}
	if err := h.printInternalSizes("cleaned"); err != nil {
		return err
	}
	for _, restart := range []struct {
		signal syscall.Signal
		name   string
	}{{syscall.SIGKILL, "start after a kill"}, {syscall.SIGTERM, "start after a clean stop"}} {
		h.process.stop(restart.signal)
		h.disconnect()
		start := time.Now()
		if err := h.startToRecord(ctx, restart.name); err != nil {
			return err
		}
		err = h.eachClient(func(i int) error {
			return h.awaitCoordinators(ctx, i, int64(perClient-1))
		})
		if err != nil {
			return err
		}
		printFigure("and to all coordinators that have something",
			float64(time.Since(start).Milliseconds()), "ms")
	}
	return nil
}

// eachClient calls do concurrently for every client index.
func (h *harness) eachClient(do func(i int) error) error {
	errs := make([]error, internalClients)
	var wg sync.WaitGroup
	for i := range internalClients {
		wg.Go(func() { errs[i] = do(i) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

func transactionalID(i int) string { return fmt.Sprint("bench-id-", i) }
func groupID(i int) string         { return fmt.Sprint("bench-group-", i) }

// transact commits n one-record transactions in sequence.
func (h *harness) transact(ctx context.Context, i, n int) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(h.broker), kgo.TransactionalID(transactionalID(i)),
		kgo.ProducerLinger(0))
	if err != nil {
		return err
	}
	defer cl.Close()
	for range n {
		if err := commitOne(ctx, cl, h.topics[0]); err != nil {
			return err
		}
	}
	return nil
}

// commitOffsets commits the offset of one partition n times.
func (h *harness) commitOffsets(ctx context.Context, i, n int) (err error) {
	cl, err := h.options.connect(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cl.Close()) }()
	find := &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: groupID(i)}
	if _, err := cl.Request(ctx, find); err != nil { // creates __consumer_offsets
		return err
	}
	req := &kmsg.OffsetCommitRequest{Version: 7, Group: groupID(i), Generation: -1}
	part := kmsg.NewOffsetCommitRequestTopicPartition()
	req.Topics = []kmsg.OffsetCommitRequestTopic{
		{Topic: h.topics[0], Partitions: []kmsg.OffsetCommitRequestTopicPartition{part}},
	}
	for done := 0; done < n; {
		req.Topics[0].Partitions[0].Offset = int64(done)
		resp, err := cl.Request(ctx, req)
		if err != nil {
			return err
		}
		code := resp.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
		switch err := kerr.ErrorForCode(code); {
		case err == nil:
			done++
		case !kerr.IsRetriable(err):
			return err
		}
	}
	return nil
}

// awaitCoordinators blocks until both coordinators of client i have loaded, then checks that its
// committed offset is want.
func (h *harness) awaitCoordinators(ctx context.Context, i int, want int64) (err error) {
	cl, err := h.options.connect(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cl.Close()) }()
	describe := &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{transactionalID(i)}}
	offsets := &kmsg.OffsetFetchRequest{Version: 6, Group: groupID(i),
		Topics: []kmsg.OffsetFetchRequestTopic{{Topic: h.topics[0], Partitions: []int32{0}}}}
	for {
		txn, err := cl.Request(ctx, describe)
		if err != nil {
			return err
		}
		offset, err := cl.Request(ctx, offsets)
		if err != nil {
			return err
		}
		err = kerr.ErrorForCode(
			txn.(*kmsg.DescribeTransactionsResponse).TransactionStates[0].ErrorCode)
		if err == nil {
			err = kerr.ErrorForCode(offset.(*kmsg.OffsetFetchResponse).ErrorCode)
		}
		switch {
		case err == nil:
			if at := offset.(*kmsg.OffsetFetchResponse).Topics[0].Partitions[0].Offset; at != want {
				return fmt.Errorf("%s is at %d, want %d", groupID(i), at, want)
			}
			return nil
		case !kerr.IsRetriable(err):
			return err
		}
		if err := pause(ctx, time.Millisecond); err != nil {
			return err
		}
	}
}

// printInternalSizes prints the disk usage of the internal topics.
func (h *harness) printInternalSizes(when string) error {
	for _, topic := range []string{"__transaction_state", "__consumer_offsets"} {
		files, err := filepath.Glob(filepath.Join(h.dir, topic+"-*", "*.log"))
		if err != nil {
			return err
		}
		if len(files) == 0 {
			return fmt.Errorf("no files of %s in %s: the broker's log.dirs must be {dir}",
				topic, h.dir)
		}
		// Both are keyed by directory.
		segments := map[string]int{}
		bytes := map[string]int64{}
		var maxSegments int
		var largest, all int64
		for _, name := range files {
			info, err := os.Stat(name)
			if err != nil {
				return err
			}
			if info.Size() == 0 {
				continue
			}
			dir := filepath.Dir(name)
			segments[dir]++
			bytes[dir] += info.Size()
			maxSegments = max(maxSegments, segments[dir])
			largest = max(largest, bytes[dir])
			all += info.Size()
		}
		printFigure(strings.TrimLeft(topic, "_")+", "+when+": partitions with records",
			float64(len(bytes)), "")
		printFigure("  KiB in all of them", float64(all)/1024, "KiB")
		printFigure("  in the largest", float64(largest)/1024, "KiB")
		printFigure("  segments with records, at most", float64(maxSegments), "")
	}
	return nil
}
