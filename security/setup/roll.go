package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/internal/enroll"
	"oncelog/protocol/report"
)

// rollTimeout limits the wait for one node to restart, and for the cluster to be whole again.
const rollTimeout = 10 * time.Minute

// A roll is one run of "secure apply" on a cluster.
type roll struct {
	node     *Node
	ctx      context.Context
	nodes    []report.ManagedNode
	progress func(format string, args ...any)
}

// Roll puts the node's policy in force on its whole cluster. It restarts only the nodes that need
// it, and only while all are up and in sync. An interrupted Roll can be repeated. progress gets a
// line for each step and wait.
func (n *Node) Roll(ctx context.Context, progress func(format string, args ...any)) error {
	nodes, err := n.nodes(ctx)
	if err != nil {
		return err
	}
	r := &roll{n, ctx, nodes, progress}
	first := n.Policy.Stage != ""
	if first {
		err = r.addLogins()
	}
	if err == nil {
		err = r.found()
	}
	if err == nil && first {
		err = n.Retire(ctx)
	}
	if err == nil {
		err = r.finish()
	}
	return err
}

// addLogins takes an open cluster up to KeepOpen. Each node gets a certificate and the shared
// password, but no other secret.
func (r *roll) addLogins() error {
	if err := checkUp(r.nodes, "would be locked out"); err != nil {
		return err
	}
	states, err := r.askAll(secureRequest{})
	if err != nil {
		return err
	}
	for i, s := range states {
		if s.isOld() {
			return fmt.Errorf("node %d runs an earlier release: upgrade it", r.nodes[i].ID)
		}
	}
	for i, s := range states {
		if s.HasPolicy {
			continue
		}
		g, err := r.node.grantTo(r.ctx, s.Hosts)
		if err == nil {
			_, err = r.node.sendSecure(r.ctx, r.nodes[i], secureRequest{Grant: &g})
		}
		if err != nil {
			return err
		}
	}
	if err := r.restartAll(secureRequest{Stage: stageAccepting}, "accepts logins"); err != nil {
		return err
	}
	return r.restartAll(secureRequest{}, "logs in to the others")
}

// askAll returns the state of each node. That of a node which is down is zero.
func (r *roll) askAll(p secureRequest) ([]nodeState, error) {
	states := make([]nodeState, len(r.nodes))
	for i, m := range r.nodes {
		if !m.Up {
			continue
		}
		var err error
		states[i], err = r.node.sendSecure(r.ctx, m, p)
		if err != nil {
			return nil, err
		}
	}
	return states, nil
}

// found moves the policy into the metadata, unless it is there or a node runs an earlier release.
func (r *roll) found() error {
	n := r.node
	founded := false
	record, err := n.change(r.ctx, func(old *cluster.Security) (*cluster.Security, error) {
		if old != nil {
			return nil, nil
		}
		if err := checkUp(r.nodes, "needs a key of its own"); err != nil {
			return nil, err
		}
		states, err := r.askAll(secureRequest{})
		if err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(states, func(s nodeState) bool { return s.isOld() }); i >= 0 {
			r.progress("The nodes get keys of their own once node %d is upgraded, and you run "+
				"this again.", r.nodes[i].ID)
			return nil, nil
		}
		founded = true
		return n.firstRecord(slices.ContainsFunc(states, func(s nodeState) bool { return s.Open }))
	})
	if err != nil || !founded {
		return err
	}
	err = n.awaitNodes(r.ctx, r.nodes, record.Version, hasKey)
	if err == nil {
		r.progress("Each node has a key of its own.")
	}
	return err
}

func hasKey(p *report.SecurityPolicy) bool { return p.KeyIsCurrent }

func (n *Node) firstRecord(open bool) (*cluster.Security, error) {
	store, err := n.Credentials()
	if err != nil {
		return nil, err
	}
	record, err := store.FromFiles()
	if err != nil {
		return nil, err
	}
	record.Shared = true
	record.Open = open
	if open {
		record.Admin, err = n.encodedAdmin()
	}
	if open && err == nil && record.Admin == nil {
		err = fmt.Errorf("anyone may have changed the admin's password: run this on the node "+
			"that has %s", n.path(passwordFile))
	}
	return record, err
}

// finish closes the cluster unless it is kept open, and restarts the nodes that need it.
func (r *roll) finish() error {
	n := r.node
	closes := !n.Policy.KeepOpen
	_, err := n.change(r.ctx, func(old *cluster.Security) (*cluster.Security, error) {
		if old == nil || !old.Open || !closes {
			return nil, nil
		}
		next := old.Clone()
		next.Open = false
		return next, nil
	})
	if err != nil {
		return err
	}
	result := "has applied its settings"
	if n.WasOpen() && closes {
		result = "refuses clients without a login"
	}
	if err := r.restartAll(secureRequest{Close: closes}, result); err != nil {
		return err
	}
	_, err = r.askAll(secureRequest{Closed: closes})
	return err
}

// restartAll makes each node that is up run with p. It refuses if one needs a restart for that
// while another is down.
func (r *roll) restartAll(p secureRequest, result string) error {
	p.Ask = true
	states, err := r.askAll(p)
	if err != nil {
		return err
	}
	for i, m := range r.nodes {
		if s := states[i]; !m.Up || !s.Pending && s.Ready && !s.isOld() {
			continue
		}
		err := checkUp(r.nodes, fmt.Sprintf("node %d needs a restart", m.ID))
		restarted := false
		if err == nil {
			restarted, err = r.restart(m, p)
		}
		if err != nil {
			return fmt.Errorf(`%w; "oncelog secure apply" continues from here`, err)
		}
		if restarted {
			r.progress("Node %d %s.", m.ID, result)
		}
	}
	return nil
}

// restart waits until the cluster is whole, and then until one node runs with p.
func (r *roll) restart(to report.ManagedNode, p secureRequest) (restarted bool, err error) {
	ctx, cancel := context.WithTimeout(r.ctx, rollTimeout)
	defer cancel()
	p.Apply = true
	whole := false
	told := time.Now()
	for tick := time.Tick(pollInterval); ctx.Err() == nil; <-tick {
		if !whole {
			err = r.node.checkWhole(ctx)
			whole = err == nil
		}
		if whole {
			var s nodeState
			s, err = r.node.sendSecure(ctx, to, p)
			if s.Ready || errors.As(err, new(enroll.Refusal)) {
				return restarted, err
			}
			restarted = true
			err = cmp.Or(err, fmt.Errorf("node %d is restarting", to.ID))
		}
		if time.Since(told) > 10*time.Second {
			told = time.Now()
			r.progress("Waiting: %v.", err)
		}
	}
	return restarted, cmp.Or(err, ctx.Err())
}

func (n *Node) checkWhole(ctx context.Context) error {
	nodes, err := n.nodes(ctx)
	for _, m := range nodes {
		if !m.Up {
			return fmt.Errorf("node %d is down", m.ID)
		}
		if m.Lagging > 0 {
			return fmt.Errorf("%d replicas of node %d are not in sync", m.Lagging, m.ID)
		}
	}
	return err
}
