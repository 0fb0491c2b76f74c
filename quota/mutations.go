package quota

import (
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// strictSince holds the first versions whose clients understand THROTTLING_QUOTA_EXCEEDED.
var strictSince = map[kmsg.Key]int16{
	kmsg.CreateTopics: 6, kmsg.DeleteTopics: 5, kmsg.CreatePartitions: 3,
}

// Mutations is the controller_mutation_rate of one request. A nil *Mutations is unlimited. It is
// safe for concurrent use.
type Mutations struct {
	m       *Manager
	account account
	strict  bool
	until   atomic.Pointer[time.Time] // the end of the throttle time, if any
}

// Mutations returns the quota for the partitions that r creates or deletes.
func (m *Manager) Mutations(r *network.Request) *Mutations {
	rules := m.rulesFor(r)
	if rules == nil {
		return nil
	}
	a := rules.byKind[mutations].find(senderOf(r))
	if !a.limited {
		return nil
	}
	strict := r.Header.Version >= strictSince[kmsg.Key(r.Header.Key)]
	return &Mutations{m: m, account: a, strict: strict}
}

// Take charges the partitions of one topic. It fails with THROTTLING_QUOTA_EXCEEDED if the quota
// was already overdrawn. Older requests never fail, and are throttled as soon as they overdraw it.
func (q *Mutations) Take(partitions int) error {
	if q == nil {
		return nil
	}
	take := func(c *counter, w window, now instant) time.Duration {
		if !q.strict {
			return c.bucket.take(w, now, float64(partitions), q.account.limit)
		}
		overdrawn := c.bucket.take(w, now, 0, q.account.limit)
		if overdrawn == 0 {
			c.bucket.take(w, now, float64(partitions), q.account.limit)
		}
		return overdrawn
	}
	now := time.Now()
	if throttle := q.m.counters[mutations].update(q.account, now, take); throttle > 0 {
		q.until.Store(new(now.Add(throttle)))
		if q.strict {
			return kerr.ThrottlingQuotaExceeded
		}
	}
	return nil
}

// Respond responds to r, and throttles it for the time that remains.
func (q *Mutations) Respond(r *network.Request, resp kmsg.Response) network.Pending {
	pending := network.Respond(resp)
	if q == nil || q.until.Load() == nil {
		return pending
	}
	return q.m.throttle(r, pending, mutations, max(time.Until(*q.until.Load()), 0))
}
