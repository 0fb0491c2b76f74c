package cluster

import (
	"bytes"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/security"
)

// An ACL is known only by its content, so a copied one may equal one that was created here. A local
// denial must outlast its copied twin. A local right goes with it, which opens nothing.

// aclSetOf returns the ACLs in an encoded Access.
func aclSetOf(encoded []byte) map[security.ACL]bool {
	access, _ := DecodeAccess(encoded) // Invalid input is rejected by changeAccess.
	set := map[security.ACL]bool{}
	for _, acl := range access.ACLs {
		set[acl] = true
	}
	return set
}

// encodeDenials returns those denials of copied that are local, or nil.
func encodeDenials(copied []byte, isLocal func(security.ACL) bool) []byte {
	access, _ := DecodeAccess(copied) // See aclSetOf.
	own := slices.DeleteFunc(access.ACLs, func(acl security.ACL) bool {
		return acl.Permission != kmsg.ACLPermissionTypeDeny || !isLocal(acl)
	})
	if len(own) == 0 {
		return nil
	}
	return Access{ACLs: own}.Encode()
}

// ownDenialsIn returns Mirror.OwnDenials for the next Mirror.Access.
func (d *decider) ownDenialsIn(next []byte) []byte {
	old := d.im.mirror
	if bytes.Equal(old.Access, next) && old.OwnDenials == nil {
		return nil
	}
	copied := aclSetOf(old.Access)
	own := aclSetOf(old.OwnDenials)
	return encodeDenials(next, func(acl security.ACL) bool {
		return d.im.acls.Contains(acl) && (own[acl] || !copied[acl])
	})
}

// noteOwnDenials returns the record for a client's ACLs, if some of them are copied denials.
func (d *decider) noteOwnDenials(created []security.ACL) []record {
	next := d.im.mirror
	if next.Phase != Copying || next.Access == nil {
		return nil
	}
	own := aclSetOf(next.OwnDenials)
	for _, acl := range created {
		own[acl] = true
	}
	next.OwnDenials = encodeDenials(next.Access, func(acl security.ACL) bool { return own[acl] })
	if bytes.Equal(next.OwnDenials, d.im.mirror.OwnDenials) {
		return nil
	}
	next.Version++
	return []record{next}
}
