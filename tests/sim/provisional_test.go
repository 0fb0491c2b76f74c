package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// loseAdd makes a coordinator lose the record that begins a transaction, whose adds may have been
// provisional. The transaction must still end in every partition that has its records.
func (a *faultScript) loseAdd() {
	ctx, cancel := context.WithTimeout(a.ctx, 15*time.Second)
	defer cancel()
	id, old := a.remoteCoordinator()
	if old == nil {
		return
	}
	defer a.rest()()
	other := topicPartition{a.tp.topic, (a.tp.partition + 1) % partitions}
	write := func(to topicPartition, in *producer, d time.Duration) error {
		ctx, cancel := context.WithTimeout(ctx, d)
		defer cancel()
		return a.probe.write(ctx, a.witness, to, in)
	}
	var next producer
	if a.probe.transact(ctx, a.witness, id, func(in *producer) error {
		next = producer{id, in.id, in.epoch + 1}
		return errors.Join(write(a.tp, in, time.Second), write(other, in, time.Second))
	}) != nil {
		return
	}
	variant := a.rng.IntN(6)
	switch variant {
	case 0:
		write(other, &next, time.Second) // the record reserves a.tp, and is replicated
		sleep(ctx, 20*time.Millisecond)
	case 1:
		sleep(ctx, 1100*time.Millisecond) // the Complete record is replicated on its own
	}
	release := a.hold(old, func(r route) bool { return r.dialer != old.id && r.key == kmsg.Fetch })
	if variant < 3 {
		write(a.tp, &next, 200*time.Millisecond)
		a.kill(old, time.Second)
	} else { // the leader gets the old coordinator's answer after the new one's marker
		const d = 1500 * time.Millisecond
		a.disturb(d, rule{stall: true}, func(r route) bool {
			return r.to == a.leader.id &&
				(r.from == old.id && r.key == kmsg.AddPartitionsToTxn || r.key == raftEntries)
		})
		time.AfterFunc(50*time.Millisecond, func() { a.restart(old, time.Second) })
		write(a.tp, &next, 2*d)
	}
	release()
	a.awaitHealthy()
	a.eventually("a transaction ends after its coordinator has lost the add", func() error {
		return a.checkEnded(&next)
	})
}

// remoteCoordinator returns a transactional id and its coordinator, which is not a.leader, or nil.
// If possible, the coordinator's successor is not a.leader either.
func (a *faultScript) remoteCoordinator() (id string, coordinator *node) {
	for i := range 4 {
		name := fmt.Sprint("overtaken-", i)
		leader := int32(a.leader.id)
		p := a.partitionState(topicPartition{
			"__transaction_state", protocol.CoordinatorPartition(name, coordinators),
		})
		if p.Leader <= 0 || p.Leader == leader {
			continue
		}
		id = name
		coordinator = a.node(p.Leader)
		others := slices.DeleteFunc(p.Replicas, func(r int32) bool { return r == p.Leader })
		if len(others) > 0 && others[0] != leader {
			break
		}
	}
	return id, coordinator
}

// checkEnded fences a producer, and returns an error if a.tp still has its transaction open.
func (a *faultScript) checkEnded(in *producer) error {
	ctx, cancel := context.WithTimeout(a.ctx, time.Second)
	defer cancel()
	errFenced := errors.New("fenced")
	stop := func(*producer) error { return errFenced }
	if err := a.probe.transact(ctx, a.firstBroker(), in.name, stop); err != errFenced {
		return err
	}
	leader := a.partitionState(a.tp).Leader
	if leader < 0 {
		return kerr.LeaderNotAvailable
	}
	resp, err := ask[*kmsg.DescribeProducersResponse](a.sim, int(leader),
		&kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{
			{Topic: a.tp.topic, Partitions: []int32{a.tp.partition}},
		}})
	err = failure(resp, err)
	if err != nil {
		return err
	}
	for _, p := range resp.Topics[0].Partitions[0].ActiveProducers {
		if p.ProducerID == in.id && p.CurrentTxnStartOffset >= 0 {
			return fmt.Errorf("it hangs in %v at %d", a.tp, p.CurrentTxnStartOffset)
		}
	}
	return nil
}
