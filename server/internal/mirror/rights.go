package mirror

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/internal/prose"
	"oncelog/security"
)

// These methods give the mirror the ACLs and quotas that confine.go has decided on.

// restrict returns what the mirror takes of the ACLs and quotas that it has just read.
func (c *settingsCopy) restrict(copied, read cluster.Access) (cluster.Access, error) {
	change, err := c.describeChange(copied.ACLs, read.ACLs)
	if err != nil {
		return read, err
	}
	c.confineUntrimmed(&change)
	trusting := cluster.Access{ACLs: change.next(), Quotas: read.Quotas}
	change.doubted = true
	cautious := cluster.Access{ACLs: change.next(), Quotas: copied.Quotas}
	if c.found.blind {
		if c.link.isBypassed(cautious.Encode()) {
			c.found.problems.add("", -1, "no record is copied, because "+errBypassed.Error())
		} else if change.suspends() && c.link.node.Config().AuthorizerEnabled() {
			c.found.problems.add("", -1, "the login cannot read the ACLs, which may have revoked "+
				"a right, so only super users may read here: allow it DESCRIBE on the cluster")
		}
		cautious.Quotas = read.Quotas
		return cautious, nil
	}
	// A source that was put back shows that only in a comparison, which may not have ended yet.
	if bytes.Equal(trusting.Encode(), cautious.Encode()) ||
		!hasFewerPartitions(c.layout, c.link.node.Image()) &&
			c.checkAgreement(accessReads) == nil && c.hasAllRecords(string(trusting.Encode())) {
		return trusting, nil
	}
	c.found.withheld = true
	c.found.notCopied.add("", -1, "ACLs that allow more, and changes of quotas, until the source "+
		"is known to have all records that were copied. Only the rights that both clusters "+
		"have granted hold here; the log has those that were removed")
	return cautious, nil
}

// confineUntrimmed gives no new readers to records that the source has deleted.
func (c *settingsCopy) confineUntrimmed(change *aclChange) {
	if c.found.blind {
		c.found.trims = c.previous.trims
		return
	}
	// A new director knows no earlier topics, ACLs or pending trims. A topic that returns or is
	// renamed may get readers without a change of the ACLs.
	changed := c.found.guarded && !maps.Equal(c.found.topics, c.previous.topics) ||
		c.previous.rereadsStarts || !maps.Equal(setOf(change.source), setOf(c.previous.acls))
	for _, topic := range c.untrimmed(changed) {
		if change.confine([]string{topic}, change.source, change.copied) == nil {
			continue
		}
		change.unlisted = append(change.unlisted, topic)
		c.found.withheld = true
		c.found.notCopied.add(topic, -1, "its new readers, until the mirror has deleted the "+
			"records that the source has; an ACL denies them meanwhile")
	}
}

func (l *link) opensEmpty() bool {
	return l.node.Config().Bool("allow.everyone.if.no.acl.found")
}

var clusterResource = security.Resource{
	Type: kmsg.ACLResourceTypeCluster, Name: security.ClusterName,
}

// isUnguarded reports whether any user could grant themselves the right to read a new topic,
// although the source guards its ACLs.
func (c *settingsCopy) isUnguarded() bool {
	return c.found.blind && c.link.node.Config().AuthorizerEnabled() && c.link.opensEmpty() &&
		!hasACL(c.link.node.Image().ACLs(), clusterResource)
}

// withoutUnguarded leaves out the new topics if they would be unguarded.
func (c *settingsCopy) withoutUnguarded(changes []cluster.MirroredTopic) []cluster.MirroredTopic {
	if !c.isUnguarded() {
		return changes
	}
	im := c.link.node.Image()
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
		// The pass has read no starts of a topic that has returned since its own layout.
		listed := current.topics[t.Name].id == t.ID && c.layout.topics[t.Name].id == t.ID
		if !listed && t.Name != cluster.MirrorSamples {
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

// logRemovedACLs leaves a record of the ACLs that a change removes. A source that has lost its
// metadata cannot be told from one whose operator has removed them.
func (l *link) logRemovedACLs(before, after []byte) {
	if slices.Equal(before, after) {
		return
	}
	was, _ := cluster.DecodeAccess(before) // The mirror has encoded both.
	is, _ := cluster.DecodeAccess(after)
	stays := map[string]bool{}
	for _, acl := range is.ACLs {
		stays[acl.String()] = true
	}
	for _, acl := range was.ACLs {
		if !stays[acl.String()] {
			l.log.Info("removed an ACL that was copied", "acl", acl.String())
		}
	}
}
