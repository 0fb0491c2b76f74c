package quota

import (
	"math"
	"net/netip"
	"slices"
	"time"

	"oncelog/config"
)

// Admit counts a new connection against the connection_creation_rate of its address. If hold is
// positive, the connection was not counted, and the caller closes it unread after that time.
func (m *Manager) Admit(ip netip.Addr, now time.Time) (hold time.Duration) {
	rules := m.current()
	if rules == nil {
		return 0
	}
	a := rules.addresses().find(clientAt(ip))
	if !a.limited {
		return 0
	}
	charge := func(c *counter, w window, now instant) time.Duration {
		return min(c.rate.tryCharge(w, now, 1, a.limit), w.sample())
	}
	hold = m.counters[ipConnections].update(a, now, charge)
	m.metrics.throttled(ipConnections, hold)
	return hold
}

// AcceptDelay counts a new connection against the max.connection.creation.rate of the broker and of
// its listener. It returns how long the listener must pause.
func (m *Manager) AcceptDelay(listener string, now time.Time) (delay time.Duration) {
	rules := m.accepts.Load()
	if cfg := m.opts.Config(); rules.config != cfg {
		rules = newAcceptRules(cfg)
		m.accepts.Store(rules)
	}
	for _, a := range rules.byListener[listener] {
		delay = max(delay, m.counters[brokerConnections].chargeBriefly(a, now, 1))
	}
	m.metrics.throttled(brokerConnections, delay)
	return delay
}

// acceptRules holds the connection rates of one configuration. It is immutable.
type acceptRules struct {
	config     *config.Broker
	byListener map[string][]account
}

// newAcceptRules exempts controller listeners from the broker's rate, and also the inter-broker
// listener if clients have another one.
func newAcceptRules(cfg *config.Broker) *acceptRules {
	rules := &acceptRules{cfg, map[string][]account{}}
	add := func(listener, owner string, limit int64) {
		if limit < math.MaxInt32 {
			a := account{limited: true, limit: float64(limit)}
			a.owner.names.user = owner
			rules.byListener[listener] = append(rules.byListener[listener], a)
		}
	}
	key := kindNames[brokerConnections]
	for _, l := range cfg.Listeners() {
		if len(cfg.Listeners()) == 1 || l.Name != cfg.InterBrokerListener() {
			add(l.Name, "", cfg.Int(key))
		}
	}
	for _, l := range slices.Concat(cfg.Listeners(), cfg.ControllerListeners()) {
		if view := cfg.ForListener(l.Name); view.Key(key) != key {
			add(l.Name, l.Name, view.Int(key))
		}
	}
	return rules
}
