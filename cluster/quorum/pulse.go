package quorum

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"oncelog/protocol"
)

const (
	pulseInterval = 250 * time.Millisecond
	// sampleInterval is the resolution of all timeouts of suspicion.
	sampleInterval = 100 * time.Millisecond
	// If a voter answers again within twice the timeout, its timeout is doubled for lenientPeriod.
	lenientPeriod = 10 * time.Minute

	// An observer that is silent for so long has been fenced, and no longer counts among the nodes.
	absence = time.Minute

	slowFlush     = 50 * time.Millisecond
	flushSlowdown = 10
)

// Findings are a node's observations of its own health and of the other nodes' brokers.
type Findings struct {
	Serving     bool    // its broker accepts connections
	Fault       string  // what is wrong with its disks, or ""
	Unreachable []int32 // the nodes whose brokers do not answer it
	Slow        []int32 // the nodes that answer far more slowly than they used to
	// The range of the recent mean times of the syncs that acknowledgements wait for, or 0.
	FlushLow, FlushHigh time.Duration
}

// A pulse is a voter's periodic health report, from which suspects are found. It is immutable.
type pulse struct {
	Serving bool             `json:"serving,omitempty"`
	Fault   string           `json:"fault,omitempty"`
	Misses  map[int32]string `json:"misses,omitempty"` // by node: one of the complaints
	Flush   time.Duration    `json:"flush,omitempty"`  // Findings.FlushHigh
	// The verdict of the leader of Term, if the sender is that leader or hears it directly.
	Term     uint64    `json:"term,omitempty"`
	Suspects []Suspect `json:"suspects,omitempty"`
}

// The complaints of one node about another.
const (
	silentController = "controller"
	silentBroker     = "broker"
	slowBroker       = "slow"
)

// An assessment is the published result of a monitor. It is immutable.
type assessment struct {
	pulse     *pulse    // nil if this node takes no part in suspicion
	suspects  []Suspect // the newest verdict of a leader
	isolated  []int32   // nodes that this one neither follows nor votes for
	selfFault bool      // the evidence points to this node
}

// Suspects returns the nodes that the active controller suspects, as far as this node has heard.
// The caller must not modify them.
func (m *Member) Suspects() []Suspect { return m.assessment.Load().suspects }

// IsSuspect reports whether a node is among the Suspects.
func (m *Member) IsSuspect(id int32) bool {
	return slices.ContainsFunc(m.Suspects(), func(s Suspect) bool { return s.Node == id })
}

// A monitor times the voters' pulses and finds the suspects. It never waits for a disk, raft or the
// log output. One goroutine owns it.
type monitor struct {
	m         *Member
	timeout   time.Duration
	now       time.Duration // for how long this process has run
	findings  Findings
	peers     map[int32]*silence
	observers []int32 // the observers that are not absent
	verdict   verdict
}

// A silence is the time since a voter's last status.
type silence struct {
	received     uint64 // the count of statuses at the last one
	incarnation  protocol.UUID
	length       time.Duration
	lenientUntil time.Duration
	// Until newUntil, the other voters may still complain about its previous process.
	newUntil time.Duration
}

func (m *Member) monitor() {
	mo := &monitor{m: m, timeout: m.opts.SuspicionTimeout, peers: map[int32]*silence{}}
	tick := time.NewTicker(sampleInterval)
	defer tick.Stop()
	last := time.Now()
	var elapsed time.Duration
	for {
		changed := m.Changed()
		mo.publish(mo.judge(mo.listen(elapsed)))
		select {
		case <-changed:
			elapsed = 0
		case <-tick.C:
			// While this process was paused, the others had no chance to be heard.
			now := time.Now()
			last, elapsed = now, min(now.Sub(last), 2*sampleInterval)
			mo.now += elapsed
			mo.findings = m.opts.Examine(elapsed)
			if fault := m.disk.Sample(elapsed, mo.timeout); fault != "" {
				mo.findings.Fault = fault
			}
		case <-m.ctx.Done():
			return
		}
	}
}

// listen returns the current pulses, including the first part of this node's own.
func (mo *monitor) listen(elapsed time.Duration) (pulses map[int32]*pulse, leaders []int32) {
	m := mo.m
	own := &pulse{
		Serving: mo.findings.Serving, Fault: mo.findings.Fault, Flush: mo.findings.FlushHigh,
	}
	own.Misses = map[int32]string{}
	pulses = map[int32]*pulse{m.self.NodeID: own}
	for _, id := range mo.findings.Slow {
		own.Misses[id] = slowBroker
	}
	for _, id := range mo.findings.Unreachable {
		own.Misses[id] = silentBroker
	}
	watches := m.watches()
	maps.DeleteFunc(mo.peers, func(id int32, _ *silence) bool { return watches[id] == nil })
	mo.observers = mo.observers[:0]
	for _, n := range m.config().nodes {
		id := n.ID
		w := watches[n.ID]
		if id == m.self.NodeID || w == nil {
			continue
		}
		silent := mo.silent(id, w, elapsed) || w.err == nil && w.last.Directory != n.directory
		if !n.Voter && mo.peers[id].length >= absence {
			continue
		}
		if !n.Voter {
			mo.observers = append(mo.observers, id)
		}
		if silent {
			own.Misses[id] = silentController
			continue
		}
		if w.last.Pulse != nil {
			pulses[id] = w.last.Pulse
			if w.last.Leader == id {
				leaders = append(leaders, id)
			}
		}
	}
	if own.Fault == "" && flushesSlowly(m.self.NodeID, mo.findings.FlushLow, pulses) {
		own.Fault = fmt.Sprintf("fsyncs take over %v, and %d times as long as on the other nodes",
			slowFlush, flushSlowdown)
	}
	return pulses, leaders
}

// flushesSlowly compares a node's best recent flushes with the worst of the others. So load or a
// slow disk model that all nodes share makes no node suspect.
func flushesSlowly(self int32, best time.Duration, pulses map[int32]*pulse) bool {
	var others time.Duration
	for id, p := range pulses {
		if id != self {
			others = max(others, p.Flush)
		}
	}
	return others > 0 && best >= slowFlush && best/flushSlowdown >= others
}

// silent advances the silence of a voter, and reports whether it has reached the timeout.
func (mo *monitor) silent(id int32, w *watch, elapsed time.Duration) bool {
	s := mo.peers[id]
	if s == nil {
		s = new(silence)
		mo.peers[id] = s
	}
	switch {
	case w.last.Incarnation != s.incarnation:
		*s = silence{received: w.received, incarnation: w.last.Incarnation}
		s.newUntil = mo.now + mo.timeout
		mo.verdict.release(id)
	case w.received != s.received:
		if s.length >= mo.timeout && s.length < 2*mo.timeout {
			s.lenientUntil = mo.now + lenientPeriod
		}
		s.received = w.received
		s.length = 0
	case w.last.Pulse != nil || w.err != nil: // an earlier release sends too few statuses
		s.length += elapsed
	}
	return s.length >= 2*mo.timeout || s.length >= mo.timeout && mo.now >= s.lenientUntil
}

// judge completes this node's pulse. leaders are the other nodes that claim to lead.
func (mo *monitor) judge(pulses map[int32]*pulse, leaders []int32) *assessment {
	m := mo.m
	self := mo.m.self.NodeID
	o := &assessment{pulse: pulses[self]}
	leader := m.Leader()
	voters := m.config().voters
	var found []finding
	if m.votes() { // an observer hears too few nodes
		found = findSuspects(voters, mo.observers, pulses, leader)
	}
	mo.verdict.update(slices.DeleteFunc(slices.Clone(found), func(f finding) bool {
		return mo.peers[f.Node] != nil && mo.now < mo.peers[f.Node].newUntil
	}), mo.now, mo.timeout)
	if leader == self {
		o.pulse.Term = m.raft.CurrentTerm()
		o.pulse.Suspects = mo.verdict.suspects
	}
	for _, id := range leaders {
		if p := pulses[id]; p.Term > o.pulse.Term {
			o.pulse.Term = p.Term
			o.pulse.Suspects = p.Suspects
		}
	}
	newest := o.pulse
	for _, id := range voters {
		if p := pulses[id]; p != nil && p.Term > newest.Term {
			newest = p // this node does not hear the leader
		}
	}
	o.suspects = newest.Suspects

	// This node isolates another only if a majority will do the same and can elect without it.
	silent := func(id int32) bool { return pulses[id] == nil }
	healthy := slices.DeleteFunc(slices.Clone(voters), silent)
	for _, f := range found {
		if f.Node == self {
			return &assessment{pulse: o.pulse, suspects: o.suspects, selfFault: true}
		}
		healthy = slices.DeleteFunc(healthy, func(id int32) bool { return id == f.Node })
		if f.certain && slices.Contains(voters, f.Node) {
			o.isolated = append(o.isolated, f.Node)
		}
	}
	if len(healthy) <= len(voters)/2 {
		o.isolated = nil
	}
	return o
}

func (mo *monitor) publish(o *assessment) {
	m := mo.m
	old := m.assessment.Load()
	if reflect.DeepEqual(o, old) {
		return
	}
	m.assessment.Store(o)
	term := m.raft.CurrentTerm()
	leader := m.Leader()
	m.mu.Lock()
	defer m.mu.Unlock()
	if slices.Contains(o.isolated, leader) && !slices.Contains(old.isolated, leader) {
		m.lostTerm = term
	}
	m.notifyLocked()
}
