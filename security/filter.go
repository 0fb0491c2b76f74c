package security

import (
	"iter"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A Filter selects ACLs. A nil string and the value ANY match everything.
type Filter struct {
	Type       kmsg.ACLResourceType
	Name       *string
	Pattern    kmsg.ACLResourcePatternType // MATCH selects all patterns that cover Name
	Principal  *string
	Host       *string // compared as text
	Operation  kmsg.ACLOperation
	Permission kmsg.ACLPermissionType
}

// Matches reports whether the filter selects a.
func (f *Filter) Matches(a ACL) bool {
	return (f.Type == kmsg.ACLResourceTypeAny || f.Type == a.Resource.Type) &&
		(f.Operation == kmsg.ACLOperationAny || f.Operation == a.Operation) &&
		(f.Permission == kmsg.ACLPermissionTypeAny || f.Permission == a.Permission) &&
		nilOrEqual(f.Principal, a.Principal) && nilOrEqual(f.Host, a.Host) && f.matchesPattern(a)
}

func (f *Filter) matchesPattern(a ACL) bool {
	switch f.Pattern {
	case kmsg.ACLResourcePatternTypeMatch:
		return f.Name == nil || a.Covers(*f.Name)
	case kmsg.ACLResourcePatternTypeAny, a.Pattern:
		return nilOrEqual(f.Name, a.Resource.Name)
	}
	return false
}

func nilOrEqual(want *string, s string) bool { return want == nil || *want == s }

// Select yields the ACLs that match f, in the order of All. A filter for one resource name visits
// only the ACLs with that name.
func (s *ACLSet) Select(f Filter) iter.Seq[ACL] {
	candidates := *s
	if f.Name != nil && f.Pattern != kmsg.ACLResourcePatternTypeMatch {
		for i, names := range s.byType {
			candidates.byType[i] = trie[patterns]{value: names.get(*f.Name)}
		}
	}
	return func(yield func(ACL) bool) {
		for a := range candidates.All() {
			if f.Matches(a) && !yield(a) {
				return
			}
		}
	}
}

const (
	// TwoPhaseCommit is the right to transactions without a timeout. kmsg lacks it.
	TwoPhaseCommit kmsg.ACLOperation = 15
	// LastOperation is the highest operation that Kafka defines.
	LastOperation = TwoPhaseCommit
)

// OperationName returns Kafka's name for op.
func OperationName(op kmsg.ACLOperation) string {
	if op == TwoPhaseCommit {
		return "TWO_PHASE_COMMIT"
	}
	return op.String()
}

// Defined reports whether the resource type, pattern type, operation and permission are values
// that a stored ACL can have. ANY and MATCH are not.
func (a ACL) Defined() bool {
	return a.Resource.Type > kmsg.ACLResourceTypeAny &&
		a.Resource.Type <= kmsg.ACLResourceTypeUser &&
		(a.prefixed() || a.Pattern == kmsg.ACLResourcePatternTypeLiteral) &&
		a.Operation > kmsg.ACLOperationAny && a.Operation <= LastOperation &&
		(a.allows() || a.Permission == kmsg.ACLPermissionTypeDeny)
}
