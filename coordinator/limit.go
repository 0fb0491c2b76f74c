package coordinator

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const (
	// idUnit is the length in bytes beyond which an id counts more than once. It makes a limit on
	// the number of ids also a limit on their memory.
	idUnit = 512

	limitLogInterval = time.Minute
)

// An IDCount counts the group ids or transactional ids of one machine. Any goroutine may read it.
type IDCount struct{ n atomic.Int64 }

// Add counts a new id.
func (c *IDCount) Add(id string) { c.n.Add(idWeight(id)) }

// Remove reverses Add.
func (c *IDCount) Remove(id string) { c.n.Add(-idWeight(id)) }

func idWeight(id string) int64 { return int64(1 + (len(id)-1)/idUnit) }

// A CountingMachine is a machine whose ids can be limited.
type CountingMachine interface {
	Machine
	IDCount() *IDCount
}

// LimitIDs returns a function that reports whether the loaded shards of h have room for a new id.
// value returns the current value of the setting that holds the limit. Shards decide concurrently,
// so each may add one id too many.
//
// The responses that refuse an id have no message, so the log names the setting.
func LimitIDs[M CountingMachine](
	h *Host[M], setting string, value func(setting string) int64,
) (admit func(id string) bool) {
	refused := prometheus.NewCounter(prometheus.CounterOpts{
		Name:        "oncelog_coordinator_ids_refused_total",
		Help:        "Requests for a new group or transactional id that a limit refused.",
		ConstLabels: prometheus.Labels{"setting": setting},
	})
	if r := h.options.Registerer; r != nil {
		r.MustRegister(refused)
	}
	var logged atomic.Pointer[time.Time]
	return func(id string) bool {
		limit := value(setting)
		if Sum(h, CountIDs)+idWeight(id) <= limit {
			return true
		}
		refused.Inc()
		if last := logged.Load(); last == nil || time.Since(*last) >= limitLogInterval {
			logged.Store(new(time.Now()))
			h.logger.Warn("new id refused because a limit is reached",
				"setting", setting, "limit", limit, "id", id[:min(len(id), 100)])
		}
		return false
	}
}

// CountIDs returns the ids of a machine, for Sum. A very long one counts several times.
func CountIDs[M CountingMachine](m M) int64 { return m.IDCount().n.Load() }

// Sum returns the sum of count over the loaded machines. count runs concurrently with their
// operations, so it may read only an atomic value.
func Sum[M Machine](h *Host[M], count func(M) int64) (n int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, e := range h.hosted {
		if e.state == loaded {
			n += count(e.shard.machine)
		}
	}
	return n
}
