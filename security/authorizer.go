package security

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// An Authorizer holds the settings that apply besides the ACLs. It is immutable.
type Authorizer struct {
	SuperUsers   []string // super.users
	AllowIfNoACL bool     // allow.everyone.if.no.acl.found
}

// A Decision is the result of an authorization.
type Decision struct {
	Allowed bool
	Reason  Reason
	ACL     *ACL // set if Reason is MatchingACL; must not be modified
}

// A Reason is the step of the authorization that decided.
type Reason uint8

const (
	NoMatchingACL Reason = iota // the resource has ACLs, but none for this subject and operation
	NoACL                       // the resource has no ACLs, so AllowIfNoACL decides
	MatchingACL
	SuperUser
)

// Authorize decides whether who may perform op on r. A super user may do anything. Otherwise a
// denial takes precedence over any ACL that allows.
func (a *Authorizer) Authorize(
	acls *ACLSet, who Subject, op kmsg.ACLOperation, r Resource,
) Decision {
	if slices.Contains(a.SuperUsers, who.Principal) {
		return Decision{Allowed: true, Reason: SuperUser}
	}
	m := match{principal: who.Principal, addr: who.Addr, op: op}
	m.addResource(acls, r, true)
	switch {
	case m.deny != nil:
		return Decision{Reason: MatchingACL, ACL: m.deny}
	case m.allow != nil:
		return Decision{Allowed: true, Reason: MatchingACL, ACL: m.allow}
	case m.hasACLs:
		return Decision{Reason: NoMatchingACL}
	}
	return Decision{Allowed: a.AllowIfNoACL, Reason: NoACL}
}

// AuthorizeAny reports whether who may perform op on at least one resource of a type, existing or
// not (KIP-679). Its cost grows with the number of resource patterns.
func (a *Authorizer) AuthorizeAny(
	acls *ACLSet, who Subject, op kmsg.ACLOperation, kind kmsg.ACLResourceType,
) bool {
	// The empty name stands for the resources that only the wildcard covers.
	if a.Authorize(acls, who, op, Resource{Type: kind}).Allowed {
		return true
	}
	grants := func(principals *trie[[]rule], literal bool) bool {
		m := match{principal: who.Principal, addr: who.Addr, op: op}
		m.addPattern(principals)
		if m.allow == nil {
			return false
		}
		m.addResource(acls, m.allow.Resource, literal)
		return m.deny == nil
	}
	return !acls.byType[kind].each(func(p *patterns) bool {
		return !grants(&p.literal, true) && !grants(&p.prefixed, false)
	})
}

// A match collects the ACLs that apply to one subject and operation.
type match struct {
	principal   string
	addr        netip.Addr
	op          kmsg.ACLOperation
	hasACLs     bool // a pattern matched, for any subject
	allow, deny *ACL // the most specific of each
}

// addResource adds the wildcard, all prefixes of r's name and, if literal is set, the name itself.
func (m *match) addResource(acls *ACLSet, r Resource, literal bool) {
	name := r.Name
	root := &acls.byType[r.Type]
	if p := root.get(Wildcard); p != nil {
		m.addPattern(&p.literal)
	}
	for t := root; t != nil; t = t.child(name) {
		if t.value == nil || !strings.HasPrefix(name, t.key) {
			continue
		}
		m.addPattern(&t.value.prefixed)
		if literal && len(t.key) == len(name) {
			m.addPattern(&t.value.literal)
		}
	}
}

func (m *match) addPattern(principals *trie[[]rule]) {
	if !principals.empty() {
		m.hasACLs = true
		m.addRules(orZero(principals.get(AnyUser)))
		m.addRules(orZero(principals.get(m.principal)))
	}
}

func (m *match) addRules(rules []rule) {
	for i := range rules {
		switch r := &rules[i]; {
		case !r.matches(m.op, m.addr):
		case r.allows():
			m.allow = &r.ACL
		default:
			m.deny = &r.ACL
		}
	}
}
