package config

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"unicode"
)

// Report is what the user should hear about a configuration that is good.
type Report struct {
	WithoutEffect []string          // keys that were set and change nothing here, ascending
	Unknown       []string          // keys that nobody knows, ascending
	Warnings      []string          // what else is odd, a sentence each
	Hints         map[string]string // by unknown key: where it was set and what may be meant
}

// Error is a value that a key cannot have. Its text is one line that names key, value and what is allowed.
type Error struct {
	Key, Value string
	Reason     string // a sentence
	Allowed    string // in words; "" if Reason says it
	Origin     string // the file and line, or the variable; "" for the command line
	Suggestion string // what was probably meant, or ""
}

// Error returns the line.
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

// locate adds to an *Error where its key was set.
func locate(err error, entries map[string]entry) error {
	if e, ok := errors.AsType[*Error](err); ok {
		if from := entries[e.Key]; from.rank == fromFile || from.rank == fromEnv {
			e.Origin = from.origin
		}
	}
	return err
}

// printable replaces control characters, so that s is one line and cannot steer a terminal.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, s)
}

// Explanation is a static setting in force, and why it is.
type Explanation struct {
	Key, Value string // printable; a secret is hidden
	Origin     string // a file and line, a variable, "command line", "default"
}

// Explain returns the known keys that were set at the start, and those of also, ascending.
func (b *Broker) Explain(also ...string) []Explanation {
	keys := slices.AppendSeq(slices.Clone(also), maps.Keys(b.entries))
	slices.Sort(keys)
	var all []Explanation
	for _, key := range slices.Compact(keys) {
		if _, known := BrokerDef(key); !known {
			continue
		}
		origin := "default"
		if e, ok := b.entries[key]; ok {
			origin = e.origin
		}
		d, _ := b.Describe(key)
		all = append(all, Explanation{printable(key), printable(d.Def.show(d.Value)), printable(origin)})
	}
	return all
}

// IsGiven reports whether the file, the environment or the command line set the key. Unlike IsSet
// it is false for a start-up default.
func (b *Broker) IsGiven(name string) bool { return b.entries[name].rank > fromDefaults }
