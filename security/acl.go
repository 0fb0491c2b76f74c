package security

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// Anonymous is the principal of a client that has not authenticated.
	Anonymous = "User:ANONYMOUS"

	// AnyUser is the principal of an ACL that applies to everyone.
	AnyUser = "User:*"

	// Wildcard is the host or literal resource name of an ACL that applies to all of them.
	Wildcard = "*"

	// ClusterName is the only name of the cluster resource.
	ClusterName = "kafka-cluster"
)

// A Resource is the object of an operation.
type Resource struct {
	Type kmsg.ACLResourceType
	Name string
}

// A Subject is the client that requests an operation.
type Subject struct {
	Principal string     // such as "User:alice"
	Addr      netip.Addr // the zero value matches only the wildcard host
}

// An ACL allows or denies one operation on the resources that match a pattern.
type ACL struct {
	Resource   Resource
	Pattern    kmsg.ACLResourcePatternType // literal or prefixed
	Principal  string
	Host       string // Wildcard, an address or a CIDR range; a host name never matches
	Operation  kmsg.ACLOperation
	Permission kmsg.ACLPermissionType
}

// String returns the ACL as one line, with the names quoted.
func (a ACL) String() string {
	return fmt.Sprintf("%v %q from %q to %v %v %v %q",
		a.Permission, a.Principal, a.Host, OperationName(a.Operation), a.Pattern,
		a.Resource.Type, a.Resource.Name)
}

// Covers reports whether the ACL's pattern matches a resource name.
func (a ACL) Covers(name string) bool {
	if a.prefixed() {
		return strings.HasPrefix(name, a.Resource.Name)
	}
	return a.Resource.Name == name || a.Resource.Name == Wildcard
}

func (a *ACL) prefixed() bool { return a.Pattern == kmsg.ACLResourcePatternTypePrefixed }

func (a *ACL) allows() bool { return a.Permission == kmsg.ACLPermissionTypeAllow }

// A rule is an ACL prepared for matching.
type rule struct {
	operations uint32 // a bit for each operation that the ACL decides
	anyHost    bool
	hosts      netip.Prefix
	ACL
}

func newRule(a ACL) rule {
	return rule{operationsOf(a), a.Host == Wildcard, parseHosts(a.Host), a}
}

// operationsOf returns the ACL's operation and those that it implies. A denial implies none.
func operationsOf(a ACL) uint32 {
	var implied uint32
	switch a.Operation {
	case kmsg.ACLOperationAll:
		return ^uint32(0)
	case kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationDelete,
		kmsg.ACLOperationAlter:
		implied = bit(kmsg.ACLOperationDescribe)
	case kmsg.ACLOperationAlterConfigs:
		implied = bit(kmsg.ACLOperationDescribeConfigs)
	}
	if !a.allows() {
		implied = 0
	}
	return bit(a.Operation) | implied
}

func bit(op kmsg.ACLOperation) uint32 { return 1 << uint8(op) }

// parseHosts returns the addresses that host stands for. The prefix is invalid if there are none.
func parseHosts(host string) netip.Prefix {
	hosts, _ := netip.ParsePrefix(host)
	if addr, err := netip.ParseAddr(host); err == nil {
		hosts = netip.PrefixFrom(addr, addr.BitLen())
	}
	if hosts.Addr().Is4In6() && hosts.Bits() >= 96 {
		return netip.PrefixFrom(hosts.Addr().Unmap(), hosts.Bits()-96)
	}
	return hosts
}

func (r *rule) matches(op kmsg.ACLOperation, addr netip.Addr) bool {
	return r.operations&bit(op) != 0 && (r.anyHost || r.hosts.Contains(addr.Unmap().WithZone("")))
}
