package schema

import (
	"fmt"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

const maxDepth = 100 // of Protobuf messages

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
	value = data[tag : tag+n]
	switch kind {
	case protowire.BytesType:
		value, _ = protowire.ConsumeBytes(value)
	case protowire.StartGroupType:
		value, _ = protowire.ConsumeGroup(number, value)
	}
	return number, kind, value, data[tag+n:]
}

// wireBits returns a value that is a varint or has a fixed size. An empty one is 0.
func wireBits(kind protowire.Type, value []byte) (bits uint64) {
	switch kind {
	case protowire.VarintType:
		bits, _ = protowire.ConsumeVarint(value)
	case protowire.Fixed64Type:
		bits, _ = protowire.ConsumeFixed64(value)
	case protowire.Fixed32Type:
		low, _ := protowire.ConsumeFixed32(value)
		bits = uint64(low)
	}
	return bits
}

// wireType returns how a single value of f is written.
func wireType(f protoreflect.FieldDescriptor) protowire.Type {
	switch f.Kind() {
	case protoreflect.StringKind, protoreflect.BytesKind, protoreflect.MessageKind:
		return protowire.BytesType
	case protoreflect.GroupKind:
		return protowire.StartGroupType
	case protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind, protoreflect.FloatKind:
		return protowire.Fixed32Type
	case protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind, protoreflect.DoubleKind:
		return protowire.Fixed64Type
	}
	return protowire.VarintType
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
		data = rest
		switch kind {
		case protowire.VarintType:
			value = intTree(int64(wireBits(kind, raw)))
		case protowire.Fixed32Type, protowire.Fixed64Type:
			value = fmt.Sprintf("0x%0*x", 2*len(raw), wireBits(kind, raw))
		default:
			value, err = d.untyped(raw, depth+1)
			if err != nil {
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
