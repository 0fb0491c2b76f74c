package codec

import (
	"cmp"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// A Shape describes the encoded form of a type, independent of Go type names. It maps paths, such
// as "value.items[].price", to kinds, such as "integer".
type Shape map[string]string

const (
	root     = "value"
	maxDepth = 4 // ends the description of recursive types
	anyKind  = "any JSON"
)

// ShapeOf returns the shape of V.
func ShapeOf[V any]() Shape {
	switch t := reflect.TypeFor[V](); {
	case t == reflect.TypeFor[string](), t == reflect.TypeFor[[]byte]():
		return Shape{root: "text"}
	case isBinary(t):
		return Shape{root: "binary"}
	default:
		s := Shape{}
		s.add(root, t, 0)
		return s
	}
}

func (s Shape) add(path string, t reflect.Type, depth int) {
	if depth > maxDepth {
		return
	}
	switch zero, pointer := reflect.Zero(t), reflect.PointerTo(t); {
	case t.Kind() == reflect.Pointer:
		s.add(path, t.Elem(), depth)
	case t.Kind() == reflect.Interface, pointer.Implements(reflect.TypeFor[json.Marshaler]()),
		pointer.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		s[path] = anyKind
	case zero.CanInt(), zero.CanUint():
		s[path] = "integer"
	case zero.CanFloat():
		s[path] = "float"
	case t.Kind() == reflect.Slice, t.Kind() == reflect.Array:
		s[path] = "list"
		s.add(path+"[]", t.Elem(), depth+1)
	case t.Kind() == reflect.Map:
		s[path] = "map"
		s.add(path+"[]", t.Elem(), depth+1)
	case t.Kind() == reflect.Struct:
		s[path] = "struct"
		for _, f := range reflect.VisibleFields(t) {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			inlined := f.Anonymous && name == "" && indirect(f.Type).Kind() == reflect.Struct
			if f.IsExported() && name != "-" && !inlined {
				s.add(path+"."+strings.ToLower(cmp.Or(name, f.Name)), f.Type, depth+1)
			}
		}
	default:
		s[path] = t.Kind().String()
	}
}

func indirect(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t
}

// CanRead returns an error if values that were written with shape old do not fit s. Fields may be
// added and removed, but a field keeps its kind, and at least one field remains.
func (s Shape) CanRead(old Shape) error {
	fields := 0
	kept := 0
	for _, path := range slices.Sorted(maps.Keys(old)) {
		was := old[path]
		is := s[path]
		if is == anyKind && path == root {
			return nil
		}
		if is != "" && is != was && is != anyKind && was != anyKind {
			return fmt.Errorf("%s was %s and is now %s", path, was, is)
		}
		if strings.Contains(path, ".") {
			fields++
			if is != "" {
				kept++
			}
		}
	}
	if fields > 0 && kept == 0 {
		return errors.New("the old and the new type have no field in common")
	}
	return nil
}

// Check returns an error if the encoding of V would lose all of its data.
func Check[V any]() error {
	t := indirect(reflect.TypeFor[V]())
	if t.Kind() != reflect.Struct || t.NumField() == 0 {
		return nil
	}
	for f := range t.Fields() {
		if f.IsExported() && !f.Anonymous && f.Tag.Get("json") != "-" {
			return nil // the usual case, without the cost of a shape
		}
	}
	if shape := ShapeOf[V](); shape[root] == "struct" && len(shape) == 1 {
		return fmt.Errorf("type %v has no exported fields, so JSON would store nothing", t)
	}
	return nil
}
