package sim

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster/quorum"
	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/protocol"
	"oncelog/server"
)

// cloneHost is the machine of a clone.
const cloneHost = 50

// snapshot returns the disks of a process as they are now.
func (p *process) snapshot() *remains {
	r := &remains{raftDir: p.node.sim.newRaftDir()}
	p.raft.mu.Lock()
	defer p.raft.mu.Unlock()
	r.disk = p.disk.Clone()
	if err := p.raft.copyLocked(r.raftDir); err != nil {
		panic(err)
	}
	return r
}

// settle reports whether the cluster is whole, with voters and replicas enough to do without the
// disk of n. The operator must be resting.
func (m *nemesis) settle(n *node) bool {
	m.awaitHealthy()
	sleep(m.ctx, maxLateness) // for the operator's last requests
	if m.size < 3 || m.on["single-copies"] || m.await(m.checkHealthy) != nil || n.removed.Load() {
		return false
	}
	c := n.process.Load().controller()
	return c != nil && len(c.Quorum().Voters) >= 3
}

// checkLevel returns an error unless all nodes have the same metadata log.
func (s *sim) checkLevel() error {
	var ends []int64
	for _, n := range s.nodes() {
		p := n.process.Load()
		if !p.serving.Load() {
			return fmt.Errorf("node %d does not serve", n.id)
		}
		ends = append(ends, p.controller().Quorum().End)
	}
	if slices.Min(ends) < slices.Max(ends) {
		return fmt.Errorf("the metadata logs end at %v", ends)
	}
	return nil
}

// putBack gives a node its disks of some seconds ago, which may be from an earlier run. Often all
// nodes crash with it, so that only the logs tell it from the others.
func (m *nemesis) putBack(n *node) {
	defer m.rest()()
	if !m.settle(n) {
		return
	}
	old := n.process.Load().snapshot()
	if m.keys != nil && oneIn(m.rng, 2) {
		_ = m.rotateNodes(n) // The old key may also stay valid.
	}
	if oneIn(m.rng, 3) {
		m.restart(n, 0)
		sleep(m.ctx, 2*time.Second)
	}
	sleep(m.ctx, upTo(m.rng, 3*time.Second))
	// The old copy and a voter that lags would be a majority without the last entry.
	if m.await(func() error { return errors.Join(m.checkHealthy(), m.checkLevel()) }) != nil {
		return
	}
	if m.keys != nil && m.await(m.checkRotated) != nil {
		return
	}
	m.trace.notef("fault: the disks of node %d are put back", n.id)
	m.lossy = true
	m.damaged = true
	n.wentBack.Store(true)
	down := func() func() { return m.downFor(upTo(m.rng, 3*time.Second)) }
	all := !oneIn(m.rng, 3)
	var directory protocol.UUID
	if m.keys != nil { // The node serves.
		directory = n.process.Load().controller().Member().Directory()
	}
	hasKey := make(chan struct{})
	pause := down()
	n.process.Load().end(ending{putBack: old, downtime: func() {
		pause()
		<-hasKey
	}})
	for _, other := range m.nodes() {
		if all && other != n {
			other.process.Load().end(ending{downtime: down()})
		}
	}
	if m.keys != nil {
		m.rekey(n, old.disk, directory)
	}
	close(hasKey)
	m.awaitWhole("the ISRs are full after a disk was put back")
}

// startClone starts a copy of a node on another machine, and again while the original restarts.
func (m *nemesis) startClone(n *node) {
	defer m.rest()()
	if !m.settle(n) {
		return
	}
	m.trace.notef("fault: a clone of node %d starts", n.id)
	m.cloned.Store(true)
	moved := strings.NewReplacer(hostAddr(n.id, 0).IP.String()+":",
		hostAddr(cloneHost, 0).IP.String()+":")
	var settings []string
	for _, key := range []string{"listeners", "advertised.listeners"} {
		if value := n.config.Load().String(key); value != "" {
			settings = append(settings, key+"="+moved.Replace(value))
		}
	}
	clone := &node{sim: m.sim, id: cloneHost, outcome: make(chan error, 1)}
	clone.config.Store(m.configOf(n.id, settings...))
	left, err := clone.runUntilRefused(*n.process.Load().snapshot())
	if !errors.Is(err, quorum.ErrClone) {
		m.failf("the clone of node %d is not refused: %v", n.id, err)
		return
	}
	m.restart(n, 2*time.Second)
	sleep(m.ctx, time.Second)
	if _, err := clone.runUntilRefused(left); !errors.Is(err, server.ErrRefused) {
		m.failf("the clone of node %d starts again: %v", n.id, err)
	}
	m.awaitWhole("the ISRs are full after a clone")
}

// runEmptied starts a standalone broker with empty disks at the address of n, which is down. The
// others need a moment to call it, so clients are kept away.
func (m *nemesis) runEmptied(n *node) {
	m.trace.notef("fault: node %d is emptied, and starts alone", n.id)
	alone := &node{sim: m.sim, id: n.id, outcome: make(chan error, 1)}
	alone.config.Store(m.configOf(n.id, "process.roles=broker,controller",
		"controller.quorum.voters=", "controller.quorum.bootstrap.servers=",
		fmt.Sprint("listeners=PLAINTEXT://", hostAddr(n.id, brokerPort))))
	ctx, ended := context.WithCancel(m.ctx)
	defer m.net.reset(n.id)
	defer ended()
	m.net.add(rule{stall: true, until: time.Now().Add(time.Minute), matches: func(r route) bool {
		return r.touches(n.id) && r.dialer >= operatorHost && ctx.Err() == nil
	}})
	left := remains{disk: vfs.NewMem(), raftDir: m.newRaftDir()}
	for range 2 {
		var err error
		left, err = alone.runUntilRefused(left)
		if !errors.Is(err, server.ErrRefused) {
			m.failf("the emptied node %d goes on alone: %v", n.id, err)
		}
	}
}

// runUntilRefused runs one process of a machine that is no node of the cluster. It returns what the
// process has left, and why it has stopped.
func (n *node) runUntilRefused(r remains) (remains, error) {
	const patience = 8 * time.Second
	n.boot(r)
	p := n.process.Load()
	err := errors.New("it still runs")
	select {
	case err = <-n.outcome:
	case <-time.After(patience):
	}
	p.end(ending{downtime: func() {}})
	return <-p.remains, err
}

// serveOutside is the run of a process that runUntilRefused has started.
func (p *process) serveOutside(srv *server.Server, err error) {
	if err == nil {
		select {
		case err = <-srv.Failed():
		case <-p.ctx.Done():
		}
		srv.Stop(p.ctx)
	}
	if !p.ended.Load() {
		p.node.outcome <- err
	}
}

// checkAlarm fails the run if a node's log line accuses a disk that nothing has happened to.
func (n *node) checkAlarm(line string) {
	s := n.sim
	has := func(text string) bool { return strings.Contains(line, text) }
	switch {
	case has("disk is an old copy") && !n.wentBack.Load(),
		// The repeated hello of a dead process is refused like a clone's, which stops nobody.
		has("refused a copy") && !s.cloned.Load() && !s.on["duplicate"] && !s.getsDuplicates,
		has("gone back in time") && !n.wentBack.Load(),
		has("refused a node that has metadata"), has("refused a node of another cluster"),
		has("the leader lacks committed records") && !has("topic="+cycledTopic) &&
			!has("topic="+doomedTopic):
		s.failf("a false alarm of node %d: %s", n.id, line)
	}
}

// electUncleanly gives a partition to a replica that lacks a committed record. Its former leader
// must keep that record when it returns.
func (a *faultScript) electUncleanly() {
	defer a.rest()()
	release := a.shrinkToLeader()
	committed := a.write(-1, time.Second)
	if committed < 0 || len(a.state().ISR) != 1 || a.on["balancer"] || a.leads(a.witness) {
		release()
		return
	}
	sleep(a.ctx, upTo(a.rng, 5*time.Second)) // the high watermark may be stored
	elected := make(chan struct{})
	a.leader.process.Load().end(ending{downtime: func() { <-elected }})
	release()
	req := &kmsg.ElectLeadersRequest{Version: 2, ElectionType: 1, TimeoutMillis: 1000}
	req.Topics = []kmsg.ElectLeadersRequestTopic{
		{Topic: a.tp.topic, Partitions: []int32{a.tp.partition}},
	}
	a.eventually("an unclean election", func() error {
		_, err := ask[*kmsg.ElectLeadersResponse](a.sim, a.witness, req)
		if leader := a.state().LeaderID; leader <= 0 || int(leader) == a.leader.id {
			return fmt.Errorf("the leader is %d (%v)", leader, err)
		}
		return nil
	})
	close(elected)
	if !a.awaitWhole("the ISRs are full after an unclean election") ||
		!slices.Contains(a.state().ISR, int32(a.leader.id)) {
		return
	}
	if !a.keeps(a.leader.process.Load().disk, a.tp, committed) {
		a.failf("node %d has dropped the committed offset %d of %v", a.leader.id, committed, a.tp)
	}
}

// keeps reports whether a power loss would leave a copy of a truncated record.
func (s *sim) keeps(disk *vfs.Mem, tp topicPartition, offset int64) bool {
	disk = disk.CrashClone(s.stream(uint64(time.Now().UnixNano())))
	return s.hasCopy(disk, tp, offset, logdir.IsTruncatedName)
}

// hasCopy reports whether a directory of the partition, whose name must match, holds an offset.
func (s *sim) hasCopy(
	disk *vfs.Mem, tp topicPartition, offset int64, matches func(name string) bool,
) bool {
	for _, dir := range s.logDirs() {
		for _, parent := range []string{dir, path.Join(dir, logdir.TruncatedDir)} {
			entries, _ := disk.ReadDir(parent)
			for _, e := range entries {
				name := e.Name()
				if matches(name) && strings.HasPrefix(name, tp.String()+".") &&
					holds(disk, path.Join(parent, name), offset) {
					return true
				}
			}
		}
	}
	return false
}

func holds(disk *vfs.Mem, dir string, offset int64) bool {
	for _, name := range segmentFiles(disk, dir) {
		data, _ := vfs.ReadFile(disk, name, 1<<30)
		for _, b := range splitBatches(data) {
			if b.Header().BaseOffset == offset && b.CheckCRC() == nil {
				return true
			}
		}
	}
	return false
}
