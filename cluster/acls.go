package cluster

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/security"
)

// ACLs returns the access control lists. The result is never nil, and two images return the same
// pointer unless an ACL has changed between them.
func (im *Image) ACLs() *security.ACLSet { return im.acls }

// aclRecord adds or removes an ACL. A removal repeats the whole ACL, so no record depends on an
// earlier one.
type aclRecord struct {
	acl     security.ACL
	present bool
}

func (aclRecord) kind() recordKind { return kindACL }

func (r aclRecord) encode(b []byte) []byte {
	a := &r.acl
	b = appendString(append(b, byte(a.Resource.Type)), a.Resource.Name)
	b = appendString(append(b, byte(a.Pattern)), a.Principal)
	b = append(appendString(b, a.Host), byte(a.Operation), byte(a.Permission))
	return appendBool(b, r.present)
}

func (r *reader) acl() aclRecord {
	a := security.ACL{
		Resource:   security.Resource{Type: kmsg.ACLResourceType(r.byte()), Name: r.string()},
		Pattern:    kmsg.ACLResourcePatternType(r.byte()),
		Principal:  r.string(),
		Host:       r.string(),
		Operation:  kmsg.ACLOperation(r.byte()),
		Permission: kmsg.ACLPermissionType(r.byte()),
	}
	if !a.Defined() {
		r.fail("ACL has an unknown value: written by a newer broker")
	}
	return aclRecord{a, r.bool()}
}

func (e *edit) replayACL(rec aclRecord) {
	if rec.present {
		e.im.acls = e.im.acls.With(rec.acl)
	} else {
		e.im.acls = e.im.acls.Without(rec.acl)
	}
}
