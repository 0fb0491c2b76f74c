package schema

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

// protoEncoder is the inverse of protoDecoder. Like Java's library, and unlike Go's, it writes the
// fields in the order of their numbers and a map in the order given.
type protoEncoder struct{ types *dynamicpb.Types }

func (e protoEncoder) message(t protoreflect.MessageDescriptor, v any, depth int) ([]byte, error) {
	if depth > maxDepth {
		return nil, errTooDeep
	}
	members, isObject := v.(object)
	switch name := wellKnown(t); name {
	case "":
	case "Any":
		if len(members) > 0 {
			return e.packed(members, depth)
		}
	case "Timestamp", "Duration", "FieldMask":
		if !isObject {
			m := dynamicpb.NewMessage(t)
			if protojson.Unmarshal(appendJSON(nil, v, math.MaxInt), m) != nil {
				return nil, mismatch{v, name}
			}
			return proto.MarshalOptions{Deterministic: true}.Marshal(m)
		}
	case "Value":
		members = object{{valueKind(v), v}}
		isObject = true
	default:
		members = object{{t.Fields().Get(0).TextName(), v}}
		isObject = true
	}
	if !isObject {
		return nil, mismatch{v, string(t.FullName())}
	}
	return e.fields(t, members, depth)
}

func valueKind(v any) string {
	switch v.(type) {
	case number:
		return "number_value"
	case string:
		return "string_value"
	case bool:
		return "bool_value"
	case object:
		return "struct_value"
	case []any:
		return "list_value"
	}
	return "null_value"
}

// find returns the field or extension that a member names, or nil.
func (e protoEncoder) find(
	t protoreflect.MessageDescriptor, name string,
) protoreflect.FieldDescriptor {
	if strings.HasPrefix(name, "[") {
		x, err := e.types.FindExtensionByName(protoreflect.FullName(strings.Trim(name, "[]")))
		if err == nil && x.TypeDescriptor().ContainingMessage() == t {
			return x.TypeDescriptor()
		}
	}
	return cmp.Or(t.Fields().ByTextName(name), t.Fields().ByJSONName(name))
}

func (e protoEncoder) fields(
	t protoreflect.MessageDescriptor, members object, depth int,
) (data []byte, err error) {
	written := map[protowire.Number][]byte{}
	taken := map[protoreflect.FullName]bool{} // fields and oneofs
	var unknown object
	for _, m := range members {
		f := e.find(t, m.name)
		if isUnknown(m) {
			unknown = append(unknown, m)
			continue
		}
		if f == nil {
			return nil, fmt.Errorf("the message %s has no field %.100q", t.FullName(), m.name)
		}
		if m.value == nil && !takesNull(f) {
			continue
		}
		place := f.FullName()
		if oneof := f.ContainingOneof(); oneof != nil {
			place = oneof.FullName()
		}
		if taken[place] {
			return nil, fmt.Errorf("%s is given twice", place)
		}
		taken[place] = true
		written[f.Number()], err = e.field(f, m.value, depth)
		if err != nil {
			return nil, within(m.name, err)
		}
	}
	for i := range t.RequiredNumbers().Len() {
		if n := t.RequiredNumbers().Get(i); written[n] == nil {
			return nil, fmt.Errorf("the required field %s is missing",
				t.Fields().ByNumber(n).Name())
		}
	}
	rest, err := encodeUnknown(unknown)
	err = cmp.Or(err, checkFields(rest))
	if err != nil {
		return nil, err
	}
	for len(rest) > 0 {
		n, _, _, after := nextField(rest)
		written[n] = append(written[n], rest[:len(rest)-len(after)]...)
		rest = after
	}
	for _, n := range slices.Sorted(maps.Keys(written)) {
		data = append(data, written[n]...)
	}
	return data, nil
}

func takesNull(f protoreflect.FieldDescriptor) bool {
	return f.Cardinality() != protoreflect.Repeated &&
		(f.Message() != nil && wellKnown(f.Message()) == "Value" || isNullEnum(f))
}

func isNullEnum(f protoreflect.FieldDescriptor) bool {
	return f.Enum() != nil && f.Enum().FullName() == "google.protobuf.NullValue"
}

// packed encodes an Any.
func (e protoEncoder) packed(members object, depth int) ([]byte, error) {
	url := get[string](members, "@type")
	var value, data []byte
	t, err := e.types.FindMessageByURL(url)
	switch {
	case err != nil:
		value, err = encodeUnknown(withoutType(members))
		if err != nil {
			err = fmt.Errorf("the schema lacks the @type %.100q: %w", url, err)
		}
	case wellKnown(t.Descriptor()) != "":
		content, _ := members.lookup("value")
		value, err = e.message(t.Descriptor(), content, depth+1)
	default:
		value, err = e.message(t.Descriptor(), withoutType(members), depth+1)
	}
	if url != "" {
		data = appendField(nil, 1, protowire.BytesType, []byte(url))
	}
	if len(value) > 0 {
		data = appendField(data, 2, protowire.BytesType, value)
	}
	return data, err
}

func withoutType(members object) object {
	isType := func(m member) bool { return m.name == "@type" }
	return slices.DeleteFunc(slices.Clone(members), isType)
}

func appendField(dst []byte, n protowire.Number, kind protowire.Type, value []byte) []byte {
	dst = protowire.AppendTag(dst, n, kind)
	switch kind {
	case protowire.BytesType:
		return protowire.AppendBytes(dst, value)
	case protowire.StartGroupType:
		return protowire.AppendGroup(dst, n, value)
	}
	return append(dst, value...)
}

func (e protoEncoder) field(
	f protoreflect.FieldDescriptor, v any, depth int,
) (data []byte, err error) {
	if isMap(f) {
		return e.entries(f, v, depth)
	}
	items, isArray := v.([]any)
	if !f.IsList() {
		items = []any{v}
	} else if !isArray {
		return nil, mismatch{v, "list"}
	}
	kind := wireType(f)
	for _, item := range items {
		value, err := e.value(f, item, depth)
		isZero := len(value) == 0 || kind != protowire.BytesType && wireBits(kind, value) == 0
		switch {
		case err != nil:
			return nil, err
		case f.IsPacked():
			data = append(data, value...)
		case f.IsList() || f.HasPresence() || !isZero:
			data = appendField(data, f.Number(), kind, value)
		}
	}
	if f.IsPacked() && len(data) > 0 {
		data = appendField(nil, f.Number(), protowire.BytesType, data)
	}
	return data, nil
}

func (e protoEncoder) entries(
	f protoreflect.FieldDescriptor, v any, depth int,
) (data []byte, err error) {
	entries, isObject := v.(object)
	if !isObject {
		return nil, mismatch{v, "map"}
	}
	for _, m := range entries {
		var entry []byte
		for i, part := range []any{m.name, m.value} {
			field := f.Message().Fields().Get(i)
			if i == 0 && field.Kind() == protoreflect.BoolKind {
				part, _ = parseJSON(m.name)
			}
			value, err := e.value(field, part, depth)
			if err != nil {
				return nil, within(m.name, err)
			}
			entry = appendField(entry, field.Number(), wireType(field), value)
		}
		data = appendField(data, f.Number(), protowire.BytesType, entry)
	}
	return data, nil
}

// value returns a single value, without its tag and length.
func (e protoEncoder) value(f protoreflect.FieldDescriptor, v any, depth int) ([]byte, error) {
	text, isString := v.(string)
	switch f.Kind() {
	case protoreflect.MessageKind, protoreflect.GroupKind:
		return e.message(f.Message(), v, depth+1)
	case protoreflect.StringKind:
		if isString && (f.Syntax() != protoreflect.Proto3 || utf8.ValidString(text)) {
			return []byte(text), nil
		}
	case protoreflect.BytesKind:
		text = strings.NewReplacer("-", "+", "_", "/").Replace(strings.TrimRight(text, "="))
		if data, err := base64.RawStdEncoding.DecodeString(text); err == nil && isString {
			return data, nil
		}
		return nil, mismatch{v, "string in base64"}
	default:
		switch bits, ok := scalarBits(f, v); {
		case !ok:
		case wireType(f) == protowire.Fixed32Type:
			return protowire.AppendFixed32(nil, uint32(bits)), nil
		case wireType(f) == protowire.Fixed64Type:
			return protowire.AppendFixed64(nil, bits), nil
		default:
			return protowire.AppendVarint(nil, bits), nil
		}
	}
	return nil, mismatch{v, f.Kind().String()}
}

// scalarBits is the inverse of scalar. A number may be in quotes.
func scalarBits(f protoreflect.FieldDescriptor, v any) (_ uint64, ok bool) {
	text, _ := v.(string)
	if decimalSyntax.MatchString(text) {
		v = number(text)
	}
	digits, _ := v.(number)
	n, ok := parseInteger(string(digits))
	switch f.Kind() {
	case protoreflect.BoolKind:
		return protowire.EncodeBool(v == true), v == true || v == false
	case protoreflect.FloatKind:
		return floatBits(v, 32)
	case protoreflect.DoubleKind:
		return floatBits(v, 64)
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		if n, ok := parseWhole(string(digits)); ok {
			return n.Uint64(), n.IsUint64()
		}
		return 0, false
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		return uint64(n), ok && n == int64(uint32(n))
	case protoreflect.Int64Kind, protoreflect.Sfixed64Kind:
		return uint64(n), ok
	case protoreflect.Sint64Kind:
		return protowire.EncodeZigZag(n), ok
	case protoreflect.Sint32Kind:
		return protowire.EncodeZigZag(n), ok && n == int64(int32(n))
	case protoreflect.EnumKind:
		if symbol := f.Enum().Values().ByName(protoreflect.Name(text)); symbol != nil {
			return uint64(symbol.Number()), true
		}
		ok = ok || v == nil && isNullEnum(f)
	}
	return uint64(n), ok && n == int64(int32(n))
}
