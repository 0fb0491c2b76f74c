package declare

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/prose"
	"oncelog/security"
	"oncelog/security/setup"
)

// mechanisms are SCRAM-SHA-256 and SCRAM-SHA-512.
var mechanisms = []int8{1, 2}

var clusterResource = security.Resource{
	Type: kmsg.ACLResourceTypeCluster, Name: security.ClusterName,
}

func isBuiltIn(user string) bool {
	return user == setup.Admin || isNodeUser(user)
}

func isNodeUser(user string) bool {
	return user == setup.NodeUser || strings.HasPrefix(user, setup.NodeUser+"-")
}

// mayBeNode reports whether a node seems to log in as a principal. The evidence is a client id,
// which any client can choose, so it does not count once the nodes have logins of their own.
func (s *State) mayBeNode(principal string) bool {
	return slices.Contains(s.Nodes, principal) && !slices.ContainsFunc(s.Nodes,
		func(node string) bool { return isNodeUser(strings.TrimPrefix(node, userPrefix)) })
}

// protection returns why a principal's password and rights stay as they are, or "".
func (p *planner) protection(principal string) string {
	s := p.state
	switch user := strings.TrimPrefix(principal, userPrefix); {
	case user == setup.Admin:
		return "is the cluster's administrator"
	case isBuiltIn(user), s.mayBeNode(principal):
		return "is a login of the nodes"
	case principal == s.Caller.Principal:
		return "runs this command"
	case s.Authorizer != nil && slices.Contains(s.Authorizer.SuperUsers, principal):
		return "is a super user, as which a node may log in"
	}
	return ""
}

func (p *planner) users() (passwords, removed Step) {
	for _, name := range sortedKeys(p.file.Users) {
		u := p.file.Users[name]
		matching, exists := p.state.Users[name]
		c := Change{Action: Add, Kind: KindUser, Name: name, Line: u.Line}
		c.Mechanisms = slices.DeleteFunc(slices.Clone(mechanisms),
			func(m int8) bool { return slices.Contains(matching, m) })
		why := p.protection(userPrefix + name)
		switch {
		case !u.HasPassword() && !exists:
			p.refusef(u.Line, "the user %.200q does not exist: give it a passwordFile or a "+
				"passwordEnv", name)
		case !u.HasPassword(), len(c.Mechanisms) == 0:
		case !exists && isBuiltIn(name) && name != setup.Admin:
			p.refusef(u.Line, "the name %s is reserved for the nodes: choose another", name)
		case !exists:
			passwords = append(passwords, c)
		case why != "" && len(matching) == 0:
			p.refusef(u.Line, `%s %s, and has another password: run "oncelog user passwd %[1]s" `+
				"first, or leave the password out", name, why)
		case why == "":
			c.Action = Alter
			passwords = append(passwords, c)
		}
	}
	if !p.prunes(Users) {
		return passwords, nil
	}
	for _, name := range sortedKeys(p.state.Users) {
		_, wanted := p.file.Users[name]
		switch why := p.protection(userPrefix + name); {
		case wanted, isBuiltIn(name):
		case why != "":
			p.notef("The user %s stays, because it %s.", name, why)
		default:
			removed = append(removed, Change{Action: Remove, Kind: KindUser, Name: name})
		}
	}
	if removed != nil && !p.file.Has(Rights) && p.state.Authorizer != nil {
		p.notef("Removed users keep their rights, because the file has no section rights.")
	}
	return passwords, removed
}

// noteUnknown names the users who get a right and cannot log in, which may be a typing mistake.
func (p *planner) noteUnknown(added Step) {
	unknown := map[string]bool{}
	for _, c := range added {
		name, isUser := strings.CutPrefix(c.ACL.Principal, userPrefix)
		_, exists := p.state.Users[name]
		_, isDeclared := p.file.Users[name]
		if isUser && !exists && !isDeclared && c.ACL.Principal != security.AnyUser &&
			c.ACL.Principal != security.Anonymous {
			unknown[name] = true
		}
	}
	if len(unknown) > 0 {
		p.notef("There are rights for %s, without a password here.",
			prose.Abridge(sortedKeys(unknown)))
	}
}

// compareACLs sorts denials first.
func compareACLs(a, b security.ACL) int {
	return cmp.Or(cmp.Compare(a.Permission, b.Permission), cmp.Compare(a.Principal, b.Principal),
		cmp.Compare(a.Host, b.Host), cmp.Compare(a.Resource.Type, b.Resource.Type),
		cmp.Compare(a.Resource.Name, b.Resource.Name), cmp.Compare(a.Pattern, b.Pattern),
		cmp.Compare(a.Operation, b.Operation))
}

func setOf(acls []security.ACL) *security.ACLSet {
	set := new(security.ACLSet)
	for _, a := range acls {
		set = set.With(a)
	}
	return set
}

// rights adds denials before grants, and removes grants before denials. All additions come first,
// so no resource is without ACLs halfway.
func (p *planner) rights() (added, removed Step) {
	if !p.file.Has(Rights) {
		return nil, nil
	}
	wanted := slices.SortedFunc(maps.Keys(p.file.ACLs), compareACLs)
	if p.state.Authorizer == nil {
		if wanted != nil {
			p.refusef(slices.Min(slices.Collect(maps.Values(p.file.ACLs))), "the cluster has no "+
				`authorizer, and so no rights: run "oncelog secure", or leave the section out`)
		}
		return nil, nil
	}
	change := func(action Action, a security.ACL) Change {
		return Change{
			Action: action, Kind: KindRight, Name: setup.FormatACL(a), ACL: a, Line: p.file.ACLs[a],
		}
	}
	before := setOf(p.state.ACLs)
	after := before
	for _, a := range wanted {
		switch {
		case before.Contains(a):
		case p.Since != nil && a.Permission == allow && p.Since.hasACL(a):
			p.notef("This grant is left out: %s", change(Add, a))
		case a.Permission != allow && !isAddress(a.Host):
			p.refusef(p.file.ACLs[a], "a denial for the host %.100q would match no client: write "+
				"its address", a.Host)
		default:
			after = after.With(a)
			added = append(added, change(Add, a))
		}
	}
	if added != nil && after.Len() > p.state.MaxACLs {
		p.refusef(0, "the cluster would have %d ACLs before any is removed: raise max.acls from %d",
			after.Len(), p.state.MaxACLs)
	}
	for _, a := range p.unwantedACLs() {
		if p.Since != nil && a.Permission != allow && !p.Since.hasACL(a) {
			p.notef("This removal is left out: %s", change(Remove, a))
			continue
		}
		after = after.Without(a)
		removed = append(removed, change(Remove, a))
	}
	p.noteUnknown(added)
	p.checkOpenings(removed, after)
	p.checkCaller(before, after)
	return added, removed
}

func isAddress(host string) bool {
	address, _, _ := strings.Cut(host, "/") // Decode has checked a range.
	_, err := netip.ParseAddr(address)
	return err == nil || host == security.Wildcard
}

func (f *File) hasACL(a security.ACL) bool {
	_, has := f.ACLs[a]
	return has
}

// unwantedACLs returns the ACLs to prune, with the denials last.
func (p *planner) unwantedACLs() (unwanted []security.ACL) {
	if !p.Prune {
		return nil
	}
	nodes := map[string]bool{}
	for _, a := range p.state.ACLs {
		if a.Operation == kmsg.ACLOperationClusterAction && a.Permission == allow {
			nodes[a.Principal] = a.Principal != security.AnyUser
		}
	}
	var public []security.ACL
	for a := range p.file.ACLs {
		if a.Principal == security.AnyUser && a.Permission == allow {
			public = append(public, a)
		}
	}
	var denials []security.ACL
	noted := map[string]bool{}
	for _, a := range slices.SortedFunc(slices.Values(p.state.ACLs), compareACLs) {
		if _, wanted := p.file.ACLs[a]; wanted {
			continue
		}
		why := p.protection(a.Principal)
		if why == "" && nodes[a.Principal] && !p.file.Rights[a.Principal] {
			why = "has cluster-action, as a node or a mirror does"
		}
		user := strings.TrimPrefix(a.Principal, userPrefix)
		switch {
		case why != "" && !noted[a.Principal]:
			noted[a.Principal] = true
			p.notef("The rights of %s stay, because it %s.", user, why)
		case why != "":
		case a.Permission == allow:
			unwanted = append(unwanted, a)
		case !p.names(a.Principal) && slices.ContainsFunc(public, overlaps(a)):
			// As with "user remove", open connections outlive the password.
			p.notef(`"%s" stays, because a rule for every user would apply. To remove it, name %s `+
				"below rights.", setup.FormatACL(a), user)
		default:
			denials = append(denials, a)
		}
	}
	return append(unwanted, denials...)
}

// names reports whether the file has a principal in its users or its rights.
func (p *planner) names(principal string) bool {
	_, isUser := p.file.Users[strings.TrimPrefix(principal, userPrefix)]
	return isUser || p.file.Rights[principal]
}

// overlaps returns a test for the ACLs that cover a resource that a covers too.
func overlaps(a security.ACL) func(security.ACL) bool {
	return func(b security.ACL) bool {
		return a.Resource.Type == b.Resource.Type &&
			(a.Covers(b.Resource.Name) || b.Covers(a.Resource.Name))
	}
}

// checkOpenings refuses to remove the last ACL of a resource if that opens it to everyone.
func (p *planner) checkOpenings(removed Step, after *security.ACLSet) {
	open := security.Authorizer{AllowIfNoACL: p.state.Authorizer.AllowIfNoACL}
	for _, c := range removed {
		r := c.ACL.Resource
		isAll := c.ACL.Pattern == literal && r.Name == security.Wildcard
		if r.Type != kmsg.ACLResourceTypeCluster && (c.ACL.Pattern == prefixed || isAll) {
			r.Name += "\x00" // This name matches the pattern and no narrower one.
		}
		d := open.Authorize(after, security.Subject{}, c.ACL.Operation, r)
		if d.Allowed && d.Reason == security.NoACL {
			p.refusef(0, `without "%.400s" its resource would be open to everyone, because `+
				"allow.everyone.if.no.acl.found is true: give the resource another rule, or run "+
				`"oncelog revoke"`, c.Name)
		}
	}
}

// checkCaller refuses rights with which the caller could not apply the file again.
func (p *planner) checkCaller(before, after *security.ACLSet) {
	resources := []security.Resource{clusterResource}
	names := sortedKeys(p.file.Topics)
	if p.prunes(Topics) {
		names = append(names, sortedKeys(p.state.Topics)...)
	}
	for _, name := range names {
		resources = append(resources,
			security.Resource{Type: kmsg.ACLResourceTypeTopic, Name: name})
	}
	needed := []kmsg.ACLOperation{
		kmsg.ACLOperationAlter, kmsg.ACLOperationAlterConfigs, kmsg.ACLOperationDescribe,
		kmsg.ACLOperationDescribeConfigs, kmsg.ACLOperationCreate, kmsg.ACLOperationDelete,
	}
	s := p.state
	for _, r := range resources {
		for _, op := range needed {
			_, stays := p.file.Topics[r.Name]
			if op == kmsg.ACLOperationDelete && (stays || r == clusterResource) {
				continue
			}
			next := s.Authorizer.Authorize(after, s.Caller, op, r)
			if next.Allowed || !s.Authorizer.Authorize(before, s.Caller, op, r).Allowed {
				continue
			}
			line := 0
			advice := "allow that in the file"
			if next.ACL != nil {
				line = p.file.ACLs[*next.ACL]
				advice = "narrow the denial"
			}
			p.refusef(line, "%s runs this command, and would lose the right %s on the %s %s: %s",
				strings.TrimPrefix(s.Caller.Principal, userPrefix),
				word(security.OperationName(op)), word(r.Type.String()), r.Name, advice)
			return
		}
	}
}
