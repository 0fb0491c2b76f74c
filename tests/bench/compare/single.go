package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// singleLoad sends one-record Produce requests with acks=all, one at a time per connection.
type singleLoad struct {
	connections, partitions int
	records                 int // total at full scale
}

func (l singleLoad) run(ctx context.Context, b *testbed) (result, error) {
	topic, err := b.createTopic(ctx, l.partitions)
	if err != nil {
		return result{}, err
	}
	r, err := l.send(ctx, b, topic)
	if err != nil {
		return result{}, err
	}
	return r, b.deleteTopic(ctx, topic)
}

// send runs the load against a broker or a limit process.
func (l singleLoad) send(ctx context.Context, b *testbed, topic string) (result, error) {
	var err error
	value := values(100)[0]
	clients := make([]*client, l.connections)
	frames := make([][]byte, l.connections)
	for i := range clients {
		clients[i], err = dial(ctx, b.address)
		if err != nil {
			return result{}, err
		}
		defer clients[i].close()
		frames[i], err = produceFrame(topic, int32(i%l.partitions), -1, value, 1)
		if err != nil {
			return result{}, err
		}
	}
	for i := range clients {
		if _, err := produceSerially(clients[i], frames[i], nil, 20); err != nil {
			return result{}, err
		}
	}
	perClient := max(b.scaled(l.records)/l.connections, 1)
	latencies := make([][]time.Duration, l.connections)
	errs := make([]error, l.connections)
	for i := range latencies {
		latencies[i] = make([]time.Duration, 0, perClient)
	}
	if err := b.begin(); err != nil {
		return result{}, err
	}
	var group sync.WaitGroup
	for i := range clients {
		group.Go(func() {
			latencies[i], errs[i] = produceSerially(clients[i], frames[i], latencies[i], perClient)
		})
	}
	group.Wait()
	if err := errors.Join(append(errs, b.end())...); err != nil {
		return result{}, err
	}
	r := result{work: float64(perClient * l.connections), unit: "ack"}
	for _, list := range latencies {
		r.latencies = append(r.latencies, list...)
	}
	return r, nil
}

// limit returns a limit that serves the same requests; see limitrecords.go.
func (l singleLoad) limit(mode string) *limit {
	return &limit{
		mode: mode, connections: l.connections,
		drive: func(ctx context.Context, b *testbed) (result, error) {
			return l.send(ctx, b, limitTopic)
		},
	}
}

// produceSerially sends frame n times and waits for each response. If latencies is not nil, it
// appends the round-trip times.
func produceSerially(
	cl *client, frame []byte, latencies []time.Duration, n int,
) ([]time.Duration, error) {
	resp := kmsg.NewPtrProduceResponse()
	resp.Version = produceVersion
	for range n {
		start := time.Now()
		if err := cl.send(frame); err != nil {
			return nil, err
		}
		response, err := cl.receive()
		if err != nil {
			return nil, err
		}
		if latencies != nil {
			latencies = append(latencies, time.Since(start))
		}
		if err := decode(response, resp); err != nil {
			return nil, err
		}
		if err := kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode); err != nil {
			return nil, err
		}
	}
	return latencies, nil
}

func singleLoads() []load {
	one := singleLoad{connections: 1, partitions: 1, records: 40000}
	many := singleLoad{connections: 64, partitions: 16, records: 100000}
	return []load{
		{
			name:  "single/1",
			about: "100 B records one at a time, acks=all, 1 connection",
			run:   one.run,
			limit: one.limit("answer"),
			goals: []goal{
				{figure: cpuCost, max: .3}, {figure: rate, min: 1.5}, {figure: p999, max: .3},
				{figure: rate, min: 1, versus: peerKfake},
			},
		}, {
			name:  "single/64",
			about: "the same with 64 connections on 16 partitions",
			run:   many.run,
			limit: many.limit("answer"),
			goals: []goal{
				{figure: cpuCost, max: .3}, {figure: rate, min: 2}, {figure: p99, max: .3},
			},
		},
	}
}

// flushLoads returns loads in which every record is synced before it is acknowledged.
func flushLoads() []load {
	flush := []string{"log.flush.interval.messages=1"}
	one := singleLoad{connections: 1, partitions: 1, records: 3000}
	many := singleLoad{connections: 16, partitions: 16, records: 8000}
	return []load{
		{
			name:     "flush/1",
			about:    "flush.messages=1, one at a time, 1 connection",
			settings: flush,
			run:      one.run,
			limit:    one.limit("flush"),
			goals:    []goal{{figure: cpuCost, max: .2}},
		}, {
			name:     "flush/16",
			about:    "flush.messages=1, 16 connections on 16 partitions",
			settings: flush,
			run:      many.run,
			limit:    many.limit("flush"),
			goals:    []goal{{figure: cpuCost, max: .2}, {figure: rate, min: 4}},
		},
	}
}
