package main

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
	"oncelog/tests/workload"
)

// broker holds the clients for the broker that writes a data set.
type broker struct {
	wire   *protocol.Client // for requests with a fixed version
	client *kgo.Client
	admin  *kadm.Client
}

func dial(address string) *broker {
	conn, err := net.Dial("tcp", address)
	must(err)
	client, err := kgo.NewClient(kgo.SeedBrokers(address))
	must(err)
	return &broker{protocol.NewClient(conn, "golden"), client, kadm.NewClient(client)}
}

func (b *broker) close() {
	b.client.Close()
	must(b.wire.Close())
}

const timeout = time.Minute

// request sends req in the given version and returns the response.
func request[R kmsg.Response](b *broker, version int16, req kmsg.Request) R {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	req.SetVersion(version)
	resp, err := b.wire.Request(ctx, req)
	must(err)
	return resp.(R)
}

// mustSucceed panics if code is an error code.
func mustSucceed(what string, code int16) {
	if err := kerr.ErrorForCode(code); err != nil {
		panic(fmt.Sprintf("%s: %v", what, err))
	}
}

// until polls done until it returns true, and panics after the timeout.
func until(what string, done func() bool) {
	deadline := time.NewTimer(timeout)
	defer deadline.Stop()
	pause := time.NewTicker(50 * time.Millisecond)
	defer pause.Stop()
	for !done() {
		select {
		case <-pause.C:
		case <-deadline.C:
			panic("timed out waiting for " + what)
		}
	}
}

func wait(d time.Duration) { workload.Wait(context.Background(), d) }

func (b *broker) createTopic(name string, partitions int32, configs ...string) {
	values := map[string]*string{}
	for i := 0; i < len(configs); i += 2 {
		values[configs[i]] = &configs[i+1]
	}
	resp, err := b.admin.CreateTopic(context.Background(), partitions, -1, values, name)
	must(err)
	must(resp.Err)
	b.awaitLeaders(name, partitions)
}

func (b *broker) awaitLeaders(name string, partitions int32) {
	for p := range partitions {
		until("a leader of "+name, func() bool {
			return b.listOffset(name, p, -1, 0).ErrorCode == 0
		})
	}
}

func (b *broker) setTopic(name, key, value string) {
	resp, err := b.admin.AlterTopicConfigs(context.Background(), []kadm.AlterConfig{
		{Op: kadm.SetConfig, Name: key, Value: &value},
	}, name)
	must(err)
	must(resp[0].Err)
}

func (b *broker) listOffset(
	topic string, partition int32, timestamp int64, isolation int8,
) kmsg.ListOffsetsResponseTopicPartition {
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	req.IsolationLevel = isolation
	t := kmsg.NewListOffsetsRequestTopic()
	p := kmsg.NewListOffsetsRequestTopicPartition()
	t.Topic = topic
	p.Partition = partition
	p.Timestamp = timestamp
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	return request[*kmsg.ListOffsetsResponse](b, 8, req).Topics[0].Partitions[0]
}

// producer is a producer id with its next sequence.
type producer struct {
	id       int64
	epoch    int16
	sequence int32
	txn      bool
}

// record is a record to be written; nil keys and values are null.
type record struct {
	timestamp  int64
	key, value []byte
	headers    []protocol.Header
}

func kv(timestamp int64, key, value string) record {
	return record{timestamp, []byte(key), []byte(value), nil}
}

// put appends one batch in a request of its own. A nil producer has no id.
func (b *broker) put(
	topic string, partition int32, txnID string, codec protocol.Codec, p *producer,
	records ...record,
) {
	spec := protocol.BatchSpec{
		Codec: codec, BaseTimestamp: records[0].timestamp, ProducerID: -1, ProducerEpoch: -1,
		BaseSequence: -1,
	}
	if p != nil {
		spec.ProducerID = p.id
		spec.ProducerEpoch = p.epoch
		spec.BaseSequence = p.sequence
		spec.Transactional = p.txn
		p.sequence += int32(len(records))
	}
	var list []protocol.Record
	for _, r := range records {
		list = append(list, protocol.Record{
			TimestampDelta: r.timestamp - spec.BaseTimestamp, Key: r.key, Value: r.value,
			Headers: r.headers,
		})
	}
	batch, err := protocol.AppendBatch(nil, spec, list)
	must(err)
	req := kmsg.NewPtrProduceRequest()
	req.Acks = -1
	req.TimeoutMillis = 30_000
	if txnID != "" {
		req.TransactionID = &txnID
	}
	t := kmsg.NewProduceRequestTopic()
	part := kmsg.NewProduceRequestTopicPartition()
	t.Topic = topic
	part.Partition = partition
	part.Records = batch
	t.Partitions = append(t.Partitions, part)
	req.Topics = append(req.Topics, t)
	mustSucceed("produce to "+topic,
		request[*kmsg.ProduceResponse](b, 12, req).Topics[0].Partitions[0].ErrorCode)
}

// coordinator waits for the coordinator of a group (kind 0) or a transactional id (kind 1).
func (b *broker) coordinator(kind int8, key string) {
	until("the coordinator of "+key, func() bool {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.CoordinatorType = kind
		req.CoordinatorKey = key
		return request[*kmsg.FindCoordinatorResponse](b, 3, req).ErrorCode == 0
	})
}

// newProducer initializes a producer, which is transactional unless txnID is empty.
func (b *broker) newProducer(txnID string) *producer {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionTimeoutMillis = 900_000
	req.ProducerID = -1
	req.ProducerEpoch = -1
	if txnID != "" {
		b.coordinator(1, txnID)
		req.TransactionalID = &txnID
	}
	p := &producer{txn: txnID != ""}
	until("a producer id", func() bool {
		resp := request[*kmsg.InitProducerIDResponse](b, 4, req)
		p.id = resp.ProducerID
		p.epoch = resp.ProducerEpoch
		return resp.ErrorCode == 0
	})
	return p
}

// state returns the state of a transactional id and the response's error code.
func (b *broker) state(txnID string) (string, int16) {
	req := kmsg.NewPtrDescribeTransactionsRequest()
	req.TransactionalIDs = []string{txnID}
	s := request[*kmsg.DescribeTransactionsResponse](b, 0, req).TransactionStates[0]
	return s.State, s.ErrorCode
}

// end ends a transaction with EndTxn v5, which bumps the epoch, and waits for the markers.
func (b *broker) end(txnID string, p *producer, commit bool) {
	req := kmsg.NewPtrEndTxnRequest()
	req.TransactionalID = txnID
	req.ProducerID = p.id
	req.ProducerEpoch = p.epoch
	req.Commit = commit
	resp := request[*kmsg.EndTxnResponse](b, 5, req)
	mustSucceed("end of "+txnID, resp.ErrorCode)
	p.id = resp.ProducerID
	p.epoch = resp.ProducerEpoch
	p.sequence = 0
	until("the markers of "+txnID, func() bool {
		s, _ := b.state(txnID)
		return s == "CompleteCommit" || s == "CompleteAbort"
	})
}

// read returns a partition's visible batches, and its aborted transactions in response order.
func (b *broker) read(
	topic string, partition int32, isolation int8,
) (batches []byte, aborted []abortedRange) {
	aborted = []abortedRange{}
	at := b.listOffset(topic, partition, -2, 0).Offset
	end := b.listOffset(topic, partition, -1, isolation).Offset
	for at < end {
		req := kmsg.NewPtrFetchRequest()
		req.MaxBytes = 1 << 24
		req.IsolationLevel = isolation
		req.SessionEpoch = -1
		t := kmsg.NewFetchRequestTopic()
		p := kmsg.NewFetchRequestTopicPartition()
		t.Topic = topic
		p.Partition = partition
		p.FetchOffset = at
		p.PartitionMaxBytes = 1 << 24
		p.CurrentLeaderEpoch = -1
		t.Partitions = append(t.Partitions, p)
		req.Topics = append(req.Topics, t)
		got := request[*kmsg.FetchResponse](b, 12, req).Topics[0].Partitions[0]
		mustSucceed("fetch of "+topic, got.ErrorCode)
		for _, a := range got.AbortedTransactions {
			aborted = addOnce(aborted, abortedRange{a.ProducerID, a.FirstOffset})
		}
		if len(got.RecordBatches) == 0 {
			at++ // compaction left nothing at the end
			continue
		}
		for rest := got.RecordBatches; len(rest) > 0; {
			batch, next, err := protocol.SplitBatch(rest)
			must(err)
			batches = append(batches, batch...)
			rest = next
			at = batch.Header().LastOffset() + 1
		}
	}
	return batches, aborted
}

func addOnce(list []abortedRange, a abortedRange) []abortedRange {
	for _, other := range list {
		if other == a {
			return list
		}
	}
	return append(list, a)
}
