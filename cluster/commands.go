package cluster

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster/quorum"
	"oncelog/internal/prose"
	"oncelog/protocol"
	"oncelog/protocol/report"
)

// SetNodeState gives a node the state report.NodeCordoned, report.NodeDraining or
// report.NodeRemoving. The empty state ends any other.
func (c *Controller) SetNodeState(ctx context.Context, id int32, state string) error {
	return c.voting.manage(ctx, func(d *decider) ([]record, error) {
		return d.setNodes(cmp.Or(state, report.OpUncordon), []int32{id})
	})
}

// RemoveNodesFrom begins to remove every node whose ID is first or higher.
func (c *Controller) RemoveNodesFrom(ctx context.Context, first int32) error {
	return c.voting.manage(ctx, func(d *decider) ([]record, error) {
		ids := filter(d.nodeIDs(), func(id int32) bool { return id >= first })
		return d.setNodes(report.NodeRemoving, ids)
	})
}

// Invite stores an invitation, with which nodes can join.
func (c *Controller) Invite(ctx context.Context, inv report.Invitation) error {
	return c.voting.manage(ctx, func(d *decider) ([]record, error) { return d.invite(inv) })
}

// RevokeInvitation keeps further nodes from joining with an invitation.
func (c *Controller) RevokeInvitation(ctx context.Context, id string) error {
	return c.voting.manage(ctx, func(d *decider) ([]record, error) { return d.revoke(id) })
}

// An Admission is a node's request to join the cluster.
type Admission struct {
	Node    int32  `json:"node"` // negative for the next free ID
	Address string `json:"name"`
	// Invitation has only its ID. The ID is empty if the node has presented a standing token.
	Invitation report.Invitation `json:"invitation"`

	Replace    bool `json:"replace"`    // the node may take the ID of a dead node
	Controller bool `json:"controller"` // the node can become a voter
	DryRun     bool `json:"dryRun"`

	// Key is the node's own, for a cluster with a Security. With Rekey, the node is a member that
	// keeps its data.
	Key       *NodeKey      `json:"key,omitempty"`
	Rekey     bool          `json:"rekey,omitempty"`
	Directory protocol.UUID `json:"directory,omitzero"` // with Rekey; zero before its first start
}

// Admit reserves an ID for a node that joins, and returns the ID.
func (c *Controller) Admit(ctx context.Context, a Admission) (int32, error) {
	var id int32
	err := c.voting.manage(ctx, func(d *decider) (records []record, err error) {
		id, records, err = d.admit(a)
		if a.DryRun {
			records = nil
		}
		return records, err
	})
	if err != nil {
		return 0, err
	}
	return id, nil
}

// A Provision holds the first users of a cluster that is being secured.
type Provision struct {
	Access []byte `json:"access"` // from [Access.Encode]
	// Revoke, if not empty, is a user to remove. The logins and invitations that anyone could have
	// stored while the cluster was open are then revoked too.
	Revoke string `json:"revoke"`
}

// Provision stores the users of p in one metadata entry.
func (c *Controller) Provision(ctx context.Context, p Provision) error {
	return c.voting.manage(ctx, func(d *decider) ([]record, error) { return d.provision(p) })
}

// Management describes the nodes and the balancer's plan. With preview, the plan is made as if the
// cluster were managed.
func (c *Controller) Management(preview bool) (report.Management, error) {
	return c.voting.management(preview)
}

func (c memberVoter) manage(ctx context.Context, decide func(*decider) ([]record, error)) error {
	m := c.manager.Load()
	if m == nil {
		return kerr.NotController
	}
	if err := c.proposeOrReject(ctx, decide); err != nil {
		return err
	}
	m.commanded.Store(true)
	return nil
}

func (c memberVoter) management(preview bool) (report.Management, error) {
	m := c.manager.Load()
	if m == nil {
		return report.Management{}, kerr.NotController
	}
	return m.describe(preview), nil
}

// member returns the entry of a node in the quorum, unless its disk is retired.
func (d *decider) member(id int32) (quorum.Node, bool) {
	for _, n := range d.members() {
		if n.ID == id && !d.im.retired(n) {
			return n, true
		}
	}
	return quorum.Node{}, false
}

// nodeIDs returns every node that the quorum, the metadata or a partition names, sorted.
func (d *decider) nodeIDs() (ids []int32) {
	for _, n := range d.members() {
		if !d.im.retired(n) {
			ids = append(ids, n.ID)
		}
	}
	for _, b := range d.im.brokers {
		ids = union(ids, []int32{b.ID})
	}
	for _, n := range d.im.intentions.Nodes {
		ids = union(ids, []int32{n.ID})
	}
	for _, n := range d.im.Security().Nodes { // Each key belongs to a node that can be removed.
		ids = union(ids, []int32{n.ID})
	}
	for t := range d.im.Topics() {
		for i := range t.Partitions {
			ids = union(ids, t.Partitions[i].Replicas)
		}
	}
	slices.Sort(ids)
	return ids
}

// setNodes gives nodes a state, or ends theirs.
func (d *decider) setNodes(op string, ids []int32) ([]record, error) {
	in := d.im.intentions
	known := d.nodeIDs()
	voters := 0
	dynamic := false
	for _, n := range d.members() {
		if n.Voter {
			voters++
		}
	}
	for _, id := range ids {
		was := in.node(id)
		n := nodeState{ID: id, State: op, Since: was.Since}
		member, _ := d.member(id)
		switch {
		case !slices.Contains(known, id):
			return nil, reject(kerr.BrokerIDNotRegistered, "The cluster has no node %d.", id)
		case was.State == report.NodeJoining && op != report.NodeRemoving:
			return nil, reject(kerr.InvalidRequest, "Node %d has not started yet.", id)
		case op == report.OpUncordon:
			n.State = ""
		case was.State == report.NodeRemoving, was.leaves() && op == report.NodeCordoned:
			n = was
		case member.Voter && n.leaves():
			n.Voters = voters
			dynamic = dynamic || op == report.NodeRemoving
		}
		n.Holding = n.leaves() && (was.Holding || d.im.mustReport(id))
		in = in.with(n)
	}
	if len(ids) == 0 {
		return nil, nil
	}
	if op == report.NodeDraining || op == report.NodeRemoving {
		if err := d.checkLeaving(in, ids[0], op); err != nil {
			return nil, err
		}
	}
	records, err := d.intend(in)
	if dynamic && !d.im.dynamic() {
		records = append(records, featureRecord{KRaftVersion, 1})
	}
	return records, err
}

// checkLeaving returns a rejection if the nodes that stay cannot hold all replicas, or include no
// controller.
func (d *decider) checkLeaving(in intentions, id int32, op string) error {
	verb := map[string]string{report.NodeDraining: "drained", report.NodeRemoving: "removed"}[op]
	refuse := func(format string, args ...any) error {
		return reject(kerr.InvalidRequest, "Node %d cannot be %s: "+format,
			append([]any{id, verb}, args...)...)
	}
	leaves := func(id int32) bool { return in.node(id).leaves() }
	brokers := 0
	for _, b := range d.im.brokers {
		if !leaves(b.ID) {
			brokers++
		}
	}
	if brokers == 0 {
		return refuse("no broker would remain.")
	}
	if op == report.NodeRemoving && !slices.ContainsFunc(d.members(),
		func(n quorum.Node) bool {
			return n.Address != "" && !leaves(n.ID) && !d.im.retired(n)
		}) {
		return refuse("no controller would remain. Add a node with that role.")
	}
	count := 0
	most := 0
	for t := range d.im.Topics() {
		for i := range t.Partitions {
			if target := t.Partitions[i].target(); len(target) > brokers &&
				slices.ContainsFunc(target, leaves) {
				count++
				most = max(most, len(target))
			}
		}
	}
	if count > 0 {
		return refuse(`%s would remain for %s with %d replicas. Add a node, or run `+
			`"oncelog replicas --all %d".`,
			prose.Count(brokers, "broker"), prose.Count(count, "partition"), most, brokers)
	}
	return nil
}

// provision has no effect on a cluster with a policy, whose users no node's start may change.
func (d *decider) provision(p Provision) ([]record, error) {
	if d.im.security != nil {
		return nil, nil
	}
	return d.provide(p)
}

func (d *decider) provide(p Provision) (records []record, err error) {
	a, err := DecodeAccess(p.Access)
	if err != nil {
		return nil, reject(kerr.InvalidRequest, "%v", err)
	}
	if p.Revoke != "" {
		records = append(d.im.revokeLogins(), d.im.revokeInvitations()...)
		if u := treeValue[*ScramUser](d.im.credentials, []byte(p.Revoke)); u != nil {
			for mechanism := range u.Credentials {
				records = append(records, credentialRecord{u.Name, mechanism, nil})
			}
		}
	}
	return append(records, a.records()...), nil
}

const (
	balancerEnable  = "balancer.enable"
	balancerFactor  = "balancer.min.replication.factor"
	balancerExclude = "balancer.exclude"
)

// safeFactor is the minimum number of replicas with which a partition takes safe writes after a
// loss.
const safeFactor = 3

func clusterSetting(key, value string) record {
	return configRecord{kmsg.ConfigResourceTypeBroker, "", key, &value}
}

// managed reports whether the controller reassigns replicas and changes the voters by itself.
func (d *decider) managed() bool { return d.clustered && d.broker().Bool(balancerEnable) }

// minFactor returns the number of replicas that the balancer gives a topic.
func (im *Image) minFactor(topic string, fallback int64) int {
	n, err := strconv.Atoi(strings.TrimSpace(
		im.Config(kmsg.ConfigResourceTypeTopic, topic)[balancerFactor]))
	if err != nil {
		return int(fallback)
	}
	return n
}

// holdAfterReassign returns the records that keep the balancer from undoing an operator's
// reassignments: it pauses the balancing, and accepts a replication factor that was lowered.
func (d *decider) holdAfterReassign(changes []record) (records []record) {
	if !d.managed() || d.im.level < quorum.ManagedLevel {
		return nil
	}
	lowered := map[string]int{}
	fallback := d.broker().Int(balancerFactor)
	var names []string
	for _, rec := range changes {
		c := rec.(partitionChangeRecord)
		t := d.im.TopicByID(c.topicID)
		p := t.Partitions[c.index]
		before := len(p.original())
		c.apply(&p)
		if len(p.target()) < min(before, d.im.minFactor(t.Name, fallback)) {
			if lowered[t.Name] == 0 {
				names = append(names, t.Name)
				lowered[t.Name] = before
			}
			lowered[t.Name] = min(lowered[t.Name], len(p.target()))
		}
	}
	for _, name := range names {
		records = append(records, configRecord{
			kmsg.ConfigResourceTypeTopic, name, balancerFactor, new(strconv.Itoa(lowered[name])),
		})
	}
	in := d.im.intentions
	in.Reassigned = d.now.UTC().Truncate(time.Millisecond)
	return append(records, in)
}
