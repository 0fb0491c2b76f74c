package golden

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
	"oncelog/tests/brokertest"
)

// partitionChecker compares a partition, as a client sees it, with the expected state.
type partitionChecker struct {
	t      *testing.T
	broker *brokertest.Broker
	set    string
	want   expectedPartition
	client *kgo.Client
}

func (c *partitionChecker) errorf(format string, args ...any) {
	c.t.Helper()
	c.t.Errorf("%s-%d: "+format, append([]any{c.want.Topic, c.want.Partition}, args...)...)
}

func (c *partitionChecker) connect() {
	c.t.Helper()
	cl := newClient(c.t, c.broker)
	c.client = cl
}

func request[R kmsg.Response](c *partitionChecker, req kmsg.Request) R {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 20*time.Second)
	defer cancel()
	resp, err := c.client.Broker(1).Request(ctx, req)
	if err != nil {
		c.t.Fatalf("%s-%d: %T: %v", c.want.Topic, c.want.Partition, req, err)
	}
	return resp.(R)
}

func (c *partitionChecker) check() {
	c.t.Helper()
	c.connect()
	c.checkOffsets()
	batches := c.fetchAll(0)
	c.checkBatches(batches)
	c.checkRecords()
	c.checkAborted()
	c.checkEpochs()
	c.checkProducers()
	c.checkRetries(batches)
}

func (c *partitionChecker) checkOffsets() {
	c.t.Helper()
	for _, tt := range []struct {
		timestamp int64
		isolation int8
		want      int64
	}{
		{-2, 0, c.want.LogStartOffset}, {-1, 0, c.want.HighWatermark},
		{-1, 1, c.want.LastStableOffset},
	} {
		if c.set == "coordinators" && tt.isolation == 1 {
			continue // the open transaction has timed out
		}
		req := kmsg.NewPtrListOffsetsRequest()
		req.ReplicaID = -1
		req.IsolationLevel = tt.isolation
		topic := kmsg.NewListOffsetsRequestTopic()
		part := kmsg.NewListOffsetsRequestTopicPartition()
		part.Partition = c.want.Partition
		part.Timestamp = tt.timestamp
		topic.Topic = c.want.Topic
		topic.Partitions = append(topic.Partitions, part)
		req.Topics = append(req.Topics, topic)
		got := request[*kmsg.ListOffsetsResponse](c, req).Topics[0].Partitions[0]
		if got.ErrorCode != 0 || got.Offset != tt.want {
			c.errorf("offset of %d, isolation %d: %+v, want %d",
				tt.timestamp, tt.isolation, got, tt.want)
		}
	}
}

// fetch sends one Fetch request, by topic id.
func (c *partitionChecker) fetch(from int64, isolation int8) kmsg.FetchResponseTopicPartition {
	c.t.Helper()
	req := kmsg.NewPtrFetchRequest()
	req.MaxWaitMillis = 100
	req.MinBytes = 1
	req.MaxBytes = 50 << 20
	req.IsolationLevel = isolation
	req.SessionEpoch = -1
	topic := kmsg.NewFetchRequestTopic()
	part := kmsg.NewFetchRequestTopicPartition()
	part.Partition = c.want.Partition
	part.FetchOffset = from
	part.PartitionMaxBytes = 50 << 20
	part.CurrentLeaderEpoch = -1
	id, err := protocol.ParseUUID(c.want.TopicID)
	if err != nil {
		c.t.Fatal(err)
	}
	topic.Topic = c.want.Topic
	topic.TopicID = id
	topic.Partitions = append(topic.Partitions, part)
	req.Topics = append(req.Topics, topic)
	resp := request[*kmsg.FetchResponse](c, req)
	if resp.ErrorCode != 0 || len(resp.Topics) != 1 || resp.Topics[0].Partitions[0].ErrorCode != 0 {
		c.t.Fatalf("%s-%d: fetch from %d: %+v", c.want.Topic, c.want.Partition, from, resp)
	}
	return resp.Topics[0].Partitions[0]
}

// fetchAll returns the batches below the data set's log end offset.
func (c *partitionChecker) fetchAll(isolation int8) (batches []protocol.Batch) {
	c.t.Helper()
	for from := c.want.LogStartOffset; from < c.want.LogEndOffset; {
		rest := c.fetch(from, isolation).RecordBatches
		if len(rest) == 0 {
			break
		}
		for len(rest) > 0 {
			b, next, err := protocol.SplitBatch(rest)
			if err != nil {
				c.t.Fatal(err)
			}
			rest = next
			from = b.Header().LastOffset() + 1
			if b.Header().BaseOffset < c.want.LogEndOffset {
				batches = append(batches, b)
			}
		}
	}
	return batches
}

func (c *partitionChecker) checkBatches(got []protocol.Batch) {
	c.t.Helper()
	var want []expectedBatch
	for _, b := range c.want.Batches {
		if b.LastOffset >= c.want.LogStartOffset {
			want = append(want, b)
		}
	}
	if len(got) != len(want) {
		c.errorf("%d batches, want %d", len(got), len(want))
		return
	}
	for i, b := range got {
		h := b.Header()
		w := want[i]
		if h.BaseOffset != w.BaseOffset || h.LastOffset() != w.LastOffset ||
			h.LeaderEpoch != w.LeaderEpoch || h.Size != w.Size || h.CRC != w.CRC ||
			b.CheckCRC() != nil {
			c.errorf("batch %+v, want %+v", h, w)
		}
	}
}

// checkRecords compares the records that a franz-go consumer decodes.
func (c *partitionChecker) checkRecords() {
	c.t.Helper()
	var want []string
	for _, b := range c.want.Batches {
		for _, r := range b.Records {
			if b.Marker == nil && r.Offset >= c.want.LogStartOffset {
				k := kgo.Record{
					Offset: r.Offset, Key: r.Key, Value: r.Value,
					Timestamp: time.UnixMilli(r.Timestamp),
				}
				for _, h := range r.Headers {
					k.Headers = append(k.Headers, kgo.RecordHeader{Key: h.Key, Value: h.Value})
				}
				want = append(want, formatRecord(&k))
			}
		}
	}
	if len(want) == 0 {
		return
	}
	cl := newClient(c.t, c.broker, kgo.FetchIsolationLevel(kgo.ReadUncommitted()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{
			c.want.Topic: {c.want.Partition: kgo.NewOffset().AtStart()},
		}))
	defer cl.Close()
	ctx, cancel := context.WithTimeout(c.t.Context(), 20*time.Second)
	defer cancel()
	var got []string
	for len(got) < len(want) && ctx.Err() == nil {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err0(); err != nil {
			c.t.Fatal(err)
		}
		fetches.EachRecord(func(r *kgo.Record) { got = append(got, formatRecord(r)) })
	}
	if !slices.Equal(got, want) {
		c.errorf("records\n%q\nwant\n%q", got, want)
	}
}

func formatRecord(r *kgo.Record) string {
	s := fmt.Sprintf("%d %d %q %t %q %t", r.Offset, r.Timestamp.UnixMilli(), r.Key, r.Key == nil,
		r.Value, r.Value == nil)
	for _, h := range r.Headers {
		s += fmt.Sprintf(" %s=%q %t", h.Key, h.Value, h.Value == nil)
	}
	return s
}

func (c *partitionChecker) checkAborted() {
	c.t.Helper()
	var got []aborted
	for from := c.want.LogStartOffset; from < c.want.LastStableOffset; {
		p := c.fetch(from, 1)
		if len(p.RecordBatches) == 0 {
			break
		}
		for _, a := range p.AbortedTransactions {
			if x := (aborted{a.ProducerID, a.FirstOffset}); !slices.Contains(got, x) {
				got = append(got, x)
			}
		}
		for rest := p.RecordBatches; len(rest) > 0; {
			b, next, err := protocol.SplitBatch(rest)
			if err != nil {
				break
			}
			from = b.Header().LastOffset() + 1
			rest = next
		}
	}
	if !slices.Equal(got, c.want.AbortedTransactions) {
		c.errorf("aborted %v, want %v", got, c.want.AbortedTransactions)
	}
}

// checkEpochs checks the end offset of each leader epoch. The import starts a new epoch.
func (c *partitionChecker) checkEpochs() {
	c.t.Helper()
	for i, e := range c.want.LeaderEpochs {
		end := c.want.LogEndOffset
		if i+1 < len(c.want.LeaderEpochs) {
			end = c.want.LeaderEpochs[i+1].StartOffset
		}
		if e.StartOffset == end {
			continue // an empty epoch is replaced by the next one
		}
		req := kmsg.NewPtrOffsetForLeaderEpochRequest()
		req.ReplicaID = -1
		topic := kmsg.NewOffsetForLeaderEpochRequestTopic()
		part := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
		part.Partition = c.want.Partition
		part.CurrentLeaderEpoch = -1
		part.LeaderEpoch = e.Epoch
		topic.Topic = c.want.Topic
		topic.Partitions = append(topic.Partitions, part)
		req.Topics = append(req.Topics, topic)
		got := request[*kmsg.OffsetForLeaderEpochResponse](c, req).Topics[0].Partitions[0]
		if got.ErrorCode != 0 || got.LeaderEpoch != e.Epoch || got.EndOffset != end {
			c.errorf("epoch %d: %+v, want its end at %d", e.Epoch, got, end)
		}
	}
}

func (c *partitionChecker) checkProducers() {
	c.t.Helper()
	if c.set == "coordinators" {
		return // the coordinator may have written more markers
	}
	req := kmsg.NewPtrDescribeProducersRequest()
	topic := kmsg.NewDescribeProducersRequestTopic()
	topic.Topic = c.want.Topic
	topic.Partitions = []int32{c.want.Partition}
	req.Topics = append(req.Topics, topic)
	got := request[*kmsg.DescribeProducersResponse](c, req).Topics[0].Partitions[0]
	for _, w := range c.want.Producers {
		found := false
		for _, g := range got.ActiveProducers {
			found = found || g.ProducerID == w.ProducerID &&
				g.ProducerEpoch == int32(w.ProducerEpoch) && g.LastSequence == w.LastSequence &&
				g.CoordinatorEpoch == w.CoordinatorEpoch &&
				g.CurrentTxnStartOffset == w.CurrentTxnStartOffset
		}
		if !found {
			c.errorf("producer %+v is not among %+v", w, got.ActiveProducers)
		}
	}
}

// checkRetries resends each idempotent producer's last batch, which must be detected as a
// duplicate. It then sends the next sequence.
func (c *partitionChecker) checkRetries(batches []protocol.Batch) {
	c.t.Helper()
	if strings.HasPrefix(c.want.Topic, "__") {
		return
	}
	for _, p := range c.want.Producers {
		if p.LastSequence < 0 || p.CurrentTxnStartOffset >= 0 {
			continue
		}
		i := len(batches) - 1
		for ; i >= 0; i-- {
			h := batches[i].Header()
			if h.ProducerID == p.ProducerID && h.ProducerEpoch == p.ProducerEpoch &&
				h.LastSequence() == p.LastSequence && !h.Transactional() && h.NumRecords > 0 {
				break
			}
		}
		if i < 0 || c.set == "appendtime" {
			continue
		}
		retry := protocol.Batch(bytes.Clone(batches[i]))
		base := retry.Header().BaseOffset
		if got := c.produce(retry); got.ErrorCode != 0 || got.BaseOffset != base {
			c.errorf("a retry of producer %d is %+v, want the offset %d", p.ProducerID, got, base)
		}
		next, err := protocol.AppendBatch(nil, protocol.BatchSpec{
			ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch,
			BaseSequence:  protocol.AddSequence(p.LastSequence, 1),
			BaseTimestamp: time.Now().UnixMilli(),
		}, []protocol.Record{{Key: []byte("k"), Value: []byte("the next one")}})
		if err != nil {
			c.t.Fatal(err)
		}
		if got := c.produce(next); got.ErrorCode != 0 || got.BaseOffset < c.want.LogEndOffset {
			c.errorf("the next batch of producer %d is %+v, want an offset from %d on",
				p.ProducerID, got, c.want.LogEndOffset)
		}
	}
}

func (c *partitionChecker) produce(b protocol.Batch) kmsg.ProduceResponseTopicPartition {
	c.t.Helper()
	b.SetBase(0, -1)
	req := kmsg.NewPtrProduceRequest()
	req.Acks = -1
	req.TimeoutMillis = 10_000
	id, err := protocol.ParseUUID(c.want.TopicID)
	if err != nil {
		c.t.Fatal(err)
	}
	topic := kmsg.NewProduceRequestTopic()
	part := kmsg.NewProduceRequestTopicPartition()
	part.Partition = c.want.Partition
	part.Records = b
	topic.Topic = c.want.Topic
	topic.TopicID = id
	topic.Partitions = append(topic.Partitions, part)
	req.Topics = append(req.Topics, topic)
	return request[*kmsg.ProduceResponse](c, req).Topics[0].Partitions[0]
}
