package schema

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

// protoDecoder builds the tree of one message, in Protobuf's JSON mapping. Unlike protojson it has
// a budget, keeps the order of maps, and shows unknown fields and an Any whose type is unknown.
type protoDecoder struct {
	types   *dynamicpb.Types
	budget  budget
	unknown int // the number of messages with unknown fields
}

// An occurrence is a field on the wire.
type occurrence struct {
	field protoreflect.FieldDescriptor
	kind  protowire.Type
	value []byte
}

// split returns the known fields in the order of the schema, followed by extensions.
func (d *protoDecoder) split(
	t protoreflect.MessageDescriptor, data []byte,
) (found []occurrence, unknown []byte, err error) {
	for size := len(data); len(data) > 0; {
		number, kind, value, rest := nextField(data)
		if number == 0 {
			return nil, nil, fmt.Errorf("invalid field at byte %d of %s", size-len(data), t.Name())
		}
		if err := d.budget.spend(nodeCost); err != nil {
			return nil, nil, err
		}
		f := t.Fields().ByNumber(number)
		if f == nil && t.ExtensionRanges().Has(number) {
			if x, err := d.types.FindExtensionByNumber(t.FullName(), number); err == nil {
				f = x.TypeDescriptor()
			}
		}
		packed := f != nil && f.IsList() && f.Message() == nil && kind == protowire.BytesType
		if packed || f != nil && kind == wireType(f) {
			if oneof := f.ContainingOneof(); oneof != nil && oneof.Fields().Len() > 1 {
				d.budget.spend(len(found))
				// The last occurrence wins.
				found = slices.DeleteFunc(found, func(o occurrence) bool {
					return o.field != f && o.field.ContainingOneof() == oneof
				})
			}
			found = append(found, occurrence{f, kind, value})
		} else {
			unknown = append(unknown, data[:len(data)-len(rest)]...)
		}
		data = rest
	}
	position := func(f protoreflect.FieldDescriptor) int {
		if f.IsExtension() {
			return t.Fields().Len() + int(f.Number())
		}
		return f.Index()
	}
	slices.SortStableFunc(found, func(a, b occurrence) int {
		return cmp.Compare(position(a.field), position(b.field))
	})
	return found, unknown, nil
}

// cut splits the leading occurrences of f from the others.
func cut(found []occurrence, f protoreflect.FieldDescriptor) (own, rest []occurrence) {
	n := 0
	for n < len(found) && found[n].field.Number() == f.Number() {
		n++
	}
	return found[:n], found[n:]
}

func (d *protoDecoder) message(
	t protoreflect.MessageDescriptor, data []byte, depth int,
) (any, error) {
	fields := t.Fields()
	if depth > maxDepth {
		return nil, errTooDeep
	}
	if err := d.budget.spend(nodeCost * (2 + fields.Len())); err != nil {
		return nil, err
	}
	found, unknown, err := d.split(t, data)
	if err != nil {
		return nil, err
	}
	name := wellKnown(t)
	if name == "Any" && len(found) > 0 {
		return d.packed(t, found, depth)
	}
	members := object{}
	for i := 0; i < fields.Len() || len(found) > 0; i++ {
		var f protoreflect.FieldDescriptor
		if i < fields.Len() {
			f = fields.Get(i)
		} else {
			f = found[0].field
		}
		var own []occurrence
		// A scalar without presence is not on the wire if it is zero, but it has that value.
		own, found = cut(found, f)
		if len(own) > 0 ||
			!f.HasPresence() && f.Cardinality() != protoreflect.Repeated && name != "Any" {
			value, err := d.field(f, own, depth)
			if err != nil {
				return nil, within(f.TextName(), err)
			}
			members = append(members, member{f.TextName(), value})
		}
	}
	if unknown == nil {
		return ownJSON(t, members, data), nil
	}
	d.unknown++
	numbered, err := d.numbered(unknown, depth)
	return append(members, losslessMembers(numbered, unknown)...), err
}

// wellKnown returns the name of a type that has its own form in JSON, and "" for another.
func wellKnown(t protoreflect.MessageDescriptor) string {
	switch name, ok := strings.CutPrefix(string(t.FullName()), "google.protobuf."); name {
	case "Any", "Timestamp", "Duration", "FieldMask", "Struct", "Value", "ListValue", "BoolValue",
		"BytesValue", "DoubleValue", "FloatValue", "Int32Value", "Int64Value", "StringValue",
		"UInt32Value", "UInt64Value":
		if ok && t.Fields().Len() > 0 {
			return name
		}
	}
	return ""
}

// ownJSON converts the members of a well-known type. An invalid time stays an object.
func ownJSON(t protoreflect.MessageDescriptor, members object, data []byte) any {
	switch name := wellKnown(t); {
	case name == "" || name == "Any":
	case name == "Timestamp" || name == "Duration" || name == "FieldMask":
		if m := dynamicpb.NewMessage(t); proto.Unmarshal(data, m) == nil {
			if text, err := protojson.Marshal(m); err == nil {
				return strings.Trim(string(text), `"`)
			}
		}
	case name == "Value" && (len(members) == 0 || members[0].name == "null_value"):
		return nil
	case len(members) > 0:
		return members[0].value
	case name == "ListValue":
		return []any{}
	}
	return members
}

// last returns the value that counts among those of a scalar.
func last(own []occurrence) []byte {
	if len(own) == 0 {
		return nil
	}
	return own[len(own)-1].value
}

// packed decodes an Any.
func (d *protoDecoder) packed(
	t protoreflect.MessageDescriptor, found []occurrence, depth int,
) (any, error) {
	urls, values := cut(found, t.Fields().Get(0))
	url := string(last(urls))
	head := object{{"@type", url}}
	data := last(values)
	inner, missing := d.types.FindMessageByURL(url)
	if missing != nil {
		members, err := d.numbered(data, depth+1)
		if err != nil && d.budget < 0 {
			return nil, err
		}
		return append(head, losslessMembers(members, data)...), nil
	}
	content, err := d.message(inner.Descriptor(), data, depth+1)
	if members, ok := content.(object); ok && wellKnown(inner.Descriptor()) == "" {
		return append(head, members...), err
	}
	return append(head, member{"value", content}), err
}

func (d *protoDecoder) field(
	f protoreflect.FieldDescriptor, own []occurrence, depth int,
) (any, error) {
	switch {
	case isMap(f):
		return d.entries(f.Message(), own, depth)
	case f.IsList():
		return d.list(f, own, depth)
	case f.Message() != nil && len(own) > 1: // merged
		var data []byte
		for _, o := range own {
			data = append(data, o.value...)
		}
		d.budget.spend(len(data))
		return d.value(f, data, depth)
	}
	return d.value(f, last(own), depth)
}

func (d *protoDecoder) entries(
	t protoreflect.MessageDescriptor, own []occurrence, depth int,
) (any, error) {
	entries := make(object, len(own))
	for i, o := range own {
		found, _, err := d.split(t, o.value)
		if err != nil {
			return nil, err
		}
		keys, values := cut(found, t.Fields().Get(0))
		key, keyErr := d.field(t.Fields().Get(0), keys, depth)
		entries[i].name = fmt.Sprint(key)
		entries[i].value, err = d.field(t.Fields().Get(1), values, depth)
		err = cmp.Or(keyErr, err)
		if err != nil {
			return nil, err
		}
	}
	return entries, nil
}

func (d *protoDecoder) list(
	f protoreflect.FieldDescriptor, own []occurrence, depth int,
) (any, error) {
	items := make([]any, 0, len(own))
	kind := wireType(f)
	for _, o := range own {
		if o.kind == kind {
			item, err := d.value(f, o.value, depth)
			if err != nil {
				return nil, err
			}
			items = append(items, item)
			continue
		}
		for data := o.value; len(data) > 0; {
			n := protowire.ConsumeFieldValue(f.Number(), kind, data)
			if n < 0 {
				return nil, protowire.ParseError(n)
			}
			if err := d.budget.spend(nodeCost); err != nil {
				return nil, err
			}
			items = append(items, scalar(f, wireBits(kind, data)))
			data = data[n:]
		}
	}
	return items, nil
}

func (d *protoDecoder) value(f protoreflect.FieldDescriptor, data []byte, depth int) (any, error) {
	switch f.Kind() {
	case protoreflect.MessageKind, protoreflect.GroupKind:
		return d.message(f.Message(), data, depth+1)
	case protoreflect.BytesKind:
		return base64.StdEncoding.EncodeToString(data), nil
	case protoreflect.StringKind:
		if f.Syntax() == protoreflect.Proto3 && !utf8.Valid(data) {
			return nil, mismatch{string(data[:min(len(data), 60)]), "string in UTF-8"}
		}
		return string(data), nil
	}
	return scalar(f, wireBits(wireType(f), data)), nil
}

func scalar(f protoreflect.FieldDescriptor, bits uint64) any {
	switch f.Kind() {
	case protoreflect.BoolKind:
		return bits != 0
	case protoreflect.FloatKind:
		return floatTree(float64(math.Float32frombits(uint32(bits))), 32)
	case protoreflect.DoubleKind:
		return floatTree(math.Float64frombits(bits), 64)
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return number(strconv.FormatUint(bits, 10))
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		return intTree(int64(uint32(bits)))
	case protoreflect.Int64Kind, protoreflect.Sfixed64Kind:
		return intTree(int64(bits))
	case protoreflect.Sint64Kind:
		return intTree(protowire.DecodeZigZag(bits))
	case protoreflect.Sint32Kind:
		return intTree(protowire.DecodeZigZag(uint64(uint32(bits))))
	case protoreflect.EnumKind:
		if symbol := f.Enum().Values().ByNumber(protoreflect.EnumNumber(bits)); symbol != nil {
			return string(symbol.Name())
		}
	}
	return intTree(int64(int32(bits)))
}
