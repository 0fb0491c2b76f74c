package setup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"oncelog/config"
	"oncelog/internal/credentials"
	"oncelog/internal/member"
	"oncelog/internal/shared"
	"oncelog/logdir"
)

// removedFile is beside the metadata.
const removedFile = "removed.txt"

// A Member is what "invite" or "join" has chosen for a node, so that it needs no settings.
type Member = member.Member

// A Port is a listener without its host.
type Port = member.Port

// findMember reads the member file, unless n has a Member already.
func (n *Node) findMember(base *config.Broker) (err error) {
	n.home, err = filepath.Abs(base.MetadataHome())
	if err != nil || n.Member != nil || n.ignoresMember {
		return err
	}
	name := filepath.Join(n.home, member.File)
	m := new(Member)
	if info, err := n.fsys.Stat(name); err != nil || !info.Mode().IsRegular() {
		return nil // the server reports a directory that it cannot read
	}
	if err := n.readJSON(name, m); err != nil {
		return fmt.Errorf("%w: restore it, or replace this node with an empty one", err)
	}
	n.Member = m
	return nil
}

// ClusterID returns the id of the cluster whose data the node has, or "".
func (n *Node) ClusterID() string {
	p, err := logdir.ReadProperties(n.fsys, n.home)
	if err != nil {
		p, _ = logdir.ReadProperties(n.fsys, n.logDir)
	}
	if n.Member != nil {
		return cmp.Or(p.ClusterID, n.Member.ClusterID)
	}
	return p.ClusterID
}

// Clustered reports whether the node belongs to a cluster, or will at its first start.
func (n *Node) Clustered() bool { return n.clustered }

// errOwnSecurity is for a node whose certificates and logins only its operator can hand on.
var errOwnSecurity = errors.New(`this node is secured by Kafka's settings, which a token cannot ` +
	`carry: see cluster-settings.md, and run "oncelog cluster balance on"`)

// CheckInvite returns why the node cannot admit others, or nil.
func (n *Node) CheckInvite() error {
	switch record := n.record(); {
	case n.hasOwnSecurity():
		return errOwnSecurity
	case n.Policy == nil:
	case n.Policy.open(), record == nil && n.exists(closingFile), record != nil && record.Open:
		return errors.New(`the cluster still admits clients without a login: finish with ` +
			`"oncelog secure close" and "oncelog secure apply" first`)
	case n.Policy.Cert == "" && !n.exists(caKeyFile) && !n.exists(recordFile):
		return fmt.Errorf("a new node needs a certificate: put %s back", n.path(caKeyFile))
	}
	return nil
}

func (n *Node) hasOwnSecurity() bool {
	all := slices.Concat(n.open.Listeners(), n.open.ControllerListeners())
	return slices.ContainsFunc(all, isSecure) ||
		n.open.ControllerEndpoint().Protocol != plaintext ||
		n.Policy == nil && n.open.AuthorizerEnabled()
}

// Private reports whether only this machine can reach the node.
func (n *Node) Private() bool {
	l := member.Named(n.Config.Listeners(), n.Config.InterBrokerListener())
	return member.IsLoopback(l.Host)
}

// BecomeMember stores what makes a single node a cluster of one from its next start. host may be
// "". undo removes that again.
func (n *Node) BecomeMember(host string) (undo func(), err error) {
	m, err := member.First(n.Config, host)
	if err != nil {
		return nil, err
	}
	if n.Policy != nil {
		if err := n.draft(m.NodeID, n.exists(pendingFile)); err != nil {
			return nil, err
		}
	}
	name := filepath.Join(n.home, member.File)
	return func() {
		_ = n.fsys.Remove(name)
		_ = n.fsys.Remove(n.path(recordFile))
	}, n.writeJSON(name, m)
}

// MarkRemoved records that the node has been removed.
func (n *Node) MarkRemoved() error {
	const text = "This node has been removed from its cluster.\n"
	return n.write(filepath.Join(n.home, removedFile), []byte(text), public)
}

// Leave is like MarkRemoved, and also deletes the node's copies of the cluster's secrets.
func (n *Node) Leave() error {
	err := cmp.Or(n.MarkRemoved(), credentials.New(n.credentialOptions()).Erase(),
		shared.WriteSecrets(n.fsys, n.home, shared.Secrets{}))
	for _, name := range []string{
		nodeFile, keyFile, passwordFile, Admin + ".properties", Admin + ".conf", recallFile,
		recordFile,
	} {
		if e := n.fsys.Remove(n.path(name)); err == nil && !errors.Is(e, fs.ErrNotExist) {
			err = e
		}
	}
	return err
}

// ErrRemoved is the error for a node that has left its cluster.
var ErrRemoved = errors.New("has been removed from its cluster")

// CheckRemoved returns ErrRemoved if Leave has been called for the node.
func (n *Node) CheckRemoved() error {
	if _, err := n.fsys.Stat(filepath.Join(n.home, removedFile)); err != nil {
		return nil
	}
	return fmt.Errorf(`the node in %s %w: to use this machine again, move that directory away and `+
		`run "oncelog join"`, n.home, ErrRemoved)
}
