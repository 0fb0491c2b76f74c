package mirror

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/internal/prose"
	"oncelog/protocol"
	"oncelog/security"
)

// access returns the encoded ACLs and quotas. What cannot be read stays as it was copied.
func (c *settingsCopy) access(copied []byte) ([]byte, error) {
	old, err := cluster.DecodeAccess(copied)
	a := old
	if err == nil {
		err = c.readACLs(&a)
	}
	if err == nil {
		err = c.findDenied(a.ACLs)
	}
	if err == nil {
		err = c.readQuotas(&a)
	}
	if err == nil {
		err = c.noteUsers()
	}
	if err == nil {
		a, err = c.restrict(old, a)
	}
	if a.Empty() {
		return nil, err
	}
	return a.Encode(), err
}

func (c *settingsCopy) readACLs(a *cluster.Access) error {
	resp, err := readRules[*kmsg.DescribeACLsResponse](c,
		&kmsg.DescribeACLsRequest{
			ResourceType:        kmsg.ACLResourceTypeAny,
			ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
			Operation:           kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
		})
	c.found.guarded = err == nil && resp.ErrorCode != kerr.SecurityDisabled.Code
	switch {
	case err != nil:
		return err
	case !c.found.guarded:
		return nil
	case resp.ErrorCode != 0:
		c.found.blind = true
		c.lacksRight("the ACLs", resp.ErrorCode, "DESCRIBE on the cluster")
		return nil
	}
	a.ACLs = nil
	for _, r := range resp.Resources {
		for _, e := range r.ACLs {
			acl := security.ACL{
				Resource: security.Resource{Type: r.ResourceType, Name: r.ResourceName},
				Pattern:  r.ResourcePatternType, Principal: e.Principal, Host: e.Host,
				Operation: e.Operation, Permission: e.PermissionType,
			}
			if err := checkACL(acl); err != nil {
				c.found.notCopied.add("", -1, fmt.Sprintf("an %.300v. In its place is one that "+
					"allows nothing, and denies at least as much", err))
				acl = substitute(acl)
			}
			dormant, err := c.isDormant(acl)
			if err != nil {
				return err
			}
			if dormant {
				c.found.notCopied.add("", -1, fmt.Sprintf("a right for the host %.60q, which "+
					"matches no client on the source and would here", acl.Host))
				acl = substitute(acl)
			}
			if checkACL(acl) == nil { // Otherwise its resources do not exist here.
				a.ACLs = append(a.ACLs, acl)
			}
		}
	}
	return nil
}

func checkACL(acl security.ACL) error { return cluster.Access{ACLs: []security.ACL{acl}}.Check() }

// substitute returns an ACL that allows no more than one that the mirror cannot store. Without it,
// a denial would be lost, a resource might be open, and nobody would ask for a hidden topic.
func substitute(acl security.ACL) security.ACL {
	acl.Host = security.Wildcard
	if !allows(acl) && checkACL(acl) == nil {
		return acl
	}
	return cluster.Placeholder(acl)
}

// findDenied notes the topics that an ACL hides from the login. A source neither lists those nor
// says whether they exist. Only the source knows the login's principal and host, so this asks it
// about each name that an ACL has.
func (c *settingsCopy) findDenied(acls []security.ACL) error {
	shown := map[string]string{} // by the name to ask for
	for _, acl := range acls {
		name := acl.Resource.Name
		_, listed := c.layout.topics[name]
		switch {
		case acl.Resource.Type != kmsg.ACLResourceTypeTopic:
		case strings.Trim(name, ".") != "" && protocol.CheckTopicName(name) != nil:
			// No topic can match the ACL.
		case acl.Pattern == kmsg.ACLResourcePatternTypePrefixed:
			shown[unnamedTopic(name, acls)] = name + "*"
		case !listed && name != "*" && name != cluster.MirrorSamples && !cluster.IsInternal(name) &&
			c.link.node.Image().Topic(name) == nil:
			shown[name] = name
		}
	}
	if name := unnamedTopic("", acls); name != anyTopic && name != "" {
		shown[name] = allTopics
	}
	for names := range slices.Chunk(slices.Sorted(maps.Keys(shown)), maxDescribed) {
		found, err := c.lookUp(c.layout.from, names)
		if err != nil {
			return err
		}
		for _, name := range names {
			if found[name].ErrorCode == kerr.TopicAuthorizationFailed.Code {
				c.denied = append(c.denied, shown[name])
				c.found.problems.add(shown[name], -1, "an ACL of the source hides it from the "+
					"login, so it is not copied: allow the login READ and DESCRIBE_CONFIGS on it, "+
					"and remove any ACL that denies them")
			}
		}
	}
	return nil
}

// unnamedTopic returns a name with the prefix that no narrower ACL covers. If those cover every
// longer name, it returns the prefix.
func unnamedTopic(prefix string, acls []security.ACL) string {
	for _, first := range "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ._-" {
		name := prefix + string(first) + anyTopic[1:]
		name = name[:min(len(name), maxTopicName)]
		if !slices.ContainsFunc(acls, func(acl security.ACL) bool {
			r := acl.Resource
			isPrefix := acl.Pattern == kmsg.ACLResourcePatternTypePrefixed
			return r.Type == kmsg.ACLResourceTypeTopic && len(r.Name) > len(prefix) &&
				(r.Name == name || isPrefix && strings.HasPrefix(name, r.Name))
		}) {
			return name
		}
	}
	return prefix
}

func (c *settingsCopy) readQuotas(a *cluster.Access) error {
	resp, err := readRules[*kmsg.DescribeClientQuotasResponse](c,
		new(kmsg.DescribeClientQuotasRequest))
	if err != nil && !errors.Is(err, errTooOld) {
		return err
	}
	if err != nil {
		return nil
	}
	if resp.ErrorCode != 0 {
		c.lacksRight("the quotas", resp.ErrorCode, "DESCRIBE_CONFIGS on the cluster")
		return nil
	}
	byText := map[string]*cluster.ClientQuota{}
	for _, e := range resp.Entries {
		q := &cluster.ClientQuota{Limits: map[string]float64{}}
		text := ""
		slices.SortFunc(e.Entity, func(a, b kmsg.DescribeClientQuotasResponseEntryEntity) int {
			return cmp.Compare(a.Type, b.Type)
		})
		for _, part := range e.Entity {
			q.Entity = append(q.Entity, cluster.QuotaPart{Type: part.Type, Name: part.Name})
			text += fmt.Sprintf("%q%q", part.Type, *cmp.Or(part.Name, new("")))
		}
		for _, v := range e.Values {
			if v.Value > 0 && !math.IsInf(v.Value, 0) {
				q.Limits[v.Key] = v.Value
			}
		}
		if err := (cluster.Access{Quotas: []*cluster.ClientQuota{q}}).Check(); err != nil {
			c.found.notCopied.add("", -1, fmt.Sprintf("a quota: %.300v", err))
		} else if len(q.Limits) > 0 {
			byText[text] = q
		}
	}
	a.Quotas = nil
	for _, text := range slices.Sorted(maps.Keys(byText)) {
		a.Quotas = append(a.Quotas, byText[text])
	}
	return nil
}

// adminUser is the one that "oncelog secure" creates.
const adminUser = "admin"

// noteUsers notes the SCRAM users that only one cluster has. No API reveals their credentials.
func (c *settingsCopy) noteUsers() error {
	resp,
		err := ask[*kmsg.DescribeUserSCRAMCredentialsResponse](c.ctx, c.link.source, c.layout.from,
		new(kmsg.DescribeUserSCRAMCredentialsRequest))
	if errors.Is(err, errTooOld) {
		return nil
	}
	if err != nil {
		return err
	}
	missing := map[string]bool{}
	for _, r := range resp.Results {
		missing[r.User] = true
	}
	if resp.ErrorCode != 0 {
		c.lacksRight("the users", resp.ErrorCode, "DESCRIBE on the cluster")
		return nil
	}
	var own []string
	for u := range c.link.node.Image().ScramUsers() {
		if !missing[u.Name] && u.Name != adminUser {
			own = append(own, u.Name)
		}
		delete(missing, u.Name)
	}
	if own != nil {
		c.found.notCopied.add("", -1, fmt.Sprintf(`the absence of %s that only this cluster has `+
			`(%.500s). If the source has removed one, run "oncelog user remove" here too`,
			prose.Count(len(own), "user"), prose.Abridge(own)))
	}
	if len(missing) > 0 {
		c.found.notCopied.add("", -1, fmt.Sprintf(`the passwords of %s (%.500s). Add them with `+
			`"oncelog user add"`, prose.Count(len(missing), "user"),
			prose.Abridge(slices.Sorted(maps.Keys(missing)))))
	}
	return nil
}
