package credentials

import (
	"maps"
	"slices"

	"oncelog/cluster"
	"oncelog/internal/nodekey"
)

// minHolders is the number of nodes that have the secrets even before they are voters.
const minHolders = 3

// A Member is a node of the quorum.
type Member struct {
	ID             int32
	Voter, CanVote bool
}

// holdersAmong returns the nodes that need the secrets, because they may become the controller.
func holdersAmong(members []Member, policy *cluster.Security) (ids []int32) {
	for _, voters := range []bool{true, false} {
		for _, m := range members {
			if m.Voter == voters && policy.Node(m.ID) != nil &&
				(m.Voter || m.CanVote && len(ids) < minHolders) {
				ids = append(ids, m.ID)
			}
		}
	}
	return ids
}

// A view is what one node's change of the record depends on. Its methods have no side effects.
type view struct {
	node      int32
	key, next *nodekey.Key // next is nil unless needsNextKey has been true
	secrets   Plaintexts
	members   []Member
	// Only the controller removes copies and names the bucket's key, because nodes may disagree.
	controller bool
	bucketKey  []byte
}

// needsNextKey reports whether the node must begin to replace its key.
func (v *view) needsNextKey(record *cluster.Security) bool {
	own := record.Node(v.node)
	if own == nil || indexOf(own.Keys, v.key) != 0 {
		return false
	}
	// The second key may be one that a failed attempt has committed after all.
	return own.Generation < record.Generation || len(own.Keys) == 2 && indexOf(own.Keys, v.next) < 0
}

// plan returns the record with the changes that are due to this node.
func (v *view) plan(record *cluster.Security) *cluster.Security {
	next := record.Clone()
	switch own := next.Node(v.node); {
	case own == nil || indexOf(own.Keys, v.key) < 0:
		if record.Shared {
			next.Pin(v.node, PublicParts(v.key))
		}
	case indexOf(own.Keys, v.key) == 1:
		own.Keys = own.Keys[1:]
	case v.needsNextKey(record) && v.next != nil:
		own.Keys = append(own.Keys[:1], PublicParts(v.next))
		own.Generation = record.Generation
	}
	if v.controller && !isStolen(next, v.bucketKey) {
		next.BucketKey = v.bucketKey
	}
	holders := holdersAmong(v.members, next)
	for _, secret := range next.Secrets() {
		if plain := v.secrets[secretID(secret)]; plain != nil {
			share(next, secret, plain, holders)
		}
		if v.controller {
			dropCopies(next, secret, holders)
		}
	}
	return next
}

// share gives copies of a secret to its holders, and of an authority's key to the backups.
func share(policy *cluster.Security, secret *cluster.Secret, plain []byte, holders []int32) {
	seal(secret, plain, recipientsOf(policy, holders...)...)
	if secret.Certificate != nil {
		seal(secret, plain, policy.RecoveryKey, policy.BucketKey)
	}
	for _, id := range holders {
		if !slices.Contains(secret.Holders, id) {
			secret.Holders = append(secret.Holders, id)
		}
	}
}

// dropCopies removes the copies that nobody needs, once every holder has one.
func dropCopies(policy *cluster.Security, secret *cluster.Secret, holders []int32) {
	nodes := recipientsOf(policy, holders...)
	lacksCopy := func(recipient []byte) bool { return !hasCopy(secret, recipient) }
	if nodes == nil || slices.ContainsFunc(nodes, lacksCopy) {
		return
	}
	needed := append(nodes, policy.RecoveryKey, policy.BucketKey)
	maps.DeleteFunc(secret.Copies, func(id string, _ []byte) bool {
		return !slices.ContainsFunc(needed, func(r []byte) bool { return nodekey.ID(r) == id })
	})
}

// kept returns the secrets that stay in the node's files. It gives one up only if another node has
// a copy, and not while the directory may be copied to new nodes.
func (v *view) kept(record *cluster.Security) Plaintexts {
	var all []int32
	for _, n := range record.Nodes {
		all = append(all, n.ID)
	}
	kept := Plaintexts{}
	for _, secret := range record.Secrets() {
		if record.Shared || hasCopy(secret, recipientsOf(record, v.node)...) ||
			!hasCopy(secret, recipientsOf(record, all...)...) {
			kept[secretID(secret)] = v.secrets[secretID(secret)]
		}
	}
	return kept
}
