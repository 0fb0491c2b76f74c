package cluster

import (
	"bytes"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/security"
)

// An ACL is known only by its content, so a copied one may equal one that was created here. A local
// denial outlasts its copied twin. A local right does not, because the source has revoked it: the
// cluster may have had it from before it became a mirror.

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

// Placeholder returns an ACL without effect, which closes the resources of another one in a cluster
// with allow.everyone.if.no.acl.found.
func Placeholder(a security.ACL) security.ACL {
	a.Principal = "User:oncelog-mirror"
	a.Host = security.Wildcard
	a.Operation = kmsg.ACLOperationAll
	a.Permission = kmsg.ACLPermissionTypeDeny
	return a
}

// removeCopied returns the records that remove the copied ACLs, before those in next are added.
func (d *decider) removeCopied(copied []security.ACL, next map[security.ACL]bool) []record {
	var removals, placeholders []record
	own := aclSetOf(d.im.mirror.OwnACLs)
	opensEmpty := d.broker().Bool("allow.everyone.if.no.acl.found")
	for _, acl := range copied {
		if own[acl] && acl.Permission == kmsg.ACLPermissionTypeDeny {
			continue
		}
		removals = append(removals, removeACLRecord{aclID(acl)})
		if own[acl] && !next[acl] && opensEmpty {
			placeholders = append(placeholders, addACL(Placeholder(acl)))
		}
	}
	return append(removals, placeholders...)
}
