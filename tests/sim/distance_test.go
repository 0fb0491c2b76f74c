package sim

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"
)

// roundTrip is the distance between any two nodes. Clients are next to every node.
const roundTrip = 60 * time.Millisecond

// A distant is a cluster of three nodes that are a roundTrip apart. Nothing else takes time, so a
// duration is a count of round trips.
type distant struct {
	*workloads
	*testing.T
	nearController *atomic.Bool
}

func TestRoundTrips(t *testing.T) {
	simulate(t, 1, func(s *sim) {
		s.size = 3
		s.net.flooded = func(route) {}
		s.settings = []string{
			"min.insync.replicas=2", "transaction.state.log.num.partitions=1",
			"replica.lag.time.max.ms=1000",
		}
		d := distant{&workloads{sim: s}, s.t, new(atomic.Bool)}
		s.net.add(rule{
			until: time.Now().Add(forever), distance: roundTrip / 2,
			matches: func(r route) bool {
				return r.from != r.to && max(r.from, r.to) <= s.size &&
					(r.port == brokerPort || !d.nearController.Load())
			},
		})
		if s.startNodes() {
			s.newProbe(1, 0) // creates a topic with a partition on each node
			d.countProduce()
			d.countBulk()
			d.countTransactions()
		}
		s.cancel()
		s.shutDown()
	})
}

// client returns a client with franz-go's default back-offs.
func (d distant) client(opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(hostAddr(1, brokerPort).String()),
		kgo.Dialer(d.newWorker("client").dial), kgo.WithContext(d.ctx), kgo.ProducerLinger(0),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DefaultProduceTopic(probeTopic),
		kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	d.check(err)
	return cl
}

func (d distant) check(err error) {
	d.Helper()
	if err != nil {
		d.Error(err)
	}
}

func (d distant) want(what string, took time.Duration, trips float64) {
	if got := float64(took) / float64(roundTrip); got != trips {
		d.Errorf("%s: %.2f round trips, want %v", what, got, trips)
	}
}

// countProduce keeps records in flight for longer than a follower may lag.
func (d distant) countProduce() {
	var clients sync.WaitGroup
	for i := range 8 {
		cl := d.client()
		clients.Go(func() {
			defer cl.Close()
			for n := range 40 {
				sleep(d.ctx, time.Duration(1+i*3+n%5)*time.Millisecond)
				began := time.Now()
				d.check(cl.ProduceSync(d.ctx, &kgo.Record{}).FirstErr())
				if n > 0 {
					d.want("acks=all", time.Since(began), 1)
				}
			}
		})
	}
	clients.Wait()
	if epoch := d.newest.Load().Topic(probeTopic).Partitions[0].PartitionEpoch; epoch != 0 {
		d.Errorf("the partition has changed %d times", epoch)
	}
}

// countBulk is limited by the client's five requests of 1 MB.
func (d distant) countBulk() {
	cl := d.client()
	value := make([]byte, 10<<10)
	defer cl.Close()
	d.check(cl.ProduceSync(d.ctx, &kgo.Record{}).FirstErr())
	began := time.Now()
	records := make([]*kgo.Record, 1900)
	for i := range records {
		records[i] = &kgo.Record{Value: value}
	}
	d.check(cl.ProduceSync(d.ctx, records...).FirstErr())
	if took := time.Since(began); took > 5*roundTrip {
		d.want("18.5 MiB", took, 5)
	}
}

func (d distant) countTransactions() {
	reader := d.client(kgo.ConsumeTopics(probeTopic), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
	defer reader.Close()
	seen := make(chan time.Time, partitions)
	go func() {
		for f := reader.PollFetches(d.ctx); f.Err() == nil; f = reader.PollFetches(d.ctx) {
			f.EachRecord(func(*kgo.Record) { seen <- time.Now() })
		}
	}()
	sleep(d.ctx, time.Second)
	for _, row := range []struct {
		name             string
		versions         *kversion.Versions
		pause            time.Duration
		visible, commits float64
	}{
		{"back to back", kversion.V4_0_0(), 0, 4.5, 5},
		{"after a pause", kversion.V4_0_0(), 2 * time.Second, 5.5, 6},
		{"version 1", kversion.V3_7_0(), 0, 5.5, 6},
	} {
		// Version 1 also needs a read barrier, whose cost depends on which node is the controller.
		d.nearController.Store(row.name == "version 1")
		cl := d.client(kgo.TransactionalID(row.name), kgo.MaxVersions(row.versions))
		for n := range 5 {
			sleep(d.ctx, row.pause)
			began := time.Now()
			d.transact(cl)
			took := time.Since(began)
			visible := began
			for range partitions {
				visible = <-seen
			}
			if n > 0 {
				d.want(fmt.Sprint(row.name, ", the commit"), took, row.commits)
				d.want(fmt.Sprint(row.name, ", the consumer"), visible.Sub(began), row.visible)
			}
		}
		cl.Close()
	}
}

// transact commits a record in each partition.
func (d distant) transact(cl *kgo.Client) {
	d.check(cl.BeginTransaction())
	records := []*kgo.Record{{Partition: 0}, {Partition: 1}, {Partition: 2}}
	d.check(cl.ProduceSync(d.ctx, records...).FirstErr())
	d.check(cl.EndTransaction(d.ctx, kgo.TryCommit))
}
