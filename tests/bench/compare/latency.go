package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// latencyLoad produces records at a fixed rate and measures the time from Produce to poll.
type latencyLoad struct {
	perSecond int
	seconds   int // at full scale
}

func (l latencyLoad) run(ctx context.Context, b *testbed) (result, error) {
	topic, err := b.createTopic(ctx, 1)
	if err != nil {
		return result{}, err
	}
	p := produceLoad{size: 100, acks: kgo.AllISRAcks(), codec: kgo.NoCompression()}
	producer, err := kgo.NewClient(p.options(b, topic)...)
	if err != nil {
		return result{}, err
	}
	defer producer.Close()
	consumer, err := kgo.NewClient(kgo.SeedBrokers(b.address), kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return result{}, err
	}
	defer consumer.Close()
	origin := time.Now()
	const warm = 200
	if err := l.produce(ctx, producer, origin, warm); err != nil {
		return result{}, err
	}
	if err := consume(ctx, consumer, warm); err != nil {
		return result{}, err
	}
	n := b.scaled(l.seconds * l.perSecond)
	if err := b.begin(); err != nil {
		return result{}, err
	}
	sent := make(chan error, 1)
	go func() { sent <- l.produce(ctx, producer, origin, n) }()
	r := result{work: float64(n), unit: "record", latencies: make([]time.Duration, 0, n)}
	for len(r.latencies) < n {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return result{}, errors.Join(err, <-sent)
		}
		now := time.Since(origin)
		fetches.EachRecord(func(rec *kgo.Record) {
			r.latencies = append(r.latencies, now-time.Duration(binary.BigEndian.Uint64(rec.Value)))
		})
	}
	if err := errors.Join(<-sent, b.end()); err != nil {
		return result{}, err
	}
	return r, b.deleteTopic(ctx, topic)
}

// produce sends n records at the load's rate. Each value starts with its send time since origin.
func (l latencyLoad) produce(ctx context.Context, cl *kgo.Client, origin time.Time, n int) error {
	var firstErr error
	err := l.pace(ctx, n, func(due int) error {
		for range due {
			value := make([]byte, 100)
			binary.BigEndian.PutUint64(value, uint64(time.Since(origin)))
			cl.Produce(ctx, &kgo.Record{Value: value}, func(_ *kgo.Record, err error) {
				firstErr = cmp.Or(firstErr, err)
			})
		}
		return nil
	})
	if err != nil {
		return err
	}
	return errors.Join(cl.Flush(ctx), firstErr)
}

// pace calls send on every tick with the number of records due, until n have been sent.
func (l latencyLoad) pace(ctx context.Context, n int, send func(due int) error) error {
	interval := max(time.Second/time.Duration(l.perSecond), time.Millisecond/2)
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	start := time.Now()
	for sent := 0; sent < n; {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return ctx.Err()
		}
		due := min(int(time.Since(start).Seconds()*float64(l.perSecond)), n) - sent
		if err := send(due); err != nil {
			return err
		}
		sent += due
	}
	return nil
}

func latencyLoads() (loads []load) {
	for _, perSecond := range []int{20000, 1000, 100} { // the busiest warms up a JVM soonest
		records := latencyLoad{perSecond: perSecond, seconds: 10}
		l := load{
			name:  fmt.Sprint("latency/", perSecond),
			about: fmt.Sprintf("100 B records, %d/s, end to end", perSecond),
			run:   records.run,
			limit: records.limit(),
		}
		if perSecond == 1000 {
			l.goals = []goal{
				{figure: cpuCost, max: .3}, {figure: p50, max: .7}, {figure: p99, max: .33},
			}
		}
		loads = append(loads, l)
	}
	return loads
}
