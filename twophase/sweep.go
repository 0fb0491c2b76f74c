package twophase

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"
)

const (
	sweepInterval = time.Second
	settleTimeout = 3 * time.Second
	// stalledAfter is the age at which a transaction is settled. If its writer still runs, that
	// call of Do may fail.
	stalledAfter = 10 * time.Second
	// closedInterval separates the checks of closed writers that had no open transaction. An outage
	// leaves many of those.
	closedInterval = 30 * time.Second
)

type state = kmsg.DescribeTransactionsResponseTransactionState

// A transaction is named by its writer and its epoch.
type transaction struct {
	id    string
	epoch int16
}

// A sweeper finishes the transactions that writers have left open. It is owned by one goroutine.
type sweeper struct {
	*DB
	// open has the time at which each transaction was first seen, so that a broker's clock matters
	// only in the first sweep. It is nil until then.
	open map[transaction]time.Time
	// quiet has the closed writers that were finished at some sweep after quietSince.
	quiet      map[string]bool
	quietSince time.Time
}

func (s *sweeper) run(ctx context.Context) {
	var logged time.Time
	for {
		err := s.sweep(ctx)
		if err != nil && ctx.Err() == nil && time.Since(logged) > time.Minute {
			logged = time.Now()
			slog.Warn("twophase cannot check for unfinished transactions, and keeps trying",
				"application", s.table.application, "error", err)
		}
		select {
		case <-time.After(sweepInterval):
		case <-s.wake:
		case <-ctx.Done():
			return
		}
	}
}

func (s *sweeper) sweep(ctx context.Context) error {
	if time.Since(s.quietSince) >= closedInterval {
		s.quiet = map[string]bool{}
		s.quietSince = time.Now()
	}
	rows, states, err := s.describe(ctx)
	if len(states) == 0 && err != nil {
		return err
	}
	var work errgroup.Group
	work.SetLimit(4)
	start := func(step func(context.Context) error) {
		work.Go(func() error { // a writer that locks its row must not use up the others' time
			ctx, cancel := context.WithTimeout(ctx, settleTimeout)
			defer cancel()
			return step(ctx)
		})
	}
	open := map[transaction]time.Time{}
	for _, r := range rows {
		switch described, ok := states[r.id]; {
		case !ok:
		case described.State == "Ongoing":
			t := transaction{r.id, described.ProducerEpoch}
			open[t] = cmp.Or(s.open[t], time.Now())
			if s.open == nil {
				open[t] = open[t].Add(-max(time.Since(time.UnixMilli(described.StartTimestamp)), 0))
			}
			if r.closed || time.Since(open[t]) >= stalledAfter {
				start(func(ctx context.Context) error { return s.settle(ctx, described) })
			}
		case !finished(r, described):
		case r.expired && r.closed:
			start(func(ctx context.Context) error { return s.table.remove(ctx, r.id) })
		case r.closed:
			s.quiet[r.id] = true
		case r.expired:
			start(func(ctx context.Context) error {
				_, err := s.table.close(ctx, r.id)
				return err
			})
		}
	}
	s.open = open
	start(func(ctx context.Context) error { return s.dropIdle(ctx, maxIdle) })
	return cmp.Or(work.Wait(), err)
}

// finished reports whether the transaction that a row has stored has ended. A new coordinator may
// still be completing the one before it.
func finished(r row, t state) bool {
	return t.ErrorCode == kerr.TransactionalIDNotFound.Code ||
		t.ProducerEpoch > r.epoch && !strings.HasPrefix(t.State, "Prepare")
}

// describe returns the writers to check, and the states of those whose coordinator has answered.
func (s *sweeper) describe(ctx context.Context) ([]row, map[string]state, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	rows, err := s.table.rows(ctx)
	rows = slices.DeleteFunc(rows, func(r row) bool { return s.quiet[r.id] })
	if err != nil || len(rows) == 0 {
		return nil, nil, err
	}
	req := new(kmsg.DescribeTransactionsRequest)
	states := map[string]state{}
	for _, r := range rows {
		req.TransactionalIDs = append(req.TransactionalIDs, r.id)
	}
	for _, shard := range s.admin.RequestSharded(ctx, req) {
		if shard.Err != nil {
			err = shard.Err
			continue
		}
		for _, t := range shard.Resp.(*kmsg.DescribeTransactionsResponse).TransactionStates {
			if t.ErrorCode == 0 || t.ErrorCode == kerr.TransactionalIDNotFound.Code {
				states[t.TransactionalID] = t
			} else {
				err = kerr.ErrorForCode(t.ErrorCode)
			}
		}
	}
	return rows, states, err
}

// settle ends a transaction as the database has decided. If it has ended since it was described,
// the coordinator rejects the request.
func (s *sweeper) settle(ctx context.Context, t state) error {
	stored, err := s.table.close(ctx, t.TransactionalID)
	if err != nil {
		return err
	}
	resp, err := (&kmsg.EndTxnRequest{
		TransactionalID: t.TransactionalID, ProducerID: t.ProducerID,
		ProducerEpoch: t.ProducerEpoch, Commit: stored == t.ProducerEpoch,
	}).RequestWith(ctx, s.admin)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err == nil || isAny(err, kerr.ProducerFenced, kerr.InvalidTxnState,
		kerr.ConcurrentTransactions) {
		return nil
	}
	return fmt.Errorf("ending the transaction of %s: %w", t.TransactionalID, err)
}
