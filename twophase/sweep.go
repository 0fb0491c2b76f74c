package twophase

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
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
	// listInterval separates the searches for open transactions whose writers have no row.
	listInterval = 5 * time.Second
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

	doubts doubts

	listed   []string // the application's ids that had an open transaction at listedAt
	listedAt time.Time

	reported map[loss]bool        // what the last audit has found
	warned   map[string]time.Time // by message; see warn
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
	v, states, err := s.describe(ctx)
	if len(states) == 0 && err != nil {
		return err
	}
	var work errgroup.Group
	work.SetLimit(4)
	start := func(step func(context.Context) error) {
		work.Go(func() error { // A writer that locks its row must not use up the others' time.
			ctx, cancel := context.WithTimeout(ctx, settleTimeout)
			defer cancel()
			return step(ctx)
		})
	}
	open := map[transaction]time.Time{}
	var foreign []transaction
	for _, id := range slices.Sorted(maps.Keys(states)) {
		described := states[id]
		r, hasRow := v.rows[id]
		switch {
		case described.State == "Ongoing":
			t := transaction{id, described.ProducerEpoch}
			open[t] = cmp.Or(s.open[t], time.Now())
			if s.open == nil {
				open[t] = open[t].Add(-max(time.Since(time.UnixMilli(described.StartTimestamp)), 0))
			}
			stalled := time.Since(open[t]) >= stalledAfter
			if !v.decides(t) {
				foreign = append(foreign, t)
			} else if r.closed || stalled {
				start(func(ctx context.Context) error { return s.settle(ctx, v, described) })
			}
		case !hasRow:
		case !v.owns(id):
			s.quiet[id] = true
		case !finished(r, described):
		case r.expired && r.closed:
			s.quiet[id] = true
			start(func(ctx context.Context) error { return s.end(ctx, r, described) })
		case r.closed:
			s.quiet[id] = true
		case originOf(v.application, id) == noOrigin && described.ErrorCode == 0:
			s.quiet[id] = true // Closing the row would let a copy decide for the writer.
		case r.expired:
			start(func(ctx context.Context) error {
				_, err := s.table.close(ctx, id, r.cluster, v.origin)
				return err
			})
		}
	}
	s.open = open
	s.offerTakeover(v, foreign)
	s.doubts.forget(func(t transaction) bool { return open[t].IsZero() })
	start(func(ctx context.Context) error { return s.dropIdle(ctx, maxIdle) })
	return cmp.Or(work.Wait(), err)
}

// offerTakeover warns if a transaction that another database decides has stalled. The statement
// names all open transactions of that database, and no later one.
func (s *sweeper) offerTakeover(v *view, foreign []transaction) {
	i := slices.IndexFunc(foreign, func(t transaction) bool {
		return time.Since(s.open[t]) >= stalledAfter
	})
	if i < 0 {
		delete(s.warned, otherDatabase) // The next one needs another statement.
		return
	}
	id := foreign[i].id
	foreign = slices.DeleteFunc(foreign, func(t transaction) bool {
		return originOf(v.application, t.id) != originOf(v.application, id)
	})
	args := []any{"transactional_id", id}
	if slices.ContainsFunc(foreign, func(t transaction) bool { return v.rows[t.id].id == "" }) {
		args = append(args, "caution", noDecision)
	}
	s.warn(otherDatabase, append(args, "statement", s.table.takeover(foreign, v.origin))...)
}

// end makes a row a mark unless it belongs to other brokers, where its transaction may be open.
func (s *sweeper) end(ctx context.Context, r row, t state) error {
	cluster, err := clusterID(ctx, s.admin)
	if err != nil || cluster != r.cluster {
		return err
	}
	if t.ErrorCode != 0 { // The row must keep its age, because it may be the evidence of a restore.
		return s.table.end(ctx, r.id, time.Time{})
	}
	return s.table.end(ctx, r.id, time.UnixMilli(t.StartTimestamp))
}

// finished reports whether the transaction that a row has stored has ended. A new coordinator may
// still be completing the one before it.
func finished(r row, t state) bool {
	return t.ErrorCode == kerr.TransactionalIDNotFound.Code ||
		t.ProducerEpoch > r.epoch && !strings.HasPrefix(t.State, "Prepare")
}

// describe reads the table, and then the states of the writers to check.
func (s *sweeper) describe(ctx context.Context) (*view, map[string]state, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	v, err := s.table.read(ctx, "")
	if err != nil {
		return nil, nil, err
	}
	if time.Since(s.listedAt) >= listInterval {
		s.listedAt = time.Now()
		s.listed, err = s.list(ctx, "Ongoing") // A failover may have lost their rows.
	}
	ids := slices.Clone(s.listed)
	for id := range v.rows {
		if !s.quiet[id] && originOf(v.application, id) != "" {
			ids = append(ids, id)
		}
	}
	states, describeErr := s.states(ctx, ids)
	return v, states, cmp.Or(describeErr, err)
}

// states leaves out the writers whose coordinator has not answered.
func (s *sweeper) states(ctx context.Context, ids []string) (_ map[string]state, err error) {
	if len(ids) == 0 {
		return nil, nil
	}
	slices.Sort(ids)
	req := &kmsg.DescribeTransactionsRequest{TransactionalIDs: slices.Compact(ids)}
	states := map[string]state{}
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
	return states, err
}

// list returns the application's ids that are in one of the states.
func (s *sweeper) list(ctx context.Context, states ...string) (ids []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout) // One broker may hang.
	defer cancel()
	req := kmsg.NewPtrListTransactionsRequest()
	req.StateFilters = states
	for _, shard := range s.admin.RequestSharded(ctx, req) {
		if shard.Err != nil {
			err = shard.Err
			continue
		}
		for _, t := range shard.Resp.(*kmsg.ListTransactionsResponse).TransactionStates {
			if originOf(s.table.application, t.TransactionalID) != "" {
				ids = append(ids, t.TransactionalID)
			}
		}
	}
	return ids, err
}

// settle ends a transaction as the database has decided. If it has ended since it was described,
// the coordinator rejects the request.
func (s *sweeper) settle(ctx context.Context, v *view, t state) (err error) {
	r, hasRow := v.rows[t.TransactionalID]
	if !hasRow {
		r.cluster, err = clusterID(ctx, s.admin)
		if err != nil {
			return err
		}
	}
	stored, err := s.table.close(ctx, t.TransactionalID, r.cluster, v.origin)
	if err != nil {
		return err
	}
	if !hasRow && stored == unknownEpoch {
		slog.Warn("twophase aborts a transaction whose writer the database does not know, as "+
			"after a failover", "application", v.application, "transactional_id", t.TransactionalID)
	}
	coordinator, err := s.findCoordinator(ctx, t.TransactionalID)
	if err != nil {
		return err
	}
	decided := &verdict{}
	if stored == t.ProducerEpoch {
		decided, err = s.judge(ctx, transaction{t.TransactionalID, stored}, coordinator)
		if decided == nil {
			return err
		}
	}
	resp, err := (&kmsg.EndTxnRequest{
		TransactionalID: t.TransactionalID, ProducerID: t.ProducerID,
		ProducerEpoch: t.ProducerEpoch, Commit: decided.commit,
	}).RequestWith(ctx, s.admin.Broker(int(coordinator))) // It repeats no request without a count.
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err == nil && decided.warning != "" {
		slog.Warn(decided.warning, "application", v.application,
			"transactional_id", t.TransactionalID, "cause", decided.cause)
	}
	if err == nil || isAny(err, kerr.ProducerFenced, kerr.InvalidTxnState,
		kerr.ConcurrentTransactions) {
		return nil
	}
	return fmt.Errorf("ending the transaction of %s: %w", t.TransactionalID, err)
}

func (s *sweeper) findCoordinator(ctx context.Context, id string) (broker int32, _ error) {
	const ofTransaction = 1
	req := &kmsg.FindCoordinatorRequest{CoordinatorKey: id, CoordinatorType: ofTransaction}
	resp, err := req.RequestWith(ctx, s.admin)
	if err != nil {
		return 0, err
	}
	return resp.NodeID, kerr.ErrorForCode(resp.ErrorCode)
}
