package server

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"oncelog/cluster"
	"oncelog/partition"
)

// A replicaMover moves replicas between log directories, one at a time. Its goroutine runs while
// the queue is not empty. The queue is not persistent.
type replicaMover struct {
	ctx      context.Context
	replicas *partition.LogDirs
	assign   func([]cluster.Placement) error // records the new directory in the metadata
	moved    func(topic string, index int32) // called after assign
	log      *slog.Logger

	mu      sync.Mutex // guards the fields below
	targets map[topicPartition][16]byte
	queue   []topicPartition // keys of targets, in arrival order; may include stale ones
	current topicPartition
	cancel  context.CancelFunc // cancels the current move; nil if there is none
	running bool
	closed  bool
	wg      sync.WaitGroup
}

// enqueue requests a move. It supersedes any earlier move of the replica, even if dir is the
// replica's current directory.
func (m *replicaMover) enqueue(name topicPartition, dir [16]byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return
	}
	if m.cancel != nil && m.current == name {
		m.cancel()
	}
	if _, known := m.targets[name]; !known {
		m.queue = append(m.queue, name)
	}
	if m.targets == nil {
		m.targets = map[topicPartition][16]byte{}
	}
	m.targets[name] = dir
	if !m.running {
		m.running = true
		m.wg.Go(m.run)
	}
}

// inProgress reports whether a replica is being moved. It is briefly in neither directory then.
func (m *replicaMover) inProgress(name topicPartition) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.cancel != nil && m.current == name
}

func (m *replicaMover) run() {
	for {
		ctx, name, dir, ok := m.next()
		if !ok {
			return
		}
		m.move(ctx, name, dir)
		m.mu.Lock()
		m.cancel()
		m.cancel = nil
		m.mu.Unlock()
	}
}

// next dequeues a move and makes it the current one.
func (m *replicaMover) next() (ctx context.Context, name topicPartition, dir [16]byte, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for len(m.queue) > 0 && !m.closed {
		name, m.queue = m.queue[0], m.queue[1:]
		if dir, ok = m.targets[name]; ok {
			delete(m.targets, name)
			ctx, m.cancel = context.WithCancel(m.ctx)
			m.current = name
			return ctx, name, dir, true
		}
	}
	m.running = false
	return nil, name, dir, false
}

// close cancels the current move and waits for the goroutine to exit.
func (m *replicaMover) close() {
	m.mu.Lock()
	m.closed = true
	if m.cancel != nil {
		m.cancel()
	}
	m.mu.Unlock()
	m.wg.Wait()
}

// move moves one replica. The copy becomes the leader after the metadata records its directory.
func (m *replicaMover) move(ctx context.Context, name topicPartition, dir [16]byte) {
	p := m.replicas.Get(name.topic, name.index)
	if p == nil {
		return
	}
	moved, err := m.replicas.Move(ctx, p, dir, time.Now())
	if err != nil && !errors.Is(err, context.Canceled) {
		m.log.Error("cannot move replica",
			"topic", name.topic, "partition", name.index, "error", err)
	}
	if moved == nil || moved == p {
		return
	}
	placement := cluster.Placement{
		TopicID: moved.TopicID(), Index: name.index, Directory: m.replicas.DirectoryOf(moved),
	}
	if err := m.assign([]cluster.Placement{placement}); err != nil {
		m.log.Error("cannot record replica move in the metadata",
			"topic", name.topic, "partition", name.index, "error", err)
	}
	m.moved(name.topic, name.index)
}
