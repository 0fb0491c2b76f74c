package security

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	topic    = kmsg.ACLResourceTypeTopic
	group    = kmsg.ACLResourceTypeGroup
	literal  = kmsg.ACLResourcePatternTypeLiteral
	prefixed = kmsg.ACLResourcePatternTypePrefixed
	allow    = kmsg.ACLPermissionTypeAllow
	deny     = kmsg.ACLPermissionTypeDeny
	read     = kmsg.ACLOperationRead
)

var (
	names = []string{"*", "*a", "a", "ab", "abc", "abd", "b", "é", "è"}
	hosts = []string{
		"*", "10.0.0.1", "10.1.2.3/8", "::ffff:10.0.0.0/120", "fe80::/10", "localhost",
	}

	// matchingHosts lists the ACL hosts that match each client address.
	matchingHosts = map[string][]string{
		"10.0.0.1":        hosts[:4],
		"::ffff:10.0.0.1": hosts[:4],
		"10.9.0.1":        {"*", "10.1.2.3/8"},
		"fe80::1%eth0":    {"*", "fe80::/10"},
		"127.0.0.1":       {"*"},
	}

	impliedBy = map[string][]string{
		"DESCRIBE":         {"READ", "WRITE", "DELETE", "ALTER"},
		"DESCRIBE_CONFIGS": {"ALTER_CONFIGS"},
	}
)

// modelAllows decides by looking at every ACL.
func modelAllows(a Authorizer, acls []ACL, who Subject, op kmsg.ACLOperation, r Resource) bool {
	var found, allowed, denied bool
	for _, acl := range acls {
		if acl.Resource.Type != r.Type || !acl.Covers(r.Name) {
			continue
		}
		found = true
		if acl.Principal != who.Principal && acl.Principal != AnyUser ||
			!slices.Contains(matchingHosts[who.Addr.String()], acl.Host) {
			continue
		}
		direct := acl.Operation == op || acl.Operation == kmsg.ACLOperationAll
		implied := slices.Contains(impliedBy[op.String()], acl.Operation.String())
		denied = denied || acl.Permission == deny && direct
		allowed = allowed || acl.Permission == allow && (direct || implied)
	}
	return slices.Contains(a.SuperUsers, who.Principal) ||
		!denied && (allowed || !found && a.AllowIfNoACL)
}

func pick[T any](rng *rand.Rand, from ...T) T { return from[rng.IntN(len(from))] }

// Each step adds or removes a random ACL, and then checks that the previous set is intact.
func TestDecisionsMatchTheModel(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	set := new(ACLSet)
	list := []ACL(nil)
	for range 2000 {
		previous := set
		previousList := slices.Clone(list)
		acl := ACL{
			Resource{pick(rng, topic, topic, group), pick(rng, names...)},
			pick(rng, literal, prefixed), pick(rng, "User:a", "User:ab", "User:root", AnyUser),
			pick(rng, hosts...), kmsg.ACLOperation(2 + rng.IntN(10)), pick(rng, allow, deny),
		}
		if i := rng.IntN(40); i < len(list) {
			set = set.Without(list[i]).Without(list[i])
			list = slices.Delete(list, i, i+1)
		} else {
			set = set.With(acl).With(acl)
			if !slices.Contains(list, acl) {
				list = append(list, acl)
			}
		}
		checkSet(t, rng, previous, previousList)
	}
	for _, acl := range list {
		set = set.Without(acl)
	}
	if !set.byType[topic].empty() || !set.byType[group].empty() {
		t.Errorf("the emptied set still has nodes: %v", set)
	}
}

func checkSet(t *testing.T, rng *rand.Rand, set *ACLSet, list []ACL) {
	all := slices.Collect(set.All())
	missing := func(a ACL) bool { return !slices.Contains(all, a) }
	if len(all) != len(list) || set.Len() != len(list) || slices.ContainsFunc(list, missing) {
		t.Fatalf("set has %v, want %v", all, list)
	}
	a := Authorizer{[]string{"User:root"}, pick(rng, true, false)}
	principal := pick(rng, "User:a", "User:ab", "User:b", "User:root")
	op := kmsg.ACLOperation(3 + rng.IntN(9))
	for addr := range matchingHosts {
		who := Subject{principal, netip.MustParseAddr(addr)}
		wantAny := false
		for _, name := range append(names, "") {
			for _, r := range []Resource{{topic, name}, {topic, name + "z"}} {
				want := modelAllows(a, list, who, op, r)
				if got := a.Authorize(set, who, op, r); got.Allowed != want {
					t.Fatalf("%v %v %v: got %+v with %v and %v", who, op, r, got, a, list)
				}
				wantAny = wantAny || want
			}
		}
		if got := a.AuthorizeAny(set, who, op, topic); got != wantAny {
			t.Fatalf("%v %v on any topic: got %t with %v and %v", who, op, got, a, list)
		}
	}
}

func TestDecisionNamesItsReason(t *testing.T) {
	everyone := ACL{Resource{topic, "orders"}, literal, AnyUser, Wildcard, read, allow}
	notBob := ACL{Resource{topic, "o"}, prefixed, "User:bob", Wildcard, read, deny}
	set := new(ACLSet).With(everyone).With(notBob)
	a := Authorizer{SuperUsers: []string{"User:root"}}
	for _, c := range []struct {
		user, topic string
		reason      Reason
		acl         ACL
	}{
		{"User:root", "orders", SuperUser, ACL{}},
		{"User:alice", "orders", MatchingACL, everyone},
		{"User:bob", "orders", MatchingACL, notBob},
		{"User:alice", "offers", NoMatchingACL, ACL{}},
		{"User:alice", "clicks", NoACL, ACL{}},
	} {
		var got Decision
		allocs := testing.AllocsPerRun(10, func() {
			got = a.Authorize(set, Subject{Principal: c.user}, read, Resource{topic, c.topic})
		})
		if got.Reason != c.reason || orZero(got.ACL) != c.acl || allocs > 0 {
			t.Errorf("%s reads %s: %+v with %v allocations", c.user, c.topic, got, allocs)
		}
	}
}

// BenchmarkAuthorize has 10,000 ACLs and requests them in turn. Requesting all of them measures
// mostly cache misses.
func BenchmarkAuthorize(b *testing.B) {
	for _, c := range []struct {
		name                     string
		topics, users, requested int
		pattern                  kmsg.ACLResourcePatternType
	}{
		{"busy-100", 10000, 100, 100, literal},
		{"literal", 10000, 100, 10000, literal},
		{"prefixed", 10000, 100, 10000, prefixed},
		{"shared", 1000, 999, 10000, literal},
		{"one-topic", 1, 10000, 10000, literal},
	} {
		b.Run(c.name, func(b *testing.B) {
			set := new(ACLSet)
			a := Authorizer{SuperUsers: []string{"User:admin"}}
			acls := make([]ACL, 10000)
			for i := range acls {
				r := Resource{topic, fmt.Sprintf("shop.orders-%04d.events", i%c.topics)}
				acls[i] = ACL{r, c.pattern, fmt.Sprint("User:app-", i%c.users), "*", read, allow}
				set = set.With(acls[i])
			}
			for i := 0; b.Loop(); i++ {
				acl := &acls[i%c.requested]
				who := Subject{Principal: acl.Principal}
				if !a.Authorize(set, who, read, acl.Resource).Allowed {
					b.Fatal("denied:", acl)
				}
			}
		})
	}
}
