package mirror

import (
	"fmt"
	"maps"
	"slices"

	"oncelog/config"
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
	if m.Guarded {
		list = append(list, c.otherNaming(m)...)
	}
	if m.Guarded || m.Secured {
		list.add("", -1, "who may log in: this cluster keeps its own passwords, listeners, "+
			"authorities and super.users. Make sure that they admit nobody whom the source "+
			"refuses, and repeat each change of those")
	}
	return list
}

// namingSettings turn a login into the principal that the ACLs name.
var namingSettings = []string{
	"principal.builder.class", "sasl.kerberos.principal.to.local.rules",
	"sasl.oauthbearer.sub.claim.name", "ssl.principal.mapping.rules",
}

func (l *link) ownNaming() map[string]string {
	values := map[string]string{}
	for _, name := range namingSettings {
		values[name] = l.node.Config().String(name)
	}
	return values
}

// namingOf returns for each of namingSettings a value other than the default, if a broker has one.
func namingOf(brokers map[int32]map[string]string) map[string]string {
	values := map[string]string{}
	for _, name := range namingSettings {
		def, _ := config.BrokerDef(name)
		for _, id := range slices.Sorted(maps.Keys(brokers)) {
			value, told := brokers[id][name]
			if told && (value != def.Default || values[name] == "") {
				values[name] = value
			}
		}
	}
	return values
}

// otherNaming names the settings with which a user may escape a copied denial.
func (c *nodeStates) otherNaming(m *memory) (list notes) {
	for _, name := range slices.Sorted(maps.Keys(m.Naming)) {
		for _, a := range c.nodes {
			if own, told := a.Naming[name]; told && own != m.Naming[name] {
				list.add("", -1, fmt.Sprintf("the setting %s=%.500s. Without it users have other "+
					"names here, and escape the ACLs that deny them. Set it on every node", name,
					m.Naming[name]))
			}
		}
	}
	return list
}
