package schema

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/google/uuid"
	"google.golang.org/protobuf/encoding/protowire"

	"oncelog/protocol"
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
		path = append(path, index)
		payload = payload[n:]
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
		if _, rest, ok := splitTypeName(payload); ok {
			return rest
		}
	}
	return data
}

// singleObject strips the header of Avro's single object encoding.
func singleObject(data []byte) (payload []byte, ok bool) {
	if len(data) >= 10 && bytes.HasPrefix(data, []byte{0xc3, 0x01}) {
		return data[10:], true
	}
	return nil, false
}

// splitTypeName splits what Apicurio's serializer writes in place of the message indexes: a
// delimited message whose field 1 is the name of the type. It skips indexes after that.
func splitTypeName(payload []byte) (name string, rest []byte, ok bool) {
	ref, n := protowire.ConsumeBytes(payload)
	number, kind, value, more := nextField(ref)
	if number != 1 || kind != protowire.BytesType || len(more) > 0 {
		return "", nil, false
	}
	rest = payload[n:]
	if len(rest) > 0 && rest[0] < 1<<3 { // no field has the number 0
		_, rest, err := splitIndexes(rest)
		return string(value), rest, err == nil
	}
	return string(value), rest, true
}

func appendTypeName(dst []byte, name string) []byte {
	return protowire.AppendBytes(dst, appendField(nil, 1, protowire.BytesType, []byte(name)))
}

// A schemaID names a schema of the registry, by a number or by a GUID.
type schemaID struct {
	number int64
	guid   uuid.UUID
}

func (id schemaID) String() string {
	if id.guid != uuid.Nil {
		return "guid " + id.guid.String()
	}
	return fmt.Sprint("id ", id.number)
}

func (id schemaID) path() string {
	return "/schemas/" + strings.Replace(id.String(), " ", "s/", 1)
}

// headerID finds the schema id of a record's "key" or "value" in its headers, where Confluent's
// and Apicurio's serializers can write it. indexes are those of a Protobuf message.
func headerID(part string, headers []protocol.Header) (id schemaID, indexes []byte, ok bool) {
	for _, h := range slices.Backward(headers) {
		switch v := h.Value; {
		case h.Key == "apicurio."+part+".contentId" && len(v) == 8:
			return schemaID{number: int64(binary.BigEndian.Uint64(v))}, nil, true
		case h.Key != "__"+part+"_schema_id":
		case len(v) >= 17 && v[0] == 1:
			return schemaID{guid: uuid.UUID(v[1:17])}, v[17:], true
		default:
			number, indexes, ok := splitFrame(v)
			return schemaID{number: int64(number)}, indexes, ok
		}
	}
	return id, nil, false
}
