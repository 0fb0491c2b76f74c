package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster/quorum"
	"oncelog/config"
	"oncelog/internal/balance"
	"oncelog/internal/prose"
	"oncelog/protocol/report"
)

const (
	// A manager acts again after restInterval, or sooner after a change. It spends at most a fifth
	// of its time on plans while there are changes, and much less at rest.
	restInterval = time.Second
	minInterval  = 20 * time.Millisecond
	stepTimeout  = 5 * time.Second
	// silentVoterTime is how long a voter is away before another node replaces it.
	silentVoterTime = time.Minute
	// caughtUpWithin is how recently a successor must have had the whole metadata log.
	caughtUpWithin = 5 * time.Second
)

// A manager acts for the active controller during one term: it moves replicas (balancer.go), keeps
// the voters and completes removals. It runs on its own goroutine, and proposes its decisions like
// any request. What it remembers only delays actions, so a new controller can start without it.
type manager struct {
	c         *Controller
	began     time.Time
	commanded atomic.Bool                   // an operator has changed the intentions
	waits     atomic.Pointer[[]report.Wait] // for changes of the voters
	holding   atomic.Pointer[[]report.Wait] // of the last finishNodes; may be nil
	absences  atomic.Pointer[map[int32]absence]

	silentSince map[int32]time.Time // owned by run

	loadsMu sync.Mutex
	fresh   map[int32]*Load // the reports that balancer has not seen; guarded by loadsMu
	// reported has the time of each broker's last report. It is guarded by loadsMu.
	reported map[int32]time.Time

	mu sync.Mutex // guards balancer; not held during a proposal
	balancer
}

// startManager returns the function that ends the manager. Controller.Close waits for it.
func (c *Controller) startManager(ctx context.Context) (stop func()) {
	m := &manager{
		c: c, began: time.Now(), silentSince: map[int32]time.Time{}, fresh: map[int32]*Load{},
		reported: map[int32]time.Time{},
		balancer: newBalancer(),
	}
	m.waits.Store(new([]report.Wait))
	m.absences.Store(new(map[int32]absence))
	ctx, cancel := context.WithCancel(ctx)
	c.manager.Store(m)
	c.managing.Go(func() { m.run(ctx) })
	return func() {
		c.manager.Store(nil)
		cancel()
	}
}

func (m *manager) noteLoad(broker int32, l *Load) {
	if m != nil && l != nil {
		m.loadsMu.Lock()
		defer m.loadsMu.Unlock()
		m.fresh[broker] = l
		m.reported[broker] = time.Now()
	}
}

func (m *manager) config(im *Image) *config.Broker {
	return im.BrokerConfig(m.c.options.Config, m.c.options.NodeID)
}

// millis returns a setting as a duration of at most a century.
func millis(cfg *config.Broker, key string) time.Duration {
	return time.Duration(min(cfg.Int(key), math.MaxInt64>>22)) * time.Millisecond
}

func (m *manager) run(ctx context.Context) {
	for ctx.Err() == nil {
		changed := m.c.Changed()
		im := m.c.Image()
		var due <-chan time.Time
		gap := minInterval
		if cfg := m.config(im); cfg.Bool(balancerEnable) || im.intentions.pending() ||
			slices.ContainsFunc(m.c.member.Nodes(), im.retired) {
			planning := m.round(ctx, im, cfg)
			gap = max(gap, 4*planning)
			due = time.After(max(restInterval, 50*planning))
		} else {
			m.rest()
		}
		select {
		case <-time.After(gap):
		case <-ctx.Done():
		}
		select {
		case <-changed:
		case <-due:
		case <-ctx.Done():
		}
	}
}

// round takes the next steps, and returns how long it has computed. A step that fails is planned
// again.
func (m *manager) round(ctx context.Context, im *Image, cfg *config.Broker) time.Duration {
	m.checkAbsent(ctx, im, cfg)
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if im.level < quorum.ManagedLevel {
		err := m.c.proposeOrReject(ctx, (*decider).requireManagedLevel)
		if _, message := codeAndMessage(err); message != nil {
			m.waits.Store(&[]report.Wait{
				{Node: -1, Text: "The balancer cannot start.", Remedy: *message},
			})
		}
		return 0
	}
	took := m.balance(ctx, m.c.Image(), cfg)
	settled := m.changeVoters(ctx, m.c.Image(), cfg)
	if im.intentions.pending() {
		m.c.member.Unchanged(ctx, func() {
			_ = m.c.propose(ctx, func(d *decider) []record { return m.finishNodes(d, settled) })
		})
	}
	return took
}

// controllers returns the voters and the nodes that could be voters, and the number of voters that
// they should have.
func (m *manager) controllers(
	im *Image, nodes []quorum.Node, cfg *config.Broker,
) (all []balance.Controller, target int) {
	q := m.c.member
	now := time.Now()
	silent := map[int32]time.Time{}
	staying := 0
	for _, n := range nodes {
		if n.Address == "" && !n.Voter || im.retired(n) {
			continue
		}
		p := q.Peer(n.ID)
		b := im.Broker(n.ID)
		state := im.intentions.node(n.ID)
		c := balance.Controller{
			ID: n.ID, Dedicated: p.ControllerOnly, Voter: n.Voter,
			Leader:  n.ID == m.c.options.NodeID,
			Leaving: state.leaves(), Removed: state.State == report.NodeRemoving,
		}
		if b != nil {
			c.Rack = b.rack()
		}
		c.Ready = c.Leader || p.Reachable && !q.IsSuspect(n.ID) &&
			now.Sub(q.Progress(n.ID).CaughtUp) < caughtUpWithin &&
			(c.Dedicated || b != nil && b.active())
		if !p.Reachable {
			silent[n.ID] = orNow(m.silentSince[n.ID], now)
			c.Silent = m.isLost(n.ID) &&
				now.Sub(silent[n.ID]) >= min(silentVoterTime, millis(cfg, rebuildAfter))
		}
		all = append(all, c)
		if !c.Removed {
			staying++
		}
	}
	m.silentSince = silent
	for _, n := range im.intentions.Nodes {
		target = max(target, n.Voters)
		if n.Controller &&
			!slices.ContainsFunc(all, func(c balance.Controller) bool { return c.ID == n.ID }) {
			all = append(all, balance.Controller{ID: n.ID})
		}
	}
	if cfg.Bool(balancerEnable) {
		return all, balance.Voters(all)
	}
	return all, min(target, staying)
}

func orNow(since, now time.Time) time.Time {
	if since.IsZero() {
		return now
	}
	return since
}

// changeVoters makes at most one change, and reports whether none is needed.
func (m *manager) changeVoters(ctx context.Context, im *Image, cfg *config.Broker) (settled bool) {
	q := m.c.member
	nodes := m.c.member.Nodes()
	managed := cfg.Bool(balancerEnable)
	var waits []report.Wait
	defer func() { m.waits.Store(&waits) }()
	for _, n := range nodes {
		switch {
		case !im.retired(n):
		case n.Voter:
			_ = q.RemoveVoter(ctx, n.ID, n.DirectoryID)
			return false
		case im.retiredDirectory(n.Directory()):
			_, _ = q.Forget(n.ID) // Forget fails until the node has stopped.
		}
	}
	all, target := m.controllers(im, nodes, cfg)
	if target == 0 || !managed && !im.dynamic() ||
		!slices.ContainsFunc(all, func(c balance.Controller) bool { return c.Voter }) {
		return true
	}
	next := balance.NextVote(all, target, managed)
	if next == nil {
		waits = voterWaits(all)
		return true
	}
	change := q.AddVoter
	if next.Voter {
		change = q.RemoveVoter
	}
	i := slices.IndexFunc(nodes, func(n quorum.Node) bool { return n.ID == next.ID })
	err := m.c.prepareChange(ctx, true)
	if err == nil {
		err = change(ctx, next.ID, nodes[i].DirectoryID)
	}
	if err == nil {
		return m.changeVoters(ctx, m.c.Image(), cfg) // two voters must not wait for a round
	}
	if errors.Is(err, quorum.ErrNoVoter) || // The voter has just received its directory ID.
		kerr.IsRetriable(m.c.explainRefusal("changing", voterKey{id: next.ID}, err)) {
		return false
	}
	text := fmt.Sprintf("Node %d cannot be added to or removed from the voters: %v.", next.ID, err)
	waits = []report.Wait{{Node: next.ID, Text: text}}
	return false
}

func voterWaits(all []balance.Controller) (waits []report.Wait) {
	var down []string
	for _, c := range all {
		if !c.Ready && !c.Removed {
			down = append(down, strconv.Itoa(int(c.ID)))
		}
	}
	remedy := "Add a controller."
	if down != nil {
		remedy = "Start node " + prose.Abridge(down) + ", or remove it too."
	}
	for _, c := range all {
		if c.Voter && c.Removed {
			waits = append(waits, report.Wait{
				Node: c.ID,
				Text: fmt.Sprintf("Node %d stays a voter until another controller can replace it.",
					c.ID),
				Remedy: remedy,
			})
		}
	}
	return waits
}

// finishNodes ends the states of nodes that have joined, and removes those that are empty.
func (m *manager) finishNodes(d *decider, votersSettled bool) (records []record) {
	in := d.im.intentions
	log := m.c.options.Logger
	changed := false
	var removed []int32
	var holding []report.Wait
	defer m.holding.Store(&holding)
	for _, n := range d.members() {
		if d.im.RemovedBeforeStart(n.ID) && !d.im.retiredDirectory(n.Directory()) {
			in = in.identify(n.ID, d.members())
			changed = true
		}
	}
	for _, n := range d.im.intentions.Nodes {
		member, isMember := d.member(n.ID)
		holds := n.leaves() && m.holdsSegments(d.im, n)
		// A node with a key is a super user, so it stays listed until it starts or is removed.
		isOverdue := d.now.Sub(n.Since) > joinTimeout && d.im.Security().Node(n.ID) == nil
		switch {
		case n.State == report.NodeJoining && (isMember || isOverdue):
			in = in.with(nodeState{ID: n.ID})
			changed = true
		case !n.leaves() || d.im.HoldsReplicas(n.ID):
		case holds:
			holding = append(holding, holdingWait(d.im, n.ID))
		case n.Holding:
			n.Holding = false
			in = in.with(n)
			changed = true
		case n.State == report.NodeRemoving && !member.Voter && (votersSettled || n.Voters == 0):
			log.Info("removing a node", slog.Int("node", int(n.ID)))
			disk := member.Directory()
			if !isMember && !n.Since.IsZero() {
				disk = unknownDisk
			}
			in = in.retire(n.ID, disk)
			removed = append(removed, n.ID)
			changed = true
			if b := d.im.Broker(n.ID); b != nil {
				records = append(records, removeBrokerRecord{b.ID, b.Epoch})
			}
		}
	}
	if !changed {
		return nil
	}
	return slices.Concat(records, d.withdraw(removed...), []record{in})
}

// HoldsReplicas reports whether any replica is assigned to a node.
func (im *Image) HoldsReplicas(id int32) bool {
	for t := range im.Topics() {
		if t.any(func(p *Partition) bool { return slices.Contains(p.Replicas, id) }) {
			return true
		}
	}
	return false
}
