package sim

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
)

const (
	maxNodes = 7 // that a run starts
	// Without the change "nodes", the first nodes keep their votes, so one fault leaves a majority.
	firstVoters = 3
)

func (n *node) has(role string) bool {
	return slices.Contains(n.config.Load().List("process.roles"), role)
}

// addresses formats the ids and controller addresses of the first nodes.
func addresses(first, count int, format string) string {
	var all []string
	for id := first + 1; id <= first+count; id++ {
		all = append(all, fmt.Sprintf(format, id, hostAddr(id, controllerPort)))
	}
	return strings.Join(all, ",")
}

func bootstrapServers(count int) string {
	return "controller.quorum.bootstrap.servers=" + addresses(0, count, "%[2]s")
}

// quorumSettings returns the roles of a node, and how it finds the others.
func (s *sim) quorumSettings(id int) []string {
	rng := s.namedStream(fmt.Sprint("roles ", id))
	founders := s.size
	if s.on["observers"] {
		founders = firstVoters
	}
	roles := "broker,controller"
	quorum := "controller.quorum.voters=" + addresses(s.first, founders, "%d@%s")
	switch {
	case s.first > 0:
	case id > s.size && s.on["rollback"]:
		quorum = bootstrapServers(maxNodes)
	case id > s.size:
		roles = pick(rng, roles, roles, "broker", "controller")
		quorum = bootstrapServers(maxNodes)
	case id > founders && s.on["nodes"]:
		roles = pick(rng, roles, "broker")
		quorum = bootstrapServers(maxNodes)
	case id > founders && s.on["voters"] && oneIn(rng, 2):
		quorum = bootstrapServers(founders)
	case id > founders:
		roles = "broker"
		quorum = pick(rng, quorum, bootstrapServers(founders))
	case s.on["dynamic"]:
		quorum = bootstrapServers(founders)
	}
	var listeners []string
	settings := []string{"process.roles=" + roles, quorum, "controller.listener.names=CONTROLLER"}
	if roles != "controller" {
		listeners = append(listeners, fmt.Sprint("PLAINTEXT://", hostAddr(id, brokerPort)))
		settings = append(settings, "advertised.listeners="+listeners[0])
	}
	if roles != "broker" {
		listeners = append(listeners, fmt.Sprint("CONTROLLER://", hostAddr(id, controllerPort)))
		join := s.on["auto-join"] && oneIn(rng, 2)
		settings = append(settings, fmt.Sprint("controller.quorum.auto.join.enable=", join))
	}
	return append(settings, "listeners="+strings.Join(listeners, ","))
}

// A quorumView is the controller's answer to DescribeQuorum.
type quorumView struct {
	leader      int
	voters      []int32
	directories map[int32][16]byte // of the voters and observers
}

func (s *sim) describeQuorum(via int) (q quorumView, err error) {
	resp, err := ask[*kmsg.DescribeQuorumResponse](s, via, &kmsg.DescribeQuorumRequest{
		Version: 2, Topics: []kmsg.DescribeQuorumRequestTopic{{
			Topic:      "__cluster_metadata",
			Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}},
		}},
	})
	err = failure(resp, err)
	if err != nil {
		return q, err
	}
	p := resp.Topics[0].Partitions[0]
	q = quorumView{leader: int(p.LeaderID), directories: map[int32][16]byte{}}
	for i, r := range slices.Concat(p.CurrentVoters, p.Observers) {
		q.directories[r.ReplicaID] = r.ReplicaDirectoryID
		if i < len(p.CurrentVoters) {
			q.voters = append(q.voters, r.ReplicaID)
		}
	}
	return q, nil
}

func (q quorumView) votes(n *node) bool { return slices.Contains(q.voters, int32(n.id)) }

func (q quorumView) lists(n *node) bool {
	_, ok := q.directories[int32(n.id)]
	return ok
}

// toggleVote removes a voter or adds an observer, or else makes the quorum dynamic.
func (s *sim) toggleVote(via int, q quorumView, n *node) (err error) {
	id := int32(n.id)
	directory := q.directories[int32(n.id)]
	switch {
	case s.image().Features()[cluster.KRaftVersion] == 0 && (s.size > 1 || !s.on["dynamic"]):
		s.trace.notef("the quorum becomes dynamic")
		return failure(ask[*kmsg.UpdateFeaturesResponse](s, via, &kmsg.UpdateFeaturesRequest{
			Version: 2, TimeoutMillis: 1000,
			FeatureUpdates: []kmsg.UpdateFeaturesRequestFeatureUpdate{
				{Feature: cluster.KRaftVersion, MaxVersionLevel: 1, UpgradeType: 1},
			},
		}))
	case q.votes(n):
		s.trace.notef("remove voter %d of %v", id, q.voters)
		return failure(ask[*kmsg.RemoveRaftVoterResponse](s, via,
			&kmsg.RemoveRaftVoterRequest{VoterID: id, VoterDirectoryID: directory}))
	}
	s.trace.notef("add voter %d to %v", id, q.voters)
	return failure(ask[*kmsg.AddRaftVoterResponse](s, via, &kmsg.AddRaftVoterRequest{
		Version: 1, TimeoutMillis: 1500, VoterID: id, VoterDirectoryID: directory,
		Listeners: []kmsg.AddRaftVoterRequestListener{{
			Name: "CONTROLLER", Host: hostAddr(n.id, 0).IP.String(), Port: controllerPort,
		}},
	}))
}

// changeVoter adds or removes any voter, whether it runs or not. The controller must refuse what is
// not safe.
func (a admin) changeVoter(via int) error {
	q, err := a.describeQuorum(via)
	n := pick(a.rng, a.nodes()...)
	if down := a.downNode(); err == nil && down != nil && q.votes(down) {
		n = a.node(pick(a.rng, q.voters...))
	} else if q.votes(n) && len(q.voters) <= firstVoters && !oneIn(a.rng, 3) {
		return nil // a small quorum stands still during most faults
	}
	if err != nil || n.leaving.Load() || n.id <= firstVoters && !a.on["nodes"] && q.votes(n) &&
		a.image().Features()[cluster.KRaftVersion] > 0 {
		return err
	}
	return a.toggleVote(via, q, n)
}

// downNode returns a node of the cluster that has no process, or nil.
func (s *sim) downNode() *node {
	for _, n := range s.nodes() {
		if n.process.Load().ended.Load() {
			return n
		}
	}
	return nil
}

// changeNodes starts a node, or takes the next step in the removal of one.
func (a admin) changeNodes(via int) error {
	if err := a.continueRemoval(via); !errors.Is(err, errNobodyLeaves) {
		return err
	}
	started := *a.started.Load()
	down := a.downNode()
	switch n := pick(a.rng, started...); {
	case a.draining.Load():
	case a.on["single-copies"] && down != nil && oneIn(a.rng, 2):
		a.trace.notef("node %d is unregistered by mistake", down.id)
		return a.unregisterNode(via, down)
	case n.removed.Load():
		a.trace.notef("the removed node %d returns", n.id)
		n.configure(bootstrapServers(maxNodes)) // the voters that it knows may all have left
		n.removed.Store(false)
	case len(started) < maxNodes && (len(a.nodes()) < 3 || oneIn(a.rng, 3)):
		a.trace.notef("node %d is added", len(started)+1)
		a.addNode()
	case a.canSpare(n) && oneIn(a.rng, 2):
		a.trace.notef("node %d begins to leave", n.id)
		n.leaving.Store(true)
	}
	return nil
}

// canSpare reports whether enough brokers and a controller remain without n. The group clients know
// only the first nodes.
func (s *sim) canSpare(n *node) bool {
	brokers := 0
	controllers := 0
	for _, other := range s.nodes() {
		if b := s.image().Broker(int32(other.id)); other != n && b != nil && len(b.Cordoned) == 0 {
			brokers++
		}
		if other != n && other.has("controller") {
			controllers++
		}
	}
	return brokers >= s.replicas() && controllers > 0 && (n.id > 1 || !s.on["groups"])
}

var errNobodyLeaves = errors.New("no node leaves")

// continueRemoval follows the manual's procedure, one request at a time.
func (a admin) continueRemoval(via int) error {
	started := *a.started.Load()
	i := slices.IndexFunc(started, func(n *node) bool { return n.leaving.Load() })
	if err := a.liftCordons(); err != nil || i < 0 {
		return cmp.Or(err, errNobodyLeaves)
	}
	n := started[i]
	q, err := a.describeQuorum(via)
	b := a.image().Broker(int32(n.id))
	switch stopped := n.removed.Load(); {
	case stopped && !n.process.Load().ended.Load():
		n.process.Load().end(ending{downtime: func() {}})
	case stopped && err == nil && !q.lists(n) && b == nil:
		a.trace.notef("node %d has left", n.id)
		n.leaving.Store(false)
	case stopped && !n.grace.active(): // as when a late request has given it a vote
		a.trace.notef("node %d stays after all", n.id)
		n.leaving.Store(false)
		n.removed.Store(false)
	case stopped:
		return a.unregisterNode(via, n)
	case err != nil, n.has("broker") && b == nil:
	case b != nil && len(b.Cordoned) < len(b.LogDirs):
		return a.setCordons(n, "*")
	case !a.drain(via, n):
	case q.votes(n) && len(q.voters) == 1:
		return a.toggleVote(via, q, pick(a.rng, a.nodes()...))
	case q.votes(n):
		return a.toggleVote(via, q, n)
	default:
		n.removed.Store(true)
		n.grace.extend(5 * time.Second)
		n.process.Load().terminate(ending{downtime: func() {}})
	}
	return err
}

func (s *sim) setCordons(n *node, value string) error {
	return s.setConfig(n.id, kmsg.ConfigResourceTypeBroker, fmt.Sprint(n.id), "cordoned.log.dirs",
		value)
}

// liftCordons opens the nodes that have returned.
func (s *sim) liftCordons() (err error) {
	for _, n := range s.brokers() {
		if b := s.image().Broker(int32(n.id)); b != nil && len(b.Cordoned) > 0 &&
			!n.leaving.Load() {
			err = cmp.Or(s.setCordons(n, ""), err)
		}
	}
	return err
}

// drain moves the replicas of a node away, and reports whether it has none.
func (a admin) drain(via int, n *node) (empty bool) {
	empty = true
	for t := range a.image().Topics() {
		targets := map[int32][]int32{}
		for i, p := range t.Partitions {
			has := func(ids []int32) bool { return slices.Contains(ids, int32(n.id)) }
			empty = empty && !has(p.Replicas)
			if has(p.Replicas) && !has(p.Removing) {
				ids := a.shuffledBrokers(a.rng)
				targets[int32(i)] = ids[:min(len(ids), max(2, len(p.Replicas)-len(p.Adding)))]
				// This races with the other reassignments.
				tp := topicPartition{t.Name, int32(i)}
				a.history.locked(func() { a.history.inDoubt[tp] = true })
			}
		}
		if len(targets) > 0 {
			a.requestMoves(via, t.Name, targets)
		}
	}
	return empty
}

func (s *sim) unregisterNode(via int, n *node) error {
	if !n.has("broker") {
		return failure(ask[*kmsg.UnregisterControllerResponse](s, via,
			&kmsg.UnregisterControllerRequest{ControllerID: int32(n.id)}))
	}
	req := &kmsg.UnregisterBrokerRequest{BrokerID: int32(n.id)}
	err := failure(ask[*kmsg.UnregisterBrokerResponse](s, via, req))
	if errors.Is(err, kerr.BrokerIDNotRegistered) {
		return nil // an earlier attempt has succeeded
	}
	return err
}

// checkMembers checks that the quorum lists every node that runs, and that no removal is stuck.
func (s *sim) checkMembers() error {
	q, err := s.describeQuorum(s.firstBroker())
	for _, n := range *s.started.Load() {
		if n.leaving.Load() {
			return fmt.Errorf("node %d has not left", n.id)
		}
		if err == nil && !q.lists(n) && !n.removed.Load() {
			return fmt.Errorf("the quorum lacks node %d", n.id)
		}
	}
	return err
}
