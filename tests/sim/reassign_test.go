package sim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
)

// movable returns the topics that the operator may change. The fault scripts and the checks of
// progress need three replicas of theirs.
func (s *sim) movable() (topics []*cluster.Topic) {
	for t := range s.image().Topics() {
		switch {
		case t.Name == probeTopic, t.Name == rolledTopic:
		case t.Name == trimmedTopic && s.on["trimmed-tail"]:
		case t.Name == cluster.TransactionState && s.on["lasting"]:
		default:
			topics = append(topics, t)
		}
	}
	return topics
}

func (s *sim) shuffledBrokers(rng *rand.Rand) (ids []int32) {
	brokers := s.brokers()
	for _, i := range rng.Perm(len(brokers)) {
		if !brokers[i].leaving.Load() {
			ids = append(ids, int32(brokers[i].id))
		}
	}
	return ids
}

// reassign moves, cancels or reorders the partitions of a topic, or changes their factor.
func (a admin) reassign(via int) error {
	t := pick(a.rng, a.movable()...)
	least := 2
	if a.on["single-copies"] {
		least = 1
	}
	targets := map[int32][]int32{}
	back := map[int32][]int32{}
	for _, i := range a.rng.Perm(len(t.Partitions))[:1+a.rng.IntN(len(t.Partitions))] {
		p := &t.Partitions[i]
		index := int32(i)
		ids := a.shuffledBrokers(a.rng)
		own := slices.DeleteFunc(slices.Clone(ids), func(id int32) bool {
			return !slices.Contains(p.Replicas, id)
		})
		switch kind := a.rng.IntN(6); {
		case kind < 2 && p.Moving():
			targets[index] = nil
		case kind == 0 && len(own) >= least:
			targets[index] = own
		case kind < 3 && len(own) > least: // a node that is slow or down misses the first step
			targets[index] = own[1:]
			back[index] = own
		default:
			targets[index] = ids[:min(len(ids), pick(a.rng, least, least, 2, 3, 3, 4))]
		}
	}
	err := a.requestMoves(via, t.Name, targets)
	if len(back) > 0 && sleep(a.ctx, upTo(a.rng, 20*a.net.latency)) {
		err = cmp.Or(a.requestMoves(via, t.Name, back), err)
	}
	if err != nil {
		return err
	}
	return a.checkListed(a.anyBroker(a.rng))
}

// requestMoves reassigns some partitions of a topic, and records the outcomes.
func (s *sim) requestMoves(via int, topic string, targets map[int32][]int32) error {
	t := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: topic}
	for index, replicas := range targets {
		t.Partitions = append(t.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{
			Partition: index, Replicas: replicas,
		})
	}
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.TimeoutMillis = 1500
	req.Topics = append(req.Topics, t)
	s.trace.notef("reassign %s: %v", topic, targets)
	resp, err := ask[*kmsg.AlterPartitionAssignmentsResponse](s, via, req)
	h := &s.history
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, p := range t.Partitions {
		tp := topicPartition{topic, p.Partition}
		code := kerr.RequestTimedOut.Code
		if err == nil && resp.ErrorCode == 0 {
			code = resp.Topics[0].Partitions[i].ErrorCode
		}
		switch {
		case isRecreated(topic), code == kerr.InvalidReplicaAssignment.Code:
		case code == 0, code == kerr.NoReassignmentInProgress.Code:
			h.targets[tp] = p.Replicas
		default:
			h.inDoubt[tp] = true
		}
	}
	return failure(resp, err)
}

// wrongTarget reports whether a partition's last acknowledged reassignment had another target.
func (h *history) wrongTarget(tp topicPartition, target []int32) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return !h.balanced && h.targets[tp] != nil && !h.inDoubt[tp] &&
		!slices.Equal(h.targets[tp], target)
}

// checkListed checks that a broker lists no move that an acknowledged request has replaced.
func (s *sim) checkListed(via int) error {
	req := &kmsg.ListPartitionReassignmentsRequest{TimeoutMillis: 1000}
	resp, err := ask[*kmsg.ListPartitionReassignmentsResponse](s, via, req)
	err = failure(resp, err)
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			tp := topicPartition{t.Topic, p.Partition}
			n := len(p.Replicas) - len(p.RemovingReplicas)
			if t.Topic != probeTopic && s.history.wrongTarget(tp, p.Replicas[:n]) {
				s.failf("node %d lists the outdated move %+v of %v", via, p, tp)
			}
		}
	}
	return nil
}

// checkTargets checks that every controller has continued the moves of its predecessors.
func (s *sim) checkTargets() error {
	for _, t := range s.movable() {
		for i, p := range t.Partitions {
			if tp := (topicPartition{t.Name, int32(i)}); s.history.wrongTarget(tp, p.Replicas) {
				return fmt.Errorf("%v is on %v, which was not requested last", tp, p.Replicas)
			}
		}
	}
	return nil
}

var throttleSides = []string{"leader.replication.throttled.", "follower.replication.throttled."}

// throttle sets or removes a rate, or the throttled replicas of a topic. A rate of 0 pauses copies.
func (a admin) throttle(via int) error {
	side := pick(a.rng, throttleSides...)
	if oneIn(a.rng, 2) {
		return a.setConfig(via, kmsg.ConfigResourceTypeBroker, "", side+"rate",
			pick(a.rng, "", "0", "500", "5000", "100000"))
	}
	return a.setConfig(via, kmsg.ConfigResourceTypeTopic, pick(a.rng, a.movable()...).Name,
		side+"replicas", pick(a.rng, "*", "*", "*", "0:1,0:2,1:2,1:3"))
}

func (a admin) unthrottle(via int) (err error) {
	for _, side := range throttleSides {
		if a.image().Config(kmsg.ConfigResourceTypeBroker, "")[side+"rate"] != "" {
			err = cmp.Or(a.setConfig(via, kmsg.ConfigResourceTypeBroker, "", side+"rate", ""), err)
		}
	}
	return err
}

// cordon changes the cordons of a broker. Only the last of the first start may lose all its
// directories, and only if enough brokers remain for new topics.
func (a admin) cordon(via int) error {
	choices := []string{""}
	if dirs := a.logDirs(); len(dirs) > 1 {
		choices = append(choices, dirs...)
	}
	if a.size > a.replicas() && (len(choices) == 1 || via == a.size) {
		via = a.size
		choices = append(choices, "*")
	}
	return a.setConfig(via, kmsg.ConfigResourceTypeBroker, fmt.Sprint(via), "cordoned.log.dirs",
		pick(a.rng, choices...))
}

// checkCordoned checks that each registration has the cordons of its broker's settings.
func (s *sim) checkCordoned() error {
	im := s.image()
	for _, b := range im.Brokers() {
		var want [][16]byte
		value := im.Config(kmsg.ConfigResourceTypeBroker, fmt.Sprint(b.ID))["cordoned.log.dirs"]
		for i, dir := range s.logDirs() {
			if i < len(b.LogDirs) && (value == "*" || value == dir) {
				want = append(want, b.LogDirs[i])
			}
		}
		if !slices.Equal(b.Cordoned, want) {
			return fmt.Errorf("broker %d has the cordons %x for %q", b.ID, b.Cordoned, value)
		}
	}
	return nil
}

// raiseFactor takes a partition from one replica to three, while the copies make no progress. The
// leader must go on taking writes with acks=all, although min.insync.replicas is 2.
func (a *faultScript) raiseFactor() {
	move := func(nodes ...*node) {
		var ids []int32
		for _, n := range nodes {
			ids = append(ids, int32(n.id))
		}
		defer a.rest()()
		a.eventually("a reassignment is accepted", func() error {
			err := a.requestMoves(a.witness, a.tp.topic, map[int32][]int32{a.tp.partition: ids})
			if err == kerr.InvalidReplicaAssignment { // a node is cordoned
				a.setConfig(a.size, kmsg.ConfigResourceTypeBroker, fmt.Sprint(a.size),
					"cordoned.log.dirs", "")
			}
			return err
		})
	}
	move(a.leader)
	first := a.stallFollower(a.followers[0])
	second := a.stallFollower(a.followers[1])
	move(a.leader, a.followers[0], a.followers[1])
	sleep(a.ctx, 200*time.Millisecond)
	a.eventually("a partition that gets more replicas takes writes", func() error {
		return a.probe.write(a.ctx, a.witness, a.tp, nil)
	})
	first()
	second()
	a.awaitWhole("a raised factor is reached")
}
