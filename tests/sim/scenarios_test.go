package sim

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

var (
	scenarioFlag = flag.String("scenario", "", "run this scenario")
	listFlag     = flag.String("scenarios", "", "list the scenarios that match this")
)

const forever = 24 * time.Hour

// scenarios returns the directed tests by name. Each runs on three nodes with the default timeouts.
func scenarios() map[string]func(*nemesis, *probe) {
	all := map[string]func(*nemesis, *probe){
		"failed-creation":      failedCreation,
		"failed-sole-leader":   failedSoleLeader,
		"catch-up-by-snapshot": catchUpBySnapshot,
		"name-corrected":       nameCorrected,
	}
	for _, f := range lastingFaults {
		// A link fault is between a node and the next, so "other" has no link to the controller.
		for distance, role := range []string{"controller", "other"} {
			all[f.name+"."+role] = func(m *nemesis, p *probe) {
				n := m.nodes()[(m.controller()-1+distance)%m.size]
				m.trace.notef("fault: %s, node %d", f.name, n.id)
				f.inject(m, n, forever)
				m.expectRecovery(p, n, f.goalFor(distance == 0))
			}
		}
	}
	return all
}

// TestScenario runs one scenario. It needs the patched runtime; see the run script.
func TestScenario(t *testing.T) {
	all := scenarios()
	if pattern := *listFlag; pattern != "" {
		for _, name := range slices.Sorted(maps.Keys(all)) {
			if regexp.MustCompile(pattern).MatchString(name) {
				fmt.Println("scenario", name)
			}
		}
	}
	if *scenarioFlag == "" {
		t.Skip("run tests/sim/run --scenarios")
	}
	simulate(t, max(1, *seedFlag), func(s *sim) {
		s.size = 3
		s.net.latency = time.Millisecond / 2
		s.net.flooded = func(route) {}
		s.on = map[string]bool{"snapshots": *scenarioFlag == "catch-up-by-snapshot"}
		s.settings = []string{
			"min.insync.replicas=2", "transaction.state.log.num.partitions=3",
			"auto.create.topics.enable=false", "queued.max.request.bytes=268435456",
		}
		if *scenarioFlag == "failed-sole-leader" { // suspicion would not leave a leader alone
			s.settings = append(s.settings, "broker.suspicion.timeout.ms=0")
		}
		if s.startNodes() {
			p := s.newProbe(3, 100*time.Millisecond)
			if s.eventually("the ISRs are full", s.checkHealthy) {
				sleep(s.ctx, 2*time.Second+upTo(s.stream(0), time.Second))
				all[*scenarioFlag](&nemesis{sim: s, rng: s.stream(2)}, p)
			}
		}
		s.cancel()
		s.shutDown()
	})
}

// expectRecovery watches for longer than a session and replica.lag.time.max.ms, whose expiry must
// not cause another outage.
func (m *nemesis) expectRecovery(p *probe, faulty *node, goal time.Duration) {
	if result, err := p.watch(faulty, 50*time.Second, goal); err != nil {
		m.failf("recovery from a fault of node %d: %v", faulty.id, err)
	} else {
		fmt.Println("result", result)
	}
}

// One mkdir fails while a topic is created. The replica must return, at the latest after a restart.
func failedCreation(m *nemesis, _ *probe) {
	n := m.node(1)
	n.disk.only.Store(new("/" + firstTopic + "-1"))
	n.disk.failing.extend(time.Second)
	m.eventually("a topic is created", func() error { return m.createTopic(firstTopic, 2) })
	sleep(m.ctx, 5*time.Second)
	m.restartAndWait(n)
}

func (m *nemesis) restartAndWait(n *node) {
	m.restart(n, time.Second)
	sleep(m.ctx, 3*time.Second)
	m.eventually("a node returns to the ISRs", m.checkHealthy)
}

// The leader is alone in the ISR when its replica fails. The other replicas are eligible.
func failedSoleLeader(m *nemesis, p *probe) {
	tp := topicPartition{probeTopic, 0}
	n := m.node(m.partitionState(tp).Leader)
	write := func() {
		req := produceRequest(tp, nil, m.now(), protocol.Record{Value: []byte("x")})
		req.Acks = 1
		produceAt(m.ctx, m.operator, n.id, req)
	}
	m.disturb(time.Minute, rule{stall: true}, func(r route) bool {
		return r.touches(n.id) && r.dialer != n.id && r.port == brokerPort
	})
	write()
	sleep(m.ctx, time.Minute-50*time.Millisecond)
	if state := m.partitionState(tp); !slices.Equal(state.ISR, []int32{int32(n.id)}) {
		m.failf("the ISR is %v, want node %d alone", state.ISR, n.id)
	}
	n.disk.only.Store(new("/" + tp.String() + "/"))
	n.disk.failing.extend(forever)
	write()
	m.expectRecovery(p, n, diskGoal)
}

// A node's name points to another node for a while. No connection may stay there.
func nameCorrected(m *nemesis, p *probe) {
	for _, n := range m.nodes() {
		m.misdirect(n, 3*time.Second)
		p.watch(n, 3*time.Second, networkGoal)
		if _, err := p.watch(n, 10*time.Second, networkGoal); err != nil {
			m.failf("after the name of node %d was corrected: %v", n.id, err)
		}
		m.eventually("the ISRs are full", m.checkHealthy)
	}
}

// A node needs a snapshot of the metadata after an absence, and again as a replacement.
func catchUpBySnapshot(m *nemesis, _ *probe) {
	n := m.node(3)
	changes := 0
	for _, wipe := range []bool{false, true} {
		back := make(chan struct{})
		n.process.Load().terminate(ending{wipe: wipe, downtime: func() { <-back }})
		for range 8 {
			sleep(m.ctx, time.Second)
			changes++
			m.eventually("a config changes", func() error {
				return m.setConfig(1, kmsg.ConfigResourceTypeTopic, probeTopic,
					"retention.ms", fmt.Sprint(1e9+changes))
			})
		}
		if wipe {
			m.unregister(n)
		}
		sent := m.net.snapshotsSent(n.id)
		close(back)
		m.eventually("the node returns", m.checkHealthy)
		if m.net.snapshotsSent(n.id) == sent {
			m.failf("node %d has needed no snapshot", n.id)
		}
		for _, n := range m.nodes() {
			m.restartAndWait(n)
		}
	}
}

// controller returns the id of the active controller.
func (s *sim) controller() (id int) {
	id = 1
	s.eventually("a controller is active", func() error {
		q, err := s.describeQuorum(s.firstBroker())
		id = max(1, q.leader)
		return err
	})
	return id
}

// snapshotsSent counts raft's InstallSnapshot requests to a host.
func (f *fabric) snapshotsSent(to int) (n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.packets {
		if p.route.to == to && bytes.Contains(p.data, []byte("SnapshotVersion")) {
			n++
		}
	}
	return n
}
