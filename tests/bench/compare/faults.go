package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	probeInterval = 5 * time.Millisecond
	probeMargin   = time.Second // probes run for this long before a fault and after the recovery
)

// faultLoad stops or kills one node while a probe writes to a partition of each leader.
type faultLoad struct {
	signal     syscall.Signal
	controller bool // whether the node is the active controller
}

// ack records when a probe sent a record and when it was acknowledged.
type ack struct{ sent, acked time.Time }

// victim returns the index of the active controller, or that of another node.
func (l faultLoad) victim(ctx context.Context, c *cluster) (int, error) {
	i, err := c.controller(ctx)
	if !l.controller {
		i = (i + 1) % clusterSize
	}
	return i, err
}

func (l faultLoad) run(ctx context.Context, b *testbed) (result, error) {
	c := b.cluster
	if err := c.heal(ctx); err != nil {
		return result{}, err
	}
	_, opts, err := c.producer(ctx, clusterSize)
	if err != nil {
		return result{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	// Each probe has its own client, so that one stalled partition does not hold up another.
	var clients [clusterSize]*kgo.Client
	for i := range clients {
		clients[i], err = kgo.NewClient(opts...)
		if err != nil {
			return result{}, err
		}
		defer clients[i].Close()
		defer context.AfterFunc(ctx, clients[i].Close)()
		if err := produceToAll(ctx, clients[i], clusterSize); err != nil {
			return result{}, err
		}
	}
	var acks [clusterSize][]ack
	var gone atomic.Pointer[time.Time]
	probed := make(chan error, 1)
	go func() {
		probed <- eachNode(func(i int) (err error) {
			acks[i], err = probe(ctx, clients[i], int32(i), &gone)
			return err
		})
	}()
	pause(ctx, probeMargin)
	victim, err := l.victim(ctx, c)
	signaled := time.Now()
	if err == nil {
		err = c.stop(victim, l.signal)
	}
	exited := time.Now()
	gone.Store(&exited)
	if err := errors.Join(err, <-probed); err != nil {
		return result{}, err
	}
	return result{extra: l.figures(acks, victim, signaled, exited)}, nil
}

// probe writes one record at a time. It returns probeMargin after the acknowledgment of the first
// record that it sent after gone.
func probe(
	ctx context.Context, cl *kgo.Client, partition int32, gone *atomic.Pointer[time.Time],
) (acks []ack, err error) {
	value := values(100)[0]
	for recovered := (time.Time{}); recovered.IsZero() || time.Since(recovered) < probeMargin; {
		sent := time.Now()
		record := &kgo.Record{Partition: partition, Value: value}
		if err := cl.ProduceSync(ctx, record).FirstErr(); err != nil {
			return nil, fmt.Errorf("partition %d: %w", partition, errors.Join(err, ctx.Err()))
		}
		acks = append(acks, ack{sent, time.Now()})
		if t := gone.Load(); t != nil && sent.After(*t) && recovered.IsZero() {
			recovered = time.Now()
		}
		if err := pause(ctx, probeInterval-time.Since(sent)); err != nil {
			return nil, err
		}
	}
	return acks, nil
}

// figures evaluates the probes. acks[victim] belongs to the partition that the victim led.
func (l faultLoad) figures(
	acks [clusterSize][]ack, victim int, signaled, exited time.Time,
) figures {
	if l.signal != syscall.SIGKILL {
		var gap time.Duration
		for _, list := range acks {
			last := signaled
			for _, a := range list {
				if a.acked.After(signaled) {
					gap = max(gap, a.acked.Sub(last))
				}
				last = a.acked
			}
		}
		return figures{"gap ms": gap.Seconds() * 1e3, "exit s": exited.Sub(signaled).Seconds()}
	}
	f := figures{}
	for i, list := range acks {
		name := "follower s"
		if i == victim {
			name = "leader s"
		}
		// A record that was sent earlier may have been replicated before the process died.
		for _, a := range list {
			if a.sent.After(exited) {
				f[name] = max(f[name], a.acked.Sub(signaled).Seconds())
				break
			}
		}
	}
	return f
}

func faultLoads() []load {
	stopped := []goal{{figure: "gap ms", max: 200, versus: absolute}}
	killed := []goal{{figure: "leader s", max: .1}, {figure: "follower s", max: .1}}
	return []load{
		{
			name: "stop/broker", about: "SIGTERM: the longest time between two acks of a partition",
			run: faultLoad{syscall.SIGTERM, false}.run, goals: stopped, cold: true,
		}, {
			name: "stop/controller", about: "the same for the active controller",
			run: faultLoad{syscall.SIGTERM, true}.run, goals: stopped, cold: true,
		}, {
			name: "kill/broker", about: "SIGKILL of a leader or follower to the next ack",
			run: faultLoad{syscall.SIGKILL, false}.run, goals: killed, cold: true,
		}, {
			name: "kill/controller", about: "the same for the active controller",
			run: faultLoad{syscall.SIGKILL, true}.run, goals: killed, cold: true,
		},
	}
}

// failoverLoad kills a node that has a replica of every partition and leads a third of them. It
// closes the cluster, whose idle replicas would disturb the other broker, so it must run last.
func failoverLoad(partitions int) load {
	run := func(ctx context.Context, b *testbed) (result, error) {
		c := b.cluster
		if err := c.heal(ctx); err != nil {
			return result{}, err
		}
		topic, opts, err := c.producer(ctx, partitions)
		if err != nil {
			return result{}, err
		}
		cl, err := kgo.NewClient(opts...)
		if err != nil {
			return result{}, err
		}
		defer cl.Close()
		for range 2 { // the first pass waits for the replicas' files
			if err := produceToAll(ctx, cl, partitions); err != nil {
				return result{}, err
			}
		}
		if err := c.awaitInSync(ctx, topic); err != nil {
			return result{}, err
		}
		victim, err := faultLoad{}.victim(ctx, c)
		if err != nil {
			return result{}, err
		}
		start := time.Now()
		if err := c.stop(victim, syscall.SIGKILL); err != nil {
			return result{}, err
		}
		if err := produceToAll(ctx, cl, partitions); err != nil {
			return result{}, err
		}
		r := result{extra: figures{"failover s": time.Since(start).Seconds()}}
		return r, c.close()
	}
	return load{
		name: "failover", run: run, cold: true,
		about: fmt.Sprintf("SIGKILL of a node until each of %d partitions has acked", partitions),
		goals: []goal{{figure: "failover s", max: 2, versus: absolute}},
	}
}
