package config

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"unicode"
)

// Report holds the warnings about a valid configuration.
type Report struct {
	WithoutEffect []string          // keys that were set but have no effect, sorted
	Unknown       []string          // unknown keys, sorted
	Warnings      []string          // other warnings, one sentence each
	Hints         map[string]string // for each unknown key, its origin and a suggested correction
}

// Error reports an invalid setting.
type Error struct {
	Key, Value string
	Reason     string // a sentence
	Allowed    string // description of the valid values; "" if Reason covers them
	Origin     string // the file and line, or the variable; "" for the command line
	Suggestion string // a likely correction, or ""
}

// Error returns one line with the key, the value and the allowed values.
func (e *Error) Error() string {
	s := e.Key + "=" + e.Value + ": " + e.Reason
	if e.Origin != "" {
		s = e.Origin + ": " + s
	}
	if e.Allowed != "" {
		s += "; allowed is " + e.Allowed
	}
	if e.Suggestion != "" {
		s += "; did you mean " + e.Suggestion + "?"
	}
	return printable(s)
}

// reject returns an *Error about the value of a key that is not sensitive.
func (b *Broker) reject(key, reason, allowed string) error {
	return &Error{Key: key, Value: b.String(key), Reason: reason, Allowed: allowed}
}

// withOrigin fills in the Origin of an *Error.
func withOrigin(err error, entries map[string]entry) error {
	if e, ok := errors.AsType[*Error](err); ok {
		if from := entries[e.Key]; from.rank == fromFile || from.rank == fromEnv {
			e.Origin = from.origin
		}
	}
	return err
}

// printable replaces control characters with spaces, so that s is one line and safe for a terminal.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, s)
}

// Explanation is an effective static setting with its origin.
type Explanation struct {
	Key, Value string // printable; a secret is hidden
	Origin     string // a file and line, a variable, "command line", "default"
}

// Explain describes the known keys that were set at startup or are listed in also, sorted by key.
func (b *Broker) Explain(also ...string) []Explanation {
	keys := slices.AppendSeq(slices.Clone(also), maps.Keys(b.entries))
	slices.Sort(keys)
	var all []Explanation
	for _, key := range slices.Compact(keys) {
		def, known := BrokerDef(key)
		if !known {
			continue
		}
		origin := "default"
		if e, ok := b.entries[key]; ok {
			origin = e.origin
		}
		d, _ := b.Describe(key)
		if def.authorizer {
			d.Value = b.String(def.Name)
		}
		all = append(all, Explanation{
			printable(key), printable(def.redact(d.Value)), printable(origin),
		})
	}
	return all
}

// IsGiven reports whether the file, the environment or the command line set the key. Unlike IsSet
// it is false for a startup default.
func (b *Broker) IsGiven(name string) bool { return b.entries[name].rank > fromDefaults }

// Origin returns where a static value was set, such as a file and line, or "" if it is not set.
func (b *Broker) Origin(name string) string { return b.entries[name].origin }
