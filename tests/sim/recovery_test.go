package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/protocol"
	"oncelog/server"
)

// loseMajority takes two of three disks, after their nodes have made changes that the third has
// missed. That one is recovered, perhaps with a crash, and the cluster grows again.
func (m *nemesis) loseMajority() {
	p := m.newProbe(coordinators, 0)
	survivor := pick(m.rng, m.nodes()...)
	lost := []*node{m.next(survivor), m.next(m.next(survivor))}
	m.eventually("the ISRs are full", m.checkHealthy)
	acknowledged := map[topicPartition]int64{}
	for i := range int32(partitions) {
		tp := topicPartition{probeTopic, i}
		m.eventually("a record is written", func() (err error) {
			req := produceRequest(tp, nil, m.now(), protocol.Record{})
			acknowledged[tp], err = produceAt(m.ctx, m.operator, int(m.partitionState(tp).Leader),
				req)
			return err
		})
	}
	m.eventually("the ISRs are full", m.checkHealthy)

	if m.keys != nil {
		m.eventually("the voters have the authority's key", m.checkRotated)
	}

	stopped := make(chan struct{})
	survivor.process.Load().end(ending{downtime: func() { <-stopped }})
	var used []int64
	for range 1 + m.rng.IntN(2) { // each start takes a block of producer ids
		m.restart(lost[0], 0)
		sleep(m.ctx, 8*time.Second)
		used = append(used, m.newProducerID(lost[0]))
	}
	if m.keys != nil && oneIn(m.rng, 2) {
		_ = m.rotateNodes(lost[0]) // The survivor misses it in any case.
		sleep(m.ctx, time.Second)
	}
	epochs := m.image()
	for _, n := range lost {
		n.dismissed.Store(true)
		n.depart()
		n.process.Load().end(ending{powerLoss: true, downtime: func() {}})
	}
	survivor.recovers.Store(true)
	close(stopped)

	m.eventually("the recovered node serves", m.checkHealthy)
	if id := m.newProducerID(survivor); id <= slices.Max(used) {
		m.failf("producer id %d follows %v after a recovery", id, used)
	}
	for tp, offset := range acknowledged {
		m.eventually("the survivor has its records", func() error {
			end, err := m.latest(survivor.id, tp, 1)
			if err == nil && (end <= offset ||
				partitionOf(m.image(), tp).LeaderEpoch <= partitionOf(epochs, tp).LeaderEpoch) {
				m.failf("%v ends at %d, and had %d: %+v", tp, end, offset,
					partitionOf(m.image(), tp))
			}
			return err
		})
	}
	for _, n := range lost {
		n.refused.Store(false)
		n.returns.Store(true)
	}
	m.eventually("the lost nodes are refused", func() error {
		if !lost[0].refused.Load() || !lost[1].refused.Load() {
			return errors.New("not both")
		}
		return nil
	})
	for id := m.size + 1; id <= m.size+2; id++ {
		m.eventually("a node joins", func() error { return m.join(survivor.id, id) })
		m.addNode()
	}
	m.eventually("the cluster has grown", func() error {
		return errors.Join(m.checkHealthy(), m.checkAtRest())
	})
	for i := range int32(coordinators) {
		m.eventually("a transaction commits", func() error {
			return p.commit(m.ctx, survivor.id, p.newID(i))
		})
	}
}

func (s *sim) newProducerID(n *node) (id int64) {
	s.eventually(fmt.Sprint("a producer id from node ", n.id), func() error {
		resp, err := ask[*kmsg.InitProducerIDResponse](s, n.id,
			&kmsg.InitProducerIDRequest{Version: 4, ProducerID: -1, ProducerEpoch: -1})
		err = failure(resp, err)
		if err == nil {
			id = resp.ProducerID
		}
		return err
	})
	return id
}

// recover runs "cluster recover" before the server starts. The process may end during that.
func (p *process) recover(o server.Options) {
	s := p.node.sim
	if rng := s.stream(uint64(time.Now().UnixNano())); oneIn(rng, 2) {
		p.opsUntilCrash.Store(rng.Int64N(4))
		p.armed.Store(&ending{powerLoss: true, downtime: s.downFor(0)})
	}
	err := server.Recover(p.ctx, o, func(r *cluster.Recovery) error {
		s.trace.notef("node %d recovers: %+v", p.node.id, *r)
		return nil
	})
	p.armed.Store(nil)
	if !p.ended.Load() {
		s.trace.notef("the recovery has ended: %v", err)
		p.node.recovers.Store(false)
	}
}
