package setup

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"

	"oncelog/cluster"
	"oncelog/internal/credentials"
	"oncelog/internal/objstore"
	"oncelog/protocol/report"
)

// On a cluster, each rotation is a change of the policy in the metadata, which the nodes follow. A
// node that is down does so when it returns. On a single node, a rotation changes its files.

var (
	errSingle = errors.New("this is a single node, which logs in to no other")
	errNoKeys = errors.New(`the nodes have no keys of their own yet: upgrade them all, and run ` +
		`"oncelog secure apply"`)
	errShared = errors.New(`one password still admits every node, and a thief may have it: ` +
		`run "oncelog secure retire" first`)
)

// runningNodes returns the nodes of the cluster, which only a running one knows.
func (n *Node) runningNodes(ctx context.Context) ([]report.ManagedNode, error) {
	switch {
	case !n.clustered:
		return nil, errSingle
	case !n.Running():
		return nil, errors.New("this node is not running, and only a running one of a cluster " +
			"can do that")
	}
	return n.nodes(ctx)
}

func checkOwnKeys(record *cluster.Security) error {
	switch {
	case record == nil:
		return errNoKeys
	case record.Shared:
		return errShared
	}
	return nil
}

// Retire ends the password that all nodes share. Every node must have stored the keys of the
// others first, because it could not verify them later.
func (n *Node) Retire(ctx context.Context) error {
	nodes, err := n.runningNodes(ctx)
	if err != nil {
		return err
	}
	record, err := n.change(ctx, func(old *cluster.Security) (*cluster.Security, error) {
		if old == nil {
			return nil, errNoKeys
		}
		if !old.Shared {
			return nil, nil
		}
		// A node that has joined since the first list would be missing from it.
		nodes, err = n.nodes(ctx)
		if err == nil {
			err = n.awaitOwnKeys(ctx, nodes, old.Version)
		}
		next := old.Clone()
		next.Shared = false
		next.AdminNode = n.Config.NodeID()
		return next, err
	})
	if err != nil {
		return err
	}
	return n.awaitNodes(ctx, nodes, record.Version, nil)
}

func (n *Node) awaitOwnKeys(ctx context.Context, nodes []report.ManagedNode, version int64) error {
	if err := checkUp(nodes, "could be locked out"); err != nil {
		return err
	}
	return n.awaitNodes(ctx, nodes, version, hasKey)
}

// RotateNodes makes each node replace its key. It returns the nodes that are down, whose keys stay
// valid until they return.
func (n *Node) RotateNodes(ctx context.Context) (down []int32, err error) {
	nodes, err := n.runningNodes(ctx)
	if err != nil {
		return nil, err
	}
	generation := int64(0)
	record, err := n.change(ctx, func(old *cluster.Security) (*cluster.Security, error) {
		if err := checkOwnKeys(old); err != nil {
			return nil, err
		}
		next := old.Clone()
		next.Generation++
		generation = next.Generation
		return next, nil
	})
	if generation > 0 && endsConnection(err) {
		record, err = n.awaitGeneration(ctx, generation, err)
	}
	if err != nil {
		return nil, err
	}
	nodes = slices.DeleteFunc(nodes,
		func(m report.ManagedNode) bool { return record.Node(m.ID) == nil })
	return downAmong(nodes), n.awaitNodes(ctx, nodes, record.Version, hasKey)
}

func endsConnection(err error) bool {
	_, failed := errors.AsType[*net.OpError](err)
	return failed || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// awaitGeneration returns the policy once it has a generation, or else cause. This node may replace
// its key before it answers the change, which ends the connections of the old key.
func (n *Node) awaitGeneration(
	ctx context.Context, generation int64, cause error,
) (record *cluster.Security, err error) {
	err = poll(ctx, changeTimeout, func(ctx context.Context) error {
		s, err := n.sendSecure(ctx, n.self(), secureRequest{})
		record = s.Record
		if err != nil || record == nil || record.Generation < generation {
			return cause
		}
		return nil
	})
	return record, err
}

func downAmong(nodes []report.ManagedNode) (ids []int32) {
	for _, m := range nodes {
		if !m.Up {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// RotateAuthority takes a step in the rotation of the generated authority. It returns the nodes
// that are down.
func (n *Node) RotateAuthority(ctx context.Context, step credentials.Step) (down []int32, _ error) {
	if !n.clustered {
		err := n.changeFiles(
			func(old *cluster.Security, secrets credentials.Plaintexts) (*cluster.Security, error) {
				return credentials.Rotate(old, step, secrets, nil)
			})
		if err != nil {
			return nil, err
		}
		return nil, n.awaitPresented(ctx)
	}
	nodes, err := n.runningNodes(ctx)
	if err != nil {
		return nil, err
	}
	var members []credentials.Member
	for _, m := range nodes {
		members = append(members, credentials.Member{ID: m.ID, Voter: m.Voter})
	}
	record, err := n.change(ctx, func(old *cluster.Security) (*cluster.Security, error) {
		err := checkOwnKeys(old)
		if err == nil &&
			(step == credentials.Finish || step == credentials.Undo && old.Issuer == 0) {
			// No node may still present a certificate of the authority that goes.
			err = n.awaitNodes(ctx, nodes, old.Version, nil)
		}
		if err != nil {
			return nil, err
		}
		return credentials.Rotate(old, step, credentials.Plaintexts{}, members)
	})
	if err != nil {
		return nil, err
	}
	for i := range nodes { // A node that waits for a valid certificate does not count as up.
		nodes[i].Up = nodes[i].Up || nodes[i].ID == n.Config.NodeID()
	}
	return downAmong(nodes), n.awaitNodes(ctx, nodes, record.Version, nil)
}

// changeFiles changes the policy of a single node, which may be running.
func (n *Node) changeFiles(
	decide func(*cluster.Security, credentials.Plaintexts) (*cluster.Security, error),
) error {
	lock, err := n.lock()
	if err != nil {
		return err
	}
	defer lock.Close()
	store, err := n.Credentials()
	if err != nil {
		return err
	}
	old, err := store.FromFiles()
	if err != nil {
		return err
	}
	secrets, err := store.Secrets(old)
	if err != nil {
		return err
	}
	next, err := decide(old, secrets)
	if err == nil && next.Issuer != old.Issuer && !secrets.HasIssuer(next) {
		err = fmt.Errorf("the other authority's key is not in %s", n.Dir)
	}
	if err == nil {
		err = store.WriteFiles(next, secrets)
	}
	if err == nil {
		err = n.EnsureCertificate()
	}
	if err != nil {
		return err
	}
	return n.writeClientFiles()
}

// awaitPresented waits until a running single node presents the certificate in its file.
func (n *Node) awaitPresented(ctx context.Context) error {
	r := n.run()
	if !n.inForce(r) {
		return nil
	}
	return poll(ctx, changeTimeout, func(ctx context.Context) error {
		id, err := n.identity()
		if err != nil {
			return err
		}
		// The certificate is compared, and nothing is sent.
		dialer := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}}
		ctx, cancel := context.WithTimeout(ctx, changeTimeout)
		defer cancel()
		conn, err := dialer.DialContext(ctx, "tcp", r.Local)
		if err != nil {
			return err
		}
		defer conn.Close()
		if !conn.(*tls.Conn).ConnectionState().PeerCertificates[0].Equal(id.Certificate.Leaf) {
			return errors.New("the broker still presents its earlier certificate: see its log")
		}
		return nil
	})
}

// SetRecoveryKey makes the bucket keep the authority's key for a recipient. Unless attempted is
// true, the policy is certain to be unchanged.
func (n *Node) SetRecoveryKey(ctx context.Context, recipient []byte) (attempted bool, err error) {
	set := func(old *cluster.Security) (*cluster.Security, error) {
		switch {
		case old == nil:
			return nil, errNoKeys
		case len(old.Authorities) == 0:
			return nil, errors.New("the certificates are your own: keep copies of their files")
		}
		next := old.Clone()
		next.RecoveryKey = recipient
		attempted = true
		return next, nil
	}
	if !n.clustered {
		err = n.changeFiles(
			func(old *cluster.Security, secrets credentials.Plaintexts) (*cluster.Security, error) {
				if len(old.Authorities) > 0 && !secrets.HasIssuer(old) {
					return nil, fmt.Errorf("put %s back first", n.path(caKeyFile))
				}
				return set(old)
			})
		return attempted, err
	}
	nodes, err := n.runningNodes(ctx)
	if err != nil {
		return false, err
	}
	record, err := n.change(ctx, set)
	if err != nil {
		return attempted, err
	}
	return true, n.awaitNodes(ctx, nodes, record.Version,
		func(p *report.SecurityPolicy) bool { return p.Recoverable })
}

// RenewAll replaces the generated certificate of each node of a running cluster that is up. It
// returns the other nodes.
func (n *Node) RenewAll(ctx context.Context) (left []int32, err error) {
	nodes, err := n.runningNodes(ctx)
	for _, m := range nodes {
		if !m.Up && m.ID != n.Config.NodeID() {
			left = append(left, m.ID)
			continue
		}
		s, renewErr := n.sendSecure(ctx, m, secureRequest{Renew: true})
		err = errors.Join(err, renewErr)
		if renewErr == nil && s.isOld() {
			left = append(left, m.ID)
		}
	}
	return left, err
}

// RecoverAuthority gives a stopped member the keys of the authorities that some key files open. It
// reports whether the node can then sign certificates, or needs none.
func (n *Node) RecoverAuthority(keys ...*objstore.Keyring) (signs bool, _ error) {
	store, err := n.Credentials()
	if err != nil {
		return false, err
	}
	record := store.Record()
	if record == nil || len(record.Authorities) == 0 {
		return true, nil
	}
	secrets, err := store.Secrets(record)
	if err != nil {
		return false, err
	}
	for _, file := range keys {
		secrets.Recover(record, file)
	}
	return secrets.HasIssuer(record), store.WriteFiles(record, secrets)
}
