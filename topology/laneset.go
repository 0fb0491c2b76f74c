package topology

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/topology/internal/kafka"
	"oncelog/topology/internal/lane"
	"oncelog/topology/internal/table"
)

// laneID identifies a lane within a topology.
type laneID struct {
	stage     *lane.Stage
	partition int32
}

// laneSet runs the lanes that the group assigns to this process.
type laneSet struct {
	ctx     context.Context // ends all lanes
	plan    *lane.Plan
	options *Options
	fail    func(error)

	mu      sync.Mutex // guards the fields below
	group   *kafka.Group
	workers map[laneID]*worker
	// lost keeps the tables of a failed membership until the next assignment, which usually returns
	// the same lanes.
	lost map[laneID]*table.Memory
}

func newLaneSet(ctx context.Context, plan *lane.Plan, o *Options, fail func(error)) *laneSet {
	return &laneSet{
		ctx: ctx, plan: plan, options: o, fail: fail,
		workers: map[laneID]*worker{}, lost: map[laneID]*table.Memory{},
	}
}

func (s *laneSet) join(name string) (_ *kafka.Group, err error) {
	o := kafka.GroupOptions{
		Name: name, Instance: s.options.Instance, SessionTimeout: s.options.SessionTimeout,
		Assigned: s.start,
		Revoked:  func(partitions map[string][]int32) { s.stop(partitions) },
		Lost:     s.suspend,
	}
	for _, stage := range s.plan.Stages {
		o.Topics = append(o.Topics, stage.Input)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.group, err = s.options.clientConfig().Join(o)
	return s.group, err
}

func (s *laneSet) start(partitions map[string][]int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, stage := range s.plan.Stages {
		for _, partition := range partitions[stage.Input] {
			id := laneID{stage, partition}
			if s.workers[id] != nil || s.ctx.Err() != nil {
				continue
			}
			w := newWorker(id, s.options)
			w.store.memory = s.lost[id]
			w.confirm = s.group.Confirm
			w.connect = func() (lane.Transport, error) {
				return s.options.clientConfig().NewTransport(s.plan, stage, partition,
					s.options.Instance)
			}
			w.start(s.ctx, s.fail)
			s.workers[id] = w
		}
	}
	clear(s.lost)
}

// stop blocks until the lanes of the partitions have ended their transactions, so that the next
// owner has nothing to abort.
func (s *laneSet) stop(partitions map[string][]int32) []*worker {
	workers := slices.DeleteFunc(s.all(), func(w *worker) bool {
		return !slices.Contains(partitions[w.stage.Input], w.partition)
	})
	for _, w := range workers {
		w.cancel()
	}
	for _, w := range workers {
		<-w.done
		s.mu.Lock()
		delete(s.workers, w.laneID)
		s.mu.Unlock()
	}
	return workers
}

func (s *laneSet) suspend(partitions map[string][]int32) {
	workers := s.stop(partitions)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range workers {
		s.lost[w.laneID] = w.store.memory
	}
}

func (s *laneSet) all() []*worker {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.workers))
}

// wait blocks until all lanes have stopped. s.ctx must have ended.
func (s *laneSet) wait() {
	for _, w := range s.all() {
		<-w.done
	}
}

// offsets returns the committed position in each input partition. If several stages read a
// partition, the slowest counts.
func (s *laneSet) offsets() map[string]map[int32]kgo.EpochOffset {
	offsets := map[string]map[int32]kgo.EpochOffset{}
	for _, w := range s.all() {
		stats := w.stats.load()
		topic := w.stage.Input
		if stats.claims == 0 {
			continue
		}
		if offsets[topic] == nil {
			offsets[topic] = map[int32]kgo.EpochOffset{}
		}
		if other, ok := offsets[topic][w.partition]; !ok || stats.next < other.Offset {
			offsets[topic][w.partition] = kgo.EpochOffset{Epoch: -1, Offset: stats.next}
		}
	}
	return offsets
}
