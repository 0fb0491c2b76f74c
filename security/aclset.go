package security

import (
	"iter"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// An ACLSet is an immutable set of ACLs. The zero value is empty. Its methods panic on a resource
// type that Kafka does not define.
type ACLSet struct {
	byType [kmsg.ACLResourceTypeUser + 1]trie[patterns] // keyed by resource name
	size   int
}

// patterns holds the ACLs of one resource name, keyed by principal.
type patterns struct {
	literal, prefixed trie[[]rule]
}

// Len returns the number of ACLs.
func (s *ACLSet) Len() int { return s.size }

// Contains reports whether a is in the set.
func (s *ACLSet) Contains(a ACL) bool {
	return slices.ContainsFunc(s.rules(a), func(r rule) bool { return r.ACL == a })
}

// With returns the set with a added.
func (s *ACLSet) With(a ACL) *ACLSet {
	if s.Contains(a) {
		return s
	}
	return s.withRules(a, append(slices.Clip(s.rules(a)), newRule(a)), s.size+1)
}

// Without returns the set with a removed.
func (s *ACLSet) Without(a ACL) *ACLSet {
	if !s.Contains(a) {
		return s
	}
	rules := slices.DeleteFunc(slices.Clone(s.rules(a)), func(r rule) bool { return r.ACL == a })
	return s.withRules(a, rules, s.size-1)
}

// All yields the ACLs, sorted by resource type, name, pattern type and principal.
func (s *ACLSet) All() iter.Seq[ACL] {
	return func(yield func(ACL) bool) {
		eachRule := func(rules *[]rule) bool {
			for _, r := range *rules {
				if !yield(r.ACL) {
					return false
				}
			}
			return true
		}
		eachPattern := func(p *patterns) bool {
			return p.literal.each(eachRule) && p.prefixed.each(eachRule)
		}
		for _, names := range s.byType {
			if !names.each(eachPattern) {
				return
			}
		}
	}
}

func (s *ACLSet) patterns(r Resource) patterns { return orZero(s.byType[r.Type].get(r.Name)) }

// rules returns the rules with the pattern and principal of a.
func (s *ACLSet) rules(a ACL) []rule {
	p := s.patterns(a.Resource)
	if a.prefixed() {
		return orZero(p.prefixed.get(a.Principal))
	}
	return orZero(p.literal.get(a.Principal))
}

// withRules returns a set in which the pattern and principal of a have the given rules.
func (s *ACLSet) withRules(a ACL, rules []rule, size int) *ACLSet {
	p := new(s.patterns(a.Resource))
	value := &rules
	if len(rules) == 0 {
		value = nil
	}
	if a.prefixed() {
		p.prefixed = p.prefixed.set(a.Principal, value)
	} else {
		p.literal = p.literal.set(a.Principal, value)
	}
	if p.literal.empty() && p.prefixed.empty() {
		p = nil
	}
	next := &ACLSet{s.byType, size}
	next.byType[a.Resource.Type] = s.byType[a.Resource.Type].set(a.Resource.Name, p)
	return next
}

func orZero[T any](p *T) (value T) {
	if p != nil {
		value = *p
	}
	return value
}
