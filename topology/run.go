package topology

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/topology/internal/lane"
)

const (
	// maintenanceInterval is how often topics and lanes are checked and offsets are published.
	maintenanceInterval = 5 * time.Second

	// leaveTimeout bounds the last requests to the group coordinator.
	leaveTimeout = 2 * time.Second
)

// Run creates the topology's topics and works on this process's share of the lanes.
//
// It returns nil after ctx has ended and the commits in progress are complete. It returns earlier
// only with a non-retriable error. Other failures, such as an unreachable broker, are logged and
// retried.
func (t *Topology) Run(ctx context.Context) error {
	if err := t.run(ctx); err != nil {
		return fmt.Errorf("topology %s: %w", t.name, err)
	}
	return nil
}

func (t *Topology) run(parent context.Context) error {
	plan, err := t.Plan()
	if err != nil {
		return err
	}
	options := t.options
	options.Logger = options.Logger.With("topology", t.name)
	if err := checkDir(options.Dir); err != nil {
		return err
	}
	client, err := options.clientConfig().NewClient(kgo.RequestRetries(3))
	if err != nil {
		return err
	}
	defer client.Close()

	ctx, stop := context.WithCancelCause(parent)
	defer stop(nil)
	r := &runner{
		name: t.name, options: &options, stop: stop,
		topics: topicManager{plan: plan, client: client, logger: options.Logger},
		lanes:  newLaneSet(ctx, plan, &options, stop),
	}
	if options.Registerer != nil {
		collector := newCollector(t.name, r.lanes.all)
		if err := options.Registerer.Register(collector); err != nil {
			return fmt.Errorf("Options.Registerer: %w", err)
		}
		defer options.Registerer.Unregister(collector)
	}
	err = retry(ctx, options.Logger, "cannot start yet, retrying", func() error {
		_, err := r.topics.sync(ctx)
		return err
	})
	var views sync.WaitGroup
	if err == nil {
		r.loadGlobals(ctx, &views)
		if ctx.Err() == nil {
			r.serve(ctx)
		}
		views.Wait()
		err = context.Cause(ctx)
	}
	if lane.IsFatal(err) {
		return err
	}
	return nil
}

// runner is the state of one call of Run.
type runner struct {
	name    string
	options *Options
	topics  topicManager
	lanes   *laneSet
	stop    context.CancelCauseFunc
}

// report stops the topology if err is fatal, and logs it otherwise.
func (r *runner) report(ctx context.Context, message string, err error) {
	if lane.IsFatal(err) {
		r.stop(err)
	} else if err != nil && ctx.Err() == nil {
		r.options.Logger.Warn(message, "error", err)
	}
}

// serve takes part in the group until ctx ends.
func (r *runner) serve(ctx context.Context) {
	group, err := r.lanes.join(r.name)
	if err != nil {
		r.stop(err)
		return
	}
	var watcher sync.WaitGroup
	watcher.Go(func() { r.watch(ctx) })
	watcher.Go(func() {
		for ctx.Err() == nil {
			r.report(ctx, "group membership failed, retrying", group.NextError(ctx))
		}
	})
	for pause(ctx, min(maintenanceInterval, r.options.SessionTimeout)) {
		changed, err := r.topics.sync(ctx)
		r.report(ctx, "cannot verify topics", err)
		if changed {
			group.Refresh()
		}
		group.EnsureAssigned(ctx)
		group.PublishOffsets(ctx, r.lanes.offsets())
	}
	watcher.Wait()
	r.lanes.wait()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveTimeout)
	defer cancel()
	group.PublishOffsets(ctx, r.lanes.offsets())
	group.Close(ctx)
}
