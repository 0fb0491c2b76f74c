package schema

import (
	"bytes"
	"encoding/binary"
	"errors"
)

// splitFrame splits Confluent's wire format: a zero byte, a schema id of 4 bytes and the payload.
func splitFrame(data []byte) (id int32, payload []byte, ok bool) {
	if len(data) < 5 || data[0] != 0 {
		return 0, nil, false
	}
	return int32(binary.BigEndian.Uint32(data[1:])), data[5:], true
}

func appendFrame(dst []byte, id int32) []byte {
	return binary.BigEndian.AppendUint32(append(dst, 0), uint32(id))
}

var errIndexes = errors.New("the message indexes after the schema id are invalid")

// splitIndexes splits the path to a Protobuf message in its file from the payload of a frame. An
// empty path stands for the first message.
func splitIndexes(payload []byte) (path []int64, rest []byte, err error) {
	count, n := binary.Varint(payload)
	if n <= 0 || count < 0 || count > maxDepth {
		return nil, nil, errIndexes
	}
	for payload = payload[n:]; count > 0; count-- {
		index, n := binary.Varint(payload)
		if n <= 0 || index < 0 {
			return nil, nil, errIndexes
		}
		path, payload = append(path, index), payload[n:]
	}
	if path == nil {
		path = []int64{0}
	}
	return path, payload, nil
}

// unframe returns the Protobuf message in data, which may have a frame. No message starts with a
// zero byte.
func unframe(data []byte) []byte {
	if _, payload, ok := splitFrame(data); ok {
		if _, rest, err := splitIndexes(payload); err == nil {
			return rest
		}
	}
	return data
}

// avroPayload strips what looks like a frame or the header of Avro's single object encoding.
func avroPayload(data []byte) (payload []byte, ok bool) {
	if len(data) >= 10 && bytes.HasPrefix(data, []byte{0xc3, 0x01}) {
		return data[10:], true
	}
	_, payload, ok = splitFrame(data)
	return payload, ok
}
