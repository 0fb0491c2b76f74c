package setup

import (
	"bytes"
	"sync"

	"oncelog/cluster"
	"oncelog/internal/credentials"
)

// A live is what the copies of a Node share in the broker's own process.
type live struct {
	store *credentials.Store

	mu       sync.Mutex // guards the fields below, Node.started and the admin's files
	admin    *cluster.ScramUser
	password string
	outdated bool // password is not that of admin
}

func (n *Node) credentialOptions() credentials.Options {
	o := credentials.Options{
		FS: n.fsys, Dir: n.Dir, Home: n.home, NodeID: n.Config.NodeID(), Clustered: n.clustered,
	}
	o.Open = n.Policy != nil && n.Policy.open()
	if n.Policy != nil && n.Policy.Cert == "" {
		o.Hosts = n.hosts
	}
	return o
}

// Credentials returns the keys and certificates of a secured node. After Prepare, each call returns
// the same.
func (n *Node) Credentials() (*credentials.Store, error) {
	if n.live != nil {
		return n.live.store, nil
	}
	return credentials.Open(n.credentialOptions())
}

// record returns the policy of the node's cluster, or nil if the node has none or cannot read it.
func (n *Node) record() *cluster.Security {
	if n.live != nil {
		return n.live.store.Record()
	}
	record, _ := credentials.ReadRecord(n.fsys, n.Dir) // A start reports the error.
	return record
}

// HasMissedClosing reports whether the node has started as open, although its cluster is closed.
func (n *Node) HasMissedClosing() bool {
	record := n.record()
	return record != nil && !record.Open && n.Policy.KeepOpen
}

// commandLogin returns empty strings unless the node has a key that is valid.
func (n *Node) commandLogin() (user, password string) {
	store, err := n.Credentials()
	if err != nil {
		return "", ""
	}
	return store.CommandLogin()
}

// prefersCommandLogin reports whether the running node has found the admin's password outdated.
func (n *Node) prefersCommandLogin(user string) bool {
	settings, _ := n.read(Admin + ".conf") // Without it, both logins are tried.
	return bytes.Contains(settings, []byte("sasl.username="+user))
}

// Settled brings the admin's files in line with the metadata and the node's key. It may be called
// concurrently with Started, after Prepare.
func (n *Node) Settled(im *cluster.Image) error {
	l := n.live
	l.mu.Lock()
	defer l.mu.Unlock()
	// The command that has changed the password may be slower, or may have been interrupted.
	pending, err := n.password(pendingFile)
	if admin := im.ScramUser(Admin); err == nil && admin != nil && admin.HasPassword(pending) {
		if err := n.adoptPassword(); err != nil {
			return err
		}
	}
	password, _ := n.password(passwordFile) // writeClientFiles reports the error.
	if admin := im.ScramUser(Admin); admin != l.admin || password != l.password {
		l.admin = admin
		l.password = password
		l.outdated = admin == nil || !admin.HasPassword(password)
	}
	if n.started == nil {
		return nil
	}
	return n.writeClientFiles()
}

// encodedAdmin returns the admin with the node's newest password, as cluster.Security has it, or
// nil if the node has none.
func (n *Node) encodedAdmin() ([]byte, error) {
	file := passwordFile
	if n.exists(pendingFile) {
		file = pendingFile
	}
	if !n.exists(file) {
		return nil, nil
	}
	password, err := n.password(file)
	if err != nil {
		return nil, err
	}
	admin, err := cluster.NewScramUser(Admin, password)
	if err != nil {
		return nil, err
	}
	return cluster.Access{Users: []*cluster.ScramUser{admin}}.Encode(), nil
}

// Seed returns the policy of a new cluster whose nodes have copies of one policy directory, or nil
// if this node has started before. Prepare must have been called.
func (n *Node) Seed() (*cluster.Security, error) {
	var r run
	if !n.clustered || n.record() != nil || n.readJSON(runningFile, &r) != nil ||
		!r.Started.IsZero() {
		return nil, nil
	}
	seed, err := n.live.store.FromFiles()
	if err != nil {
		return nil, err
	}
	seed.Shared = true
	seed.Open = n.Policy.KeepOpen
	seed.Admin, err = n.encodedAdmin()
	if seed.Admin == nil {
		return nil, err
	}
	return seed, nil
}

// draft makes this node the first of a cluster without a shared password. The record sets the
// admin's password if withAdmin is true.
func (n *Node) draft(nodeID int32, withAdmin bool) (err error) {
	o := n.credentialOptions()
	o.NodeID = nodeID
	store, err := credentials.Open(o)
	var admin []byte
	if err == nil && withAdmin {
		admin, err = n.encodedAdmin()
	}
	if err != nil {
		return err
	}
	return store.Draft(admin)
}
