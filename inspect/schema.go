package inspect

import (
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"

	"oncelog/internal/java"
	"oncelog/protocol"
)

// errMessage means that data does not match its schema.
var errMessage = errors.New("malformed message")

// never is higher than any message version.
const never = math.MaxInt16

// A message is the schema of one Kafka message.
type message struct {
	kind     string // the family, with a "-key" or "-value" suffix for coordinators
	apiKey   int16
	name     string
	min, max int16 // versions
	flexible int16 // first version with compact lengths and tagged fields
	fields   []field
}

// A field is the schema of one field of a message.
type field struct {
	name         string
	kind         string // bool, int8 … int64, uint16, float64, string, bytes, uuid; "" for a struct
	array        bool
	from, to     int16 // versions that have it
	nullable     int16 // the first version in which it may be null
	tag          int   // -1 if not tagged
	defaultValue any
	fields       []field
}

// messages returns the parsed schemaTable. Each line has the form
//
//	kind apiKey name versions flexible field…
//
// and each field has the form
//
//	name:type[@from-to][?nullable][#tag][=default]
//
// An array type starts with []. A struct has an empty type followed by { field… }.
var messages = sync.OnceValue(func() []message {
	var all []message
	for line := range strings.Lines(strings.ReplaceAll(schemaTable, "\\\n", "")) {
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}
		m := message{kind: words[0], name: words[2], apiKey: mustVersion(words[1]), flexible: never}
		from, to, _ := strings.Cut(words[3], "-")
		m.min = mustVersion(from)
		m.max = mustVersion(to)
		if words[4] != "-" {
			m.flexible = mustVersion(words[4])
		}
		m.fields, _ = parseFields(words[5:])
		all = append(all, m)
	}
	return all
})

// messageOf returns the schema with the given kind and key, or nil.
func messageOf(kind string, apiKey int16) *message {
	for i := range messages() {
		if m := &messages()[i]; m.kind == kind && m.apiKey == apiKey {
			return m
		}
	}
	return nil
}

// messageNamed returns the named schema. It panics if there is none.
func messageNamed(name string) *message {
	for i := range messages() {
		if m := &messages()[i]; m.name == name {
			return m
		}
	}
	panic("no message " + name)
}

func mustVersion(s string) int16 {
	n, err := strconv.ParseInt(s, 10, 16)
	if err != nil {
		panic(err)
	}
	return int16(n)
}

// parseFields parses fields up to a closing brace. rest starts at that brace.
func parseFields(words []string) (fields []field, rest []string) {
	for len(words) > 0 && words[0] != "}" {
		word, opens := strings.CutSuffix(words[0], "{")
		word, defaultText, _ := strings.Cut(word, "=")
		f := parseField(word)
		words = words[1:]
		if opens {
			f.fields, words = parseFields(words)
			words = words[1:]
		}
		f.defaultValue = f.parseDefault(defaultText)
		fields = append(fields, f)
	}
	return fields, words
}

func parseField(word string) field {
	f := field{to: never, nullable: never, tag: -1}
	word, tag, tagged := strings.Cut(word, "#")
	if tagged {
		f.tag = int(mustVersion(tag))
	}
	word, nullable, isNullable := strings.Cut(word, "?")
	if isNullable {
		f.nullable = mustVersion(nullable)
	}
	word, versions, limited := strings.Cut(word, "@")
	if limited {
		from, to, _ := strings.Cut(versions, "-")
		f.from = mustVersion(from)
		if to != "" {
			f.to = mustVersion(to)
		}
	}
	f.name, f.kind, _ = strings.Cut(word, ":")
	f.kind, f.array = strings.CutPrefix(f.kind, "[]")
	return f
}

// parseDefault returns the field's default value. text is "" if the table has none.
func (f *field) parseDefault(text string) any {
	switch {
	case text == "null":
		return nil
	case f.array:
		return []any{}
	}
	switch f.kind {
	case "":
		var o object
		for i := range f.fields {
			o = append(o, member{f.fields[i].name, f.fields[i].defaultValue})
		}
		return o
	case "bool":
		return text == "true"
	case "string":
		return text
	case "bytes":
		return []byte{}
	case "uuid":
		return protocol.UUID{}
	case "float64":
		return float64(0)
	}
	n, _ := strconv.ParseInt(text, 10, 64) // "" is 0
	return n
}

// An object is a decoded message or struct, with its members in schema order. A value is a bool,
// int64, float64, string, []byte, protocol.UUID, []any, object or nil.
type object []member

type member struct {
	name  string
	value any
}

// get returns a member's value, or nil if it is absent.
func (o object) get(name string) any {
	for _, m := range o {
		if m.name == name {
			return m.value
		}
	}
	return nil
}

func (o object) text(name string) string {
	s, _ := o.get(name).(string)
	return s
}

func (o object) int(name string) int64 {
	n, _ := o.get(name).(int64)
	return n
}

// set replaces a member's value.
func (o object) set(name string, value any) {
	for i := range o {
		if o[i].name == name {
			o[i].value = value
		}
	}
}

// appendJSON appends a value as Kafka's tools print it: without spaces, and with bytes in base64.
func appendJSON(dst []byte, value any) []byte {
	switch v := value.(type) {
	case nil:
		return append(dst, "null"...)
	case bool:
		return strconv.AppendBool(dst, v)
	case int64:
		return strconv.AppendInt(dst, v, 10)
	case float64:
		return append(dst, java.FormatFloat(v, 64)...)
	case string:
		return appendQuoted(dst, v)
	case []byte:
		return append(base64.StdEncoding.AppendEncode(append(dst, '"'), v), '"')
	case protocol.UUID:
		return append(append(append(dst, '"'), v.String()...), '"')
	case []any:
		dst = append(dst, '[')
		for i, e := range v {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = appendJSON(dst, e)
		}
		return append(dst, ']')
	case object:
		dst = append(dst, '{')
		for i, m := range v {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = append(appendQuoted(dst, m.name), ':')
			dst = appendJSON(dst, m.value)
		}
		return append(dst, '}')
	}
	panic(fmt.Sprintf("no JSON for %T", value))
}
