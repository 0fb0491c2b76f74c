package tlsconfig

import (
	"encoding/asn1"
	"encoding/binary"
)

const (
	constructed = 0x20 // the bit in a tag
	maxNesting  = 32
)

// unmarshalBER is like asn1.Unmarshal, but also accepts what Bouncy Castle writes: indefinite
// lengths and constructed octet strings.
func unmarshalBER(data []byte, into any) error {
	tag, content, _, ok := readBER(data, 0)
	if !ok {
		return errFormat
	}
	if _, err := asn1.Unmarshal(appendDER(nil, tag, content), into); err != nil {
		return errFormat
	}
	return nil
}

// readBER splits off the first value, and returns its content in DER.
func readBER(data []byte, depth int) (tag byte, content, rest []byte, ok bool) {
	if len(data) < 2 || depth > maxNesting {
		return 0, nil, nil, false
	}
	tag = data[0]
	size := int(data[1])
	rest = data[2:]
	open := size == 0x80 && tag&constructed != 0
	digits := size & 0x7f
	if open {
		size = len(rest)
	} else if size >= 0x80 {
		if digits > min(len(rest), 4) {
			return 0, nil, nil, false
		}
		size = int(int32(binary.BigEndian.Uint32(append(make([]byte, 4-digits), rest[:digits]...))))
		rest = rest[digits:]
	}
	if size < 0 || size > len(rest) {
		return 0, nil, nil, false
	}
	if tag&constructed == 0 {
		return tag, rest[:size], rest[size:], true
	}
	pieces := tag == asn1.TagOctetString|constructed
	for inner := rest[:size]; len(inner) > 0 || open; {
		innerTag, value, after, ok := readBER(inner, depth+1)
		inner = after
		switch {
		case !ok:
			return 0, nil, nil, false
		case open && innerTag == 0:
			size = len(rest) - len(after)
			inner = nil
			open = false
		case pieces:
			content = append(content, value...)
		default:
			content = appendDER(content, innerTag, value)
		}
	}
	if pieces {
		tag = asn1.TagOctetString
	}
	return tag, content, rest[size:], true
}

func appendDER(dst []byte, tag byte, content []byte) []byte {
	value, _ := asn1.Marshal(asn1.RawValue{Bytes: content})
	return append(append(dst, tag), value[1:]...)
}
