package twophase

import (
	"log/slog"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// The warnings about a side that has gone back in time, or has been replaced.
const (
	otherDatabase = "twophase sees an open transaction that another database decides, and that " +
		"blocks consumers; only if this database has replaced the other, run the statement"
	databaseLost = "twophase finds that the database has lost commits, as in a failover or a " +
		"restore; their records remain"
	brokersLost = "twophase finds that the brokers lack committed transactions, as after a " +
		"restore; their rows remain"
)

// warn logs a message at most once a minute.
func (s *sweeper) warn(message string, args ...any) {
	if s.warned == nil {
		s.warned = map[string]time.Time{}
	}
	if time.Since(s.warned[message]) >= time.Minute {
		s.warned[message] = time.Now()
		slog.Warn(message, append([]any{"application", s.table.application}, args...)...)
	}
}

// compare warns if one side lacks a commit that the other had before. The brokers commit after the
// database, so the rows are compared with the states of the previous sweep.
func (s *sweeper) compare(v *view, states map[string]state) {
	committed := map[string]int16{}
	for id, t := range states {
		r, hasRow := v.rows[id]
		if !v.decides(id) {
			continue
		}
		if epoch, ok := s.committed[id]; ok && hasRow && r.epoch < epoch && !r.closed {
			s.warn(databaseLost, "transactional_id", id)
		}
		if hasRow && !r.closed && lacksCommit(r, t) {
			s.warn(brokersLost, "transactional_id", id)
		}
		if t.State == "CompleteCommit" {
			committed[id] = t.ProducerEpoch - 1
		}
	}
	s.committed = committed
}

// lacksCommit reports whether a coordinator has not seen the transaction that a row has stored.
func lacksCommit(r row, t state) bool {
	if t.ErrorCode == kerr.TransactionalIDNotFound.Code {
		return r.epoch >= 0 && !r.expired // An id that is unused for days is forgotten.
	}
	pending := t.State == "Ongoing" || strings.HasPrefix(t.State, "Prepare")
	return t.ProducerEpoch < r.epoch-1 || t.ProducerEpoch <= r.epoch && !pending
}
