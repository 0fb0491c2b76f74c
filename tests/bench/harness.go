package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// harness holds the broker process, connections and topics of a multi-step benchmark.
type harness struct {
	options
	dir      string
	command  []string
	process  *process // nil if only the broker's address is known
	client   *protocol.Client
	writer   *protocol.Client // second connection, for Produce requests
	topics   []string
	topicIDs map[string][16]byte
	baseKiB  int64 // resident memory before any partition exists
}

// withBroker starts the broker in a temporary directory, calls run, and cleans up.
func (h *harness) withBroker(ctx context.Context, run func() error) (err error) {
	h.dir, err = os.MkdirTemp("", "bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(h.dir)
	if err := prepareDir(h.prepare, h.dir); err != nil {
		return err
	}
	defer func() {
		h.process.stop(syscall.SIGKILL)
		h.disconnect()
	}()
	if err := h.start(ctx, "start, empty, to the first answer"); err != nil {
		return err
	}
	return run()
}

func printFigure(label string, value float64, unit string) {
	fmt.Printf("%-52s %10.1f %s\n", label, value, unit)
}

// timed runs do and prints the elapsed time and the broker's CPU time.
func (h *harness) timed(label string, do func() error) error {
	process := h.process
	before, _ := process.cpu()
	start := time.Now()
	if err := do(); err != nil {
		return fmt.Errorf("%s: %w", label, err)
	}
	took := time.Since(start)
	printFigure(label, float64(took.Microseconds())/1000, "ms")
	if after, err := process.cpu(); err == nil {
		printFigure("  processor", float64((after - before).Milliseconds()), "ms")
	}
	return nil
}

// start launches the broker and prints the time to its first response.
func (h *harness) start(ctx context.Context, label string) error {
	return h.timed(label, func() (err error) {
		h.process, err = launch(h.command, h.dir)
		if err != nil {
			return err
		}
		return h.connect(ctx)
	})
}

// connect retries until the broker responds.
func (h *harness) connect(ctx context.Context) error {
	for {
		err := h.tryConnect(ctx)
		if err == nil || ctx.Err() != nil {
			return err
		}
		if err := pause(ctx, time.Millisecond); err != nil {
			return err
		}
	}
}

func (h *harness) tryConnect(ctx context.Context) error {
	cl, err := h.options.connect(ctx)
	if err != nil {
		return err
	}
	if _, err := cl.Request(ctx, kmsg.NewPtrApiVersionsRequest()); err != nil {
		return errors.Join(err, cl.Close())
	}
	writer, err := h.options.connect(ctx)
	if err != nil {
		return errors.Join(err, cl.Close())
	}
	h.client = cl
	h.writer = writer
	return nil
}

// disconnect closes the connections. It ignores errors because the broker may have exited.
func (h *harness) disconnect() {
	if h.client != nil {
		h.client.Close()
		h.writer.Close()
	}
}

func (h *harness) createTopics(ctx context.Context, topics ...kmsg.CreateTopicsRequestTopic) error {
	req := &kmsg.CreateTopicsRequest{
		Version: 7, TimeoutMillis: int32(timeout.Milliseconds()), Topics: topics,
	}
	resp, err := h.client.Request(ctx, req)
	if err != nil {
		return err
	}
	for _, t := range resp.(*kmsg.CreateTopicsResponse).Topics {
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil {
			return err
		}
		h.topicIDs[t.Topic] = t.TopicID
	}
	return nil
}

// deleteTopics cleans up on a broker that outlives the benchmark.
func (h *harness) deleteTopics(ctx context.Context) error {
	req := &kmsg.DeleteTopicsRequest{Version: 6, TimeoutMillis: int32(timeout.Milliseconds())}
	for i := range h.topics {
		req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &h.topics[i]})
	}
	return h.timed("deletion", func() error {
		resp, err := h.client.Request(ctx, req)
		if err != nil {
			return err
		}
		for _, t := range resp.(*kmsg.DeleteTopicsResponse).Topics {
			err = errors.Join(err, kerr.ErrorForCode(t.ErrorCode))
		}
		return err
	})
}

// measureIdle waits for background work to finish, then prints CPU, memory and descriptor usage.
func (h *harness) measureIdle(ctx context.Context, label string) error {
	if h.process == nil {
		return nil
	}
	start := time.Now()
	if err := pause(ctx, settleTime); err != nil {
		return err
	}
	for {
		if percent, err := h.process.cpuPercent(ctx, time.Second); err != nil || percent < 1 {
			break
		}
	}
	printFigure(label+": after", time.Since(start).Seconds(), "s")
	percent, err := h.process.cpuPercent(ctx, h.idle)
	if err != nil {
		return err
	}
	kib, err := h.process.resident()
	if err != nil {
		return err
	}
	files, err := h.process.descriptors()
	if err != nil {
		return err
	}
	printFigure(label+": processor", percent, "%")
	printFigure(label+": resident memory", float64(kib)/1024, "MiB")
	printFigure(label+": of it, per partition", float64(kib-h.baseKiB)/float64(h.n), "KiB")
	printFigure(label+": file descriptors", float64(files), "")
	return nil
}

func (h *harness) stop(label string) error {
	return h.timed(label, func() error {
		h.process.stop(syscall.SIGTERM)
		h.disconnect()
		return nil
	})
}

// startToRecord starts the broker and prints the time until the last partition accepts a record.
func (h *harness) startToRecord(ctx context.Context, label string) error {
	start := time.Now()
	if err := h.start(ctx, label+", to the first answer"); err != nil {
		return err
	}
	if err := h.produceRetry(ctx, []int{h.n - 1}); err != nil {
		return err
	}
	printFigure("and to a record in the last partition",
		float64(time.Since(start).Milliseconds()), "ms")
	return nil
}

// fill produces one record to each partition.
func (h *harness) fill(ctx context.Context) error {
	for from := 0; from < h.n; from += perProduce {
		indexes := make([]int, 0, perProduce)
		for i := from; i < min(h.n, from+perProduce); i++ {
			indexes = append(indexes, i)
		}
		if err := h.produceRetry(ctx, indexes); err != nil {
			return err
		}
	}
	return nil
}

// produceRetry calls produce until it succeeds or fails permanently. A new partition may not have a
// leader yet.
func (h *harness) produceRetry(ctx context.Context, indexes []int) error {
	for {
		err := h.produce(ctx, indexes)
		var code *kerr.Error
		if err == nil || !errors.As(err, &code) || !code.Retriable {
			return err
		}
		if err := pause(ctx, time.Millisecond); err != nil {
			return err
		}
	}
}

// partition maps an index over all topics' partitions to a topic and partition.
func (h *harness) partition(i int) (topic string, index int32) {
	return h.topics[i/h.perTopic], int32(i % h.perTopic)
}

func (h *harness) produce(ctx context.Context, indexes []int) error {
	req := kmsg.NewPtrProduceRequest()
	req.Version = 9
	req.Acks = -1
	req.TimeoutMillis = 60000
	for _, i := range indexes {
		b, err := smallBatch()
		if err != nil {
			return err
		}
		name, index := h.partition(i)
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != name {
			req.Topics = append(req.Topics, kmsg.ProduceRequestTopic{Topic: name})
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{
			Partition: index, Records: b,
		})
	}
	resp, err := h.writer.Request(ctx, req)
	if err != nil {
		return err
	}
	for _, t := range resp.(*kmsg.ProduceResponse).Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return err
			}
		}
	}
	return nil
}

// smallBatch returns a batch of one small record.
func smallBatch() (protocol.Batch, error) {
	spec := protocol.BatchSpec{
		BaseTimestamp: time.Now().UnixMilli(), ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
	}
	value := []byte(strings.Repeat("value ", 4))
	return protocol.AppendBatch(nil, spec, []protocol.Record{{Value: value}})
}
