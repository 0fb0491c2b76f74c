package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// fixtureBase holds the connection and topic that every fixture uses.
type fixtureBase struct {
	b     *testbed
	cl    *client
	topic string
}

func newFixtureBase(ctx context.Context, b *testbed, partitions int) (g fixtureBase, err error) {
	g.b = b
	if partitions > 0 {
		g.topic, err = b.createTopic(ctx, partitions)
		if err != nil {
			return g, err
		}
	}
	g.cl, err = dial(ctx, b.address)
	return g, err
}

func (g fixtureBase) close() { g.cl.close() }

// retry sends req until the error code of the response is not retriable.
func (g fixtureBase) retry(
	ctx context.Context, req kmsg.Request, code func(kmsg.Response) int16,
) (kmsg.Response, error) {
	for {
		resp, err := g.cl.roundTrip(req)
		if err != nil {
			return nil, err
		}
		err = kerr.ErrorForCode(code(resp))
		if !kerr.IsRetriable(err) {
			return resp, err
		}
		if err := pause(ctx, time.Millisecond); err != nil {
			return nil, err
		}
	}
}

// produceRequest returns a request for a one-record batch with the producer fields of spec.
func (g fixtureBase) produceRequest(
	partition int32, id *string, spec protocol.BatchSpec,
) (*kmsg.ProduceRequest, error) {
	spec.LeaderEpoch = -1
	spec.BaseTimestamp = time.Now().UnixMilli()
	data, err := protocol.AppendBatch(nil, spec, []protocol.Record{{Value: growthValue}})
	if err != nil {
		return nil, err
	}
	req := kmsg.NewPtrProduceRequest()
	req.Version = 12
	req.Acks = -1
	req.TransactionID = id
	req.TimeoutMillis = int32(requestTimeout.Milliseconds())
	p := kmsg.NewProduceRequestTopicPartition()
	p.Partition = partition
	p.Records = data
	req.Topics = []kmsg.ProduceRequestTopic{
		{Topic: g.topic, Partitions: []kmsg.ProduceRequestTopicPartition{p}},
	}
	return req, nil
}

func (g fixtureBase) produce(
	ctx context.Context, partition int32, id *string, spec protocol.BatchSpec,
) error {
	req, err := g.produceRequest(partition, id, spec)
	if err != nil {
		return err
	}
	_, err = g.retry(ctx, req, func(resp kmsg.Response) int16 {
		return resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode
	})
	return err
}

// manyPartitions grows the number of partitions. Each step adds a topic and writes one record to
// each of its partitions.
type manyPartitions struct {
	fixtureBase
	frames [][]byte
}

func newManyPartitions(ctx context.Context, b *testbed) (fixture, error) {
	g, err := newFixtureBase(ctx, b, 0)
	return &manyPartitions{fixtureBase: g}, err
}

func (m *manyPartitions) grow(ctx context.Context, n int) error {
	more := n - len(m.frames)
	topic, err := m.b.createTopic(ctx, more)
	if err != nil {
		return err
	}
	for p := range more {
		f, err := produceFrame(topic, int32(p), -1, growthValue, 1)
		if err != nil {
			return err
		}
		if _, err := produceSerially(m.cl, f, nil, 1); err != nil {
			return err
		}
		m.frames = append(m.frames, f)
	}
	return nil
}

func (m *manyPartitions) probe(context.Context) error {
	_, err := produceSerially(m.cl, randomElement(m.frames), nil, 1)
	return err
}

// manyConnections grows the number of connections that write to one partition.
type manyConnections struct {
	fixtureBase
	frame   []byte
	clients []*client
}

func newManyConnections(ctx context.Context, b *testbed) (fixture, error) {
	g, err := newFixtureBase(ctx, b, 1)
	if err != nil {
		return nil, err
	}
	f, err := produceFrame(g.topic, 0, -1, growthValue, 1)
	return &manyConnections{fixtureBase: g, frame: f}, err
}

func (m *manyConnections) grow(ctx context.Context, n int) error {
	for len(m.clients) < n {
		cl, err := dial(ctx, m.b.address)
		if err != nil {
			return err
		}
		m.clients = append(m.clients, cl)
		if _, err := produceSerially(cl, m.frame, nil, 1); err != nil {
			return err
		}
	}
	return nil
}

func (m *manyConnections) probe(context.Context) error {
	_, err := produceSerially(randomElement(m.clients), m.frame, nil, 1)
	return err
}

func (m *manyConnections) close() {
	for _, cl := range m.clients {
		cl.close()
	}
	m.fixtureBase.close()
}

// longLog grows the size of one partition, in batches of about logBatch bytes.
type longLog struct {
	fixtureBase
	fill, one []byte
	offsets   int64 // number of records written by grow
}

const (
	logBatch   = 64 << 10
	logRecords = 64
)

func newLongLog(ctx context.Context, b *testbed) (fixture, error) {
	g, err := newFixtureBase(ctx, b, 1)
	if err != nil {
		return nil, err
	}
	l := &longLog{fixtureBase: g}
	fill, err1 := produceFrame(g.topic, 0, -1, make([]byte, logBatch/logRecords), logRecords)
	one, err2 := produceFrame(g.topic, 0, -1, growthValue, 1)
	l.fill = fill
	l.one = one
	return l, errors.Join(err1, err2)
}

// grow extends the log to n megabytes.
func (l *longLog) grow(_ context.Context, n int) error {
	for l.offsets < int64(n)*1e6/logBatch*logRecords {
		if _, err := produceSerially(l.cl, l.fill, nil, 1); err != nil {
			return err
		}
		l.offsets += logRecords
	}
	return nil
}

func (l *longLog) probe(context.Context) error {
	if _, err := produceSerially(l.cl, l.one, nil, 1); err != nil {
		return err
	}
	req := kmsg.NewPtrFetchRequest()
	req.Version = 11
	req.ReplicaID = -1
	req.MaxBytes = 1
	req.MinBytes = 1
	req.SessionEpoch = -1
	p := kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset = rand.Int64N(max(l.offsets, 1))
	p.PartitionMaxBytes = 1
	req.Topics = []kmsg.FetchRequestTopic{
		{Topic: l.topic, Partitions: []kmsg.FetchRequestTopicPartition{p}},
	}
	resp, err := l.cl.roundTrip(req)
	if err != nil {
		return err
	}
	got := resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(got.ErrorCode); err != nil {
		return err
	}
	if len(got.RecordBatches) == 0 {
		return fmt.Errorf("no records at offset %d", p.FetchOffset)
	}
	return nil
}

// manyProducers grows the number of idempotent producers that write to one partition.
type manyProducers struct {
	fixtureBase
	next []int32 // next sequence number, indexed by producer id
}

func newManyProducers(ctx context.Context, b *testbed) (fixture, error) {
	g, err := newFixtureBase(ctx, b, 1)
	return &manyProducers{fixtureBase: g}, err
}

func (m *manyProducers) write(ctx context.Context, id int) error {
	err := m.produce(ctx, 0, nil, protocol.BatchSpec{
		ProducerID: int64(id), BaseSequence: m.next[id],
	})
	m.next[id]++
	return err
}

func (m *manyProducers) grow(ctx context.Context, n int) error {
	for len(m.next) < n {
		m.next = append(m.next, 0)
		if err := m.write(ctx, len(m.next)-1); err != nil {
			return err
		}
	}
	return nil
}

func (m *manyProducers) probe(ctx context.Context) error {
	return m.write(ctx, rand.IntN(len(m.next)))
}

// manyGroups grows the number of groups, each with offsets for four partitions.
type manyGroups struct {
	fixtureBase
	frames [][]byte
}

func newManyGroups(ctx context.Context, b *testbed) (fixture, error) {
	g, err := newFixtureBase(ctx, b, 4)
	return &manyGroups{fixtureBase: g}, err
}

func (m *manyGroups) grow(ctx context.Context, n int) error {
	for len(m.frames) < n {
		req := commitRequest(fmt.Sprint(m.topic, "-", len(m.frames)), m.topic)
		if len(m.frames) == 0 { // triggers the creation of __consumer_offsets
			if err := m.cl.awaitCoordinator(ctx, req.Group); err != nil {
				return err
			}
		}
		if _, err := m.retry(ctx, req, commitCode); err != nil {
			return err
		}
		m.frames = append(m.frames, frame(req))
	}
	return nil
}

func commitCode(resp kmsg.Response) int16 {
	return resp.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
}

func (m *manyGroups) probe(context.Context) error {
	if err := m.cl.send(randomElement(m.frames)); err != nil {
		return err
	}
	response, err := m.cl.receive()
	if err != nil {
		return err
	}
	resp := kmsg.NewPtrOffsetCommitResponse()
	resp.Version = 8
	return errors.Join(decode(response, resp), kerr.ErrorForCode(commitCode(resp)))
}

// manyTransactions grows the number of open transactions. The probe uses a separate partition.
type manyTransactions struct {
	fixtureBase
	open  int
	id    string // the probe's transactional id
	pid   int64
	epoch int16
}

// openTxnPartitions is the number of partitions that hold the open transactions.
const openTxnPartitions = 10

func newManyTransactions(ctx context.Context, b *testbed) (fixture, error) {
	g, err := newFixtureBase(ctx, b, openTxnPartitions+1)
	if err != nil {
		return nil, err
	}
	m := &manyTransactions{fixtureBase: g, id: g.topic + "-probe"}
	m.pid, m.epoch, err = m.init(ctx, m.id)
	return m, err
}

func (m *manyTransactions) init(
	ctx context.Context, id string,
) (pid int64, epoch int16, err error) {
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.Version = 3
	find.CoordinatorKey = id
	find.CoordinatorType = 1
	_, err = m.retry(ctx, find, func(resp kmsg.Response) int16 {
		return resp.(*kmsg.FindCoordinatorResponse).ErrorCode
	})
	if err != nil {
		return 0, 0, err
	}
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version = 4
	req.TransactionalID = &id
	req.TransactionTimeoutMillis = int32((15 * time.Minute).Milliseconds())
	resp, err := m.retry(ctx, req, func(resp kmsg.Response) int16 {
		return resp.(*kmsg.InitProducerIDResponse).ErrorCode
	})
	if err != nil {
		return 0, 0, err
	}
	got := resp.(*kmsg.InitProducerIDResponse)
	return got.ProducerID, got.ProducerEpoch, nil
}

func (m *manyTransactions) grow(ctx context.Context, n int) error {
	for ; m.open < n; m.open++ {
		id := fmt.Sprint(m.topic, "-", m.open)
		pid, epoch, err := m.init(ctx, id)
		if err != nil {
			return err
		}
		spec := protocol.BatchSpec{ProducerID: pid, ProducerEpoch: epoch, Transactional: true}
		if err := m.produce(ctx, int32(m.open%openTxnPartitions), &id, spec); err != nil {
			return err
		}
	}
	return nil
}

func (m *manyTransactions) probe(ctx context.Context) error {
	spec := protocol.BatchSpec{ProducerID: m.pid, ProducerEpoch: m.epoch, Transactional: true}
	if err := m.produce(ctx, openTxnPartitions, &m.id, spec); err != nil {
		return err
	}
	req := kmsg.NewPtrEndTxnRequest()
	req.Version = 5
	req.TransactionalID = m.id
	req.ProducerID = m.pid
	req.ProducerEpoch = m.epoch
	req.Commit = true
	resp, err := m.retry(ctx, req, func(resp kmsg.Response) int16 {
		return resp.(*kmsg.EndTxnResponse).ErrorCode
	})
	if err != nil {
		return err
	}
	got := resp.(*kmsg.EndTxnResponse)
	m.pid = got.ProducerID
	m.epoch = got.ProducerEpoch
	return nil
}
