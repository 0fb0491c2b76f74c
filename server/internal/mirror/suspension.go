package mirror

import (
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/security"
)

// suspension ends all reading while copied rights may have been revoked. Like any copied denial, it
// stays while the source is doubted, and for the topics that the source has deleted. Nobody can say
// who was allowed to read their records.
var suspension = denial(security.ACL{
	Principal: "User:*", Host: security.Wildcard, Operation: kmsg.ACLOperationRead,
}, security.Wildcard)

func (c aclChange) suspends() bool {
	return c.blind && (c.opensEmpty || slices.ContainsFunc(c.copied, allows))
}

// tokenResources have the rights to get another user's token, which may be that of a super user.
var tokenResources = []kmsg.ACLResourceType{
	kmsg.ACLResourceTypeUser, kmsg.ACLResourceTypeDelegationToken,
}

// suspendedAdmins denies each right with which a user could get around the suspension.
// CLUSTER_ACTION is left to isBypassed, because the mirror's brokers may need it.
func (c aclChange) suspendedAdmins() (denials []security.ACL) {
	for _, kind := range tokenResources {
		if c.opensEmpty { // Everyone has the rights on a resource without an ACL.
			denied := suspension
			denied.Resource.Type = kind
			denied.Operation = kmsg.ACLOperationAll
			denials = append(denials, denied)
		}
	}
	for _, a := range c.copied {
		if allows(a) && slices.Contains(tokenResources, a.Resource.Type) {
			denied := a
			denied.Permission = kmsg.ACLPermissionTypeDeny
			denials = append(denials, denied)
		}
		for _, op := range []kmsg.ACLOperation{
			kmsg.ACLOperationAlter, kmsg.ACLOperationAlterConfigs,
		} {
			if allowsOnCluster(a, op) {
				denied := a
				denied.Operation = op
				denied.Permission = kmsg.ACLPermissionTypeDeny
				denials = append(denials, denied)
			}
		}
	}
	return denials
}

func allowsOnCluster(a security.ACL, op kmsg.ACLOperation) bool {
	return allows(a) && a.Resource.Type == kmsg.ACLResourceTypeCluster &&
		(a.Operation == op || a.Operation == kmsg.ACLOperationAll)
}

var errBypassed = errors.New("the source's ACLs are unknown, and a user whose right on the " +
	"cluster may have been revoked could read new records here: let the login read the ACLs")

// isBypassed reports whether a user could read in spite of a suspension, as a follower or because
// everyone may change the ACLs. No denial can prevent that without a risk to the brokers.
func (l *link) isBypassed(access []byte) bool {
	cfg := l.node.Config()
	if !cfg.AuthorizerEnabled() {
		return false
	}
	copied, _ := cluster.DecodeAccess(access) // The mirror has encoded it.
	return l.opensEmpty() && !hasACL(l.node.Image().ACLs(), clusterResource) ||
		slices.ContainsFunc(copied.ACLs, func(a security.ACL) bool {
			return allowsOnCluster(a, kmsg.ACLOperationClusterAction) &&
				!slices.Contains(cfg.SuperUsers(), a.Principal)
		})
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
			list.add("", -1, "the rights to read topics and to alter the cluster, because some "+
				"may have been revoked. After the promotion, check the ACLs as a super user, and "+
				"remove the one that denies User:* to read the topic *")
		} else {
			list.add(name, -1, "its readers, who are unknown, so an ACL denies User:* to read it. "+
				"Without that ACL, users whom the source has refused could read it")
		}
	}
	return list
}
