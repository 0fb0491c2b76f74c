package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"
)

// Figures of the distance loads.
const (
	p50Trips    = "p50 round trips"
	p90Trips    = "p90 round trips"
	mibsPerTrip = "MiB/round trip"
)

// startProxy starts a proxy for node i, and returns the settings that make other nodes use it.
func (c *cluster) startProxy(i int) (settings []string, err error) {
	c.proxies[i], err = net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	client := "PLAINTEXT://" + c.node(i).address()
	internal := c.nodeAddress(i, internalPort)
	go proxy(c.proxies[i], internal, &c.delay)
	return []string{
		fmt.Sprintf("listeners=%s,CONTROLLER://%s,INTERNAL://%s",
			client, c.nodeAddress(i, controllerPort), internal),
		fmt.Sprintf("advertised.listeners=%s,INTERNAL://%s", client, c.proxies[i].Addr()),
		"inter.broker.listener.name=INTERNAL", "listener.security.protocol.map=" +
			"PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT",
	}, nil
}

// distanceRound is one round of a load on nodes that are far apart. Clients are near every node.
type distanceRound struct {
	*testbed
	topic string        // node i leads partition i
	opts  []kgo.Opt     // of a producer for topic
	rtt   time.Duration // 0 in a warm-up, so that the JVM gets enough requests
}

// atDistance adapts measure to [load.run]. Its context ends with the round.
func atDistance(
	measure func(distanceRound, context.Context) (result, error),
) func(context.Context, *testbed) (result, error) {
	return func(ctx context.Context, b *testbed) (r result, err error) {
		d := distanceRound{testbed: b}
		d.topic, d.opts, err = b.cluster.producer(ctx, clusterSize)
		if err != nil {
			return r, err
		}
		if !b.warming {
			d.rtt = b.cluster.rtt
		}
		round, cancel := context.WithTimeout(ctx, settleTimeout)
		b.cluster.delay.Store(int64(d.rtt))
		r, err = measure(d, round)
		b.cluster.delay.Store(0)
		cancel()
		return r, errors.Join(err, b.deleteTopic(ctx, d.topic))
	}
}

// client returns a client that is closed when ctx ends.
func (d distanceRound) client(ctx context.Context, opts ...kgo.Opt) (*kgo.Client, error) {
	cl, err := kgo.NewClient(slices.Concat(d.opts, opts)...)
	if err == nil {
		context.AfterFunc(ctx, cl.Close)
	}
	return cl, err
}

// step performs the ith operation of one client and returns its latency.
type step func(i int) (time.Duration, error)

// repeat runs the clients concurrently, each for n steps, or in a warm-up for two seconds. It
// discards two more steps at the start, which connect and initialize the client.
func (d distanceRound) repeat(n int, clients ...step) (result, error) {
	const discarded = 2
	if err := d.begin(); err != nil {
		return result{}, err
	}
	lists := make([][]time.Duration, len(clients))
	errs := make([]error, len(clients))
	more := func(i int) bool { return i < discarded+d.scaled(n) }
	if d.warming {
		more = func(i int) bool { return i <= discarded || time.Since(d.before.at) < 2*time.Second }
	}
	var group sync.WaitGroup
	for c, next := range clients {
		group.Go(func() {
			for i := 0; errs[c] == nil && more(i); i++ {
				var latency time.Duration
				latency, errs[c] = next(i)
				if i >= discarded {
					lists[c] = append(lists[c], latency)
				}
			}
		})
	}
	group.Wait()
	if err := errors.Join(append(errs, d.end())...); err != nil {
		return result{}, err
	}
	all := slices.Concat(lists...)
	slices.Sort(all)
	trips := func(percent int) float64 {
		return float64(all[len(all)*percent/100]) / float64(d.cluster.rtt)
	}
	f := figures{p50Trips: trips(50), p90Trips: trips(90)}
	return result{work: float64(len(all)), extra: f}, nil
}

// acks measures clients whose writes arrive while those of others are being replicated.
func (d distanceRound) acks(ctx context.Context) (result, error) {
	steps := make([]step, 8)
	for c := range steps {
		cl, err := d.client(ctx)
		if err != nil {
			return result{}, err
		}
		steps[c] = func(i int) (time.Duration, error) {
			// The pauses differ, so that the clients do not fall into step with the followers.
			pause(ctx, d.rtt*time.Duration(30+13*c+4*(i%5))/100)
			start := time.Now()
			err := cl.ProduceSync(ctx, &kgo.Record{Value: txnValue}).FirstErr()
			return time.Since(start), err
		}
	}
	return d.repeat(40, steps...)
}

// bulk is not scaled, because filling the pipeline would dominate a short run.
func (d distanceRound) bulk(ctx context.Context) (result, error) {
	const (
		records = 6000
		size    = 10 << 10
	)
	cl, err := d.client(ctx)
	if err != nil {
		return result{}, err
	}
	list := values(size)
	written := kgo.AbortingFirstErrPromise(cl)
	if err := cmp.Or(produceToAll(ctx, cl, 1), d.begin()); err != nil {
		return result{}, err
	}
	for i := range records {
		cl.Produce(ctx, &kgo.Record{Value: list[i%len(list)]}, written.Promise())
	}
	if err := cmp.Or(written.Err(), d.end()); err != nil {
		return result{}, err
	}
	trips := float64(d.after.at.Sub(d.before.at)) / float64(d.cluster.rtt)
	f := figures{mibsPerTrip: records * size / trips / (1 << 20)}
	return result{work: records, extra: f}, nil
}

// committer returns a step that commits a transaction with one record for each leader.
func (d distanceRound) committer(ctx context.Context) (step, error) {
	cl, err := d.client(ctx, kgo.TransactionalID(d.topic))
	l := txnLoad{partitions: clusterSize, records: clusterSize, spread: true}
	return func(int) (time.Duration, error) {
		start := time.Now()
		err := l.transact(ctx, cl, 0)
		return time.Since(start), err
	}, err
}

func (d distanceRound) commits(ctx context.Context, n int) (result, error) {
	commit, err := d.committer(ctx)
	if err != nil {
		return result{}, err
	}
	return d.repeat(n, commit)
}

func (d distanceRound) backToBack(ctx context.Context) (result, error) { return d.commits(ctx, 25) }

// defaults has few transactions, because each can take the client's metadata backoff of 5 s.
func (d distanceRound) defaults(ctx context.Context) (result, error) {
	d.opts = []kgo.Opt{
		kgo.SeedBrokers(d.address), kgo.DefaultProduceTopic(d.topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
	}
	return d.commits(ctx, 6)
}

// visible measures from the begin of a transaction until a consumer has all of its records.
func (d distanceRound) visible(ctx context.Context) (result, error) {
	commit, err1 := d.committer(ctx)
	reader, err2 := d.client(ctx, kgo.ConsumeTopics(d.topic),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err := cmp.Or(err1, err2); err != nil {
		return result{}, err
	}
	return d.repeat(17, func(i int) (time.Duration, error) {
		pause(ctx, 4*d.rtt) // the previous transaction completes
		start := time.Now()
		committed := make(chan error, 1)
		go func() {
			_, err := commit(i)
			committed <- err
			if err != nil {
				reader.Close()
			}
		}()
		err := consume(ctx, reader, clusterSize)
		latency := time.Since(start)
		return latency, cmp.Or(<-committed, err)
	})
}

// version1 limits the clients of measure to the requests of transaction version 1.
func version1(
	measure func(distanceRound, context.Context) (result, error),
) func(distanceRound, context.Context) (result, error) {
	return func(d distanceRound, ctx context.Context) (result, error) {
		d.opts = append(d.opts, kgo.MaxVersions(kversion.V3_9_0()))
		return measure(d, ctx)
	}
}

func distanceLoads(rtt time.Duration) []load {
	atMost := func(figure string, trips float64) []goal {
		return []goal{{figure: figure, max: trips, versus: absolute}}
	}
	const old = "the same with transaction version 1"
	return []load{
		{
			name:  "distance/acks",
			about: fmt.Sprintf("nodes %v apart; acks=all, 8 clients on one partition", rtt),
			run:   atDistance(distanceRound.acks), goals: atMost(p90Trips, 1.15),
		}, {
			name: "distance/bulk", about: "59 MiB of 10 KiB records to one partition",
			run:   atDistance(distanceRound.bulk),
			goals: []goal{{figure: mibsPerTrip, min: 4, versus: absolute}},
		}, {
			name: "distance/commit", about: "transactions over three leaders, back to back",
			run: atDistance(distanceRound.backToBack), goals: atMost(p50Trips, 5),
		}, {
			name: "distance/commit-v1", about: old,
			run: atDistance(version1(distanceRound.backToBack)),
		}, {
			name: "distance/defaults", about: "version 2 with franz-go's default backoffs",
			run: atDistance(distanceRound.defaults), goals: atMost(p50Trips, 5),
			cold: true, // distance/commit sends the same requests
		}, {
			name: "distance/visible", about: "from a transaction's begin until a consumer has it",
			run: atDistance(distanceRound.visible), goals: atMost(p50Trips, 4.5),
		}, {
			name: "distance/visible-v1", about: old,
			run: atDistance(version1(distanceRound.visible)),
		},
	}
}
