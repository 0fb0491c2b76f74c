package mirror

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/security"
)

// The source's ACLs suit the source's topics. The mirror also has topics that the source has
// deleted, and records that a restore has undone together with later ACLs. Neither may let a user
// read records that the source has never allowed them.

// An aclChange is what the mirror's next ACLs depend on. Its methods are pure.
type aclChange struct {
	copied []security.ACL
	source []security.ACL
	// doubted means that the source's ACLs may be from an earlier time. The mirror then allows only
	// what both they and its own allow. If blind is set too, they are unknown.
	doubted, blind bool

	unlisted   []string // the topics that only the mirror has, wholly or in part
	added      []string // the topics that only the source has
	opensEmpty bool     // allow.everyone.if.no.acl.found
}

func (c aclChange) next() []security.ACL {
	if !c.doubted {
		return sortedACLs(c.source, c.confine(c.unlisted, c.source, c.copied))
	}
	if c.blind {
		// A new topic must stay closed after the suspension is removed.
		denials := c.confine(c.added, without(c.copied, []security.ACL{suspension}), nil)
		if c.suspends() {
			denials = slices.Concat(denials, []security.ACL{suspension}, c.suspendedAdmins())
		}
		return sortedACLs(c.copied, denials)
	}
	both := slices.Concat(c.copied, c.source)
	ofOne := setOf(slices.Concat(without(c.copied, c.source), without(c.source, c.copied)))
	acls := slices.DeleteFunc(slices.Clone(both),
		func(a security.ACL) bool { return allows(a) && ofOne[a] })
	if !c.opensEmpty {
		return sortedACLs(acls)
	}
	// Without any ACL, a resource would be open.
	named := map[security.ACL]bool{}
	for _, a := range acls {
		named[cluster.Placeholder(a)] = true
	}
	for _, a := range both {
		if !named[cluster.Placeholder(a)] {
			acls = append(acls, cluster.Placeholder(a))
		}
	}
	return sortedACLs(acls)
}

// confine returns the denials with which acls allow no more on some topics than limit does.
func (c aclChange) confine(topics []string, acls, limit []security.ACL) (denials []security.ACL) {
	if len(topics) == 0 {
		return nil
	}
	slices.Sort(topics)
	for _, a := range without(limit, acls) {
		for _, topic := range covered(a, topics) {
			if !allows(a) {
				denials = append(denials, denial(a, topic))
			}
		}
	}
	permitted := aclSetOf(limit)
	for _, a := range without(acls, limit) {
		host, _ := netip.ParseAddr(a.Host) // A range counts as any host.
		who := security.Subject{Principal: a.Principal, Addr: host}
		for _, topic := range covered(a, topics) {
			if allows(a) && !new(security.Authorizer).Authorize(permitted, who, a.Operation,
				topicResource(topic)).Allowed {
				denials = append(denials, denial(a, topic))
			}
		}
	}
	if !c.opensEmpty {
		return denials
	}
	next := aclSetOf(slices.Concat(acls, denials))
	for _, topic := range topics {
		r := topicResource(topic)
		if (c.blind || hasACL(permitted, r)) && !hasACL(next, r) {
			denials = append(denials, denial(cluster.Placeholder(security.ACL{}), topic))
		}
	}
	return denials
}

func allows(a security.ACL) bool { return a.Permission == kmsg.ACLPermissionTypeAllow }

func topicResource(name string) security.Resource {
	return security.Resource{Type: kmsg.ACLResourceTypeTopic, Name: name}
}

func hasACL(acls *security.ACLSet, r security.Resource) bool {
	return new(security.Authorizer).Authorize(acls, security.Subject{}, kmsg.ACLOperationRead,
		r).Reason != security.NoACL
}

// denial returns an ACL that denies the principal and the operation of a on one topic.
func denial(a security.ACL, topic string) security.ACL {
	a.Resource = topicResource(topic)
	a.Pattern = kmsg.ACLResourcePatternTypeLiteral
	a.Permission = kmsg.ACLPermissionTypeDeny
	return a
}

// covered returns those of the sorted topics to which an ACL applies.
func covered(a security.ACL, topics []string) []string {
	if a.Resource.Type != kmsg.ACLResourceTypeTopic {
		return nil
	}
	if a.Covers("") { // the wildcard
		return topics
	}
	first, _ := slices.BinarySearch(topics, a.Resource.Name)
	end := first
	for end < len(topics) && a.Covers(topics[end]) {
		end++
	}
	return topics[first:end]
}

func aclSetOf(acls []security.ACL) *security.ACLSet {
	set := new(security.ACLSet)
	for _, a := range acls {
		set = set.With(a)
	}
	return set
}

func setOf(acls []security.ACL) map[security.ACL]bool {
	set := map[security.ACL]bool{}
	for _, a := range acls {
		set[a] = true
	}
	return set
}

// without returns those of acls that others lacks.
func without(acls, others []security.ACL) []security.ACL {
	set := setOf(others)
	return slices.DeleteFunc(slices.Clone(acls), func(a security.ACL) bool { return set[a] })
}

func sortedACLs(lists ...[]security.ACL) (sorted []security.ACL) {
	byText := map[string]security.ACL{}
	for _, a := range slices.Concat(lists...) {
		byText[a.String()] = a
	}
	for _, text := range slices.Sorted(maps.Keys(byText)) {
		sorted = append(sorted, byText[text])
	}
	return sorted
}
