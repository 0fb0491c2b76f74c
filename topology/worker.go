package topology

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"oncelog/topology/internal/kafka"
	"oncelog/topology/internal/lane"
	"oncelog/topology/internal/table"
)

// A worker owns one lane while the group assigns it to this process. It runs one session after
// another on the same table.
type worker struct {
	laneID
	options *Options
	logger  *slog.Logger
	connect func() (lane.Transport, error)
	confirm func(context.Context) error // fails if the process has left the group
	stats   laneStats
	stall   stall // owned by runner.watch
	cancel  context.CancelFunc
	done    chan struct{}

	// Owned by the worker's goroutine until done is closed.
	store *store
	logID string // topic id of the lane log in the last session
}

func newWorker(id laneID, o *Options) *worker {
	logger := o.Logger.With("stage", id.stage.Name, "partition", id.partition)
	return &worker{
		laneID: id, options: o, logger: logger, done: make(chan struct{}),
		store: newStore(o, id.stage.Log, id.partition, logger),
	}
}

// start runs the lane until ctx ends or cancel is called. It passes a fatal error to fail.
func (w *worker) start(ctx context.Context, fail func(error)) {
	ctx, w.cancel = context.WithCancel(ctx)
	go func() {
		defer close(w.done)
		defer w.store.close()
		if err := w.run(ctx); err != nil {
			fail(w.stage.Describe(w.partition, err))
		}
	}()
}

func (w *worker) run(ctx context.Context) error {
	for failures := 0; ; {
		began := time.Now()
		var err error
		// A process that was paused must not take the lane from its new owner.
		if failures > 0 {
			err = w.confirm(ctx)
		}
		if err == nil {
			err = w.session(ctx)
			if !lane.IsFatal(err) {
				err = kafka.ExplainClosed(err)
			}
		}
		if ctx.Err() != nil {
			return nil
		}
		if lane.IsFatal(err) {
			return err
		}
		failures++
		if time.Since(began) > w.options.SessionTimeout {
			failures = 1
		}
		w.logger.Warn("session failed, retrying", "error", err)
		if !pause(ctx, min(lane.Backoff(failures), w.options.SessionTimeout)) {
			return nil
		}
	}
}

// session claims the lane and works until ctx ends or something fails.
func (w *worker) session(ctx context.Context) error {
	began := time.Now()
	stored, err := w.store.open()
	if err != nil {
		return err
	}
	transport, err := w.connect()
	if err != nil {
		return err
	}
	defer transport.Close()
	defer w.stats.update(func(s *stats) { s.phase = claiming })
	observed := observedRestore{transport, stored, &w.stats}
	session, err := lane.Open(ctx, w.stage, w.partition, stored, observed)
	if err != nil {
		return err
	}
	position, size := stored.State()
	w.logID = cmp.Or(w.logID, position.LogID)
	if w.logID != position.LogID {
		return recreated(w.stage.Log)
	}
	took := time.Since(began)
	progress := session.Progress()
	w.stats.update(func(s *stats) {
		s.claims++
		s.restored += session.Restored
		s.restoreTime += took
		s.phase = running
		s.noteProgress(progress, stored)
	})
	w.logger.Info("lane claimed",
		"batch", progress.ID, "offset", progress.Next, "cuts", len(progress.Cuts),
		"keys", size.Keys, "restored", session.Restored, "took", took.Round(time.Millisecond))
	p := &pipeline{
		stage: w.stage, session: session, transport: transport, table: stored, store: w.store,
		options: w.options, logger: w.logger, stats: &w.stats,
	}
	p.noteSkips()
	return p.run(ctx)
}

// observedRestore is a transport that records the progress of a table's restore.
type observedRestore struct {
	lane.Transport
	table table.Table
	stats *laneStats
}

func (o observedRestore) ReadLog(ctx context.Context, from int64) (lane.Chunk, error) {
	position, _ := o.table.State()
	progress, _ := lane.ParseProgress(position.Progress) // lane.Open reports the error
	o.stats.update(func(s *stats) {
		s.phase = restoring
		s.logNext = from
		s.next = max(s.next, progress.Next)
	})
	return o.Transport.ReadLog(ctx, from)
}
