package topology

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/topology/internal/codec"
)

// A View is a read-only copy of a stage's table that follows its commits. It is safe for concurrent
// use. Each partition advances by whole transactions, independently of the others.
type View[S any] struct {
	codec     *codec.Codec[S]
	followers []*follower
	ctx       context.Context
	stop      context.CancelCauseFunc
	running   sync.WaitGroup
}

// Follow returns a view of the table in topic, which is TOPOLOGY-STAGE. It blocks until the topic
// exists and the view has everything that was committed before the call. The view then follows the
// table until ctx ends or Close is called.
//
// The view is held in memory. With options.Dir it keeps the same snapshots as the stage, so a
// standby process that follows a table starts warm when it calls Run.
func Follow[S any](ctx context.Context, options Options, topic string) (*View[S], error) {
	options = options.withDefaults()
	options.Logger = options.Logger.With("table", topic)
	v := &View[S]{codec: codec.For[S]()}
	v.ctx, v.stop = context.WithCancelCause(ctx)
	if err := v.start(&options, topic); err != nil {
		v.Close()
		return nil, fmt.Errorf("follow %s: %w", topic, err)
	}
	return v, nil
}

func (v *View[S]) start(o *Options, topic string) error {
	if err := cmp.Or(checkName(topic), checkDir(o.Dir)); err != nil {
		return err
	}
	client, err := o.clientConfig().NewClient(kgo.RequestRetries(3))
	if err != nil {
		return err
	}
	defer client.Close()
	metadata, err := awaitTopic(v.ctx, client, o, topic)
	if err != nil {
		return err
	}
	for partition := range metadata.Partitions {
		f := &follower{
			options: o, topic: topic, logID: metadata.ID, partition: partition,
			shape: codec.ShapeOf[S](), store: newStore(o, topic, partition, o.Logger),
			ready: make(chan struct{}),
		}
		v.followers = append(v.followers, f)
		v.running.Go(func() { v.stop(f.run(v.ctx)) })
	}
	for _, f := range v.followers {
		f.awaitReady(v.ctx, client)
	}
	return v.Err()
}

// Get returns the value of key, or the zero value.
func (v *View[S]) Get(key string) S {
	value, _ := v.Lookup(key)
	return value
}

// Lookup is like Get, and also reports whether the table has the key. If several partitions have
// it, the lowest wins.
func (v *View[S]) Lookup(key string) (value S, ok bool) {
	for _, f := range v.followers {
		if encoded, _ := f.current.Load().Get(key); encoded != nil {
			return v.decode(key, encoded)
		}
	}
	return value, false
}

// All yields the keys that start with prefix and their values, partition by partition, and in key
// order within each.
func (v *View[S]) All(prefix string) iter.Seq2[string, S] {
	return func(yield func(string, S) bool) {
		for i, more := 0, true; more && i < len(v.followers); i++ {
			v.followers[i].current.Load().Ascend(prefix, func(key string, encoded []byte) bool {
				value, ok := v.decode(key, encoded)
				more = !ok || yield(key, value)
				return more
			})
		}
	}
}

func (v *View[S]) decode(key string, encoded []byte) (S, bool) {
	value, err := v.codec.Decode(encoded)
	if err != nil {
		v.stop(fmt.Errorf("the value of key %q does not fit the view's type: %w", key, err))
	}
	return value, err == nil
}

// Err returns the reason why the view has stopped following, or nil. A stopped view keeps its last
// contents. A value that cannot be decoded stops the view, and counts as absent.
func (v *View[S]) Err() error { return context.Cause(v.ctx) }

// Close stops following, and waits until connections are closed and snapshots written.
func (v *View[S]) Close() {
	v.stop(nil)
	v.running.Wait()
}
