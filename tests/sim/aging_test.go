package sim

import "time"

const (
	day = 24 * time.Hour
	// expiry is the lifetime of idle producers, transactional ids and group offsets. Only the end
	// of a run exceeds it, because the clients rely on that state.
	expiry = 24 * day
)

// now returns the time by which records, transactions and sessions age. No node's clock is behind
// it. The timeouts of the network, replication and raft follow time.Now.
func (s *sim) now() time.Time { return time.Now().Add(time.Duration(s.aged.Load())) }

// age moves all clocks forward, also those of the nodes that are down.
func (s *sim) age(d time.Duration) {
	s.trace.notef("%v pass", d)
	s.aged.Add(int64(d))
	for _, n := range s.nodes() {
		n.process.Load().setClock()
	}
}

// expireAll moves the clocks of a healthy cluster beyond expiry, and runs what is then due.
func (s *sim) expireAll() {
	s.aged.Add(int64(expiry + day))
	if err := s.brokers()[0].process.Load().faults.AdvanceTime(s.ctx, expiry+day); err != nil {
		s.trace.notef("AdvanceTime: %v", err) // it does not retry on a connection that was reset
	}
	s.age(0)
}

func (p *process) setClock() {
	if c := p.faults.Clock(); c != nil {
		c.Advance(time.Duration(p.node.sim.aged.Load()) + p.node.skew - c.Offset())
	}
}

// passTime blocks for d. With the option "days", half a day passes in each second.
func (m *nemesis) passTime(d time.Duration) {
	for end := time.Now().Add(d); !passed(end) && sleep(m.ctx, min(time.Second, time.Until(end))); {
		if m.on["days"] && time.Duration(m.aged.Load()) < expiry-2*day {
			m.age(day / 2)
		}
	}
}
