package cluster

import (
	"context"
	"encoding/json"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster/quorum"
)

// The super users of a secured cluster: that of its nodes, and that of its operator.
const (
	NodeUser  = "oncelog-node"
	AdminUser = "admin"
)

// maxSecurityBytes bounds the record, which each change replaces.
const maxSecurityBytes = 512 << 10

// Security is the policy of a cluster that "oncelog secure" has set up. It holds no secret in the
// clear. It is immutable, and zero for any other cluster.
type Security struct {
	Version int64 `json:"version"` // grows with each change
	// Branch is set by a drill, so that the original admits none of the nodes that join it.
	Branch string `json:"branch,omitempty"`

	// Open means that clients without a login are admitted. Anyone may then change the admin's
	// password, so Admin has the credentials that closing restores, as Access.Encode returns them.
	Open  bool   `json:"open,omitempty"`
	Admin []byte `json:"admin,omitempty"`
	// Shared means that one password still admits every node. When that ends, only AdminNode keeps
	// its file with the admin's password.
	Shared    bool  `json:"shared,omitempty"`
	AdminNode int32 `json:"adminNode,omitempty"`

	Nodes []NodeLogin `json:"nodes,omitempty"`
	// Generation is raised to make every node replace its key.
	Generation int64 `json:"generation,omitempty"`

	// Authorities are those that clients trust, with the older one first during a rotation. Issuer
	// is the index of the one that signs.
	Authorities []Secret `json:"authorities,omitempty"`
	Issuer      int      `json:"issuer,omitempty"`
	Recall      Secret   `json:"recall,omitzero"` // see package recall of the server
	// RecoveryKey and BucketKey are the recipients that can open the secrets in a backup.
	RecoveryKey []byte `json:"recoveryKey,omitempty"`
	BucketKey   []byte `json:"bucketKey,omitempty"`
	// StolenKeys are the values of BucketKey at revocations. Each node has that key's file.
	StolenKeys [][]byte `json:"stolenKeys,omitempty"`
}

// A NodeLogin has the keys of one node.
type NodeLogin struct {
	ID         int32     `json:"id"`
	Generation int64     `json:"generation,omitempty"` // of its newest key
	Keys       []NodeKey `json:"keys"`                 // two while the first is being replaced
}

// A NodeKey has the public parts of a node's key.
type NodeKey struct {
	Public    []byte          `json:"public"`
	Recipient []byte          `json:"recipient"` // of secrets
	Password  ScramCredential `json:"password"`  // of the commands on the node, for ScramSHA512
}

// A Secret is encrypted once for each recipient.
type Secret struct {
	// Certificate is that of an authority with its chain, as PEM.
	Certificate []byte            `json:"certificate,omitempty"`
	Copies      map[string][]byte `json:"copies,omitempty"` // by the id of the recipient
	// Holders are the nodes that have ever had a copy. Exposed means that one of them has left,
	// so its disk may still have the secret.
	Holders []int32 `json:"holders,omitempty"`
	Exposed bool    `json:"exposed,omitempty"`
	Stolen  bool    `json:"stolen,omitempty"` // it predates a revocation, and any node can get it
}

// Security returns the policy, whose version is 0 if the metadata has none.
func (im *Image) Security() *Security {
	if im.security == nil {
		return new(Security)
	}
	return im.security
}

func (s *Security) encode(w *writer) {
	data, _ := json.Marshal(s) // Every field can be encoded.
	w.plain(keySecurity, func() { w.Text(string(data)) })
}

// Clone returns a copy that can be changed, apart from its byte slices.
func (s *Security) Clone() *Security {
	next := *s
	next.Nodes = slices.Clone(s.Nodes)
	for i := range next.Nodes {
		next.Nodes[i].Keys = slices.Clone(next.Nodes[i].Keys)
	}
	next.Authorities = slices.Clone(s.Authorities)
	for _, secret := range next.Secrets() {
		secret.Copies = maps.Clone(secret.Copies)
		secret.Holders = slices.Clone(secret.Holders)
	}
	return &next
}

// Secrets returns the authorities, and then Recall.
func (s *Security) Secrets() (all []*Secret) {
	for i := range s.Authorities {
		all = append(all, &s.Authorities[i])
	}
	return append(all, &s.Recall)
}

// Node returns the keys of a node, or nil.
func (s *Security) Node(id int32) *NodeLogin {
	for i := range s.Nodes {
		if s.Nodes[i].ID == id {
			return &s.Nodes[i]
		}
	}
	return nil
}

// Pin makes key the only one of a node. s must be a clone.
func (s *Security) Pin(id int32, key NodeKey) {
	s.Nodes = slices.DeleteFunc(s.Nodes, func(n NodeLogin) bool { return n.ID == id })
	s.Nodes = append(s.Nodes, NodeLogin{ID: id, Generation: s.Generation, Keys: []NodeKey{key}})
}

// withdraw returns the record without the keys of nodes that leave, or none if they have no keys.
func (s *Security) withdraw(ids ...int32) []record {
	next := s.Clone()
	next.Nodes = slices.DeleteFunc(next.Nodes,
		func(n NodeLogin) bool { return slices.Contains(ids, n.ID) })
	if len(next.Nodes) == len(s.Nodes) {
		return nil
	}
	for _, secret := range next.Secrets() {
		secret.Exposed = secret.Exposed || slices.ContainsFunc(secret.Holders,
			func(id int32) bool { return slices.Contains(ids, id) })
		secret.Holders = except(secret.Holders, ids)
	}
	next.Version++
	return []record{next}
}

// withdraw returns the records that end the logins of nodes.
func (d *decider) withdraw(ids ...int32) []record {
	return d.im.Security().withdraw(ids...)
}

// withdrawForgotten ends the login of a node that the quorum has just forgotten.
func (c *Controller) withdrawForgotten(ctx context.Context, id int32) error {
	if c.Image().Security().Node(id) == nil {
		return nil
	}
	return c.proposeOrReject(ctx, func(d *decider) ([]record, error) {
		if _, stays := d.member(id); stays {
			return nil, nil
		}
		return d.withdraw(id), nil
	})
}

// A SecurityChange replaces the version Base of the policy. The first change has the Base 0.
type SecurityChange struct {
	Base int64    `json:"base"`
	Next Security `json:"next"`
	// Revoke has the nodes whose disks may be stolen. Their keys end, although they stay members.
	Revoke []int32 `json:"revoke,omitempty"`
}

// ChangeSecurity commits a change of the policy. It fails with InvalidUpdateVersion if the policy
// has changed meanwhile. The image keeps parts of change.
func (c *Controller) ChangeSecurity(ctx context.Context, change SecurityChange) error {
	return c.voting.manage(ctx,
		func(d *decider) ([]record, error) { return d.changeSecurity(change) })
}

func (d *decider) changeSecurity(c SecurityChange) (records []record, err error) {
	old := d.im.Security()
	next := &c.Next
	founds := old.Version == 0
	switch {
	case c.Base != old.Version:
		return nil, reject(kerr.InvalidUpdateVersion, "The security policy has changed meanwhile.")
	case !founds && (next.Open && !old.Open || next.Shared && !old.Shared):
		return nil, reject(kerr.InvalidRequest, "A secured cluster cannot be opened again.")
	}
	if err := d.checkSecurity(old, next); err != nil {
		return nil, err
	}
	records, err = d.requireSecurityLevel()
	if err != nil {
		return nil, err
	}
	var users Provision
	if founds {
		users.Access = next.Admin
	} else if old.Open && !next.Open {
		users = Provision{Access: old.Admin, Revoke: NodeUser}
	}
	provided, err := d.provide(users)
	if !next.Open {
		next.Admin = nil
	}
	if c.Revoke != nil {
		next = next.revoke(c.Revoke)
		provided = append(provided, d.revokeGrants()...)
	}
	next.Version = max(next.Version, old.Version) + 1
	return slices.Concat(records, provided, []record{next}), err
}

func (s *Security) revoke(ids []int32) *Security {
	next := s.Clone()
	for _, secret := range next.Secrets() {
		secret.Stolen = true
	}
	if next.BucketKey != nil {
		next.StolenKeys = append(slices.Clip(next.StolenKeys), next.BucketKey)
		next.BucketKey = nil
	}
	next.RecoveryKey = nil // The thief may have set it, and would get the next authority's key too.
	if withdrawn := next.withdraw(ids...); withdrawn != nil {
		next = withdrawn[0].(*Security)
	}
	next.Version = s.Version
	next.Shared = false
	return next
}

// revokeGrants ends what the login of a node can hand out, and what would outlast a password.
func (d *decider) revokeGrants() []record {
	records := d.im.revokeInvitations()
	for t := range d.im.DelegationTokens() {
		if t.Requester == "User:"+NodeUser || t.Owner == "User:"+NodeUser {
			records = append(records, removeTokenRecord{t.ID})
		}
	}
	return records
}

func (d *decider) checkSecurity(old, next *Security) error {
	data, _ := json.Marshal(next) // Every field can be encoded.
	if _, err := DecodeAccess(next.Admin); err != nil || len(data) > maxSecurityBytes ||
		len(next.Authorities) > 2 || uint(next.Issuer) >= uint(max(len(next.Authorities), 1)) {
		return reject(kerr.InvalidRequest, "The security policy is malformed.")
	}
	for _, n := range next.Nodes {
		if len(n.Keys) == 0 || len(n.Keys) > 2 {
			return reject(kerr.InvalidRequest, "Node %d must have one key or two.", n.ID)
		}
		// A node that is being removed may still be connected.
		if _, isMember := d.member(n.ID); !isMember && old.Version > 0 && old.Node(n.ID) == nil {
			return reject(kerr.InvalidRequest, "Node %d is no member of the cluster.", n.ID)
		}
	}
	return nil
}

// requireSecurityLevel is like requireLevel, for the policy and for an overlap of passwords.
func (d *decider) requireSecurityLevel() ([]record, error) {
	if d.im.level >= quorum.SecurityLevel || !d.clustered {
		return nil, nil
	}
	return raiseLevel(quorum.SecurityLevel, d.below(quorum.SecurityLevel))
}

// pin returns the records that give a joining node its key, in the place of any earlier one.
func (d *decider) pin(id int32, key *NodeKey) ([]record, error) {
	next := d.im.Security()
	switch {
	case next.Version == 0:
		return nil, nil
	case key == nil:
		return nil, reject(kerr.InvalidRequest, "each node of this cluster has a key of its own, "+
			"which earlier releases lack: upgrade this machine")
	}
	if withdrawn := d.withdraw(id); withdrawn != nil {
		next = withdrawn[0].(*Security)
	}
	next = next.Clone()
	next.Pin(id, *key)
	next.Version++
	return []record{next}, nil
}

// WithSecurity returns the image with another policy, for a backup. A nil policy stands for none.
func (im *Image) WithSecurity(s *Security) *Image {
	next := *im
	next.security = s
	return &next
}
