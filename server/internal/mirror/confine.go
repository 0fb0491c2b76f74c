package mirror

import (
	"bytes"
	"maps"
	"net/netip"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/security"
)

// The source's ACLs suit the source's topics. The mirror also has topics that the source has
// deleted, and keeps its ACLs while those of the source may be outdated. Neither may let a user
// read records that the source has never allowed them. So the mirror adds denials of its own.

// An aclChange is what the mirror's next ACLs depend on. Its methods are pure.
type aclChange struct {
	copied []security.ACL
	source []security.ACL // nil if it is unknown
	// frozen means that the source's ACLs are unknown, or may be from an earlier time.
	frozen bool
	// earlier has the source's ACLs of the last pass, if those were frozen too. What it has
	// removed since then is no effect of a restore.
	earlier []security.ACL

	unlisted   []string // the topics that only the mirror has
	added      []string // the topics that only the source has
	opensEmpty bool     // allow.everyone.if.no.acl.found
}

func (c aclChange) next() []security.ACL {
	if !c.frozen {
		return sortedACLs(c.source, c.confine(c.unlisted, c.source, c.copied))
	}
	revoked := slices.DeleteFunc(without(c.earlier, c.source),
		func(a security.ACL) bool { return !allows(a) })
	denials := slices.DeleteFunc(slices.Clone(c.source), allows)
	acls := append(without(c.copied, revoked), denials...)
	return sortedACLs(acls, c.confine(c.unlisted, acls, c.copied),
		c.confine(c.added, acls, c.source))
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
	everything := security.ACL{
		Principal: security.AnyUser, Host: security.Wildcard, Operation: kmsg.ACLOperationAll,
	}
	next := aclSetOf(slices.Concat(acls, denials))
	for _, topic := range topics {
		if hasACL(permitted, topic) && !hasACL(next, topic) {
			denials = append(denials, denial(everything, topic))
		}
	}
	return denials
}

func allows(a security.ACL) bool { return a.Permission == kmsg.ACLPermissionTypeAllow }

func topicResource(name string) security.Resource {
	return security.Resource{Type: kmsg.ACLResourceTypeTopic, Name: name}
}

func hasACL(acls *security.ACLSet, topic string) bool {
	return new(security.Authorizer).Authorize(acls, security.Subject{}, kmsg.ACLOperationRead,
		topicResource(topic)).Reason != security.NoACL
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

// restrict returns what the mirror takes of the ACLs and quotas that it has read.
func (c *settingsCopy) restrict(copied, read cluster.Access) (cluster.Access, error) {
	im := c.link.node.Image()
	c.found.putBack = c.link.memory().diverges() || hasFewerPartitions(c.layout, im)
	change := aclChange{
		copied: copied.ACLs, frozen: c.found.putBack || c.found.blind,
		opensEmpty: c.link.node.Config().Bool("allow.everyone.if.no.acl.found"),
	}
	if !c.found.blind {
		change.source = read.ACLs
		c.found.acls = read.ACLs
	}
	if c.previous.putBack && !c.found.blind {
		change.earlier = c.previous.acls
	}
	current := c.layout
	if !maps.Equal(setOf(change.source), setOf(c.previous.acls)) {
		// A topic may have been deleted together with its ACLs, since the layout was read.
		var err error
		current, err = c.link.source.describe(c.ctx)
		if err != nil {
			return read, err
		}
	}
	for t := range im.Topics() {
		if current.topics[t.Name].id != t.ID && t.Name != cluster.MirrorSamples {
			change.unlisted = append(change.unlisted, t.Name)
		}
	}
	for name := range c.layout.topics {
		if im.Topic(name) == nil && !c.found.hidden[name] {
			change.added = append(change.added, name)
		}
	}
	next := cluster.Access{ACLs: change.next(), Quotas: read.Quotas}
	if c.found.putBack {
		next.Quotas = copied.Quotas
		read.ACLs = sortedACLs(read.ACLs)
		if !bytes.Equal(next.Encode(), read.Encode()) {
			c.found.notCopied.add("", -1, "changes of ACLs that allow more, and of quotas, while "+
				"a partition has diverged")
		}
	}
	return next, nil
}

func hasFewerPartitions(source *layout, im *cluster.Image) bool {
	for name, from := range source.topics {
		t := im.Topic(name)
		if t != nil && t.ID == from.id && len(from.leaders) < len(t.Partitions) {
			return true
		}
	}
	return false
}

// withoutDenialsOf returns the encoded ACLs and quotas without the mirror's own denials for some
// topics. They would apply to later topics of those names.
func withoutDenialsOf(topics []string, copied []byte, source []security.ACL) []byte {
	a, _ := cluster.DecodeAccess(copied) // The controller has checked it.
	own := slices.DeleteFunc(without(a.ACLs, source),
		func(acl security.ACL) bool { return !slices.Contains(topics, acl.Resource.Name) })
	if len(own) == 0 {
		return copied
	}
	a.ACLs = sortedACLs(without(a.ACLs, own))
	return a.Encode()
}
