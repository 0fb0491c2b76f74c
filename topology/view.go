package topology

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/topology/internal/codec"
	"oncelog/topology/internal/kafka"
	"oncelog/topology/internal/lane"
	"oncelog/topology/internal/table"
)

// A View is a read-only copy of a table that follows its topic. It is safe for concurrent use. Each
// partition of a stage's table advances by whole transactions, independently of the others.
type View[S any] struct {
	codec    *codec.Codec[S]
	isGlobal bool

	partitions atomic.Pointer[[]*table.Memory] // immutable
	loaded     chan struct{}                   // closed once partitions is complete
	noteLoaded func()
	reloading  *atomic.Int32 // the partitions whose copies may be stale
	life       atomic.Pointer[lifetime]
	running    sync.WaitGroup
}

// A lifetime is that of a call of Follow or Run.
type lifetime struct {
	ctx  context.Context
	stop func(error)
}

func newView[S any](c *codec.Codec[S]) *View[S] {
	v := &View[S]{codec: c, loaded: make(chan struct{}), reloading: new(atomic.Int32)}
	v.noteLoaded = sync.OnceFunc(func() { close(v.loaded) })
	v.partitions.Store(new([]*table.Memory))
	v.life.Store(&lifetime{context.Background(), func(error) {}})
	return v
}

func (v *View[S]) publish(partitions []*table.Memory) {
	v.partitions.Store(&partitions)
	v.noteLoaded()
}

// A partitionSet collects the copies of followers. It publishes them once it has all.
type partitionSet struct {
	mu      sync.Mutex
	all     []*table.Memory
	missing int
	publish func([]*table.Memory)
}

// add returns the function through which the next partition's follower publishes.
func (s *partitionSet) add() func(*table.Memory) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := len(s.all)
	s.all = append(s.all, nil)
	s.missing++
	return func(m *table.Memory) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.all[i] == nil {
			s.missing--
		}
		s.all[i] = m
		if s.missing == 0 {
			s.publish(slices.Clone(s.all))
		}
	}
}

// Follow returns a view of the table in topic, which is TOPOLOGY-STAGE. It blocks until the topic
// exists and the view has everything that was committed before the call. The view then follows the
// table until ctx ends or Close is called. Within a topology, use [Global].
//
// The view is held in memory. With options.Dir it keeps the same snapshots as the stage, so a
// standby process that follows a table starts warm when it calls Run.
func Follow[S any](ctx context.Context, options Options, topic string) (*View[S], error) {
	options = options.withDefaults()
	options.Logger = options.Logger.With("table", topic)
	v := newView(codec.For[S]())
	ctx, stop := context.WithCancelCause(ctx)
	v.life.Store(&lifetime{ctx, stop})
	if err := v.start(ctx, &options, topic); err != nil {
		v.Close()
		return nil, fmt.Errorf("follow %s: %w", topic, err)
	}
	return v, nil
}

func (v *View[S]) start(ctx context.Context, o *Options, topic string) error {
	if err := cmp.Or(checkName(topic), checkDir(o.Dir)); err != nil {
		return err
	}
	client, err := o.clientConfig().NewClient(kgo.RequestRetries(3))
	if err != nil {
		return err
	}
	defer client.Close()
	metadata, err := awaitTopic(ctx, client, o, topic, "its topology creates it")
	if err != nil {
		return err
	}
	set := &partitionSet{publish: v.publish}
	var followers []*follower
	for partition := range metadata.Partitions {
		followers = append(followers, &follower{
			options: o, topic: topic, logID: metadata.ID, partition: partition,
			shape: codec.ShapeOf[S](), store: newStore(o, topic, partition, o.Logger),
			publish: set.add(), ready: make(chan struct{}),
		})
	}
	for _, f := range followers {
		v.running.Go(func() { v.life.Load().stop(f.run(ctx)) })
	}
	for _, f := range followers {
		f.awaitReady(ctx, client)
	}
	return v.Err()
}

// Wait blocks until the view has been loaded, or ctx ends. Only a view from [Global] needs it,
// outside of the stages.
func (v *View[S]) Wait(ctx context.Context) error {
	select {
	case <-v.loaded:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Get returns the value of key, or the zero value.
func (v *View[S]) Get(key string) S {
	value, _ := v.Lookup(key)
	return value
}

// Lookup is like Get, and also reports whether the table has the key. If several partitions have
// it, the lowest wins; in a view from [Global], the one that the key's hash selects comes first.
func (v *View[S]) Lookup(key string) (value S, ok bool) {
	if encoded := v.find(key); encoded != nil {
		return v.decode(key, encoded)
	}
	return value, false
}

// Find is like Lookup, but returns the error of the codec. That neither stops the view, nor is it
// retried. So a process function that returns it is treated as for any failure of its own.
// While a view from [Global] is read again, after it has lost its broker, the error is [ErrRetry].
func (v *View[S]) Find(ctx context.Context, key string) (value S, ok bool, err error) {
	if v.reloading.Load() > 0 {
		return value, false, fmt.Errorf("%w: the view is being read again", ErrRetry)
	}
	encoded := v.find(key)
	if encoded == nil {
		return value, false, nil
	}
	value, err = v.codec.DecodeIn(ctx, encoded)
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("%w: %w", ErrRetry, err)
	}
	if err != nil {
		return value, false, fmt.Errorf("the view's value of key %.40q: %w", key, err)
	}
	return value, true, nil
}

func (v *View[S]) find(key string) []byte {
	partitions := *v.partitions.Load()
	if !v.isGlobal && lane.IsReserved(key) {
		return nil
	}
	if v.isGlobal && len(partitions) > 1 {
		own := partitions[kafka.PartitionOf(key, len(partitions))]
		if encoded, _ := own.Get(key); encoded != nil {
			return encoded
		}
	}
	for _, m := range partitions {
		if encoded, _ := m.Get(key); encoded != nil {
			return encoded
		}
	}
	return nil
}

// All yields the keys that start with prefix and their values, partition by partition, and in key
// order within each.
func (v *View[S]) All(prefix string) iter.Seq2[string, S] {
	return func(yield func(string, S) bool) {
		more := true
		visit := func(key string, encoded []byte) bool {
			value, ok := v.decode(key, encoded)
			more = !ok || yield(key, value)
			return more
		}
		for _, m := range *v.partitions.Load() {
			switch {
			case !more:
			case v.isGlobal:
				m.Ascend(table.Prefix(prefix), visit)
			default:
				lane.AscendUnreserved(m, table.Prefix(prefix), visit)
			}
		}
	}
}

// decode waits for a codec that fails with ErrRetry, as long as the view lives.
func (v *View[S]) decode(key string, encoded []byte) (S, bool) {
	life := v.life.Load()
	value, err := v.codec.DecodeIn(life.ctx, encoded)
	for n := 0; errors.Is(err, ErrRetry) && pause(life.ctx, lane.Backoff(n)); n++ {
		value, err = v.codec.DecodeIn(life.ctx, encoded)
	}
	if err != nil {
		life.stop(fmt.Errorf("the value of key %q does not fit the view's type: %w", key, err))
	}
	return value, err == nil
}

// Err returns the reason why the view has stopped following, or nil. A stopped view keeps its last
// contents. A value that cannot be decoded stops the view, and counts as absent.
func (v *View[S]) Err() error { return context.Cause(v.life.Load().ctx) }

// Close stops following, and waits until connections are closed and snapshots written. It has no
// effect on a view from [Global], which ends with Run.
func (v *View[S]) Close() {
	if !v.isGlobal {
		v.life.Load().stop(nil)
		v.running.Wait()
	}
}
