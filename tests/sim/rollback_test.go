package sim

import (
	"fmt"
	"path"
	"slices"
	"time"

	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/protocol"
)

// rollBack grows a single node to a voter and an observer, and puts back the disks of the voter or
// of both. Producers start between the copy and the rollback, and others afterwards.
func (m *nemesis) rollBack() {
	m.addNode()
	if !m.eventually("the observer joins", m.checkHealthy) {
		return
	}
	voter := m.node(1)
	observer := m.node(2)
	copies := []*remains{voter.process.Load().snapshot(), observer.process.Load().snapshot()}
	var used []int64
	for range 1 + m.rng.IntN(2) {
		m.restart(pick(m.rng, voter, observer), 0)
		sleep(m.ctx, 4*time.Second)
		m.eventually("both nodes serve", m.checkHealthy)
		used = append(used, m.newProducerID(voter), m.newProducerID(observer))
	}
	switch m.rng.IntN(3) {
	case 0:
		m.restoreAll(copies)
	case 1:
		m.restoreVoter(copies[0])
	default:
		m.forkVoter()
	}
	for _, n := range m.nodes() {
		if id := m.newProducerID(n); slices.Contains(used, id) {
			m.failf("producer id %d is issued again after a rollback", id)
		}
	}
}

// restoreAll needs no operator.
func (m *nemesis) restoreAll(copies []*remains) {
	m.trace.notef("fault: the disks of all nodes are put back")
	for i, n := range m.nodes() {
		n.process.Load().end(ending{putBack: copies[i], downtime: m.downFor(time.Second)})
	}
	m.forgetHistory()
	m.eventually("the restored cluster serves", m.checkHealthy)
}

// forgetHistory lets the cluster write its indexes again.
func (s *sim) forgetHistory() {
	s.newest.Store(nil)
	s.raft.mu.Lock()
	defer s.raft.mu.Unlock()
	clear(s.raft.entries)
}

// restoreVoter follows the advice of a voter that does not lead.
func (m *nemesis) restoreVoter(old *remains) {
	voter := m.node(1)
	observer := m.node(2)
	var tp topicPartition
	var offset int64
	m.eventually("the observer takes a record", func() error {
		err := m.createTopic(probeTopic, voter.id)
		for i := range int32(partitions) {
			tp = topicPartition{probeTopic, i}
			if err == nil && int(m.partitionState(tp).Leader) == observer.id {
				req := produceRequest(tp, nil, m.now(), protocol.Record{})
				offset, err = produceAt(m.ctx, m.operator, observer.id, req)
				return err
			}
		}
		return fmt.Errorf("it leads no partition (%v)", err)
	})
	if oneIn(m.rng, 2) {
		sleep(m.ctx, 2*time.Second) // it stores what it has applied
		observer.process.Load().end(ending{powerLoss: true, downtime: func() {}})
		m.eventually("the observer is back", m.checkHealthy)
	}

	m.trace.notef("fault: the disks of the only voter are put back")
	// Its partitions have no other replica.
	consent := path.Join(dataDir, logdir.AcceptOldCopyFile)
	if err := vfs.WriteFileAtomic(old.disk, consent, nil); err != nil {
		m.failf("accepting the old copy: %v", err)
	}
	voter.wentBack.Store(true)
	voter.process.Load().end(ending{putBack: old, downtime: m.downFor(upTo(m.rng, time.Second))})
	sleep(m.ctx, 6*time.Second)
	if voter.process.Load().serving.Load() {
		m.failf("the only voter serves with old metadata")
	}
	observer.recovers.Store(true)
	m.restart(observer, upTo(m.rng, 5*time.Second))
	m.eventually("the recovered cluster serves", func() error {
		if observer.recovers.Load() {
			return fmt.Errorf("node %d has not recovered", observer.id)
		}
		return m.checkHealthy()
	})
	m.eventually("the observer has its record", func() error {
		end, err := m.latest(observer.id, tp, 1)
		if err == nil && end <= offset {
			m.failf("%v ends at %d, and had %d", tp, end, offset)
		}
		return err
	})
}
