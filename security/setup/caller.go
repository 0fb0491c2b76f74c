package setup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"oncelog/cluster"
	"oncelog/internal/enroll"
	"oncelog/internal/member"
	"oncelog/internal/nodekey"
	"oncelog/internal/sleep"
	"oncelog/protocol/report"
)

// The commands reach the nodes of their cluster as their own node does, so they need neither the
// admin's password nor a valid certificate.

// pollInterval separates the questions of a command that waits for a node.
const pollInterval = 50 * time.Millisecond

// openChannel returns a channel to a node.
func (n *Node) openChannel(ctx context.Context, address string) (*enroll.Client, error) {
	store, err := n.Credentials()
	if err != nil {
		return nil, explainOwner(err)
	}
	if store.UsesKey() {
		socket, err := dialTCP(ctx, address)
		if err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(ctx, changeTimeout)
		defer cancel()
		conn, err := store.Connect(ctx, socket)
		if err == nil {
			return enroll.NewClient(conn)
		}
		socket.Close()
		if !store.HasShared() || err != nodekey.ErrRefused && err != nodekey.ErrStranger {
			return nil, err
		}
	}
	password, err := n.password(nodeFile)
	if err != nil {
		return nil, err
	}
	client, err := Dial(ctx, address, enroll.NewKey(password))
	if errors.Is(err, enroll.ErrUnknown) && n.Policy.Stage != "" {
		client, err = Dial(ctx, address, enroll.NewKey("open "+n.ClusterID()))
	}
	if errors.Is(err, enroll.ErrUnknown) && n.Policy.Stage != "" {
		return nil, enroll.Refusal(`it has a policy of its own: if that is not in force yet, ` +
			`remove its directory "secure"`)
	}
	if errors.Is(err, enroll.ErrUnknown) {
		return nil, enroll.Refusal(`it lacks the cluster's login: remove it with "oncelog node ` +
			`remove", and let it join with a token once the cluster is closed`)
	}
	return client, err
}

// call sends one request to a node of the cluster, and decodes the payload of its response.
func (n *Node) call(ctx context.Context, address string, req enroll.Request, result any) error {
	client, err := n.openChannel(ctx, address)
	if err != nil {
		return err
	}
	defer client.Close()
	_, err = ask(ctx, client, req, result)
	return err
}

func (n *Node) sendSecure(
	ctx context.Context, to report.ManagedNode, p secureRequest,
) (s nodeState, err error) {
	payload, _ := json.Marshal(p)
	req := enroll.Request{Op: enroll.OpSecure, Payload: payload}
	err = n.call(ctx, to.Address, req, &s)
	if err != nil {
		err = fmt.Errorf("node %d at %s: %w", to.ID, to.Address, err)
	}
	return s, err
}

// self returns the running node, at an address of this machine.
func (n *Node) self() report.ManagedNode {
	l := cmp.Or(member.Named(n.Config.ControllerListeners(), n.Config.ControllerEndpoint().Name),
		n.Config.FirstListener())
	if member.IsWildcard(l.Host) {
		l.Host = "127.0.0.1"
	}
	return report.ManagedNode{
		ID: n.Config.NodeID(), Address: net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port))),
	}
}

// nodes returns the nodes of the running node's cluster, with this one last.
func (n *Node) nodes(ctx context.Context) (all []report.ManagedNode, err error) {
	self := n.self()
	if err := n.call(ctx, self.Address, enroll.Request{Op: enroll.OpNodes}, &all); err != nil {
		return nil, fmt.Errorf("this node at %s: %w", self.Address, err)
	}
	own := slices.IndexFunc(all, func(m report.ManagedNode) bool { return m.ID == self.ID })
	if own >= 0 {
		all = append(slices.Delete(slices.Clone(all), own, own+1), all[own])
	}
	return all, nil
}

// checkUp returns an error unless all nodes are up. because completes its sentence.
func checkUp(nodes []report.ManagedNode, because string) error {
	for _, m := range nodes {
		if !m.Up {
			return fmt.Errorf("node %d is down, and %s: start or remove it", m.ID, because)
		}
	}
	return nil
}

// change commits the policy that decide returns for the cluster's current one, which is nil if
// there is none. decide returns nil if nothing is to change. change returns the resulting policy.
// For revoke, see cluster.SecurityChange.
func (n *Node) change(
	ctx context.Context, decide func(*cluster.Security) (*cluster.Security, error), revoke ...int32,
) (*cluster.Security, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*changeTimeout)
	defer cancel()
	for {
		s, err := n.sendSecure(ctx, n.self(), secureRequest{})
		var next *cluster.Security
		if err == nil {
			next, err = decide(s.Record)
		}
		if next == nil || err != nil {
			return s.Record, err
		}
		change := &cluster.SecurityChange{Next: *next, Revoke: revoke}
		if s.Record != nil {
			change.Base = s.Record.Version
		}
		s, err = n.sendSecure(ctx, n.self(), secureRequest{Change: change})
		if !s.Outdated || err != nil {
			next.Version = change.Base + 1
			return next, err
		}
		if !sleep.For(ctx, pollInterval) {
			return nil, errors.New("the security policy keeps changing: try again")
		}
	}
}

// awaitNodes waits until each node that is up has applied a version of the policy, and is done.
// done may be nil.
func (n *Node) awaitNodes(
	ctx context.Context, nodes []report.ManagedNode, version int64,
	done func(*report.SecurityPolicy) bool,
) error {
	for _, m := range nodes {
		if !m.Up {
			continue
		}
		err := poll(ctx, changeTimeout, func(ctx context.Context) error {
			s, err := n.sendSecure(ctx, m, secureRequest{Step: true})
			switch c := s.Credentials; {
			case err != nil:
				return err
			case c != nil && c.Problem != "":
				return fmt.Errorf("node %d: %s", m.ID, c.Problem)
			case c == nil || c.Version < version || done != nil && !done(c):
				return fmt.Errorf("node %d has not followed the change yet", m.ID)
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf(`%w; it keeps trying, and "oncelog secure status" shows the result`,
				err)
		}
	}
	return nil
}

// poll repeats an attempt until it succeeds, and otherwise returns its last error.
func poll(ctx context.Context, timeout time.Duration, attempt func(context.Context) error) error {
	for end := time.Now().Add(timeout); ; {
		err := attempt(ctx)
		if err == nil || time.Now().After(end) || !sleep.For(ctx, pollInterval) {
			return err
		}
	}
}

// sharePassword gives the admin's new password to those who need it: the policy of a cluster that
// is still open, and the nodes that have the old one in their files until "secure retire".
func (n *Node) sharePassword(ctx context.Context, password string) error {
	record, err := n.change(ctx, func(old *cluster.Security) (next *cluster.Security, err error) {
		if old == nil || !old.Open {
			return nil, nil
		}
		next = old.Clone()
		next.Admin, err = n.encodedAdmin()
		return next, err
	})
	if err == nil && record != nil && !record.Shared {
		return nil
	}
	nodes, listErr := n.nodes(ctx)
	err = cmp.Or(err, listErr)
	for _, m := range nodes {
		s, pushErr := n.sendSecure(ctx, m, secureRequest{})
		if pushErr == nil && (s.HasPassword || s.isOld()) {
			_, pushErr = n.sendSecure(ctx, m, secureRequest{Password: password})
		}
		err = cmp.Or(err, pushErr)
	}
	if err != nil {
		return fmt.Errorf("%w: %v", ErrNotShared, err)
	}
	return nil
}

// ErrNotShared means that a new admin password is in force, but not in the files of every node.
var ErrNotShared = errors.New(`some nodes still have the old password in their files; ` +
	`run this again when all are up`)
