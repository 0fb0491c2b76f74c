package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"
)

// moveLoad reassigns the only replicas of a topic from node 1 to node 2.
type moveLoad struct {
	partitions int
	bytes      int  // of all partitions
	throttle   int  // bytes per second on both ends; 0 for none
	syncs      bool // the machine's dirty pages are written twice a second, and not in bursts
	perSecond  int  // records beside the move, if not 1,000
}

// A move is a filled topic that is ready to be reassigned.
type move struct {
	moveLoad
	cluster *cluster
	admin   *kadm.Client
	topic   string
	size    float64 // bytes of the topic's logs
}

// run fills a topic, sets the throttle and calls measure.
func (l moveLoad) run(
	ctx context.Context, b *testbed, measure func(*move) (result, error),
) (result, error) {
	m := &move{moveLoad: l, cluster: b.cluster}
	topic, opts, err := b.cluster.assignedProducer(ctx, l.partitions,
		func(int32) []int32 { return []int32{1} })
	if err != nil {
		return result{}, err
	}
	cl, err := kgo.NewClient(append(opts, kgo.ProducerLinger(50*time.Millisecond))...)
	if err != nil {
		return result{}, err
	}
	defer cl.Close()
	m.topic = topic
	m.admin = kadm.NewClient(cl)
	if err := cmp.Or(m.fill(ctx, cl, b.scaled(l.bytes)), m.setThrottle(ctx)); err != nil {
		return result{}, err
	}
	unix.Sync() // otherwise the move would wait for the writeback of its source
	r, err := measure(m)
	return r, errors.Join(err, b.deleteTopic(ctx, topic))
}

// fill writes records of 1 KiB to one partition after another, in batches of up to 1 MB.
func (m *move) fill(ctx context.Context, cl *kgo.Client, bytes int) error {
	list := values(1 << 10)
	written := kgo.AbortingFirstErrPromise(cl)
	records := max(bytes>>10, m.partitions)
	for i := range records {
		r := &kgo.Record{Partition: int32(i * m.partitions / records), Value: list[i%len(list)]}
		cl.Produce(ctx, r, written.Promise())
	}
	if err := written.Err(); err != nil {
		return err
	}
	var err error
	m.size, err = m.sizeOn(ctx, 1)
	return err
}

// sizeOn returns the bytes of the topic's logs on a node.
func (m *move) sizeOn(ctx context.Context, node int32) (size float64, err error) {
	dirs, err := m.admin.DescribeBrokerLogDirs(ctx, node, nil)
	dirs.EachPartition(func(p kadm.DescribedLogDirPartition) {
		if p.Topic == m.topic {
			size += float64(p.Size)
		}
	})
	return size, err
}

// setThrottle sets Kafka's four settings. The rates stay, but apply to no later topic.
func (m *move) setThrottle(ctx context.Context) error {
	if m.throttle == 0 {
		return nil
	}
	both := func(name, value string) []kadm.AlterConfig {
		return []kadm.AlterConfig{
			{Name: "leader.replication.throttled." + name, Value: &value},
			{Name: "follower.replication.throttled." + name, Value: &value},
		}
	}
	brokers, err1 := m.admin.AlterBrokerConfigs(ctx, both("rate", strconv.Itoa(m.throttle)), 1, 2)
	topics, err2 := m.admin.AlterTopicConfigs(ctx, both("replicas", "*"), m.topic)
	return errors.Join(err1, err2, configErrors(append(brokers, topics...)))
}

func configErrors(all kadm.AlterConfigsResponses) (err error) {
	for _, r := range all {
		err = errors.Join(err, r.Err)
	}
	return err
}

// assign requests replicas for every partition. nil cancels the move.
func (m *move) assign(ctx context.Context, replicas []int32) error {
	var plan kadm.AlterPartitionAssignmentsReq
	for p := range int32(m.partitions) {
		plan.Assign(m.topic, p, replicas)
	}
	started, err := m.admin.AlterPartitionAssignments(ctx, plan)
	if err := cmp.Or(err, started.Error()); err != nil {
		return fmt.Errorf("reassign to %v: %w", replicas, err)
	}
	return nil
}

// execute requests the move and blocks until every node lists node 2 as the only replica.
func (m *move) execute(ctx context.Context) error {
	if err := m.assign(ctx, []int32{2}); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	return m.cluster.await(ctx, []string{m.topic}, func(r *kmsg.MetadataResponse) error {
		for _, p := range r.Topics[0].Partitions {
			if len(p.Replicas) > 1 || p.Leader != 2 {
				return fmt.Errorf("partition %d is on %v", p.Partition, p.Replicas)
			}
		}
		return kerr.ErrorForCode(r.Topics[0].ErrorCode)
	})
}

// speed measures the move on an idle cluster.
func (l moveLoad) speed(ctx context.Context, b *testbed) (result, error) {
	return l.run(ctx, b, func(m *move) (result, error) {
		err := cmp.Or(b.begin(), m.execute(ctx), b.end())
		return result{work: m.size / 1e9, unit: "GB"}, err
	})
}

const (
	throttleError = "error %"
	slowdown      = "p99 during/before"
)

// accuracy compares the move's average rate with the throttle.
func (l moveLoad) accuracy(ctx context.Context, b *testbed) (result, error) {
	return l.run(ctx, b, func(m *move) (result, error) {
		start := time.Now()
		err := m.execute(ctx)
		rate := m.size / time.Since(start).Seconds()
		return result{extra: figures{
			"MB/s": rate / 1e6, throttleError: 100 * math.Abs(rate/float64(l.throttle)-1),
		}}, err
	})
}

func moveLoads() []load {
	faster := []goal{{figure: rate, min: 1.5}}
	exact := []goal{{figure: throttleError, max: 5, versus: absolute}}
	steady := []goal{{figure: slowdown, max: 1.5, versus: absolute}}
	return []load{
		{
			name: "move/large", about: "1 GiB in 4 partitions, on an idle cluster",
			goals: faster, run: moveLoad{partitions: 4, bytes: 1 << 30}.speed,
		}, {
			name: "move/small", about: "128 MiB in 500 partitions, on an idle cluster",
			goals: faster, run: moveLoad{partitions: 500, bytes: 128 << 20}.speed,
		}, {
			// The rate of a later load would replace the pace.
			name: "move/paced", about: "moves on a managed cluster, beside 1,000 records/s",
			cold: true, goals: steady, run: moveLoad{partitions: 4, bytes: 1 << 30}.paced,
		}, {
			name: "move/loaded", about: "moves on a managed cluster, beside 10,000 records/s",
			cold: true, goals: steady,
			run: moveLoad{partitions: 4, bytes: 1 << 30, perSecond: 10_000}.paced,
		}, {
			name: "move/synced", about: "like move/loaded, with all files synced twice a second",
			cold: true, goals: steady,
			run: moveLoad{partitions: 4, bytes: 1 << 30, perSecond: 10_000, syncs: true}.paced,
		}, {
			name: "move/throttled", about: "15 MiB in 3 partitions at 1 MB/s", cold: true,
			goals: exact, run: moveLoad{partitions: 3, bytes: 15 << 20, throttle: 1e6}.accuracy,
		}, {
			name: "move/slow", about: "300 KiB in 30 partitions at 20,000 B/s", cold: true,
			goals: exact, run: moveLoad{partitions: 30, bytes: 300 << 10, throttle: 2e4}.accuracy,
		}, {
			name: "move/busy", about: "1 GiB without a throttle, beside 1,000 records/s",
			goals: steady, run: moveLoad{partitions: 4, bytes: 1 << 30}.latency,
		}, {
			name: "move/gentle", about: "100 MiB at 20 MB/s, beside 1,000 records/s", cold: true,
			goals: steady, run: moveLoad{partitions: 4, bytes: 100 << 20, throttle: 20e6}.latency,
		},
	}
}
