package cluster

import (
	"bytes"
	"slices"

	"oncelog/security"
)

// An ACL is known only by its content, so a copied one may equal one that was created here. The
// local one must outlast its copied twin. Even a right may be what closes an open resource.

// aclSetOf returns the ACLs in an encoded Access.
func aclSetOf(encoded []byte) map[security.ACL]bool {
	access, _ := DecodeAccess(encoded) // Invalid input is rejected by changeAccess.
	set := map[security.ACL]bool{}
	for _, acl := range access.ACLs {
		set[acl] = true
	}
	return set
}

// encodeLocal returns those ACLs of copied that are local, or nil.
func encodeLocal(copied []byte, isLocal func(security.ACL) bool) []byte {
	access, _ := DecodeAccess(copied) // See aclSetOf.
	own := slices.DeleteFunc(access.ACLs, func(acl security.ACL) bool { return !isLocal(acl) })
	if len(own) == 0 {
		return nil
	}
	return Access{ACLs: own}.Encode()
}

// ownACLsIn returns Mirror.OwnACLs for the next Mirror.Access.
func (d *decider) ownACLsIn(next []byte) []byte {
	old := d.im.mirror
	if bytes.Equal(old.Access, next) && old.OwnACLs == nil {
		return nil
	}
	copied := aclSetOf(old.Access)
	own := aclSetOf(old.OwnACLs)
	return encodeLocal(next, func(acl security.ACL) bool {
		return d.im.acls.Contains(acl) && (own[acl] || !copied[acl])
	})
}

// noteOwnACLs returns the record for a client's ACLs, if some of them are copied too.
func (d *decider) noteOwnACLs(created []security.ACL) []record {
	next := d.im.mirror
	if next.Phase != Copying || next.Access == nil {
		return nil
	}
	own := aclSetOf(next.OwnACLs)
	for _, acl := range created {
		own[acl] = true
	}
	next.OwnACLs = encodeLocal(next.Access, func(acl security.ACL) bool { return own[acl] })
	if bytes.Equal(next.OwnACLs, d.im.mirror.OwnACLs) {
		return nil
	}
	next.Version++
	return []record{next}
}
