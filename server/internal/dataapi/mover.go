package dataapi

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"oncelog/cluster"
	"oncelog/partition"
	"oncelog/server/internal/handler"
)

// A Mover moves replicas between log directories, one at a time. Its goroutine runs while
// the queue is not empty. The queue is not persistent.
type Mover struct {
	Context  context.Context
	Replicas *partition.LogDirs
	Assign   func([]cluster.Placement) error // records the new directory in the metadata
	Moved    func(topic string, index int32) // called after Assign
	Log      *slog.Logger

	mu      sync.Mutex // guards the fields below
	targets map[handler.PartitionKey][16]byte
	queue   []handler.PartitionKey // keys of targets, in arrival order
	current handler.PartitionKey
	cancel  context.CancelFunc // cancels the current move; nil if there is none
	running bool
	closed  bool
	wg      sync.WaitGroup
}

// enqueue requests a move. It supersedes any earlier move of the replica, even if dir is the
// replica's current directory.
func (m *Mover) enqueue(name handler.PartitionKey, dir [16]byte) {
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
		m.targets = map[handler.PartitionKey][16]byte{}
	}
	m.targets[name] = dir
	if !m.running {
		m.running = true
		m.wg.Go(m.run)
	}
}

// inProgress reports whether a replica is being moved. It is briefly in neither directory then.
func (m *Mover) inProgress(name handler.PartitionKey) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.cancel != nil && m.current == name
}

func (m *Mover) run() {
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
func (m *Mover) next() (ctx context.Context, name handler.PartitionKey, dir [16]byte, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.queue) == 0 || m.closed {
		m.running = false
		return nil, name, dir, false
	}
	m.current = m.queue[0]
	m.queue = m.queue[1:]
	dir = m.targets[m.current]
	delete(m.targets, m.current)
	ctx, m.cancel = context.WithCancel(m.Context)
	return ctx, m.current, dir, true
}

// Close cancels the current move and waits for the goroutine to exit.
func (m *Mover) Close() {
	m.mu.Lock()
	m.closed = true
	if m.cancel != nil {
		m.cancel()
	}
	m.mu.Unlock()
	m.wg.Wait()
}

// move moves one replica. The copy becomes the leader after the metadata records its directory.
func (m *Mover) move(ctx context.Context, name handler.PartitionKey, dir [16]byte) {
	p := m.Replicas.Get(name.Topic, name.Index)
	if p == nil {
		return
	}
	moved, err := m.Replicas.Move(ctx, p, dir, time.Now())
	if err != nil && !errors.Is(err, context.Canceled) {
		m.Log.Error("cannot move replica",
			"topic", name.Topic, "partition", name.Index, "error", err)
	}
	if moved == nil || moved == p {
		return
	}
	placement := cluster.Placement{
		TopicID: moved.TopicID(), Index: name.Index, Directory: m.Replicas.DirectoryOf(moved),
	}
	if err := m.Assign([]cluster.Placement{placement}); err != nil {
		m.Log.Error("cannot record replica move in the metadata",
			"topic", name.Topic, "partition", name.Index, "error", err)
	}
	m.Moved(name.Topic, name.Index)
}
