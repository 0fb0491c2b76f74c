package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	topicPrefix      = "bench-crowd"
	maxCreateRecords = 10000 // Kafka's limit on topics plus partitions per request
	perProduce       = 500   // partitions in one produce request
	timeout          = 5 * time.Minute
	settleTime       = 3 * time.Second // minimum wait before measuring an idle broker
)

// partitions implements "bench partitions".
func (o options) partitions(ctx context.Context, command []string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	h := &harness{options: o, command: command, topicIDs: map[string][16]byte{}}
	h.perTopic = cmp.Or(h.perTopic, h.n)
	for i := range (h.n + h.perTopic - 1) / h.perTopic {
		h.topics = append(h.topics, fmt.Sprintf("%s-%d-%d", topicPrefix, time.Now().Unix(), i))
	}
	if len(command) == 0 {
		if o.pid > 0 {
			h.process = &process{pid: o.pid}
		}
		if err := h.connect(ctx); err != nil {
			return err
		}
		defer h.disconnect()
		defer func() { err = errors.Join(err, h.deleteTopics(ctx)) }()
		return h.measureRunning(ctx)
	}
	return h.withBroker(ctx, func() error {
		if err := h.measureRunning(ctx); err != nil {
			return err
		}
		return h.restarts(ctx)
	})
}

// measureRunning takes the measurements that need no restart.
func (h *harness) measureRunning(ctx context.Context) error {
	if h.process != nil {
		if err := pause(ctx, settleTime); err != nil {
			return err
		}
		var err error
		h.baseKiB, err = h.process.resident()
		if err != nil {
			return err
		}
	}
	if err := h.create(ctx); err != nil {
		return err
	}
	if err := h.measureIdle(ctx, "idle"); err != nil {
		return err
	}
	if err := h.metadata(ctx); err != nil {
		return err
	}
	if err := h.scrape(ctx); err != nil {
		return err
	}
	if err := h.poll(ctx); err != nil {
		return err
	}
	fill := func() error { return h.fill(ctx) }
	if err := h.timed("a first record into each partition", fill); err != nil {
		return err
	}
	if err := h.timed("a second one", fill); err != nil {
		return err
	}
	return h.measureIdle(ctx, "idle, with records")
}

// create creates the partitions and prints the time until the last one accepts a record. It first
// checks that the broker enforces maxCreateRecords.
func (h *harness) create(ctx context.Context) error {
	excess := kmsg.CreateTopicsRequestTopic{
		Topic: topicPrefix + "-excess", NumPartitions: maxCreateRecords, ReplicationFactor: -1,
	}
	if err := h.createTopics(ctx, excess); !errors.Is(err, kerr.PolicyViolation) {
		return fmt.Errorf("%d partitions in one request: %v, want POLICY_VIOLATION",
			maxCreateRecords, err)
	}
	start := time.Now()
	initial := min(h.perTopic, maxCreateRecords-1)
	label := fmt.Sprintf("%d topics of %d partitions, to the answers", len(h.topics), initial)
	err := h.timed(label, func() error {
		size := max(1, maxCreateRecords/(h.perTopic+1))
		for names := range slices.Chunk(h.topics, size) {
			topics := make([]kmsg.CreateTopicsRequestTopic, len(names))
			for i, name := range names {
				topics[i] = kmsg.CreateTopicsRequestTopic{
					Topic: name, NumPartitions: int32(initial), ReplicationFactor: -1,
				}
			}
			if err := h.createTopics(ctx, topics...); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := h.produceRetry(ctx, []int{min(h.n, maxCreateRecords-1) - 1}); err != nil {
		return err
	}
	printFigure("and to a record in the last of them",
		float64(time.Since(start).Milliseconds()), "ms")
	if h.perTopic < maxCreateRecords {
		return nil
	}
	return h.timed(fmt.Sprintf("%d more", h.perTopic-maxCreateRecords+1), func() error {
		req := &kmsg.CreatePartitionsRequest{
			Version: 3, TimeoutMillis: int32(timeout.Milliseconds()),
			Topics: []kmsg.CreatePartitionsRequestTopic{
				{Topic: h.topics[0], Count: int32(h.perTopic)},
			},
		}
		resp, err := h.client.Request(ctx, req)
		if err != nil {
			return err
		}
		code := resp.(*kmsg.CreatePartitionsResponse).Topics[0].ErrorCode
		if err := kerr.ErrorForCode(code); err != nil {
			return err
		}
		return h.produceRetry(ctx, []int{h.n - 1})
	})
}

// metadata times a Metadata request for all topics.
func (h *harness) metadata(ctx context.Context) error {
	var resp kmsg.Response
	err := h.timed("metadata of all topics", func() (err error) {
		resp, err = h.client.Request(ctx, &kmsg.MetadataRequest{Version: 12})
		return err
	})
	if err != nil {
		return err
	}
	printFigure("its size", float64(len(resp.AppendTo(nil)))/1024, "KiB")
	return nil
}

// scrape times a metrics scrape and measures the memory in use afterwards.
func (h *harness) scrape(ctx context.Context) error {
	if h.metrics == "" {
		return nil
	}
	var size int64
	err := h.timed("metrics", func() error {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, h.metrics, nil)
		if err != nil {
			return err
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		size, err = io.Copy(io.Discard, resp.Body)
		return err
	})
	if err != nil {
		return err
	}
	printFigure("their size", float64(size)/1024, "KiB")
	return h.measureIdle(ctx, "idle, after them")
}

// restarts measures stops and starts.
func (h *harness) restarts(ctx context.Context) error {
	if err := h.stop("clean stop, with new records everywhere"); err != nil {
		return err
	}
	if err := h.startToRecord(ctx, "start after it"); err != nil {
		return err
	}
	if err := h.measureIdle(ctx, "idle after the start"); err != nil {
		return err
	}
	if err := h.stop("clean stop, with nothing new"); err != nil {
		return err
	}
	if err := h.startToRecord(ctx, "start after it"); err != nil {
		return err
	}
	if err := h.fill(ctx); err != nil {
		return err
	}
	h.process.stop(syscall.SIGKILL)
	h.disconnect()
	if err := h.startToRecord(ctx, "start after a kill"); err != nil {
		return err
	}
	if err := h.measureIdle(ctx, "idle after the kill"); err != nil {
		return err
	}
	return h.stop("clean stop")
}
