package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
	"oncelog/internal/balance"
	"oncelog/protocol/report"
)

const (
	rebuildAfter = "balancer.rebuild.after.ms"
	balancerHold = "balancer.hold.ms"

	// balancingPause follows each round of balancing by size or traffic, both of which drift.
	balancingPause = 5 * time.Minute
)

// balancer is what a manager remembers for its plans.
type balancer struct {
	loads       map[int32]*Load
	sizes       map[partitionID]reportedSize
	awaySince   map[int32]time.Time
	failedSince map[replicaID]time.Time
	started     map[partitionID]startedReassignment
	cancelledAt map[partitionID]time.Time // by an operator

	// awakeSince is when the manager last ended a rest, or zero while it rests. Brokers report
	// rarely during a rest, so their earlier sizes may be far too small.
	awakeSince time.Time
	loadedAt   map[int32]time.Time // when each of loads has arrived

	balancingDisks bool        // see balance.Cluster
	pausedUntil    time.Time   // see balancingPause
	open           []int32     // the brokers for which the pause holds
	cachedPlan     *cachedPlan // the last whole plan, or nil
}

type replicaID struct {
	partitionID
	broker int32
}

type startedReassignment struct {
	from, to []int32
	reason   balance.Reason
	replaced bool // an earlier reassignment, which a cancellation would undo too
}

func newBalancer() balancer {
	return balancer{
		loads: map[int32]*Load{}, sizes: map[partitionID]reportedSize{},
		started: map[partitionID]startedReassignment{}, cancelledAt: map[partitionID]time.Time{},
	}
}

// rest forgets the timers, which only run while there is something to manage.
func (m *manager) rest() {
	m.waits.Store(new([]report.Wait))
	m.absences.Store(new(map[int32]absence))
	m.silentSince = nil
	m.mu.Lock()
	defer m.mu.Unlock()
	m.awaySince = nil
	m.failedSince = nil
	m.awakeSince = time.Time{}
}

// A survey is the input of a plan, with the partitions that its indexes stand for.
type survey struct {
	balance.Cluster
	im     *Image
	topics []*Topic // by balance.Partition.Topic
	ids    []partitionID
	hold   string        // why goals 3 to 5 wait, or ""
	pause  time.Duration // see balancingPause
	early  bool          // too many brokers have not reported yet for any reassignment
}

func (s *survey) partition(i int) (*Topic, *Partition) {
	t := s.topics[s.Partitions[i].Topic]
	return t, &t.Partitions[s.ids[i].index]
}

// surveyLocked describes the cluster to the planner. Unless managed is set, only drains remain.
func (m *manager) surveyLocked(im *Image, cfg *config.Broker, managed bool) *survey {
	m.takeLoadsLocked(im)
	s := &survey{im: im}
	now := time.Now()
	hold := millis(cfg, balancerHold)
	maps.DeleteFunc(m.cancelledAt, func(_ partitionID, at time.Time) bool {
		return now.Sub(at) > hold
	})
	held := map[int32]assigned{}
	trimmed := m.trimmed()
	busy := map[int32]int{}
	failed := map[replicaID]time.Time{}
	after := millis(cfg, rebuildAfter)
	fallback := cfg.Int(balancerFactor)
	for t := range im.Topics() {
		excluded := strings.EqualFold("true",
			strings.TrimSpace(im.Config(kmsg.ConfigResourceTypeTopic, t.Name)[balancerExclude]))
		factor := im.minFactor(t.Name, fallback)
		for i := range t.Partitions {
			p := &t.Partitions[i]
			id := partitionID{t.ID, int32(i)}
			in := balance.Partition{
				Topic: int32(len(s.topics)), Replicas: p.target(), Leader: p.Leader,
				Bytes: m.sizes[id].Bytes, Rate: m.sizes[id].Rate, Moving: p.Moving(),
				Internal: IsInternal(t.Name), Pinned: excluded, ISR: p.ISR, ELR: p.ELR,
				Unmeasured: m.stale(m.sizes[id].at), Trimmed: trimmed[id], Kept: IsInternal(t.Name),
			}
			for _, r := range p.Replicas {
				held[r] = held[r].with(r, p, in)
				if !slices.Contains(p.ISR, r) && im.Offline(p, r) {
					since := orNow(m.failedSince[replicaID{id, r}], now)
					failed[replicaID{id, r}] = since
					if managed && now.Sub(since) >= after {
						in.Failed = append(in.Failed, r)
						if p.Withdrawn(r) {
							in.Faulty = append(in.Faulty, r)
						}
					}
				}
			}
			if p.Moving() && im.obstacle(p) == "" {
				for _, r := range append(except(p.target(), p.ISR), p.Leader) {
					busy[r] += balance.SlotsFor(in.Bytes)
				}
			}
			in.Pinned = in.Pinned || len(p.ISR) < len(p.Replicas)
			if managed {
				in.Factor = factor
			}
			_, in.Cancelled = m.cancelledAt[id]
			s.Partitions = append(s.Partitions, in)
			s.ids = append(s.ids, id)
		}
		s.topics = append(s.topics, t)
	}
	m.failedSince = failed
	m.addNodesLocked(s, cfg, managed, held, busy)
	if wait := im.intentions.Reassigned.Add(hold).Sub(now); wait > 0 && s.hold == "" {
		s.hold = fmt.Sprintf("for %v after an operator's reassignment", wait.Round(time.Second))
	}
	s.Balance = managed && s.hold == ""
	s.BalancingDisks = m.balancingDisks
	s.pause = min(balancingPause, hold)
	return s
}

func (m *manager) takeLoadsLocked(im *Image) {
	m.loadsMu.Lock()
	fresh := m.fresh
	m.fresh = map[int32]*Load{}
	m.loadedAt = maps.Clone(m.reported)
	m.loadsMu.Unlock()
	for id, l := range fresh {
		for _, p := range l.Partitions {
			m.sizes[partitionID{p.TopicID, p.Index}] = reportedSize{p, m.loadedAt[id]}
		}
		m.loads[id] = &Load{Capacity: l.Capacity, Limit: l.Limit, Pace: l.Pace, Usage: l.Usage}
	}
	if len(m.sizes) > im.NumPartitions() {
		maps.DeleteFunc(m.sizes,
			func(id partitionID, _ reportedSize) bool { return im.TopicByID(id.topicID) == nil })
	}
}

// addNodesLocked adds the brokers, and the ids in held that only partitions name.
func (m *manager) addNodesLocked(
	s *survey, cfg *config.Broker, managed bool, held map[int32]assigned, busy map[int32]int,
) {
	ids := slices.Collect(maps.Keys(held))
	away := map[int32]time.Time{}
	now := time.Now()
	heartbeat := millis(cfg, "broker.heartbeat.interval.ms")
	for _, b := range s.im.brokers {
		ids = union(ids, []int32{b.ID})
	}
	slices.Sort(ids)
	for _, id := range ids {
		b := s.im.Broker(id)
		load := m.loads[id]
		_, holds := held[id]
		n := balance.Node{
			ID: id, Away: b == nil || !b.active() || m.c.member.IsSuspect(id), Busy: busy[id],
			Cordoned: b == nil || load == nil || s.im.closed(b),
			Draining: s.im.intentions.node(id).leaves(),
		}
		if b != nil {
			n.Rack = b.rack()
		}
		if load != nil {
			m.setRoom(&n, load, held[id], now)
		}
		if n.Away {
			away[id] = orNow(m.awaySince[id], now)
			n.Lost = managed && m.isLost(id) && now.Sub(away[id]) >= millis(cfg, rebuildAfter)
		}
		switch {
		case n.Lost && !holds:
			continue // nothing waits for it any longer
		case n.Away:
			s.hold = fmt.Sprintf("while node %d is away", id)
		case n.Capacity == 0:
			s.hold = fmt.Sprintf("until node %d reports the size of its disks", id)
			s.early = s.early || load == nil &&
				now.Sub(m.began) < 3*heartbeat
		case m.stale(m.loadedAt[id]) && m.awakeSince.Sub(m.began) > heartbeat:
			s.hold = fmt.Sprintf("until node %d reports the size of its partitions", id)
			s.early = s.early || now.Sub(m.awakeSince) < 3*heartbeat
		}
		s.Nodes = append(s.Nodes, n)
	}
	m.awaySince = away
}

// balance starts the next reassignments, and returns how long their plan has taken.
func (m *manager) balance(ctx context.Context, im *Image, cfg *config.Broker) time.Duration {
	began := time.Now()
	managed := cfg.Bool(balancerEnable)
	m.mu.Lock()
	m.awakeSince = orNow(m.awakeSince, began)
	returned := m.followLocked(im)
	s := m.surveyLocked(im, cfg, managed)
	moves := m.planLocked(s)
	m.mu.Unlock()
	took := time.Since(began)
	switch {
	case len(returned) > 0 && m.cancelRebuilds(ctx, returned):
	case managed && im.raisesMinimum(cfg.Int(balancerFactor)):
		_ = m.c.propose(ctx, (*decider).raiseMinimum)
	case len(moves) > 0:
		m.start(ctx, s, moves)
	}
	return took
}

// followLocked forgets the reassignments that have ended. It returns the rebuilds whose node is
// back.
func (m *manager) followLocked(im *Image) (returned []partitionID) {
	if m.commanded.Swap(false) {
		clear(m.cancelledAt)
	}
	for id, move := range m.started {
		t := im.TopicByID(id.topicID)
		if t == nil {
			delete(m.started, id)
			continue
		}
		switch p := &t.Partitions[id.index]; {
		case !p.Moving() || !slices.Equal(p.target(), move.to):
			delete(m.started, id)
			if slices.Equal(p.Replicas, move.from) &&
				!slices.Equal(move.from, move.to) {
				m.cancelledAt[id] = time.Now()
			}
		case move.reason == balance.Rebuild && !move.replaced && len(p.Removing) > 0 &&
			len(except(p.Removing, p.ISR)) == 0 && !im.Drains():
			returned = append(returned, id)
		}
	}
	return returned
}

// planLocked returns the reassignments to start now, and begins a pause when a round of balancing
// ends.
func (m *manager) planLocked(s *survey) []balance.Move {
	var open []int32
	for _, n := range s.Nodes {
		if !n.Cordoned && !n.Away {
			open = append(open, n.ID)
		}
	}
	if !slices.Equal(open, m.open) {
		m.open = open
		m.pausedUntil = time.Time{}
	}
	now := s.Cluster
	now.Now = true
	now.Balance = s.Balance && !time.Now().Before(m.pausedUntil)
	if s.early {
		return nil
	}
	moves, _ := balance.Plan(now)
	has := func(why balance.Reason) bool {
		return slices.ContainsFunc(moves, func(move balance.Move) bool {
			return move.Reason == why
		})
	}
	was := m.balancingDisks
	if len(moves) > 0 || len(m.started) == 0 {
		m.balancingDisks = has(balance.Fill) || was && len(moves) > 0 && !has(balance.Leaders)
		if was && !m.balancingDisks && !has(balance.Leaders) {
			m.pausedUntil = time.Now().Add(s.pause)
		}
	}
	return moves
}

// start proposes reassignments. Each is decided again, in case the cluster has changed since the
// survey.
func (m *manager) start(ctx context.Context, s *survey, moves []balance.Move) {
	started, err := proposeResult(ctx, m.c, func(d *decider) ([]balance.Move, []record) {
		e := d.elector()
		valid := slices.DeleteFunc(slices.Clone(moves), func(move balance.Move) bool {
			return !e.startReassignment(s, move)
		})
		return valid, e.records
	})
	if err != nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	counts := map[balance.Reason]int{}
	for _, move := range started {
		// A replica that restarts during a reassignment does not make that reassignment a rebuild.
		_, p := s.partition(move.Partition)
		if !p.Moving() || !slices.Equal(p.target(), move.Target) {
			m.started[s.ids[move.Partition]] = startedReassignment{
				p.original(), move.Target, move.Reason, p.Moving(),
			}
		}
		counts[move.Reason]++
	}
	if counts[balance.Leaders] > 0 && len(started) == len(moves) &&
		slices.ContainsFunc(s.Partitions,
			func(p balance.Partition) bool { return p.Rate >= balance.IdleRate }) {
		m.pausedUntil = time.Now().Add(s.pause)
	}
	for _, why := range slices.Sorted(maps.Keys(counts)) {
		m.c.balancerMoves.WithLabelValues(string(why)).Add(float64(counts[why]))
		m.c.options.Logger.Info("the balancer moves partitions",
			slog.Int("partitions", counts[why]), slog.String("reason", string(why)))
	}
}

// startReassignment adds the change for a planned reassignment, and reports whether the plan is
// still valid.
func (e *elector) startReassignment(s *survey, move balance.Move) bool {
	d := e.d
	id := s.ids[move.Partition]
	_, planned := s.partition(move.Partition)
	t := d.im.TopicByID(id.topicID)
	if t == nil || t.Partitions[id.index].PartitionEpoch != planned.PartitionEpoch ||
		move.Reason != balance.Drain && !d.managed() {
		return false
	}
	p := &t.Partitions[id.index]
	for _, added := range union(except(move.Target, p.Replicas), move.Recopy) {
		if b := d.im.Broker(added); b == nil || !b.active() || d.im.closed(b) {
			return false
		}
	}
	w := changeRequest{assignment: d.reassignTo(p, move.Target)}
	if move.Reason == balance.Leaders {
		w.election = preferredLeader
	}
	for _, again := range move.Recopy[:min(len(move.Recopy), 1)] {
		a := w.assignment
		w.broker = again
		w.loss = lostAll
		a.directories[slices.Index(a.replicas, again)] = d.directoryFor(d.im.Broker(again))
		// As an added replica it is throttled. But it must not lower the effective minimum, or be
		// dropped when another reassignment is cancelled.
		if len(a.adding)+len(a.removing) == 0 && len(a.replicas) > p.minISR(e.config(t)) {
			a.adding = []int32{again}
		}
	}
	e.change(t, id.index, w)
	return true
}

// cancelRebuilds reports whether it has cancelled any.
func (m *manager) cancelRebuilds(ctx context.Context, ids []partitionID) bool {
	m.mu.Lock()
	for _, id := range ids {
		delete(m.started, id)
	}
	m.mu.Unlock()
	n, _ := proposeResult(ctx, m.c, func(d *decider) (int, []record) {
		e := d.elector()
		for _, id := range ids {
			if t := d.im.TopicByID(id.topicID); t != nil {
				if a, err := e.cancelReassignment(t, id.index); err == nil {
					e.change(t, id.index, changeRequest{assignment: a})
				}
			}
		}
		return len(e.records), e.records
	})
	return n > 0
}
