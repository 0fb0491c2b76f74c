package schema

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// avroType is a node of an Avro schema. It is immutable once its schema is parsed.
type avroType struct {
	kind    string // a primitive type, record, enum, fixed, array, map or union
	name    string // the full name of a named type, else the kind
	logical string // "" unless it is known and valid

	fields                 []avroField
	symbols                []string
	items                  *avroType // of an array or a map
	branches               []*avroType
	size, precision, scale int
}

type avroField struct {
	name       string
	typ        *avroType
	fallback   any // the default value
	hasDefault bool
}

var avroPrimitives = strings.Fields("null boolean int long float double bytes string")

// An avroParser parses schemas that may use each other's names, in any order. Like a registry, it
// checks only what decoding needs, so it validates neither names nor defaults. It ignores an
// invalid logical type, as the specification requires.
type avroParser struct {
	named     map[string]*avroType // the first definition of each name
	undefined map[string]*avroType // placeholders, filled in by resolve
}

func newAvroParser() *avroParser {
	return &avroParser{named: map[string]*avroType{}, undefined: map[string]*avroType{}}
}

func (p *avroParser) parse(node any, namespace string) (*avroType, error) {
	switch node := node.(type) {
	case string:
		return p.reference(node, namespace), nil
	case object:
		return p.complex(node, namespace)
	case []any:
		t := &avroType{kind: "union", name: "union"}
		for _, item := range node {
			branch, err := p.parse(item, namespace)
			if err != nil {
				return nil, err
			}
			if branch.kind == "union" {
				return nil, errors.New("a union contains a union")
			}
			t.branches = append(t.branches, branch)
		}
		return t, nil
	}
	return nil, mismatch{node, "type"}
}

func fullName(name, namespace string) string {
	if namespace == "" || strings.Contains(name, ".") {
		return strings.TrimPrefix(name, ".")
	}
	return namespace + "." + name
}

func shortName(name string) string { return name[strings.LastIndex(name, ".")+1:] }

func (p *avroParser) reference(name, namespace string) *avroType {
	if slices.Contains(avroPrimitives, name) {
		return &avroType{kind: name, name: name}
	}
	full := fullName(name, namespace)
	if t := p.named[full]; t != nil {
		return t
	}
	if p.undefined[full] == nil {
		p.undefined[full] = &avroType{name: name}
	}
	return p.undefined[full]
}

// resolve fills in the placeholders. It returns the names that could define the remaining ones.
func (p *avroParser) resolve() (missing []string) {
	for _, full := range slices.Sorted(maps.Keys(p.undefined)) {
		// As in Java, a short name also matches a type without a namespace.
		names := slices.Compact([]string{full, p.undefined[full].name})
		if i := slices.IndexFunc(names, func(n string) bool { return p.named[n] != nil }); i >= 0 {
			*p.undefined[full] = *p.named[names[i]]
		} else {
			missing = append(missing, names...)
		}
	}
	return missing
}

func (p *avroParser) complex(node object, namespace string) (t *avroType, err error) {
	kind := get[string](node, "type")
	t = &avroType{kind: kind, name: kind}
	switch kind {
	case "array":
		t.items, err = p.member(node, "items", namespace)
	case "map":
		t.items, err = p.member(node, "values", namespace)
	case "record", "error", "enum", "fixed":
		err = p.define(t, node, namespace)
	default:
		if !slices.Contains(avroPrimitives, kind) {
			return p.member(node, "type", namespace)
		}
	}
	t.setLogical(node)
	return t, err
}

func (p *avroParser) member(node object, name, namespace string) (*avroType, error) {
	value, ok := node.lookup(name)
	if !ok {
		return nil, fmt.Errorf("%.60s lacks %q", appendJSON(nil, node, 60), name)
	}
	return p.parse(value, namespace)
}

func (p *avroParser) define(t *avroType, node object, namespace string) error {
	if v, given := node.lookup("namespace"); given && v != nil {
		namespace, _ = v.(string)
	}
	t.name = fullName(get[string](node, "name"), namespace)
	if shortName(t.name) == "" {
		return fmt.Errorf("a type %s has no name", t.kind)
	}
	if p.named[t.name] == nil {
		p.named[t.name] = t
	}
	switch t.kind {
	case "fixed":
		t.size = attribute(node, "size", -1)
		if t.size < 0 {
			return fmt.Errorf("the type %s has no valid size", t.name)
		}
	case "enum":
		for _, v := range get[[]any](node, "symbols") {
			symbol, ok := v.(string)
			if !ok {
				return mismatch{v, "symbol"}
			}
			t.symbols = append(t.symbols, symbol)
		}
	default:
		t.kind = "record"
		return p.defineFields(t, get[[]any](node, "fields"))
	}
	return nil
}

func (p *avroParser) defineFields(t *avroType, fields []any) (err error) {
	if fields == nil {
		return fmt.Errorf("the record %s has no list of fields", t.name)
	}
	namespace := t.name[:max(strings.LastIndex(t.name, "."), 0)]
	seen := map[string]bool{"": true}
	for i, v := range fields {
		node, _ := v.(object)
		f := avroField{name: get[string](node, "name")}
		if seen[f.name] {
			return fmt.Errorf("field %d of the record %s has no name of its own", i+1, t.name)
		}
		seen[f.name] = true
		f.typ, err = p.member(node, "type", namespace)
		if err != nil {
			return within(f.name, err)
		}
		f.fallback, f.hasDefault = node.lookup("default")
		t.fields = append(t.fields, f)
	}
	return nil
}

// attribute returns a member that is a whole number, quoted or not. For any other member it returns
// -1.
func attribute(node object, name string, absent int) int {
	if _, given := node.lookup(name); !given {
		return absent
	}
	n, err := strconv.ParseUint(string(get[number](node, name))+get[string](node, name), 10, 31)
	if err != nil {
		return -1
	}
	return int(n)
}

// A fieldError is an error in a nested value.
type fieldError struct {
	path []string // innermost first
	err  error
}

func within(name string, err error) error {
	if e, ok := err.(*fieldError); ok {
		e.path = append(e.path, name)
		return e
	}
	return &fieldError{[]string{name}, err}
}

func (e *fieldError) Error() string {
	path := slices.Clone(e.path[:min(len(e.path), 6)])
	slices.Reverse(path)
	return fmt.Sprintf("field %.150s: %v", strings.Join(path, "."), e.err)
}
