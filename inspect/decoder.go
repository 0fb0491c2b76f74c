package inspect

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"oncelog/protocol"
)

// Errors for records without a known schema. Like Kafka's tool, Dump prints a notice in their
// place.
var (
	errUnknownType    = errors.New("unknown record type")
	errUnknownVersion = errors.New("unknown record version")
)

// A kafkaError has the exact text of an error in Kafka's tool.
type kafkaError string

func (e kafkaError) Error() string { return string(e) }

// A coordinatorRecord is a decoded record of a coordinator topic.
type coordinatorRecord struct {
	apiKey  int16
	key     object
	version int16  // of the value
	value   object // nil for a tombstone
}

// decodeCoordinatorRecord decodes a record of the schema family "group", "txn" or "share".
func decodeCoordinatorRecord(family string, key, value []byte) (coordinatorRecord, error) {
	var r coordinatorRecord
	if len(key) < 2 {
		return r, kafkaError("Could not read version from key's buffer.")
	}
	r.apiKey = int16(binary.BigEndian.Uint16(key))
	k := messageOf(family+"-key", r.apiKey)
	v := messageOf(family+"-value", r.apiKey)
	if k == nil || v == nil {
		return r, fmt.Errorf("%w %d", errUnknownType, r.apiKey)
	}
	var err error
	r.key, err = k.decode(key[2:], 0)
	if err != nil {
		return r, unreadableRecord(err, "key", r.apiKey)
	}
	if value == nil {
		return r, nil
	}
	if len(value) < 2 {
		return r, kafkaError("Could not read version from value's buffer.")
	}
	r.version = int16(binary.BigEndian.Uint16(value))
	if r.version < v.min || r.version > v.max {
		return r, kafkaError(fmt.Sprintf("Found an unknown record version %d for %d type",
			r.version, r.apiKey))
	}
	r.value, err = v.decode(value[2:], r.version)
	if err != nil {
		return r, unreadableRecord(err, "value", r.version)
	}
	return r, nil
}

// unreadableRecord returns Kafka's error for a key or value that cannot be decoded.
func unreadableRecord(err error, buffer string, version int16) error {
	reason := err.Error()
	if f, ok := errors.AsType[*decodeError](err); ok {
		reason = f.kafkaText
	}
	return kafkaError(
		fmt.Sprintf("Could not read record with version %d from %s's buffer due to: %s.",
			version, buffer, reason))
}

// families maps each coordinator Decoder to its schema family.
var families = map[Decoder]string{
	DecodeOffsets: "group", DecodeTransactions: "txn", DecodeShareGroups: "share",
}

// contents formats the key and value of a record. A nil result is not printed.
func (d *dumper) contents(r *protocol.Record, offset int64) (key, value *string, err error) {
	switch d.o.Decoder {
	case DecodeText:
		if r.Key != nil {
			key = new(javaText(r.Key))
		}
		if r.Value != nil {
			value = new(javaText(r.Value))
		}
		return key, value, nil
	case DecodeMetadata:
		return nil, new(metadataText(r, offset)), nil
	}
	if r.Key == nil {
		return nil, nil, kafkaError(fmt.Sprintf("Failed to decode message at offset %d using the "+
			"specified decoder (message had a missing key)", offset))
	}
	c, err := decodeCoordinatorRecord(families[d.o.Decoder], r.Key, r.Value)
	switch {
	case errors.Is(err, errUnknownType):
		return new(fmt.Sprintf("Unknown record type %d at offset %d, skipping.",
			c.apiKey, offset)), nil, nil
	case err != nil:
		return new(fmt.Sprintf("Error at offset %d, skipping. %v", offset, err)), nil, nil
	}
	format := func(label string, n int16, data object) *string {
		return new(string(appendJSON(nil, object{{label, fmt.Sprint(n)}, {"data", data}})))
	}
	key = format("type", c.apiKey, c.key)
	if c.value == nil {
		return key, new("<DELETE>"), nil
	}
	c.expand(d.o.Decoder)
	return key, format("version", c.version, c.value), nil
}

// expand decodes the numbers and byte fields that Kafka's tool prints symbolically.
func (c *coordinatorRecord) expand(d Decoder) {
	switch {
	case d == DecodeTransactions:
		status := c.value.int("transactionStatus")
		name := fmt.Sprint(status)
		if status >= 0 && int(status) < len(transactionStates) {
			name = transactionStates[status]
		}
		c.value.set("transactionStatus", name)
	case d == DecodeOffsets && c.apiKey == groupMetadataKey &&
		c.value.text("protocolType") == "consumer":
		members, _ := c.value.get("members").([]any)
		for _, m := range members {
			expandClientBytes(m.(object), "subscription", "ConsumerProtocolSubscription")
			expandClientBytes(m.(object), "assignment", "ConsumerProtocolAssignment")
		}
	}
}

const groupMetadataKey = 2

// transactionStates are the names of the states of a transaction, by number.
var transactionStates = []string{
	"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Dead",
	"PrepareEpochFence",
}

// expandClientBytes replaces a field that holds a consumer protocol message with its decoded form,
// if it is valid.
func expandClientBytes(o object, field, name string) {
	data, _ := o.get(field).([]byte)
	if len(data) < 2 {
		return
	}
	m := messageNamed(name)
	version := int16(binary.BigEndian.Uint16(data))
	if version < m.min || version > m.max {
		return
	}
	if decoded, err := m.decode(data[2:], version); err == nil {
		o.set(field, decoded)
	}
}

// metadataText formats a record of Kafka's metadata log as JSON.
func metadataText(r *protocol.Record, offset int64) string {
	m, version, o, err := decodeMetadataRecord(r.Value)
	if err != nil {
		return fmt.Sprintf("Error at %d, skipping. %v", offset, err)
	}
	return string(appendJSON(nil, object{
		{"type", recordTypeName(m.name)}, {"version", int64(version)}, {"data", o},
	}))
}

// decodeMetadataRecord reads a record of Kafka's metadata log: frame version, type, version,
// message.
func decodeMetadataRecord(value []byte) (*message, int16, object, error) {
	r := wireReader{src: value}
	frame := r.uvarint()
	kind := r.uvarint()
	version := r.uvarint()
	if r.err != nil {
		return nil, 0, nil, r.err
	}
	if frame != 1 {
		return nil, 0, nil, fmt.Errorf("frame version %d: %w", frame, errMessage)
	}
	m := messageOf("metadata", int16(min(kind, never)))
	if m == nil {
		return nil, 0, nil, fmt.Errorf("%w %d", errUnknownType, kind)
	}
	if version > int(m.max) {
		return nil, 0, nil, fmt.Errorf("%w %d of type %d", errUnknownVersion, version, kind)
	}
	o, err := m.decode(r.src, int16(version))
	return m, int16(version), o, err
}

// recordTypeName converts FooBarRecord to FOO_BAR_RECORD.
func recordTypeName(name string) string {
	var b strings.Builder
	for i, c := range name {
		if i > 0 && c >= 'A' && c <= 'Z' {
			b.WriteByte('_')
		}
		b.WriteRune(c)
	}
	return strings.ToUpper(b.String())
}
