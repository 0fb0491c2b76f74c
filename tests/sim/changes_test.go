package sim

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A change is a kind of operation with which the operator reshapes the cluster during all faults.
// Each is an option, and runs on its own goroutine.
type change struct {
	name     string
	oneIn    int           // of the seeds enable it
	most     time.Duration // between two operations
	critical []kmsg.Key    // the requests during which faults strike

	// do performs one operation through a broker. An error is only traced.
	do func(a admin, via int) error
	// undo, if not nil, runs instead while the operator rests. It removes what may keep the cluster
	// from becoming healthy.
	undo func(a admin, via int) error
	// check, if not nil, must succeed at the end of the run.
	check func(*sim) error
}

func changes() []change {
	return []change{{
		name: "reassign", oneIn: 2, most: 1500 * time.Millisecond,
		critical: []kmsg.Key{kmsg.AlterPartitionAssignments, kmsg.Envelope, kmsg.AlterPartition},
		do:       admin.reassign, check: (*sim).checkTargets,
	}, {
		name: "throttle", oneIn: 4, most: time.Second,
		critical: []kmsg.Key{kmsg.IncrementalAlterConfigs},
		do:       admin.throttle, undo: admin.unthrottle,
	}, {
		name: "cordon", oneIn: 4, most: 3 * time.Second,
		critical: []kmsg.Key{kmsg.IncrementalAlterConfigs},
		do:       admin.cordon, check: (*sim).checkCordoned,
	}, {
		name: "voters", oneIn: 4, most: time.Second,
		critical: []kmsg.Key{kmsg.AddRaftVoter, kmsg.RemoveRaftVoter, kmsg.Envelope},
		do:       admin.changeVoter, check: (*sim).checkMembers,
	}, {
		name: "nodes", oneIn: 4, most: 800 * time.Millisecond,
		critical: []kmsg.Key{kmsg.UnregisterBroker, kmsg.BrokerRegistration},
		do:       admin.changeNodes, undo: admin.continueRemoval,
	}, {
		name: "credentials", oneIn: 5, most: 2 * time.Second,
		critical: []kmsg.Key{kmsg.Envelope},
		do:       admin.rotate, check: (*sim).checkCredentials,
	}}
}

// combineChanges enables the options that the changes need, and disables those that they exclude.
func (s *sim) combineChanges() {
	grows := s.on["nodes"]
	if grows { // these need nodes that stay, and a majority that survives one fault
		s.on["lasting"] = false
		s.on["replace"] = false
		s.on["emptied"] = false
		s.on["cordon"] = false
		for _, a := range faultScripts() {
			s.on[a.name] = false
		}
		s.on["reassign"] = true
		s.on["voters"] = true
		s.on["single-copies"] = s.on["single-copies"] || s.size == 1
	}
	s.on["observers"] = s.on["observers"] && s.size > firstVoters
	s.on["voters"] = s.on["voters"] && (s.size > 1 || grows)
	for _, name := range []string{"throttle", "cordon", "single-copies", "reassign"} {
		s.on[name] = s.on[name] && (s.size > 1 || grows)
		s.on["reassign"] = s.on["reassign"] || s.on[name]
	}
	s.on["moves"] = s.on["moves"] || s.on["cordon"] && s.size <= s.replicas()
	if s.on["single-copies"] {
		s.on["flush"] = true
		for _, name := range []string{
			"replace", "short-log", "removed-replica", "last-leader-damaged", "copied-leader",
			"compacted-tail", "emptied",
		} {
			s.on[name] = false
		}
	}
}

func (s *sim) enabledChanges() []change {
	all := slices.DeleteFunc(changes(), func(c change) bool { return !s.on[c.name] })
	for i := range all {
		if c := &all[i]; c.name == "nodes" && s.on["balancer"] {
			c.do = admin.manage
			c.undo = admin.withdraw
			c.check = (*sim).checkAtRest
		}
	}
	return all
}

func (w *workloads) startChanges() {
	for _, c := range w.enabledChanges() {
		a := admin{w, w.namedStream("change " + c.name)}
		w.running.Go(func() {
			for sleep(w.ctx, upTo(a.rng, c.most)) {
				step := c.do
				if w.resting.Load() > 0 {
					step = c.undo
				}
				if step == nil {
					continue
				}
				if err := step(a, w.anyBroker(a.rng)); err != nil && err != errNobodyLeaves {
					w.trace.notef("%s: %v", c.name, err)
				}
			}
		})
	}
}

// rest keeps the operator from starting changes until resume is called.
func (s *sim) rest() (resume func()) {
	s.resting.Add(1)
	return func() { s.resting.Add(-1) }
}

// awaitWhole reports whether the cluster becomes healthy while the operator rests.
func (s *sim) awaitWhole(what string) bool {
	defer s.rest()()
	return s.eventually(what, s.checkHealthy)
}

func (s *sim) checkChanges() error {
	err := s.checkHealthy()
	for _, c := range s.enabledChanges() {
		if c.check != nil {
			err = cmp.Or(err, c.check(s))
		}
	}
	return err
}
