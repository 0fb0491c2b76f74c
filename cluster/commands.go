package cluster

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster/quorum"
	"oncelog/internal/prose"
	"oncelog/protocol/report"
)

// Command handles an UnregisterBroker request that carries a [report.Command].
func (c *Controller) Command(
	ctx context.Context, req *kmsg.UnregisterBrokerRequest,
) *kmsg.UnregisterBrokerResponse {
	var result any
	cmd, err := report.CommandOf(req)
	if cmd == nil {
		err = reject(kerr.InvalidRequest, "There is no command: %v", err)
	} else if cmd.Op == report.OpMirror {
		result, err = c.changeMirror(ctx, report.Payload(&req.UnknownTags))
	} else if cmd.Op == report.OpBucket {
		err = c.changeBucket(ctx, report.Payload(&req.UnknownTags))
	} else {
		result, err = c.voting.command(ctx, cmd)
	}
	resp := req.ResponseKind().(*kmsg.UnregisterBrokerResponse)
	resp.ErrorCode, resp.ErrorMessage = codeAndMessage(err)
	report.PutResult(resp, result)
	return resp
}

func (c memberVoter) command(ctx context.Context, cmd *report.Command) (result any, err error) {
	m := c.manager.Load()
	if m == nil {
		return nil, kerr.NotController
	}
	if cmd.Op == report.OpDescribe {
		return m.describe(cmd.Name == report.Preview), nil
	}
	var id int32
	err = c.proposeOrReject(ctx, func(d *decider) (records []record, err error) {
		switch cmd.Op {
		case report.NodeCordoned, report.NodeDraining, report.NodeRemoving, report.OpUncordon:
			return d.setNodes(cmd.Op, []int32{cmd.Node})
		case report.OpScale:
			return d.setNodes(report.NodeRemoving,
				filter(d.nodeIDs(), func(id int32) bool { return id >= cmd.Node }))
		case report.OpInvite:
			return d.invite(cmd.Invitation)
		case report.OpRevoke:
			return d.revoke(cmd.Invitation.ID)
		case report.OpAdmit:
			id, records, err = d.admit(cmd)
			if cmd.DryRun {
				records = nil
			}
			return records, err
		case report.OpProvision:
			return d.provision(cmd)
		}
		return nil, reject(kerr.UnsupportedVersion,
			"The controller has no command %.50q: upgrade it.", cmd.Op)
	})
	if err != nil {
		return nil, err
	}
	m.commanded.Store(true)
	return id, nil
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

// checkLeaving returns a rejection if the nodes that stay cannot hold all replicas, or cannot vote.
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

// provision stores the users of a command. It may first revoke what anyone could have stored while
// the cluster was open.
func (d *decider) provision(cmd *report.Command) (records []record, err error) {
	a, err := DecodeAccess(cmd.Access)
	if err != nil {
		return nil, reject(kerr.InvalidRequest, "%v", err)
	}
	if cmd.Revoke != "" {
		records = d.im.revokeLogins()
		if in := d.im.intentions; in.Invitations != nil {
			for _, inv := range in.Invitations {
				in = in.changeInvitation(inv.ID, func(inv *report.Invitation) {
					inv.Revoked = true
				})
			}
			records = append(records, in)
		}
		if u := treeValue[*ScramUser](d.im.credentials, []byte(cmd.Revoke)); u != nil {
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

// safeFactor is the least number of replicas with which a partition takes safe writes after a loss.
const safeFactor = 3

func clusterSetting(key, value string) record {
	return configRecord{kmsg.ConfigResourceTypeBroker, "", key, &value}
}

// managed reports whether the controller moves replicas and votes by itself.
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

// respect returns the records that keep the balancer from undoing an operator's reassignments: it
// holds its leveling, and accepts a factor that was lowered.
func (d *decider) respect(changes []record) (records []record) {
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
