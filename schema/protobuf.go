package schema

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

// messageCost is the memory of a dynamic message without fields, roughly in bytes.
const messageCost = 256

var errTooDeep = errors.New("the messages are nested too deeply")

// protoType is a Protobuf message type. The zero value decodes any message, with field numbers.
type protoType struct {
	message protoreflect.MessageDescriptor
	types   *dynamicpb.Types
}

func (t protoType) format() string { return Protobuf }

func (t protoType) decode(data []byte) (_ any, err error) {
	defer catch(&err)
	d := protoDecoder{types: t.types, budget: budgetFor(data)}
	if t.message == nil {
		return d.numbered(data, 0)
	}
	return d.unmarshal(t.message, data, 0)
}

func (t protoType) encode(text string) (_ []byte, err error) {
	defer catch(&err)
	m := dynamicpb.NewMessage(t.message)
	options := protojson.UnmarshalOptions{Resolver: t.types, RecursionLimit: maxDepth}
	if err := options.Unmarshal([]byte(text), m); err != nil {
		return nil, err
	}
	return proto.MarshalOptions{Deterministic: true}.Marshal(m)
}

// protoDecoder builds the tree of one message. Unlike protojson it has a budget, keeps unknown
// fields, and shows an Any whose type is unknown.
type protoDecoder struct {
	types  *dynamicpb.Types
	budget budget
}

func (d *protoDecoder) unmarshal(
	t protoreflect.MessageDescriptor, data []byte, depth int,
) (any, error) {
	if err := errors.Join(d.budget.spend(len(data)), d.charge(t, data, depth)); err != nil {
		return nil, err
	}
	m := dynamicpb.NewMessage(t)
	options := proto.UnmarshalOptions{
		Resolver: d.types, RecursionLimit: maxDepth, AllowPartial: true,
	}
	if err := options.Unmarshal(data, m); err != nil {
		return nil, err
	}
	return d.message(m, depth)
}

// charge spends the cost of a message before it is allocated. It leaves the syntax to Unmarshal.
func (d *protoDecoder) charge(t protoreflect.MessageDescriptor, data []byte, depth int) error {
	if depth > maxDepth {
		return errTooDeep
	}
	err := d.budget.spend(messageCost)
	for len(data) > 0 && err == nil {
		number, kind, value, rest := nextField(data)
		data = rest
		switch field := t.Fields().ByNumber(number); {
		case field == nil:
			err = d.budget.spend(nodeCost * len(value) / 2) // it may be an extension
		case field.Message() != nil:
			err = d.charge(field.Message(), value, depth+1)
		case field.IsList() && kind == protowire.BytesType &&
			field.Kind() != protoreflect.StringKind && field.Kind() != protoreflect.BytesKind:
			err = d.budget.spend(nodeCost * len(value))
		default:
			err = d.budget.spend(nodeCost)
		}
	}
	return err
}

// nextField splits data after its first field. The number is 0 if the field is invalid.
func nextField(data []byte) (_ protowire.Number, _ protowire.Type, value, rest []byte) {
	number, kind, tag := protowire.ConsumeTag(data)
	if tag < 0 || !number.IsValid() {
		return 0, 0, nil, nil
	}
	n := protowire.ConsumeFieldValue(number, kind, data[tag:])
	if n < 0 {
		return 0, 0, nil, nil
	}
	switch value = data[tag : tag+n]; kind {
	case protowire.BytesType:
		value, _ = protowire.ConsumeBytes(value)
	case protowire.StartGroupType:
		value, _ = protowire.ConsumeGroup(number, value)
	}
	return number, kind, value, data[tag+n:]
}

func (d *protoDecoder) message(m protoreflect.Message, depth int) (any, error) {
	fields := m.Descriptor().Fields()
	if err := d.budget.spend(nodeCost * fields.Len()); err != nil {
		return nil, err
	}
	switch name := m.Descriptor().FullName(); {
	case name == "google.protobuf.Any":
		return d.packed(m, depth)
	case name.Parent() == "google.protobuf" && hasOwnJSON(name.Name()):
		if text, err := protojson.Marshal(m.Interface()); err == nil {
			return literal(text), nil
		}
	}
	var shown []protoreflect.FieldDescriptor
	for i := range fields.Len() {
		// A scalar without presence is not on the wire if it is zero, but it has that value.
		f := fields.Get(i)
		if m.Has(f) || !f.HasPresence() && f.Cardinality() != protoreflect.Repeated {
			shown = append(shown, f)
		}
	}
	declared := len(shown)
	m.Range(func(f protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
		if f.IsExtension() {
			shown = append(shown, f)
		}
		return true
	})
	slices.SortFunc(shown[declared:], func(a, b protoreflect.FieldDescriptor) int {
		return cmp.Compare(a.Number(), b.Number())
	})
	var members object
	for _, f := range shown {
		value, err := d.field(f, m.Get(f), depth)
		if err != nil {
			return nil, err
		}
		members = append(members, member{f.TextName(), value})
	}
	unknown, err := d.numbered(m.GetUnknown(), depth)
	return append(members, unknown...), err
}

func hasOwnJSON(name protoreflect.Name) bool {
	switch name {
	case "Timestamp", "Duration", "FieldMask", "Struct", "Value", "ListValue", "BoolValue",
		"BytesValue", "DoubleValue", "FloatValue", "Int32Value", "Int64Value", "StringValue",
		"UInt32Value", "UInt64Value":
		return true
	}
	return false
}

// packed decodes an Any.
func (d *protoDecoder) packed(m protoreflect.Message, depth int) (any, error) {
	fields := m.Descriptor().Fields()
	url, data := m.Get(fields.ByNumber(1)).String(), m.Get(fields.ByNumber(2)).Bytes()
	var content any
	t, err := d.types.FindMessageByURL(url)
	if err == nil {
		content, err = d.unmarshal(t.Descriptor(), data, depth+1)
	} else {
		content, err = d.untyped(data, depth+1)
	}
	if members, ok := content.(object); ok {
		return append(object{{"@type", url}}, members...), err
	}
	return object{{"@type", url}, {"value", content}}, err
}

func (d *protoDecoder) field(
	f protoreflect.FieldDescriptor, v protoreflect.Value, depth int,
) (_ any, err error) {
	switch {
	case f.IsMap():
		entries := map[string]any{}
		v.Map().Range(func(key protoreflect.MapKey, v protoreflect.Value) bool {
			entries[key.String()], err = d.value(f.MapValue(), v, depth)
			return err == nil
		})
		return entries, err
	case f.IsList():
		items := make([]any, v.List().Len())
		for i := 0; i < len(items) && err == nil; i++ {
			items[i], err = d.value(f, v.List().Get(i), depth)
		}
		return items, err
	}
	return d.value(f, v, depth)
}

func (d *protoDecoder) value(
	f protoreflect.FieldDescriptor, v protoreflect.Value, depth int,
) (any, error) {
	switch {
	case f.Message() != nil:
		return d.message(v.Message(), depth+1)
	case f.Enum() != nil:
		if symbol := f.Enum().Values().ByNumber(v.Enum()); symbol != nil {
			return string(symbol.Name()), nil
		}
		return int32(v.Enum()), nil
	case f.Kind() == protoreflect.BytesKind:
		return base64.StdEncoding.EncodeToString(v.Bytes()), nil
	}
	return v.Interface(), nil
}

// numbered decodes a message without its schema. A repeated number becomes a list.
func (d *protoDecoder) numbered(data []byte, depth int) (members object, err error) {
	if depth > maxDepth {
		return nil, errTooDeep
	}
	index := map[protowire.Number]int{}
	for size := len(data); len(data) > 0; {
		number, kind, raw, rest := nextField(data)
		if number == 0 {
			return nil, fmt.Errorf("invalid field at byte %d", size-len(data))
		}
		if err := d.budget.spend(2*nodeCost + len(raw)); err != nil {
			return nil, err
		}
		var value any
		switch data = rest; kind {
		case protowire.VarintType:
			n, _ := protowire.ConsumeVarint(raw)
			value = int64(n)
		case protowire.Fixed32Type:
			n, _ := protowire.ConsumeFixed32(raw)
			value = fmt.Sprintf("0x%08x", n)
		case protowire.Fixed64Type:
			n, _ := protowire.ConsumeFixed64(raw)
			value = fmt.Sprintf("0x%016x", n)
		default:
			if value, err = d.untyped(raw, depth+1); err != nil {
				return nil, err
			}
		}
		if i, repeated := index[number]; !repeated {
			index[number] = len(members)
			members = append(members, member{strconv.Itoa(int(number)), value})
		} else if list, ok := members[i].value.([]any); ok {
			members[i].value = append(list, value)
		} else {
			members[i].value = []any{members[i].value, value}
		}
	}
	return members, nil
}

// untyped guesses whether data is a string, a message or bytes.
func (d *protoDecoder) untyped(data []byte, depth int) (any, error) {
	text := isText(data)
	if !text || len(data) > 0 && data[0] == '\n' { // also the tag of a string in field 1
		if members, err := d.numbered(data, depth); err == nil || d.budget < 0 {
			return members, err
		}
	}
	if text {
		return string(data), nil
	}
	return fmt.Sprintf("0x%x", data), nil
}
