package mirror

import (
	"maps"
	"slices"
)

// An openness is a reason why a node may admit users that the copied ACLs do not.
type openness string

const (
	withoutAuthorizer openness = "authorizer"
	openWithoutACLs   openness = "default"
)

func (l *link) ownOpenness() openness {
	switch {
	case !l.node.Config().AuthorizerEnabled():
		return withoutAuthorizer
	case l.opensEmpty():
		return openWithoutACLs
	}
	return ""
}

// openerSettings names the settings with which a node may admit more users than the source does. No
// source tells its value of allow.everyone.if.no.acl.found.
func (c *nodeStates) openerSettings(m *memory) (list notes) {
	has := func(o openness) bool {
		return m.Guarded && slices.ContainsFunc(slices.Collect(maps.Values(c.nodes)),
			func(a *answer) bool { return a.Openness == o })
	}
	if has(withoutAuthorizer) {
		list.add("", -1, "the authorizer: the ACLs have no effect until this cluster has one, so "+
			"everyone may read every topic")
	}
	if has(openWithoutACLs) {
		list.add("", -1, "the setting allow.everyone.if.no.acl.found, which the source does not "+
			"tell. It is true here, so everyone may read a topic without an ACL. Remove it unless "+
			"the source has it too")
	}
	return list
}
