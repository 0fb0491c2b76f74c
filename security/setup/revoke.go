package setup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"oncelog/cluster"
	"oncelog/protocol/report"
)

// ErrRunning means that a node whose key is to be revoked is up.
var ErrRunning = errors.New("is running, and would be cut off")

// A Revocation names a node whose disk may be stolen.
type Revocation struct {
	Node  int32
	Force bool // even if the node is up
}

// Revoke ends the key of a node, the shared password and all invitations. The node stays a member
// with its replicas.
func (n *Node) Revoke(ctx context.Context, r Revocation) error {
	nodes, err := n.runningNodes(ctx)
	if err != nil {
		return err
	}
	var others []report.ManagedNode
	record, err := n.change(ctx, func(old *cluster.Security) (*cluster.Security, error) {
		if old == nil {
			return nil, errNoKeys
		}
		nodes, err = n.nodes(ctx) // Another revocation may have come first.
		if err == nil {
			others, err = r.check(old, nodes, n.Config.NodeID())
		}
		next := old.Clone()
		if err == nil && old.Shared {
			next.AdminNode = n.Config.NodeID()
			err = n.awaitOwnKeys(ctx, others, old.Version)
		}
		return next, err
	}, r.Node)
	if err != nil {
		return err
	}
	return n.awaitNodes(ctx, others, record.Version, nil)
}

// check returns the nodes that keep their keys.
func (r Revocation) check(
	policy *cluster.Security, nodes []report.ManagedNode, self int32,
) (others []report.ManagedNode, _ error) {
	voters := 0
	left := 0
	for _, m := range nodes {
		keeps := m.ID != r.Node && (policy.Shared || policy.Node(m.ID) != nil)
		if keeps {
			others = append(others, m)
		}
		if m.Voter {
			voters++
		}
		if m.Voter && m.Up && keeps {
			left++
		}
	}
	i := slices.IndexFunc(nodes, func(m report.ManagedNode) bool { return m.ID == r.Node })
	switch {
	case r.Node == self:
		return nil, fmt.Errorf("this is node %d: run this on another node", self)
	case i < 0 && policy.Node(r.Node) == nil && !policy.Shared && !r.Force:
		return nil, fmt.Errorf("the cluster has no node %d, so no key of it is valid: if it has "+
			"left and its disk is stolen, pass --force to revoke the rest", r.Node)
	case left <= voters/2:
		return nil, fmt.Errorf(`without node %d, no majority of the voters would run: start or `+
			`add others. If it runs on your own machine, "oncelog secure rotate nodes" ends each `+
			`copy of its key`, r.Node)
	case i >= 0 && nodes[i].Up && !r.Force:
		return nil, fmt.Errorf("node %d %w", r.Node, ErrRunning)
	}
	return others, nil
}
