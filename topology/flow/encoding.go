package flow

import (
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"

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
	if implements[encoding.BinaryMarshaler](typ) && implements[encoding.BinaryUnmarshaler](typ) {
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

// lostPart describes a part of t that JSON does not read as it was written, or returns "".
func lostPart(t reflect.Type, seen map[reflect.Type]bool) string {
	if t.Kind() == reflect.Interface {
		return fmt.Sprintf("the type of what is in %v", t)
	}
	if seen[t] || implements[json.Marshaler](t) || implements[encoding.TextMarshaler](t) {
		return ""
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return lostPart(t.Elem(), seen)
	case reflect.Struct:
		return lostField(t, seen)
	}
	return ""
}

func lostField(t reflect.Type, seen map[reflect.Type]bool) string {
	for f := range t.Fields() {
		if f.Name == "_" || f.Type.Size() == 0 || f.Tag.Get("json") == "-" {
			continue
		}
		if !f.IsExported() && !(f.Anonymous && f.Type.Kind() == reflect.Struct) {
			return fmt.Sprintf("the unexported field %s of %v", f.Name, t)
		}
		if part := lostPart(f.Type, seen); part != "" {
			return part
		}
	}
	return ""
}
