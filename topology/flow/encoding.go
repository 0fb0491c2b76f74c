package flow

import (
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"

	"oncelog/topology"
)

// A coding says how the values of a flow are stored between stages.
type coding[V any] struct {
	codec topology.Codec[V] // nil for the built-in one
	// decoded means that the values come from that codec, so it can store them.
	decoded bool
}

// With returns the flow with a codec for the topics and tables of the operations that follow. A
// flow keeps the codec of its stream until its values get another type.
func (f *Flow[V]) With(c topology.Codec[V]) *Flow[V] {
	to := f.refine((*Flow[V]).emit)
	to.coding = coding[V]{codec: c}
	return to
}

// encoded returns a stream of the stage name with the codec of f.
func (f *Flow[V]) encoded(name string, s topology.Stream[V]) topology.Stream[V] {
	if f.codec != nil {
		return s.With(f.codec)
	}
	if !f.decoded {
		checkStorable[V](f.stage.topology, name, "call With on the flow")
	}
	return s
}

const stateAdvice = "give the type MarshalJSON and UnmarshalJSON"

// checkStorable fails the topology if the built-in codec would change values of type V.
func checkStorable[V any](t *topology.Topology, name, advice string) {
	typ := reflect.TypeFor[V]()
	if marshals[encoding.BinaryMarshaler](typ) && marshals[encoding.BinaryUnmarshaler](typ) {
		return
	}
	if part := lostPart(typ, map[reflect.Type]bool{}); part != "" {
		t.Fail(fmt.Errorf("stage %s stores values of type %v, and JSON would not keep %s; "+
			"change the type, or %s", name, typ, part, advice))
	}
}

func implements[I any](t reflect.Type) bool {
	i := reflect.TypeFor[I]()
	return t.Implements(i) || reflect.PointerTo(t).Implements(i)
}

// marshals reports whether t has the methods of I, and not from a field that is only a part of it.
func marshals[I any](t reflect.Type) bool {
	return implements[I](t) && embedded[I](t) == ""
}

// embedded returns the name of an embedded field with the methods of I, if t has other fields too.
func embedded[I any](t reflect.Type) string {
	t = indirect(t)
	if t.Kind() != reflect.Struct || t.NumField() < 2 {
		return ""
	}
	for f := range t.Fields() {
		if f.Anonymous && implements[I](f.Type) {
			return f.Name
		}
	}
	return ""
}

func indirect(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

// lostPart describes a part of t that JSON does not read as it was written, or returns "".
func lostPart(t reflect.Type, seen map[reflect.Type]bool) string {
	if t.Kind() == reflect.Interface {
		return fmt.Sprintf("the type of what is in %v", t)
	}
	name := cmp.Or(embedded[json.Marshaler](t), embedded[encoding.TextMarshaler](t),
		embedded[encoding.BinaryMarshaler](t))
	if name != "" {
		return fmt.Sprintf("the fields of %v beside %s, unless that gets a field name", t, name)
	}
	if seen[t] || implements[json.Marshaler](t) || implements[encoding.TextMarshaler](t) {
		return ""
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return lostPart(t.Elem(), seen)
	case reflect.Struct:
		return lostField(t, map[string]bool{}, seen)
	}
	return ""
}

// lostField is lostPart for a struct. names has the JSON names of the fields so far.
func lostField(t reflect.Type, names map[string]bool, seen map[reflect.Type]bool) string {
	for f := range t.Fields() {
		tag, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		name := cmp.Or(tag, f.Name)
		inlined := tag == "" && isInlined(f)
		key := name
		if inlined {
			key = "," + name // JSON does not write that name, and none of its own has a comma
		}
		part := ""
		switch {
		case f.Name == "_" || f.Type.Size() == 0:
		case names[key]:
			part = "both fields with the name " + name
		case inlined:
			names[key] = true
			part = lostField(indirect(f.Type), names, seen)
		case !f.IsExported() || tag == "-":
			part = fmt.Sprintf("the hidden field %s of %v", f.Name, t)
		default:
			names[key] = true
			part = lostPart(f.Type, seen)
		}
		if part != "" {
			return part
		}
	}
	return ""
}

// isInlined reports whether JSON reads and writes the fields of f in its place.
func isInlined(f reflect.StructField) bool {
	return f.Anonymous && indirect(f.Type).Kind() == reflect.Struct &&
		(f.IsExported() || f.Type.Kind() == reflect.Struct)
}
