package recordline

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"oncelog/internal/spelling"
	"oncelog/internal/units"
	"oncelog/protocol"
)

// The indexes of fieldNames. A header has only the first four.
const (
	keyField = iota
	keyBase64Field
	valueField
	valueBase64Field
	topicField
	partitionField
	offsetField
	timeField
	transactionField
	headersField
	fieldCount
)

var fieldNames = [fieldCount]string{
	"key", "keyBase64", "value", "valueBase64", "topic", "partition", "offset", "time",
	"transaction", "headers",
}

// fields holds the JSON of each field of an object, or nil.
type fields [fieldCount][]byte

// ErrNotRecord is wrapped by the error for a line that does not resemble a record.
var ErrNotRecord = errors.New(`expected a record such as {"topic":"a","key":"b","value":"c"}`)

// Parse returns the record of a line, with a zero Time and an empty Topic if the line has none. The
// record may alias line.
func Parse(line []byte) (r Record, err error) {
	var f fields
	if !utf8.Valid(line) {
		return r, errors.New("the text is not UTF-8; convert it, or use valueBase64")
	}
	err = f.read(line, fieldCount)
	if errors.Is(err, errSyntax) {
		if detail := json.Unmarshal(line, new(json.RawMessage)); detail != nil {
			return r, fmt.Errorf("%w; %w on each line", detail, ErrNotRecord)
		}
		return r, ErrNotRecord
	}
	if err != nil {
		return r, err
	}
	if f[valueField] == nil && f[valueBase64Field] == nil {
		return r, errors.New(`the field "value" is missing; write "value":null for a tombstone`)
	}
	r.Key, r.DecodedKey = f.data(keyField, &err)
	r.Value, r.DecodedValue = f.data(valueField, &err)
	r.Topic = string(f.text(topicField, &err))
	r.Transaction = string(f.text(transactionField, &err))
	r.Partition = int32(f.number(partitionField, 31, &err))
	r.Offset = f.number(offsetField, 63, &err)
	r.Time = f.time(&err)
	r.Headers = f.headers(&err)
	return r, err
}

// read splits an object whose fields are among the first known ones.
func (f *fields) read(object []byte, known int) error {
	return members(object, func(name, value []byte) error {
		switch i := slices.Index(fieldNames[:known], string(name)); {
		case name == nil:
			return errSyntax
		case i < 0:
			if hint := spelling.Hint(string(name), fieldNames[:known]); hint != "" {
				return fmt.Errorf("unknown field %.60q%s", name, hint)
			}
			return fmt.Errorf("unknown field %.60q; %w", name, ErrNotRecord)
		case f[i] != nil:
			return fmt.Errorf("the field %q appears twice", name)
		default:
			f[i] = value
			return nil
		}
	})
}

// fail records the first error of a line.
func fail(first *error, field int, format string, args ...any) {
	if *first == nil {
		*first = fmt.Errorf("the field %q: %w", fieldNames[field], fmt.Errorf(format, args...))
	}
}

func (f *fields) null(field int) bool { return f[field] == nil || string(f[field]) == "null" }

func (f *fields) text(field int, first *error) []byte {
	if f.null(field) {
		return nil
	}
	if f[field][0] != '"' {
		fail(first, field, "expected a string")
		return nil
	}
	data, _ := f.bytes(field, first)
	return data
}

// bytes returns the text of a string, and any other JSON verbatim.
func (f *fields) bytes(field int, first *error) (data, raw []byte) {
	var err error
	raw = f[field]
	switch {
	case f.null(field):
		return nil, nil
	case raw[0] == '"':
		data, err = unquote(raw)
	default:
		data = raw
	}
	if err != nil {
		fail(first, field, "%w", err)
	}
	return data, raw
}

// data returns a key or a value. Its Base64 form is the next field.
func (f *fields) data(field int, first *error) (data, decoded []byte) {
	data, raw := f.bytes(field, first)
	if f.null(field + 1) {
		return data, nil
	}
	data, err := base64.StdEncoding.AppendDecode([]byte{}, f.text(field+1, first))
	if err != nil {
		fail(first, field+1, "%w", err)
	}
	return data, raw
}

func (f *fields) number(field, bits int, first *error) int64 {
	if f.null(field) {
		return -1
	}
	n, err := strconv.ParseUint(string(f[field]), 10, bits)
	if err != nil {
		fail(first, field, "%.60s is not a number from 0 to %d", f[field], uint64(1)<<bits-1)
	}
	return int64(n)
}

func (f *fields) time(first *error) time.Time {
	if f.null(timeField) {
		return time.Time{}
	}
	raw := f[timeField]
	if raw[0] == '"' {
		text, _ := unquote(raw) // An invalid string is no time either.
		t, err := units.ParseZonedTime(string(text))
		if err != nil && !errors.Is(err, units.ErrNotTime) {
			fail(first, timeField, "%.60s: %v", raw, err)
		}
		if !errors.Is(err, units.ErrNotTime) {
			return t
		}
	} else if millis, err := strconv.ParseInt(string(raw), 10, 64); err == nil {
		if millis >= 1e9 && millis < 1e10 { // retention would delete the record at once
			fail(first, timeField, "%d looks like seconds; write milliseconds", millis)
		}
		return time.UnixMilli(millis)
	}
	fail(first, timeField, `%.60s is neither like "2026-01-31T08:00:00Z" nor in milliseconds`, raw)
	return time.Time{}
}

func (f *fields) headers(first *error) (headers []protocol.Header) {
	if f.null(headersField) {
		return nil
	}
	err := members(f[headersField], func(name, raw []byte) (err error) {
		var h fields
		if name != nil {
			h[valueField] = raw
		} else if h.read(raw, topicField) != nil {
			return errSyntax
		} else {
			name, _ = h.data(keyField, &err)
			if name == nil && err == nil {
				return errSyntax
			}
			if err != nil {
				return err
			}
		}
		value, _ := h.data(valueField, &err)
		headers = append(headers, protocol.Header{Key: string(name), Value: value})
		return err
	})
	if errors.Is(err, errSyntax) {
		err = errors.New(`expected {"a":"b"} or [{"key":"a","value":"b"}]`)
	}
	if err != nil {
		fail(first, headersField, "%w", err)
	}
	return headers
}
