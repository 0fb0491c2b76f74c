package cluster

import (
	"crypto/sha256"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/security"
)

// ACLs returns the access control lists. The result is never nil, and two images return the same
// pointer unless an ACL has changed between them.
func (im *Image) ACLs() *security.ACLSet { return im.acls }

type (
	// aclRecord adds an ACL.
	aclRecord struct {
		id  [16]byte
		acl security.ACL
	}

	// removeACLRecord removes an ACL, if it exists.
	removeACLRecord struct{ id [16]byte }
)

func addACL(a security.ACL) aclRecord { return aclRecord{aclID(a), a} }

// aclID derives the id of an ACL from its fields, so that every node and every entry version agree
// on it.
func aclID(a security.ACL) [16]byte {
	w := newWriter(128)
	w.acl(a)
	sum := sha256.Sum256(w.Buf)
	return [16]byte(sum[:])
}

func (r aclRecord) encode(w *writer) {
	w.plain(keyACL, func() {
		w.ID(r.id)
		w.acl(r.acl)
	})
}

func (r removeACLRecord) encode(w *writer) { w.plain(keyRemoveACL, func() { w.ID(r.id) }) }

func (w *writer) acl(a security.ACL) {
	w.Byte(byte(a.Resource.Type))
	w.Text(a.Resource.Name)
	w.Byte(byte(a.Pattern))
	w.Text(a.Principal)
	w.Text(a.Host)
	w.Byte(byte(a.Operation))
	w.Byte(byte(a.Permission))
}

// acl reads an ACL. text reads a string in the encoding of the entry's version.
func (r *reader) acl(text func() string) security.ACL {
	a := security.ACL{
		Resource:   security.Resource{Type: kmsg.ACLResourceType(r.Byte()), Name: text()},
		Pattern:    kmsg.ACLResourcePatternType(r.Byte()),
		Principal:  text(),
		Host:       text(),
		Operation:  kmsg.ACLOperation(r.Byte()),
		Permission: kmsg.ACLPermissionType(r.Byte()),
	}
	if !a.Defined() {
		r.Fail("ACL has an unknown value: written by a newer broker")
	}
	return a
}

func (e *edit) replayACL(rec aclRecord) error {
	if rec.id != aclID(rec.acl) { // Such an ACL could never be removed.
		return fmt.Errorf("%w: ACL %v has the foreign id %x", errCorrupt, rec.acl, rec.id)
	}
	e.aclsByID.Insert(rec.id[:], rec.acl)
	e.im.acls = e.im.acls.With(rec.acl)
	return nil
}

func (e *edit) replayRemoveACL(rec removeACLRecord) {
	if a, ok := e.aclsByID.Delete(rec.id[:]); ok {
		e.im.acls = e.im.acls.Without(a.(security.ACL))
	}
}
