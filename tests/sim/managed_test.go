package sim

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/enroll"
	"oncelog/protocol/report"
	"oncelog/server"
	"oncelog/survey"
)

// enrollment is that of a cluster without security.
var enrollment = &server.Enrollment{
	Secrets: func() []string { return nil }, OpenSecret: func(string) string { return "" },
	Grant:       func() ([]byte, error) { return nil, nil },
	JoinSecrets: func() []string { return []string{joinSecret} },
}

func (s *sim) via(node int) survey.Cluster {
	return survey.ClusterFunc(func(
		_ context.Context, _ int32, req kmsg.Request,
	) (kmsg.Response, error) {
		return ask[kmsg.Response](s, node, req)
	})
}

func (s *sim) command(via int, op string, n *node) error {
	if op == report.NodeRemoving {
		n.dismissed.Store(true)
	}
	s.trace.notef("command: %s, node %d", op, n.id)
	return survey.Command(s.ctx, s.via(via), report.Command{Op: op, Node: int32(n.id)})
}

// describe returns the controller's report, and notes the nodes that it has removed.
func (s *sim) describe(via int) (report.Management, error) {
	m, err := survey.DescribeManagement(s.ctx, s.via(via), "")
	for _, n := range s.nodes() {
		// A deposed controller may not have heard of a node yet.
		if err == nil && m.Clustered && n.dismissed.Load() && m.Node(int32(n.id)) == nil &&
			s.image().Broker(int32(n.id)) == nil && n.listed.Load() &&
			n.process.Load().ended.Load() {
			n.depart()
		}
		if m.Node(int32(n.id)) != nil {
			n.listed.Store(true)
		}
	}
	return m, err
}

func (n *node) depart() {
	n.sim.trace.notef("node %d has left", n.id)
	n.removed.Store(true)
	n.leaving.Store(false)
}

// invite returns the key of a token for one node.
func (s *sim) invite(via int) (enroll.Key, error) {
	token := enroll.NewToken("", nil)
	inv := report.Invitation{
		Verifier: token.Key().Verifier, Uses: 1, Expires: time.Now().Add(time.Hour),
	}
	inv.ID = token.Key().Verifier.ID()
	err := survey.Command(s.ctx, s.via(via), report.Command{Op: report.OpInvite, Invitation: inv})
	return token.Key(), err
}

func (s *sim) enroll(
	ctx context.Context, from *stack, via int, token enroll.Key,
) (*enroll.Client, error) {
	port := brokerPort
	if s.node(int32(via)).has("controller") {
		port = controllerPort
	}
	conn, err := from.dial(ctx, "tcp", hostAddr(via, port).String())
	if err != nil {
		return nil, err
	}
	return enroll.Connect(ctx, conn, token)
}

// join asks for a node's admission as "oncelog join" does, from the node's host.
func (s *sim) join(via, id int) error {
	token, err := s.invite(via)
	if err != nil {
		return err
	}
	host := s.net.boot(id)
	defer host.exit()
	req := enroll.Request{
		Op: enroll.OpJoin, Node: int32(id), Replace: true, Nonce: "nonce",
		Controller: !slices.Contains(s.quorumSettings(id), "process.roles=broker"),
		Addresses:  []string{hostAddr(id, brokerPort).String()},
	}
	other := []string{hostAddr(id, controllerPort).String()}
	for _, address := range append(other, req.Addresses...) {
		l, _ := host.listen(s.ctx, "tcp", address)
		s.machines.Go(func() { enroll.AnswerCallBacks(l, "nonce") })
	}
	if s.keys != nil {
		s.keys.offerKey(&req)
	}
	ctx, cancel := context.WithTimeout(s.ctx, 3*time.Second)
	defer cancel()
	client, err := s.enroll(ctx, host, via, token)
	if err != nil {
		return err
	}
	defer client.Close()
	resp, err := client.Call(ctx, req)
	if err == nil && resp.Node != req.Node {
		s.failf("node %d is admitted as node %d", id, resp.Node)
	}
	if err == nil && s.keys != nil {
		s.keys.takeGrant(resp)
	}
	req.Node = -1
	req.Addresses = other
	if err == nil {
		if again, err := client.Call(ctx, req); err == nil && again.Node != resp.Node {
			s.failf("a token for one node has admitted the nodes %d and %d", resp.Node, again.Node)
		}
	}
	return err
}

// manage gives a managed cluster its next order. One node at a time is cordoned, drained or
// removed.
func (a admin) manage(via int) error {
	m, err := a.describe(via)
	started := *a.started.Load()
	down := a.downNode()
	n := pick(a.rng, started...)
	switch i := slices.IndexFunc(started, func(n *node) bool { return n.leaving.Load() }); {
	case err != nil, a.draining.Load():
	case !m.Clustered:
		if len(started) == 1 {
			a.addNode()
		}
	case a.on["single-copies"] && down != nil && oneIn(a.rng, 4):
		a.trace.notef("node %d is unregistered by mistake", down.id)
		down.forgotten.Store(true)
		return a.unregisterNode(via, down)
	case n.removed.Load():
		n.returns.Store(!n.forgotten.Load())
	case len(started) < maxNodes && (len(a.nodes()) < 4 || oneIn(a.rng, 3)):
		return a.admit(via, len(started)+1)
	case i >= 0 && oneIn(a.rng, 3):
		return a.command(via, report.NodeRemoving, started[i])
	case i >= 0 && oneIn(a.rng, 4):
		return a.stay(via, started[i])
	case i < 0 && a.canSpare(n):
		n.leaving.Store(true)
		return a.command(via, pick(a.rng, report.NodeCordoned, report.NodeDraining,
			report.NodeRemoving), n)
	}
	return err
}

// admit lets a machine join, and starts it. Some are removed in between.
func (a admin) admit(via, id int) error {
	// The request of an earlier attempt could arrive after the removal, and admit the node again.
	unwanted := a.invited < id && oneIn(a.namedStream(fmt.Sprint("unwanted ", id)), 4)
	a.invited = id
	if err := a.join(via, id); err != nil {
		return err
	}
	a.trace.notef("node %d has joined; it is removed before its start: %t", id, unwanted)
	n := &node{sim: a.sim, id: id, unwanted: unwanted}
	for ; unwanted && !a.retired(id); via = a.anyBroker(a.rng) {
		if a.command(via, report.NodeRemoving, n) != nil && a.resting.Load() > 0 {
			_ = a.withdraw(via) // another order may be in the way
		}
		if !sleep(a.ctx, upTo(a.rng, 500*time.Millisecond)) {
			return nil
		}
	}
	n.removed.Store(unwanted)
	n.dismissed.Store(unwanted)
	a.startNode(n)
	return nil
}

// retired reports whether the removal of a node is committed. The image does not export that.
func (s *sim) retired(id int) bool {
	disks := reflect.ValueOf(s.image()).Elem().FieldByName("intentions").FieldByName("Retired")
	for _, disk := range disks.Seq2() {
		if disk.FieldByName("ID").Int() == int64(id) {
			return true
		}
	}
	return false
}

func (s *sim) stay(via int, n *node) error {
	err := s.command(via, report.OpUncordon, n)
	if err == nil {
		n.leaving.Store(false)
	}
	return err
}

// withdraw ends the orders that would not end by themselves.
func (a admin) withdraw(via int) error {
	m, err := a.describe(via)
	for _, n := range a.nodes() {
		state := m.Node(int32(n.id))
		blocked := slices.ContainsFunc(m.Waits, func(w report.Wait) bool {
			return int(w.Node) == n.id && w.Remedy != ""
		})
		if state == nil || state.State == report.NodeJoining {
			continue
		}
		if state.State == report.NodeRemoving && !blocked {
			n.leaving.Store(true)
		} else if state.State != "" || n.leaving.Load() {
			err = cmp.Or(a.stay(via, n), err)
		}
	}
	return err
}

// checkAtRest checks that the balancer has nothing left to do, and has reached its goals.
func (s *sim) checkAtRest() error {
	m, err := s.describe(s.firstBroker())
	if err != nil || !m.Clustered {
		return err
	}
	if m.Planned+m.Moving+len(m.Waits) > 0 {
		return fmt.Errorf("the balancer is not at rest: %+v, %v", m.Moves, m.Waits)
	}
	voters := 0
	eligible := 0
	for _, n := range m.Nodes {
		if n.State == report.NodeJoining {
			return nil // it counts for an hour
		}
		if n.State != "" || s.node(n.ID).removed.Load() {
			return fmt.Errorf("node %d is still %s", n.ID, cmp.Or(n.State, "listed"))
		}
		if n.Voter {
			voters++
		}
		if s.node(n.ID).has("controller") {
			eligible++
		}
	}
	if voters%2 == 0 || voters < 3 && eligible >= 3 || voters > 3 && eligible < 5 {
		return fmt.Errorf("%d of %d controllers vote", voters, eligible)
	}
	im := s.image()
	for t := range im.Topics() {
		const key = "balancer.min.replication.factor"
		want := min(int(s.node(1).config.Load().Int(key)), len(im.Brokers()))
		for i, p := range t.Partitions {
			if len(p.Replicas) < want &&
				im.Config(kmsg.ConfigResourceTypeTopic, t.Name)[key] == "" {
				return fmt.Errorf("%s-%d has the replicas %v", t.Name, i, p.Replicas)
			}
		}
	}
	return nil
}

// dispensable reports whether the others have a majority and a complete copy of all that n has, and
// whether there is another broker for each of its replicas.
func (s *sim) dispensable(n *node) (safe, spare bool) {
	m, err := s.describe(s.firstBroker())
	voters := len(slices.DeleteFunc(slices.Clone(m.Nodes), func(n report.ManagedNode) bool {
		return !n.Voter
	}))
	state := m.Node(int32(n.id))
	safe = err == nil && s.checkAtRest() == nil && state != nil && (!state.Voter || voters >= 3) &&
		len(s.brokers()) > 1
	spare = s.canSpare(n) && len(s.brokers()) > 3
	for t := range s.image().Topics() {
		for _, p := range t.Partitions {
			if slices.Contains(p.Replicas, int32(n.id)) {
				safe = safe && len(p.ISR) > 1
				spare = spare && len(p.Replicas) < len(s.brokers())
			}
		}
	}
	return safe, spare
}

// vanish ends a node for good. The balancer rebuilds its replicas, or an empty node takes its id.
func (m *nemesis) vanish(n *node) {
	m.awaitHealthy()
	defer m.rest()()
	sleep(m.ctx, maxLateness) // for the operator's last requests
	// Copies may still run, one batch a round trip. The end of the run requires full ISRs.
	if m.await(m.checkHealthy) != nil || n.removed.Load() {
		return
	}
	safe, spare := m.dispensable(n)
	if !safe || m.on["single-copies"] { // a new topic could get its only replica there
		return
	}
	m.trace.notef("fault: node %d vanishes", n.id)
	m.lossy = true
	if !spare {
		n.configure(bootstrapServers(maxNodes)) // as "join" stores the present voters
		admitted := make(chan struct{})
		defer close(admitted)
		n.process.Load().end(ending{powerLoss: true, wipe: true, downtime: func() { <-admitted }})
		m.eventually("an empty node is admitted", func() error {
			return m.join(m.next(n).id, n.id)
		})
		return
	}
	n.removed.Store(true)
	n.process.Load().end(ending{powerLoss: oneIn(m.rng, 2), downtime: func() {}})
	listed := func(check func(*report.ManagedNode) error) func() error {
		return func() error {
			r, err := m.describe(m.firstBroker())
			if state := r.Node(int32(n.id)); err == nil && state != nil {
				return check(state)
			}
			return err
		}
	}
	m.eventually("the replicas of a lost node are rebuilt",
		listed(func(s *report.ManagedNode) error {
			for t := range m.image().Topics() {
				for i, p := range t.Partitions {
					if slices.Contains(p.Replicas, s.ID) {
						return fmt.Errorf("%s-%d is %+v", t.Name, i, p)
					}
				}
			}
			return nil
		}))
	m.eventually("a lost node is removed", listed(func(*report.ManagedNode) error {
		err := m.command(m.firstBroker(), report.NodeRemoving, n)
		r, _ := m.describe(m.firstBroker())
		// A controller that was admitted and never started counts as a successor to wait for.
		if id := int32(len(*m.started.Load()) + 1); r.Node(id) != nil && len(r.Waits) > 0 {
			err = survey.Command(m.ctx, m.via(m.firstBroker()),
				report.Command{Op: report.NodeRemoving, Node: id})
		}
		return cmp.Or(err, fmt.Errorf("it waits: %v", r.Waits))
	}))
	// A client waits longer than maxWait for some responses, unless its connection is reset.
	if n.process.Load().ended.Load() {
		m.net.boot(n.id).exit()
	}
}
