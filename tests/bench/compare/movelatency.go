package main

import (
	"cmp"
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"
)

// The length of a period, and how many turns of three periods a round of the pace has.
const (
	movePeriod = 4 * time.Second
	paceTurns  = 10
)

// A bystander produces to another topic than the one that moves.
type bystander struct {
	replicatedLoad
	cl     *kgo.Client
	topic  string
	period int // records
}

// watch calls measure with a move and a bystander.
func (l moveLoad) watch(
	ctx context.Context, b *testbed, measure func(*move, *bystander) (figures, error),
) (result, error) {
	topic, opts, err := b.cluster.producer(ctx, replicatedPartitions)
	if err != nil {
		return result{}, err
	}
	cl, err := kgo.NewClient(append(opts, kgo.MaxBufferedRecords(100_000))...)
	if err != nil {
		return result{}, err
	}
	defer cl.Close()
	load := replicatedLoad{size: 1 << 10, perSecond: cmp.Or(l.perSecond, 1000)}
	other := &bystander{load, cl, topic, b.scaled(load.perSecond * int(movePeriod.Seconds()))}
	r, err := l.run(ctx, b, func(m *move) (result, error) {
		if err := produceToAll(ctx, cl, replicatedPartitions); err != nil {
			return result{}, err
		}
		extra, err := measure(m, other)
		return result{extra: extra}, err
	})
	return r, errors.Join(err, b.deleteTopic(ctx, topic))
}

// alone adds the latencies of one period to h.
func (o *bystander) alone(ctx context.Context, h *histogram) error {
	sent, err := o.send(ctx, o.cl, o.period)
	if err == nil {
		h.merge(sent)
	}
	return err
}

// beside adds the latencies while f runs to h.
func (o *bystander) beside(ctx context.Context, h *histogram, f func() error) error {
	load := o.replicatedLoad
	done := make(chan error, 1)
	load.stop = new(atomic.Bool)
	go func() {
		done <- f()
		load.stop.Store(true)
	}()
	sent, err := load.send(ctx, o.cl, math.MaxInt32)
	if err == nil {
		h.merge(sent)
	}
	return errors.Join(err, <-done)
}

func moveFigures(before, during *histogram, bytes float64, took time.Duration) figures {
	return figures{
		"MB/s":          bytes / 1e6 / took.Seconds(),
		"p99 before ms": before.millis(.99), "p99 during ms": during.millis(.99),
		slowdown: during.millis(.99) / before.millis(.99),
	}
}

// latency measures the acknowledgments of another topic before the move and during it.
func (l moveLoad) latency(ctx context.Context, b *testbed) (result, error) {
	return l.watch(ctx, b, func(m *move, other *bystander) (figures, error) {
		var before, during histogram
		if err := other.alone(ctx, &before); err != nil {
			return nil, err
		}
		start := time.Now()
		err := other.beside(ctx, &during, func() error { return m.execute(ctx) })
		return moveFigures(&before, &during, m.size, time.Since(start)), err
	})
}

// paced is like latency on a managed cluster. A paced move takes so long that the machine's own p99
// changes by more than the goal meanwhile. So short periods take turns: two without a move, whose
// ratio shows the noise, and one in which the move starts and is canceled. The pace lasts from one
// move to the next.
func (l moveLoad) paced(ctx context.Context, b *testbed) (result, error) {
	if b.broker.name == peerKafka {
		return l.latency(ctx, b)
	}
	return l.watch(ctx, b, func(m *move, other *bystander) (figures, error) {
		defer m.manage(ctx, "false") // the next round would fail too
		if err := m.manage(ctx, "true", m.topic, other.topic); err != nil {
			return nil, err
		}
		syncing, stop := context.WithCancel(ctx)
		var syncer sync.WaitGroup
		defer syncer.Wait()
		defer stop()
		syncer.Go(func() {
			for l.syncs && pause(syncing, time.Second/2) == nil {
				unix.Sync()
			}
		})
		var control, before, during histogram
		var bytes float64
		period := time.Duration(b.scaled(int(movePeriod)))
		turns := b.scaled(paceTurns)
		for range turns {
			err := cmp.Or(other.alone(ctx, &control), other.alone(ctx, &before),
				other.beside(ctx, &during, func() error {
					started := cmp.Or(m.assign(ctx, []int32{2}), pause(ctx, period))
					copied, err := m.sizeOn(ctx, 2)
					bytes += copied
					return cmp.Or(started, err, m.assign(ctx, nil))
				}))
			if err != nil {
				return nil, err
			}
		}
		f := moveFigures(&before, &during, bytes, time.Duration(turns)*period)
		f["p99 control/before"] = control.millis(.99) / before.millis(.99)
		return f, nil
	})
}

// manage turns the balancer on or off, and keeps it from leveling some topics.
func (m *move) manage(ctx context.Context, on string, topics ...string) error {
	set := func(name string) []kadm.AlterConfig {
		return []kadm.AlterConfig{{Name: name, Value: &on}}
	}
	excluded, err1 := m.admin.AlterTopicConfigs(ctx, set("balancer.exclude"), topics...)
	brokers, err2 := m.admin.AlterBrokerConfigs(ctx, set("balancer.enable"))
	return errors.Join(err1, err2, configErrors(append(excluded, brokers...)))
}
