package server

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"oncelog/cluster"
	"oncelog/partition"
	"oncelog/replication"
)

const (
	// idleLoadInterval separates the reports of a cluster that moves nothing by itself. They serve
	// previews.
	idleLoadInterval = 30 * time.Second
	// timePerPartition spaces out large reports.
	timePerPartition = 500 * time.Microsecond
	// rateMemory is the period over which the traffic of a partition is averaged.
	rateMemory = time.Minute
)

// A meter measures a broker for the balancer, and steps its pacer. It has its own goroutine,
// because heartbeats must not wait for a disk.
type meter struct {
	*member
	report  atomic.Pointer[cluster.Load] // for the next heartbeat
	cancel  context.CancelFunc
	running sync.WaitGroup

	// Owned by the goroutine.
	measured   time.Time
	controller int32 // at that time
	traffic    map[*partition.Partition]traffic
}

type traffic struct {
	end  int64
	rate float64 // bytes per second; negative before the second measurement
}

func (m *meter) start(replicas *partition.LogDirs) {
	ctx, cancel := context.WithCancel(m.ctx)
	m.cancel = cancel
	m.running.Go(func() {
		for ctx.Err() == nil {
			heartbeat := m.Duration("broker.heartbeat.interval.ms")
			tick := 4 * replication.PaceInterval
			interval := idleLoadInterval
			if m.pacer.Enabled() {
				tick = replication.PaceInterval
				interval = heartbeat
			}
			m.pacer.Step(replicas, m.leaders, m.followers)
			interval = max(interval, time.Duration(len(m.traffic))*timePerPartition)
			if id := m.Image().ControllerID; id != m.controller ||
				time.Since(m.measured) >= interval {
				m.report.Store(m.measure(replicas))
				if id != m.controller {
					m.lifecycle.Load().Wake()
				}
				m.controller = id
			}
			select {
			case <-time.After(tick):
			case <-ctx.Done():
			}
		}
	})
}

func (m *meter) stop() {
	m.cancel()
	m.running.Wait()
}

func (m *meter) measure(replicas *partition.LogDirs) *cluster.Load {
	im := m.Image()
	now := time.Now()
	e, err := m.budget.Extent(m.Config().Int("balancer.max.disk.percent"))
	l := &cluster.Load{
		Capacity: e.Capacity, Limit: e.Limit, Pace: m.pacer.Limit(),
		Usage: &cluster.Usage{
			Bytes: e.Used, Budgeted: e.Budgeted, AtBudget: e.AtBudget, Headroom: e.Headroom,
		},
	}
	if err != nil && !e.Budgeted {
		l.Limit = math.MaxInt64 >> 1 // only balancing needs to know
	}
	seconds := now.Sub(m.measured).Seconds()
	led := map[*partition.Partition]traffic{}
	for p := range replicas.All() {
		if p.Space().Trimmed() {
			l.Usage.Trimmed = append(l.Usage.Trimmed,
				cluster.TrimmedReplica{TopicID: p.TopicID(), Index: p.Index()})
		}
		t := im.TopicByID(p.TopicID())
		if t == nil || int(p.Index()) >= len(t.Partitions) ||
			t.Partitions[p.Index()].Leader != m.NodeID {
			continue
		}
		next := traffic{p.Offsets().End, -1}
		if last, ok := m.traffic[p]; ok && seconds > 0 {
			next.rate = float64(max(next.end-last.end, 0)) * p.BytesPerOffset() / seconds
			if last.rate >= 0 {
				next.rate = last.rate + (next.rate-last.rate)*min(seconds/rateMemory.Seconds(), 1)
			}
		}
		led[p] = next
		l.Partitions = append(l.Partitions, cluster.PartitionLoad{
			TopicID: t.ID, Index: p.Index(), Bytes: p.Size(), Rate: int64(max(next.rate, 0)),
		})
	}
	m.measured = now
	m.traffic = led
	return l
}
