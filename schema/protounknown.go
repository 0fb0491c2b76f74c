package schema

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// unknownBytes names the member that holds, in hex, the fields missing from the schema. It is shown
// only if the numbered members are ambiguous, such as four bytes that could be a fixed32.
const unknownBytes = "@unknown"

// losslessMembers returns the members for data, which may be guesses, in a form that encodes back
// to data.
func losslessMembers(members object, data []byte) object {
	if again, err := encodeUnknown(members); err == nil && bytes.Equal(again, data) {
		return members
	}
	return append(members, member{unknownBytes, fmt.Sprintf("0x%x", data)})
}

func isUnknown(m member) bool {
	_, err := strconv.ParseUint(m.name, 10, 29)
	return err == nil || m.name == unknownBytes
}

// encodeUnknown is the inverse of protoDecoder.numbered.
func encodeUnknown(members object) (data []byte, err error) {
	if text, ok := members.lookup(unknownBytes); ok {
		return hex.DecodeString(strings.TrimPrefix(fmt.Sprint(text), "0x"))
	}
	for _, m := range members {
		n, _ := strconv.ParseUint(m.name, 10, 29)
		if n == 0 {
			return nil, fmt.Errorf("without its schema, the field %.100q needs its number", m.name)
		}
		items, repeated := m.value.([]any)
		if !repeated {
			items = []any{m.value}
		}
		for _, item := range items {
			kind, value, err := unknownValue(item)
			if err != nil {
				return nil, within(m.name, err)
			}
			data = appendField(data, protowire.Number(n), kind, value)
		}
	}
	return data, nil
}

func unknownValue(v any) (protowire.Type, []byte, error) {
	switch v := v.(type) {
	case object:
		data, err := encodeUnknown(v)
		return protowire.BytesType, data, err
	case number:
		if n, ok := parseInteger(string(v)); ok {
			return protowire.VarintType, protowire.AppendVarint(nil, uint64(n)), nil
		}
	case string:
		digits, isHex := strings.CutPrefix(v, "0x")
		data, err := hex.DecodeString(digits)
		bits, _ := strconv.ParseUint(digits, 16, 64)
		switch {
		case !isHex || err != nil:
			return protowire.BytesType, []byte(v), nil
		case len(data) == 4:
			return protowire.Fixed32Type, protowire.AppendFixed32(nil, uint32(bits)), nil
		case len(data) == 8:
			return protowire.Fixed64Type, protowire.AppendFixed64(nil, bits), nil
		}
		return protowire.BytesType, data, nil
	}
	return 0, nil, mismatch{v, "field without a schema"}
}

// checkFields finds the first invalid field of a message, without looking into the others.
func checkFields(data []byte) error {
	for size := len(data); len(data) > 0; {
		number, _, _, rest := nextField(data)
		if number == 0 {
			return fmt.Errorf("invalid field at byte %d", size-len(data))
		}
		data = rest
	}
	return nil
}
