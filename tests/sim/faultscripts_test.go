package sim

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// A faultScript is a sequence of faults that leads a healthy cluster into a state that random
// faults rarely reach. If the cluster reacts differently, the script has no effect, which is not a
// violation.
type faultScript struct {
	*nemesis
	probe     *probe
	tp        topicPartition // has no other writer, unless it is of trimmedTopic
	leader    *node          // of tp; if possible, not the controller
	followers []*node
	witness   int // the controller, which reports the state of tp
}

// scriptOption returns an option that runs a script once per seed.
func scriptOption(name string, oneIn int, topic string, script func(*faultScript)) option {
	return option{name, oneIn, func(m *nemesis, _ *node, _ time.Duration) {
		a := &faultScript{nemesis: m, probe: &probe{sim: m.sim, stack: m.operator}}
		m.awaitHealthy()
		if a.selectTarget(topic) {
			m.trace.notef("script: %s, %v, node %d", name, a.tp, a.leader.id)
			script(a)
		}
	}}
}

func faultScripts() []option {
	return []option{
		scriptOption("failed-replica", 6, probeTopic, (*faultScript).failReplica),
		scriptOption("failed-creations", 12, probeTopic, (*faultScript).failCreations),
		scriptOption("rotten-batch", 6, probeTopic, (*faultScript).corruptBatch),
		scriptOption("last-leader-damaged", 10, probeTopic, (*faultScript).damageLastLeader),
		scriptOption("killed-registering", 10, probeTopic, (*faultScript).killRegistering),
		scriptOption("unclean-election", 10, doomedTopic, (*faultScript).electUncleanly),
		scriptOption("deposed-coordinator", 10, probeTopic, (*faultScript).deposeCoordinator),
		scriptOption("lost-add", 4, probeTopic, (*faultScript).loseAdd),
		scriptOption("raised-minimum", 10, probeTopic, (*faultScript).raiseMinimum),
		scriptOption("moved-proposal", 10, probeTopic, (*faultScript).moveProposal),
		scriptOption("raised-factor", 10, probeTopic, (*faultScript).raiseFactor),
		scriptOption("copied-leader", 10, rolledTopic, (*faultScript).leadFromCopy),
		scriptOption("compacted-tail", 10, rolledTopic, (*faultScript).compactOverTail),
		scriptOption("unsynced-roll", 8, rolledTopic, (*faultScript).cutPowerInRoll),
		scriptOption("expired-producer", 8, expiredTopic, (*faultScript).cutPowerInRetention),
		scriptOption("trimmed-tail", 8, trimmedTopic, (*faultScript).trimInsideTail),
	}
}

func (a *faultScript) selectTarget(topic string) bool {
	defer a.rest()()
	return a.eventually("the ISRs are full before a script", func() error {
		if err := errors.Join(a.createTopic(topic, a.firstBroker()), a.checkHealthy()); err != nil {
			return err
		}
		a.witness = a.controller()
		a.leader = nil
		a.followers = nil
		for _, i := range a.rng.Perm(partitions) {
			a.tp = topicPartition{topic, int32(i)}
			if !a.leads(a.witness) {
				break
			}
		}
		p := a.state()
		for _, id := range p.ISR {
			if id == p.LeaderID {
				a.leader = a.node(id)
			} else {
				a.followers = append(a.followers, a.node(id))
			}
		}
		if len(a.followers) < 2 {
			return fmt.Errorf("the ISR of %v is %v", a.tp, p.ISR)
		}
		if a.write(-1, time.Second) < 0 {
			return fmt.Errorf("%v takes no write", a.tp)
		}
		return nil
	})
}

func (a *faultScript) leads(id int) bool { return int(a.state().LeaderID) == id }

// state returns the zero value if the witness does not answer.
func (a *faultScript) state() (p kmsg.DescribeTopicPartitionsResponseTopicPartition) {
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	req.Topics = []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: a.tp.topic}}
	resp, err := ask[*kmsg.DescribeTopicPartitionsResponse](a.sim, a.witness, req)
	if failure(resp, err) != nil {
		return p
	}
	return resp.Topics[0].Partitions[a.tp.partition]
}

// awaitISR waits for an ISR of the given size, for as long as a leader may need to shrink it.
func (a *faultScript) awaitISR(size int) {
	end := time.Now().Add(2*a.maxLag + time.Second)
	for len(a.state().ISR) != size && !passed(end) && sleep(a.ctx, 200*time.Millisecond) {
	}
}

// write writes a record at the leader. It returns its offset, or -1 unless it is acknowledged in d.
func (a *faultScript) write(acks int16, d time.Duration) int64 {
	key := fmt.Append(nil, a.rng.Uint32())
	if a.tp.topic == trimmedTopic {
		key = []byte(fillerKey)
	}
	return a.writeRecord(acks, d, protocol.Record{Key: key, Value: key})
}

func (a *faultScript) writeRecord(acks int16, d time.Duration, rs ...protocol.Record) int64 {
	ctx, cancel := context.WithTimeout(a.ctx, d)
	defer cancel()
	req := produceRequest(a.tp, nil, a.now(), rs...)
	req.Acks = acks
	req.TimeoutMillis = int32(d.Milliseconds())
	offset, err := produceAt(ctx, a.operator, a.leader.id, req)
	if err != nil {
		return -1
	}
	return offset
}

// hold stalls the traffic of n that matches, until release resets its connections. The pulses and
// probes continue, so no node becomes suspect.
func (a *faultScript) hold(n *node, matches func(route) bool) (release func()) {
	var released atomic.Bool
	a.disturb(time.Minute, rule{stall: true}, func(r route) bool {
		return r.touches(n.id) && !released.Load() && matches(r)
	})
	return func() {
		released.Store(true)
		a.net.reset(n.id)
	}
}

// stallFollower keeps the leader's records from a follower.
func (a *faultScript) stallFollower(follower *node) (release func()) {
	return a.hold(follower, func(r route) bool {
		return r.dialer == follower.id && r.touches(a.leader.id) && r.key == kmsg.Fetch
	})
}

// stallMetadata keeps new metadata from the leader, unless it is the controller.
func (a *faultScript) stallMetadata() (release func()) {
	return a.hold(a.leader, func(r route) bool {
		return r.key == raftEntries && r.dialer != a.leader.id
	})
}

// shrinkToLeader leaves the leader alone in the ISRs of its busy partitions. The followers stay
// eligible.
func (a *faultScript) shrinkToLeader() (release func()) {
	first := a.stallFollower(a.followers[0])
	second := a.stallFollower(a.followers[1])
	a.write(1, time.Second)
	a.awaitISR(1)
	return func() {
		first()
		second()
	}
}

// expectRepair checks that the partition recovers without an operator.
func (a *faultScript) expectRepair() {
	a.eventually("a partition with a faulty replica takes writes", func() error {
		return a.probe.write(a.ctx, a.witness, a.tp, nil)
	})
	a.awaitWhole("a faulty replica is copied again")
}

// failReplica makes a write to one replica fail. Its node is not restarted.
func (a *faultScript) failReplica() {
	n := pick(a.rng, a.leader, a.followers[0])
	release := func() {}
	if oneIn(a.rng, 2) {
		n = a.leader
		release = a.shrinkToLeader()
	}
	n.disk.only.Store(new("/" + a.tp.String() + "/"))
	n.disk.failing.extend(time.Second)
	a.write(1, time.Second)
	release()
	a.expectRepair()
}

// corruptBatch damages the last batch of one replica. The followers find it if they have yet to
// copy it. Otherwise it takes a verification.
func (a *faultScript) corruptBatch() {
	n := pick(a.rng, a.leader, a.followers[0])
	first := a.stallFollower(a.followers[0])
	second := a.stallFollower(a.followers[1])
	if oneIn(a.rng, 2) {
		n = a.leader
		a.write(1, time.Second)
	}
	disk := n.process.Load().disk
	for _, dir := range a.logDirs() {
		for _, name := range slices.Backward(segmentFiles(disk, path.Join(dir, a.tp.String()))) {
			if data, _ := vfs.ReadFile(disk, name, 1<<30); len(data) > 0 {
				f, _ := disk.OpenFile(name, os.O_WRONLY, 0)
				f.WriteAt([]byte{^data[len(data)-1]}, int64(len(data)-1))
				f.Close()
				break
			}
		}
	}
	first()
	second()
	a.expectRepair()
	a.eventually("a verification repairs a damaged replica", func() error {
		return a.verify(probeTopic)
	})
}

// damageLastLeader leaves no replica that is known to be complete, and the last leader with the
// shortest log. The followers are killed, but have lost nothing.
func (a *faultScript) damageLastLeader() {
	committed := a.write(-1, time.Second)
	release := a.shrinkToLeader()
	for _, n := range a.followers {
		n.process.Load().end(ending{downtime: a.downFor(time.Second)})
	}
	sleep(a.ctx, 200*time.Millisecond) // they are fenced, or one would be the last leader
	a.endDamaged(a.leader, time.Second, pick(a.rng, a.shortenLog, a.removeReplica))
	release()
	if a.awaitWhole("the ISRs are full after a loss") {
		a.checkEligible(committed)
	}
}

// killRegistering kills an eligible replica twice: the second time when the controller has accepted
// its registration. That must not make it an old copy; see checkAlarm.
func (a *faultScript) killRegistering() {
	defer a.shrinkToLeader()()
	n := a.followers[0]
	if n.id == a.witness {
		n = a.followers[1]
	}
	n.process.Load().end(ending{downtime: func() {}})
	n.diesRegistering.Store(true)
	sleep(a.ctx, 2*time.Second)
}

// deposeCoordinator asks an isolated coordinator about a transaction that its successor has ended.
// A leader that believed it would append to that transaction, which nothing would end again.
func (a *faultScript) deposeCoordinator() {
	const (
		id = "ambushed"
		d  = 4 * time.Second
	)
	ctx, cancel := context.WithTimeout(a.ctx, d)
	defer cancel()
	shard := topicPartition{"__transaction_state", protocol.CoordinatorPartition(id, coordinators)}
	a.probe.transact(ctx, a.witness, id, func(in *producer) error {
		if err := a.probe.write(ctx, a.witness, a.tp, in); err != nil {
			return err
		}
		old := a.node(max(1, a.partitionState(shard).Leader))
		a.disturb(d, rule{stall: true}, func(r route) bool { return r.touches(old.id) })
		a.faults.extend(d)
		sleep(ctx, d/2)
		for a.probe.commit(ctx, a.next(old).id, id) != nil { // the first attempt aborts
			if !sleep(ctx, 200*time.Millisecond) {
				return ctx.Err()
			}
		}
		req := &kmsg.AddPartitionsToTxnRequest{Version: 5}
		req.Transactions = []kmsg.AddPartitionsToTxnRequestTransaction{{
			TransactionalID: id, ProducerID: in.id, ProducerEpoch: in.epoch,
			VerifyOnly: oneIn(a.rng, 2), Topics: []kmsg.AddPartitionsToTxnRequestTransactionTopic{
				{Topic: a.tp.topic, Partitions: []int32{a.tp.partition}},
			},
		}}
		if failure(ask[*kmsg.AddPartitionsToTxnResponse](a.sim, old.id, req)) == nil {
			a.failf("node %d verifies a transaction that has ended", old.id)
		}
		return errors.New("fenced")
	})
}

// raiseMinimum makes a leader shrink its ISR while its image lacks a higher min.insync.replicas.
func (a *faultScript) raiseMinimum() {
	set := func(minimum string) {
		a.eventually("min.insync.replicas changes", func() error {
			return a.setConfig(a.witness, kmsg.ConfigResourceTypeTopic, probeTopic,
				"min.insync.replicas", minimum)
		})
	}
	defer set("2")
	defer a.stallMetadata()()
	set("3")
	defer a.stallFollower(a.followers[0])()
	a.checkEligible(a.write(-1, 2*a.maxLag))
}

// moveProposal moves a leader whose image lacks the follower that it has added to its ISR.
func (a *faultScript) moveProposal() {
	feed := a.stallFollower(a.followers[0])
	a.write(1, time.Second)
	a.awaitISR(2)
	defer a.stallMetadata()()
	defer a.hold(a.leader, func(r route) bool { return r.key == kmsg.AssignReplicasToDirs })()
	feed()
	a.awaitISR(3)
	defer a.stallFollower(a.followers[0])()
	for _, dir := range a.logDirs() {
		if segmentFiles(a.leader.process.Load().disk, path.Join(dir, a.tp.String())) == nil {
			a.alterLogDir(a.leader.id, dir, a.tp)
			break
		}
	}
	sleep(a.ctx, 3500*time.Millisecond) // it leads again after request.timeout.ms
	a.checkEligible(a.write(-1, time.Second))
}

func (a *faultScript) roll(segments int, interval time.Duration) {
	for range segments {
		a.write(1, time.Second)
		sleep(a.ctx, interval)
	}
}

// leadFromCopy makes a follower that has missed a tombstone return to a leader that never had it.
func (a *faultScript) leadFromCopy() {
	key := []byte("deleted")
	a.writeRecord(-1, time.Second, protocol.Record{Key: key, Value: key})
	defer a.stallFollower(a.followers[0])()
	a.writeRecord(-1, 2*a.maxLag, protocol.Record{Key: key})
	a.roll(6, 500*time.Millisecond) // the cleaner passes twice
	a.handToCopy(a.followers[1])
}

// handToCopy makes a follower copy the partition again, and restarts the leader.
func (a *faultScript) handToCopy(n *node) {
	a.lossy = true
	a.damaged = true
	n.process.Load().end(ending{downtime: func() {}, damage: func(disk *vfs.Mem) {
		for _, dir := range a.logDirs() {
			a.removeReplica(disk, path.Join(dir, a.tp.String()), 0)
		}
	}})
	sleep(a.ctx, time.Second)
	a.awaitISR(2)
	a.restart(a.leader, time.Second)
	sleep(a.ctx, 2*time.Second)
	a.faults.extend(time.Second)
}

// cutPowerInRoll cuts the power of a follower that may have several unsynced segments.
func (a *faultScript) cutPowerInRoll() {
	n := a.followers[0]
	a.roll(2, 500*time.Millisecond) // recovery accepts gaps once a log has been compacted
	for range 5 {
		n.disk.fileSyncsHung.extend(200 * time.Millisecond)
		a.roll(4, 10*time.Millisecond)
		n.process.Load().end(ending{powerLoss: a.mayLoseData(), downtime: func() {}})
		a.awaitWhole("the ISRs are full after a power loss")
	}
}

// trimInsideTail moves the log start into a dead leader's unreplicated tail, and into a batch.
func (a *faultScript) trimInsideTail() {
	a.noDeletions.Store(true) // a later deletion would restart the replica
	defer a.noDeletions.Store(false)
	revive := a.dieWithTail(20)
	batch := slices.Repeat([]protocol.Record{{Key: []byte(fillerKey), Value: []byte{}}}, 40)
	if base := a.writeRecord(-1, time.Second, batch...); base >= 0 {
		a.trim(a.leader.id, a.tp, base+2)
	}
	revive()
	a.awaitWhole("a replica that diverges below the log start returns")
}

// compactOverTail compacts the offsets of a dead leader's unreplicated tail away. It returns to a
// leader that has derived its epochs from what is left.
func (a *faultScript) compactOverTail() {
	revive := a.dieWithTail(3)
	key := []byte("overwritten")
	for range 8 {
		a.writeRecord(-1, time.Second, protocol.Record{Key: key, Value: key})
		sleep(a.ctx, 250*time.Millisecond)
	}
	if a.followers[0] == a.leader {
		a.followers[0] = a.followers[1]
	}
	a.handToCopy(a.followers[0])
	revive()
	a.awaitWhole("a replica that diverges among compacted offsets returns")
}

// dieWithTail kills the leader after n records that no follower gets, and targets its successor.
func (a *faultScript) dieWithTail(n int) (revive func()) {
	first := a.stallFollower(a.followers[0])
	second := a.stallFollower(a.followers[1])
	for range n {
		a.write(1, time.Second)
	}
	revived := make(chan struct{})
	a.leader.process.Load().end(ending{downtime: func() { <-revived }})
	first()
	second()
	a.witness = a.followers[0].id
	a.awaitISR(2)
	a.leader = a.node(max(1, a.state().LeaderID))
	return func() { close(revived) }
}

// checkEligible checks that every replica that may be elected has an acknowledged offset.
func (a *faultScript) checkEligible(offset int64) {
	if offset < 0 || !sleep(a.ctx, 200*time.Millisecond) {
		return
	}
	p := a.state()
	for _, id := range append(p.ISR, p.EligibleLeaderReplicas...) {
		log, _ := a.readLog(a.node(id).process.Load().disk, a.tp)
		if len(log) == 0 || log[len(log)-1].Header().LastOffset() < offset {
			a.failf("node %d lacks the acknowledged offset %d of %v, with ISR %v and ELR %v",
				id, offset, a.tp, p.ISR, p.EligibleLeaderReplicas)
		}
	}
}
