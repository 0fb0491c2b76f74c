package twophase

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/sleep"
)

// The warnings about a side that has gone back in time, or has been replaced.
const (
	otherDatabase = "twophase sees an open transaction that another database decides, and that " +
		"blocks consumers; only if this database has replaced the other, run the statement"
	noDecision = "this table has no row of a writer, so the statement aborts its records; if " +
		"twophase_writers was replaced, its rows may have committed: put the old table back"
	databaseLost = "twophase finds that the database has lost commits, as in a failover or a " +
		"restore; their records remain"
	brokersLost = "twophase finds that the brokers lack committed transactions, as after a " +
		"restore, or have forgotten them in a mirror's forced promotion; their rows remain"
	writerUnknown = "twophase finds commits of an earlier database that the brokers do not know. " +
		"If those are the brokers that it has used, they have lost the records, as in a restore"
	recordsAborted = "twophase finds a transaction that was aborted although its rows have " +
		"committed, by an operator, by an instance on a clone of the database, or after a restore"
)

// Audits are further apart if there are many writers, so that their cost stays the same.
const (
	auditInterval          = 5 * time.Second
	auditIntervalPerWriter = 10 * time.Millisecond
	auditTimeout           = 2 * time.Minute
)

const maxLoggedIDs = 100 // in one warning

// A loss is a warning about a writer.
type loss struct{ message, id string }

// warn logs a message at most once a minute, and reports whether it has.
func (s *sweeper) warn(message string, args ...any) (logged bool) {
	if s.warned == nil {
		s.warned = map[string]time.Time{}
	}
	if time.Since(s.warned[message]) < time.Minute {
		return false
	}
	s.warned[message] = time.Now()
	slog.Warn(message, append([]any{"application", s.table.application}, args...)...)
	return true
}

// runAudits audits until ctx is done. It has a goroutine of its own, because an audit of many
// writers must not delay the sweeps.
func (s *sweeper) runAudits(ctx context.Context) {
	for wait := auditInterval; sleep.For(ctx, wait); {
		writers, err := s.audit(ctx, auditTimeout)
		if err != nil && ctx.Err() == nil {
			s.warn("twophase cannot check for lost commits, and keeps trying", "error", err)
		}
		wait = auditInterval + time.Duration(writers)*auditIntervalPerWriter
	}
}

// audit compares all writers that either side knows, and returns their number. It warns once of
// each loss, and removes the marks that the brokers have forgotten.
func (s *sweeper) audit(ctx context.Context, timeout time.Duration) (writers int, _ error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	before, err := s.table.read(ctx, markSuffix)
	if err != nil {
		return 0, err
	}
	ids, listErr := s.list(ctx, "CompleteCommit", "CompleteAbort")
	for id := range before.rows {
		if originOf(before.application, id) != "" {
			ids = append(ids, id)
		}
	}
	states, describeErr := s.states(ctx, ids)
	after, err := s.table.read(ctx, markSuffix)
	if err != nil {
		return len(ids), err
	}
	replaced, topicsErr := s.replacedTopics(ctx)
	s.report(append(losses(before, after, states), replaced...))
	var forgotten []string
	for id, r := range before.rows {
		if r.mark && r.old && states[id].ErrorCode == kerr.TransactionalIDNotFound.Code {
			forgotten = append(forgotten, id)
		}
	}
	if len(forgotten) > 0 {
		err = s.table.remove(ctx, forgotten)
	}
	return len(ids), cmp.Or(listErr, describeErr, topicsErr, err)
}

// report warns of the losses that no earlier audit has logged, in one line for each message.
func (s *sweeper) report(found []loss) {
	reported := map[loss]bool{}
	ids := map[string][]string{}
	for _, l := range found {
		reported[l] = s.reported[l]
		if !s.reported[l] {
			ids[l.message] = append(ids[l.message], l.id)
		}
	}
	for _, message := range slices.Sorted(maps.Keys(ids)) {
		all := ids[message]
		logged := all[:min(len(all), maxLoggedIDs)]
		if s.warn(message, "transactional_id", strings.Join(logged, ","), "writers", len(all)) {
			for _, id := range all {
				reported[loss{message, id}] = true
			}
		}
	}
	s.reported = reported
}

// losses returns the commits that one side lacks. Each side is compared with what the other had
// earlier, so the table is read before and after the states.
func losses(before, after *view, states map[string]state) (found []loss) {
	// A database that is restored from a dump has the rows of an earlier origin.
	origins := map[string]bool{after.origin: true}
	for id := range after.rows {
		origins[originOf(after.application, id)] = true
	}
	for _, id := range slices.Sorted(maps.Keys(states)) {
		t := states[id]
		r, hasRow := before.rows[id]
		// A dump has the commits of its original too, but other brokers may know none of its ids.
		concerns := hasRow && (before.owns(id) || t.ErrorCode == 0)
		if concerns && lacksCommit(r, t) {
			found = append(found, loss{brokersLost, id})
		} else if hasRow && lacksCommit(r, t) {
			found = append(found, loss{writerUnknown, id})
		}
		if concerns && wasAborted(r, t) {
			found = append(found, loss{recordsAborted, id})
		}
		origin := originOf(after.application, id)
		r, hasRow = after.rows[id]
		behind := hasRow && t.State == "CompleteCommit" && r.epoch < t.ProducerEpoch-1
		// The table may lack the aborted epoch, but not the one before. v0.5.0 notes no aborts.
		behind = behind || hasRow && t.State == "CompleteAbort" && origin != noOrigin &&
			max(r.epoch, r.used) < t.ProducerEpoch-2
		// A writer of v0.5.0 leaves no mark.
		missing := !hasRow && origin != noOrigin && strings.HasPrefix(t.State, "Complete")
		if origins[origin] && (behind || missing) {
			found = append(found, loss{databaseLost, id})
		}
	}
	return found
}

// lacksCommit reports whether a coordinator has not seen the transaction that a row has stored.
func lacksCommit(r row, t state) bool {
	if t.ErrorCode == kerr.TransactionalIDNotFound.Code {
		return r.epoch >= 0 && !r.old
	}
	pending := t.State == "Ongoing" || strings.HasPrefix(t.State, "Prepare")
	return t.ProducerEpoch < r.epoch-1 || t.ProducerEpoch <= r.epoch && !pending
}

// wasAborted reports whether the transaction that a row has stored has ended with an abort.
func wasAborted(r row, t state) bool {
	return r.epoch >= 0 && t.State == "CompleteAbort" && t.ProducerEpoch == r.epoch+1
}
