package topology

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"oncelog/topology/internal/lane"
	"oncelog/topology/internal/table"
)

// A pipeline drives one session. Its loop owns the session and the table. Reads, probes, attempts
// and commits run in up to Depth+3 goroutines, each of which returns a function for the loop to
// call.
type pipeline struct {
	stage     *lane.Stage
	session   *lane.Session
	transport lane.Transport
	table     table.Table
	store     *store
	options   *Options
	logger    *slog.Logger
	stats     *laneStats

	completions chan completion // has room for every task that can be active
	active      int             // tasks whose completion has not been called
	reading     bool
	committing  bool // also during the delay after a failed commit function
	lastLogged  time.Time
	lateLogged  time.Time
	alarm       *time.Timer // for the session's deadline
	quiet       quietness
}

// A completion applies the outcome of a task. An error ends the session.
type completion func() error

func (p *pipeline) run(ctx context.Context) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	p.completions = make(chan completion, p.options.Depth+3)
	p.alarm = time.NewTimer(0)
	p.quiet.before = time.Duration(p.session.Progress().QuietMillis) * time.Millisecond
	if p.stage.MayIdle() {
		p.startProbe(ctx)
	}
	defer func() {
		p.alarm.Stop()
		cancel()
		for ; p.active > 0; p.active-- {
			(<-p.completions)() // a commit in progress still reaches the table
		}
		p.stats.update(func(s *stats) { s.inFlight = 0 })
	}()
	for err == nil {
		// Apply every waiting completion first, so that their batches share a transaction.
		if len(p.completions) == 0 {
			if err := p.advance(ctx); err != nil {
				return err
			}
		}
		select {
		case complete := <-p.completions:
			p.active--
			err = complete()
		case <-p.alarm.C:
		case <-p.store.snapshotDue():
			p.store.snapshot()
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return err
}

func (p *pipeline) spawn(task func() completion) {
	p.active++
	go func() { p.completions <- task() }()
}

// advance starts everything that the session allows.
func (p *pipeline) advance(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	for {
		attempt, err := p.session.Cut()
		if err != nil {
			return err
		}
		if attempt == nil {
			break
		}
		p.startAttempt(ctx, attempt)
	}
	p.stats.update(func(s *stats) { s.inFlight = p.session.InFlight() })
	if from, ok := p.session.NextRead(); ok && !p.reading {
		p.startRead(ctx, from)
	}
	if p.committing {
		return nil
	}
	p.session.NowMillis = time.Now().UnixMilli()
	if p.session.Ready() {
		return p.startCommit(ctx)
	}
	if at, ok := p.session.Deadline(); ok { // the clock may be set meanwhile
		p.alarm.Reset(time.Duration(min(at-p.session.NowMillis, 1000)) * time.Millisecond)
	}
	return nil
}

func (p *pipeline) startRead(ctx context.Context, from int64) {
	p.reading = true
	p.spawn(func() completion {
		chunk, err := p.transport.ReadInput(ctx, from, p.options.Records)
		return func() error {
			p.reading = false
			p.stats.update(func(s *stats) { s.end = max(s.end, chunk.End) })
			defer p.noteSkips()
			return p.session.Feed(chunk, err)
		}
	})
}

func (p *pipeline) startAttempt(ctx context.Context, a *lane.Attempt) {
	p.spawn(func() completion {
		if !pause(ctx, a.Delay) {
			return ctx.Err
		}
		began := time.Now()
		a.NowMillis = began.UnixMilli()
		result, err := runWithTimeout(ctx, a, p.options.Timeout)
		p.stats.update(func(s *stats) { s.processTime += time.Since(began) })
		return func() error {
			if ctx.Err() != nil {
				return ctx.Err() // the records are not at fault
			}
			if err != nil {
				p.noteFailure("process failed", fmt.Errorf("batch %d: %w", a.BatchID, err))
			}
			if next := p.session.Finish(a, result, err); next != nil {
				p.startAttempt(ctx, next)
			}
			return nil
		}
	})
}

// runWithTimeout runs an attempt. It abandons a process function that outlives its context; that
// goroutine ends when the function returns.
func runWithTimeout(ctx context.Context, a *lane.Attempt, timeout time.Duration) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var result any
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = a.Run(ctx)
		done <- err
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		if a.Decoding.Load() {
			return nil, fmt.Errorf("%w: the codec takes more than %v (Options.Timeout)", ErrRetry,
				timeout)
		}
		return nil, fmt.Errorf("no result within %v (Options.Timeout): %w", timeout, ctx.Err())
	}
}

func (p *pipeline) startCommit(ctx context.Context) error {
	began := time.Now()
	if progress := p.session.Progress(); progress.Sealed {
		p.store.saveIssued(progress.Issued())
	}
	bounded, cancel := context.WithTimeout(ctx, p.options.Timeout)
	defer cancel()
	tx, err := p.session.Prepare(bounded)
	if err != nil {
		return err
	}
	if tx.Failure != nil && ctx.Err() == nil {
		p.noteFailure("commit failed", tx.Failure)
	}
	p.committing = true
	if tx.Out == nil {
		p.resumeCommits(ctx, tx.Delay)
		return nil
	}
	p.spawn(func() completion {
		last, err := p.transport.Commit(ctx, tx.Out)
		return func() error {
			if err := p.session.Committed(tx, last, err); err != nil {
				return err
			}
			p.noteCommit(tx, time.Since(began))
			p.resumeCommits(ctx, tx.Delay)
			return nil
		}
	})
	return nil
}

// resumeCommits allows the next commit after delay.
func (p *pipeline) resumeCommits(ctx context.Context, delay time.Duration) {
	p.committing = delay > 0
	if p.committing {
		p.spawn(func() completion {
			pause(ctx, delay)
			return func() error {
				p.committing = false
				return nil
			}
		})
	}
}

func (p *pipeline) noteCommit(tx *lane.Transaction, took time.Duration) {
	if tx.HasTime {
		p.quiet.reset()
	}
	if tx.Late > 0 && time.Since(p.lateLogged) >= time.Minute {
		p.lateLogged = time.Now()
		p.logger.Warn("records are late; if their producer had paused, raise Options.Idle, and "+
			"otherwise the grace period", "records", tx.Late,
			"watermark", fromMillis(p.session.Progress().Watermark))
	}
	p.stats.update(func(s *stats) {
		s.batches += tx.Batches
		s.records += tx.Records
		s.deadLetters += tx.DeadLetters
		s.commitTime += took
		s.fired += tx.Timers
		s.late += tx.Late
		s.noteProgress(p.session.Progress(), p.table)
	})
}

// noteSkips reports what the session has left out since the last call.
func (p *pipeline) noteSkips() {
	for _, warning := range p.session.Warnings {
		p.logger.Warn("lane skips ahead", "reason", warning)
	}
	p.stats.update(func(s *stats) { s.skipped += p.session.Skipped })
	p.session.Warnings = nil
	p.session.Skipped = 0
}

// noteFailure counts a failure of a stage's function. It logs at most one per second, because every
// record of a batch may fail.
func (p *pipeline) noteFailure(message string, err error) {
	p.stats.update(func(s *stats) { s.failures++ })
	if time.Since(p.lastLogged) < time.Second {
		return
	}
	p.lastLogged = time.Now()
	if panicked, ok := errors.AsType[*lane.PanicError](err); ok {
		p.logger.Warn(message, "error", err, "stack", string(panicked.Stack))
	} else {
		p.logger.Warn(message, "error", err)
	}
}
