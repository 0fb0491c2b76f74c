package topology

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"oncelog/topology/internal/kafka"
	"oncelog/topology/internal/lane"
	"oncelog/topology/internal/table"
)

// Global returns a view of the last value of each key in a topic, usually a compacted one. Each
// process holds all of it in memory. Run reads the topic to its end before a lane starts, and then
// follows it. The topic may be the table of a stage, also of this topology.
//
// A lookup returns the current value, not that at the time of a record. So call it in a process
// function. If Get or Lookup meets a value that cannot be decoded, Run stops before that batch
// commits.
func Global[V any](t *Topology, from Stream[V]) *View[V] {
	if err := cmp.Or(checkName(from.topic), from.check()); err != nil {
		t.fail(fmt.Errorf("Global: %w", err))
	}
	v := newView(from.codec)
	v.isGlobal = true
	g := t.globalOf(from.topic)
	v.reloading = g.Reloading
	publish := g.Publish
	attach := g.Attach
	g.Publish = func(partitions []*table.Memory) {
		publish(partitions)
		v.publish(partitions)
	}
	g.Attach = func(ctx context.Context, stop func(error)) {
		attach(ctx, stop)
		v.life.Store(&lifetime{ctx, stop})
	}
	return v
}

// globalOf returns the copy of a topic, which all views of it share.
func (t *Topology) globalOf(topic string) *lane.Global {
	for _, g := range t.plan.Globals {
		if g.Topic == topic {
			return g
		}
	}
	g := &lane.Global{
		Topic: topic, Reloading: new(atomic.Int32), Publish: func([]*table.Memory) {},
		Attach: func(context.Context, func(error)) {},
	}
	t.plan.Globals = append(t.plan.Globals, g)
	return g
}

// loadGlobals blocks until all views are loaded or ctx ends. Their goroutines end with ctx.
func (r *runner) loadGlobals(ctx context.Context, running *sync.WaitGroup) {
	var loading sync.WaitGroup
	for _, g := range r.topics.plan.Globals {
		loading.Add(1)
		running.Go(func() { r.followGlobal(ctx, g, running, sync.OnceFunc(loading.Done)) })
	}
	loading.Wait()
}

// followGlobal starts a follower for each partition that the topic has or gets.
func (r *runner) followGlobal(
	ctx context.Context, g *lane.Global, running *sync.WaitGroup, loaded func(),
) {
	defer loaded()
	o := *r.options
	o.Logger = o.Logger.With("table", g.Topic)
	stop := func(err error) {
		if ctx.Err() == nil {
			r.stop(lane.Fatalf("table %s: %w", g.Topic, err))
		}
	}
	g.Attach(ctx, stop)
	topic, err := awaitTopic(ctx, r.topics.client, &o, g.Topic, "create it")
	if err != nil {
		stop(err)
		return
	}
	own := slices.ContainsFunc(r.topics.plan.Stages,
		func(s *lane.Stage) bool { return s.Log == g.Topic })
	set := &partitionSet{publish: g.Publish}
	id := topic.ID
	for followed := int32(0); ; {
		var added []*follower
		for ; followed < topic.Partitions; followed++ {
			added = append(added, &follower{
				options: &o, topic: g.Topic, logID: id, partition: followed, unblocks: own,
				publish: set.add(), ready: make(chan struct{}), reloading: g.Reloading,
			})
		}
		for _, f := range added {
			running.Go(func() { stop(f.run(ctx)) })
		}
		for _, f := range added {
			f.awaitReady(ctx, r.topics.client)
		}
		loaded()
		if !pause(ctx, min(maintenanceInterval, o.SessionTimeout)) {
			return
		}
		topics, _ := kafka.Describe(ctx, r.topics.client, g.Topic) // the followers report errors
		topic = topics[g.Topic]
		if topic.ID != "" && topic.ID != id {
			stop(errRecreated)
		}
	}
}
