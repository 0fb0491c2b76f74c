package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// txnDuration is the length of a transaction load at full scale.
const txnDuration = 5 * time.Second

// txnLoad measures producers that each commit transactions back to back.
type txnLoad struct {
	producers  int
	partitions int // with spread, every transaction writes to all of them
	records    int // per transaction
	spread     bool
}

// These loads run on one node and on three.
var (
	txnsOf1  = txnLoad{producers: 1, partitions: 1, records: 1}
	txnsOf32 = txnLoad{producers: 32, partitions: 32, records: 1}
)

func (l txnLoad) run(ctx context.Context, b *testbed) (result, error) {
	topic, err := l.createTopic(ctx, b)
	if err != nil {
		return result{}, err
	}
	clients := make([]*kgo.Client, l.producers)
	for i := range clients {
		id, err := b.transactionalID(ctx, topic, i)
		if err != nil {
			return result{}, err
		}
		clients[i], err = kgo.NewClient(append(b.clientOptions(), kgo.DefaultProduceTopic(topic),
			kgo.TransactionalID(id),
			kgo.ProducerLinger(0), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
		if err != nil {
			return result{}, err
		}
		defer clients[i].Close()
		if err := l.transact(ctx, clients[i], i); err != nil {
			return result{}, err
		}
	}
	r, err := l.measure(b, func(i int) error { return l.transact(ctx, clients[i], i) })
	if err != nil {
		return result{}, err
	}
	return r, b.deleteTopic(ctx, topic)
}

// measure repeats commit(i) for each producer i concurrently.
func (l txnLoad) measure(b *testbed, commit func(i int) error) (result, error) {
	if err := b.begin(); err != nil {
		return result{}, err
	}
	until := time.Now().Add(time.Duration(float64(txnDuration) * b.scale))
	latencies := make([][]time.Duration, l.producers)
	errs := make([]error, l.producers)
	var group sync.WaitGroup
	for i := range l.producers {
		group.Go(func() {
			for now := time.Now(); now.Before(until) && errs[i] == nil; {
				errs[i] = commit(i)
				done := time.Now()
				latencies[i] = append(latencies[i], done.Sub(now))
				now = done
			}
		})
	}
	group.Wait()
	if err := errors.Join(append(errs, b.end())...); err != nil {
		return result{}, err
	}
	r := result{unit: "commit"}
	for _, list := range latencies {
		r.latencies = append(r.latencies, list...)
	}
	r.work = float64(len(r.latencies))
	return r, nil
}

func (l txnLoad) createTopic(ctx context.Context, b *testbed) (string, error) {
	if b.cluster == nil {
		return b.createTopic(ctx, l.partitions)
	}
	topic, _, err := b.cluster.producer(ctx, l.partitions)
	return topic, err
}

// transact commits one transaction as producer i.
func (l txnLoad) transact(ctx context.Context, cl *kgo.Client, i int) error {
	if err := cl.BeginTransaction(); err != nil {
		return err
	}
	records := make([]*kgo.Record, l.records)
	for k := range records {
		records[k] = &kgo.Record{Value: txnValue, Partition: int32(i % l.partitions)}
		if l.spread {
			records[k].Partition = int32(k % l.partitions)
		}
	}
	if err := cl.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	return cl.EndTransaction(ctx, kgo.TryCommit)
}

var txnValue = values(100)[0]

// pipeLoad copies a topic exactly once. Each transaction produces the consumed records and commits
// their offsets.
type pipeLoad struct {
	perTxn int
}

func (l pipeLoad) run(ctx context.Context, b *testbed) (result, error) {
	in, err := b.createTopic(ctx, 1)
	if err != nil {
		return result{}, err
	}
	out, err := b.createTopic(ctx, 1)
	if err != nil {
		return result{}, err
	}
	p := produceLoad{size: 100, acks: kgo.AllISRAcks(), codec: kgo.NoCompression()}
	feed, err := kgo.NewClient(p.options(b, in)...)
	if err != nil {
		return result{}, err
	}
	defer feed.Close()
	const inputRecords = 100000
	if err := writeAll(ctx, feed, inputRecords); err != nil {
		return result{}, err
	}
	s, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(b.address), kgo.TransactionalID(out),
		kgo.ConsumerGroup(out), kgo.ConsumeTopics(in),
		kgo.DefaultProduceTopic(out), kgo.ProducerLinger(0),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		return result{}, err
	}
	defer s.Close()
	var r result
	r.unit = "commit"
	var start time.Time
	duration := time.Duration(float64(txnDuration) * b.scale)
	for range inputRecords / l.perTxn { // a poll past the end of the input would block forever
		if !start.IsZero() && time.Since(start) >= duration {
			break
		}
		now := time.Now()
		if err := l.transact(ctx, s); err != nil {
			return result{}, err
		}
		if start.IsZero() { // exclude the first transaction, which includes joining the group
			if err := b.begin(); err != nil {
				return result{}, err
			}
			start = time.Now()
			continue
		}
		r.latencies = append(r.latencies, time.Since(now))
	}
	if err := b.end(); err != nil {
		return result{}, err
	}
	r.work = float64(len(r.latencies))
	return r, errors.Join(b.deleteTopic(ctx, in), b.deleteTopic(ctx, out))
}

func (l pipeLoad) transact(ctx context.Context, s *kgo.GroupTransactSession) error {
	fetches := s.PollRecords(ctx, l.perTxn)
	if err := fetches.Err(); err != nil {
		return err
	}
	if err := s.Begin(); err != nil {
		return err
	}
	var list []*kgo.Record
	fetches.EachRecord(func(r *kgo.Record) { list = append(list, &kgo.Record{Value: r.Value}) })
	if err := s.ProduceSync(ctx, list...).FirstErr(); err != nil {
		return err
	}
	committed, err := s.End(ctx, kgo.TryCommit)
	if err == nil && !committed {
		err = errors.New("transaction was not committed")
	}
	return err
}

// txnLoads starts with a busy load, which warms up a JVM soonest.
func txnLoads() []load {
	return []load{
		{
			name:  "transactions/32",
			about: "32 producers on 32 partitions, 1 record each",
			run:   txnsOf32.run,
			limit: txnsOf32.limit("commit"),
			goals: []goal{{figure: rate, min: 3}, {figure: cpuCost, max: .3}},
		},
		{
			name:  "transactions/1",
			about: "1 producer, 1 record each",
			run:   txnsOf1.run,
			limit: txnsOf1.limit("commit"),
			goals: []goal{{figure: rate, min: 20}},
		},
		{
			name:  "transactions/1x10",
			about: "1 producer, 10 records on 10 partitions each",
			run:   txnLoad{producers: 1, partitions: 10, records: 10, spread: true}.run,
			goals: []goal{{figure: rate, min: 15}},
		},
		{
			name:  "transactions/50",
			about: "50 producers on 10 partitions, 1 record each",
			run:   txnLoad{producers: 50, partitions: 10, records: 1}.run,
		},
		{
			name:  "transactions/1000",
			about: "1 producer, 1,000 records each",
			run:   txnLoad{producers: 1, partitions: 1, records: 1000}.run,
			goals: []goal{{figure: rate, min: 5}},
		},
		{
			name:  "transactions/pipe",
			about: "consume, produce and commit offsets, 10 records each",
			run:   pipeLoad{perTxn: 10}.run,
		},
	}
}
