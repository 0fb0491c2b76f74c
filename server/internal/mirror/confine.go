package mirror

import (
	"bytes"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/internal/prose"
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

	unlisted   []string // the topics that only the mirror has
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
			denials = append(denials, suspension)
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
		named[placeholder(a)] = true
	}
	for _, a := range both {
		if !named[placeholder(a)] {
			acls = append(acls, placeholder(a))
		}
	}
	return sortedACLs(acls)
}

// suspension ends all reading while copied rights may have been revoked. Like any copied denial, it
// stays while the source is doubted, and for the topics that the source has deleted. Nobody can say
// who was allowed to read their records.
var suspension = denial(security.ACL{
	Principal: "User:*", Host: security.Wildcard, Operation: kmsg.ACLOperationRead,
}, security.Wildcard)

func (c aclChange) suspends() bool {
	return c.blind && (c.opensEmpty || slices.ContainsFunc(c.copied, allows))
}

// placeholder returns an ACL without effect for the resources of a.
func placeholder(a security.ACL) security.ACL {
	a.Principal = "User:oncelog-mirror"
	a.Host = security.Wildcard
	a.Operation = kmsg.ACLOperationAll
	a.Permission = kmsg.ACLPermissionTypeDeny
	return a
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
			denials = append(denials, denial(placeholder(security.ACL{}), topic))
		}
	}
	return denials
}

func allows(a security.ACL) bool { return a.Permission == kmsg.ACLPermissionTypeAllow }

func topicResource(name string) security.Resource {
	return security.Resource{Type: kmsg.ACLResourceTypeTopic, Name: name}
}

var clusterResource = security.Resource{
	Type: kmsg.ACLResourceTypeCluster, Name: security.ClusterName,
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

// restrict returns what the mirror takes of the ACLs and quotas that it has just read.
func (c *settingsCopy) restrict(copied, read cluster.Access) (cluster.Access, error) {
	change, err := c.describeChange(copied.ACLs, read.ACLs)
	if err != nil {
		return read, err
	}
	trusting := cluster.Access{ACLs: change.next(), Quotas: read.Quotas}
	change.doubted = true
	cautious := cluster.Access{ACLs: change.next(), Quotas: copied.Quotas}
	if c.found.blind {
		if change.suspends() && c.link.node.Config().AuthorizerEnabled() {
			c.found.problems.add("", -1, "the login cannot read the ACLs, which may have revoked "+
				"a right, so only super users may read here: allow it DESCRIBE on the cluster")
		}
		cautious.Quotas = read.Quotas
		return cautious, nil
	}
	// A source that was put back shows that only in a comparison, which may not have ended yet.
	if bytes.Equal(trusting.Encode(), cautious.Encode()) ||
		!hasFewerPartitions(c.layout, c.link.node.Image()) && c.hasAllRecords() {
		return trusting, nil
	}
	c.found.withheld = true
	c.found.notCopied.add("", -1, "ACLs that allow more, and changes of quotas, until the source "+
		"is known to have all records that were copied. Only the rights that both clusters "+
		"have granted hold here; the log has those that were removed")
	return cautious, nil
}

// copyRevocations follows a pass that has failed. Records may be copied all the same, so the mirror
// must not go on with a right that the source has revoked.
func (c *settingsCopy) copyRevocations() error {
	im := c.link.node.Image()
	copies := false
	for name, from := range c.layout.topics {
		copies = copies || !cluster.IsInternal(name) && im.TopicByID(from.id) != nil
	}
	change := cluster.MirrorChange{Next: im.Mirror()}
	copied, err := cluster.DecodeAccess(change.Next.Access)
	if err != nil || !copies {
		return err
	}
	read := copied
	err = c.readACLs(&read)
	if err != nil {
		return err
	}
	source := read.ACLs
	read.ACLs = aclChange{
		copied: copied.ACLs, source: source, doubted: true, blind: c.found.blind,
		opensEmpty: c.link.opensEmpty(),
	}.next()
	if maps.Equal(setOf(read.ACLs), setOf(copied.ACLs)) {
		return nil
	}
	change.Next.Access = nil
	if !read.Empty() {
		change.Next.Access = read.Encode()
	}
	next := *c.link.memoryOf(im.Mirror())
	next.noteSuspensions(im.Mirror().Access, change.Next.Access, source, c.found.blind)
	change.Next.Plan = next.encode()
	c.link.logRemovedACLs(im.Mirror().Access, change.Next.Access)
	_, err = c.link.change(c.ctx, change)
	return err
}

func (l *link) opensEmpty() bool {
	return l.node.Config().Bool("allow.everyone.if.no.acl.found")
}

// withoutUnguarded leaves out the new topics if any user could grant themselves the right to read
// them, although the source guards its ACLs.
func (c *settingsCopy) withoutUnguarded(changes []cluster.MirroredTopic) []cluster.MirroredTopic {
	im := c.link.node.Image()
	if !c.found.blind || !c.link.node.Config().AuthorizerEnabled() || !c.link.opensEmpty() ||
		hasACL(im.ACLs(), clusterResource) {
		return changes
	}
	c.found.problems.add("", -1, "no new topic is copied, because the login cannot read the ACLs, "+
		"and everyone may change those of this cluster: allow the login DESCRIBE on the cluster")
	return slices.DeleteFunc(changes,
		func(t cluster.MirroredTopic) bool { return im.Topic(t.Name) == nil })
}

func (c *settingsCopy) describeChange(copied, read []security.ACL) (_ aclChange, err error) {
	change := aclChange{copied: copied, blind: c.found.blind, opensEmpty: c.link.opensEmpty()}
	if !c.found.blind {
		change.source = read
		c.found.acls = read
	}
	current := c.layout
	if !maps.Equal(setOf(change.source), setOf(c.previous.acls)) {
		// A topic may have been deleted together with its ACLs, since the layout was read.
		current, err = c.link.source.describe(c.ctx)
		if err != nil {
			return change, err
		}
	}
	im := c.link.node.Image()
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
	return change, nil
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

// suspensions returns the ACLs that are the suspension, or what is left of it for some topics.
func suspensions(access []byte) (names []string) {
	copied, _ := cluster.DecodeAccess(access) // The mirror has encoded it.
	for _, a := range copied.ACLs {
		if a == denial(suspension, a.Resource.Name) {
			names = append(names, a.Resource.Name)
		}
	}
	return names
}

// noteSuspensions updates Suspended for a change of the copied ACLs. Only unknown ACLs begin a
// suspension. An equal denial may guard a deleted topic, and nobody must be told to remove that.
func (m *memory) noteSuspensions(before, after []byte, source []security.ACL, blind bool) {
	if !blind && !slices.Contains(m.Suspended, security.Wildcard) {
		before = after
	}
	earlier := suspensions(before)
	m.Suspended = slices.DeleteFunc(suspensions(after), func(name string) bool {
		return !slices.Contains(m.Suspended, name) &&
			(slices.Contains(earlier, name) || slices.Contains(source, denial(suspension, name)))
	})
}

// suspendedRights names the topics that the mirror has closed to all readers.
func (m *memory) suspendedRights() (list notes) {
	for _, name := range m.Suspended {
		if name == security.Wildcard {
			list.add("", -1, "the rights to read topics, because some may have been revoked. "+
				"After the promotion, check the ACLs and remove the one that denies User:* to "+
				"read the topic *")
		} else {
			list.add(name, -1, "its readers, who are unknown, so an ACL denies User:* to read it. "+
				"Without that ACL, users whom the source has refused could read it")
		}
	}
	return list
}

// ownRights names the ACLs that allow something and were not copied.
func ownRights(im *cluster.Image) (list notes) {
	copied, _ := cluster.DecodeAccess(im.Mirror().Access) // The controller has checked it.
	var names []string
	for _, a := range sortedACLs(without(slices.Collect(im.ACLs().All()), copied.ACLs)) {
		if allows(a) {
			names = append(names, a.String())
		}
	}
	if names != nil {
		list.add("", -1, fmt.Sprintf("the absence of some rights, which were granted only here: "+
			"%.500s", prose.Abridge(names)))
	}
	return list
}
