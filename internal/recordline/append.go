package recordline

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"strconv"
	"time"
	"unicode/utf8"

	"oncelog/protocol"
)

// A Record is the content of a line. Nil keys and values are null.
type Record struct {
	Topic       string
	Partition   int32 // -1 if the line has none
	Offset      int64 // -1 if the line has none
	Time        time.Time
	Transaction string // its state, or "" if there is none
	Key, Value  []byte
	Headers     []protocol.Header

	// DecodedKey and DecodedValue are JSON that a schema has yielded, or nil.
	DecodedKey, DecodedValue []byte
}

// Bookkeeping reports whether a key is one that a topology reserves in the topic of a table, or of
// a stream between its stages.
func Bookkeeping(key []byte) bool {
	switch string(key) {
	case "\x00batch", "\x00claim", "\x00type", "\x00watermark":
		return true
	}
	return bytes.HasPrefix(key, []byte("\x00timer "))
}

// Append appends the line for r, with its line end.
func Append(dst []byte, r *Record) []byte {
	dst = appendString(append(dst, `{"topic":`...), []byte(r.Topic))
	dst = strconv.AppendInt(append(dst, `,"partition":`...), int64(r.Partition), 10)
	dst = strconv.AppendInt(append(dst, `,"offset":`...), r.Offset, 10)
	if millis := r.Time.UnixMilli(); millis >= 0 && millis <= lastMillis {
		dst = append(AppendTime(append(dst, `,"time":"`...), r.Time), '"')
	} else if !r.Time.IsZero() {
		dst = strconv.AppendInt(append(dst, `,"time":`...), millis, 10)
	}
	if r.Transaction != "" {
		dst = append(append(append(dst, `,"transaction":"`...), r.Transaction...), '"')
	}
	dst = appendData(append(dst, ','), "key", r.Key, r.DecodedKey)
	dst = appendData(append(dst, ','), "value", r.Value, r.DecodedValue)
	if len(r.Headers) > 0 {
		dst = append(dst, `,"headers":[`...)
		for _, h := range r.Headers {
			dst = appendData(append(dst, '{'), "key", append([]byte{}, h.Key...), nil)
			dst = append(appendData(append(dst, ','), "value", h.Value, nil), "},"...)
		}
		dst[len(dst)-1] = ']'
	}
	return append(dst, "}\n"...)
}

const lastMillis = 253402300799999 // of the year 9999

// AppendTime appends t in UTC, with milliseconds.
func AppendTime(dst []byte, t time.Time) []byte {
	dst = t.UTC().AppendFormat(dst, time.RFC3339) // the only layout with a fast path
	n := t.Nanosecond() / 1e6
	return append(dst[:len(dst)-1], '.', byte('0'+n/100), byte('0'+n/10%10), byte('0'+n%10), 'Z')
}

func appendData(dst []byte, name string, data, decoded []byte) []byte {
	dst = append(append(dst, '"'), name...)
	switch {
	case data == nil:
		return append(dst, `":null`...)
	case decoded != nil:
		line := bytes.NewBuffer(append(dst, `":`...))
		if json.Compact(line, decoded) == nil {
			dst = append(append(line.Bytes(), `,"`...), name...)
		}
	case isDocument(data):
		return append(append(dst, `":`...), data...)
	case bytes.IndexByte(data, 0) < 0 && utf8.Valid(data):
		return appendString(append(dst, `":`...), data)
	}
	return append(base64.StdEncoding.AppendEncode(append(dst, `Base64":"`...), data), '"')
}

// isDocument reports whether data can stand in a line as it is.
func isDocument(data []byte) bool {
	if len(data) == 0 || data[0] != '{' && data[0] != '[' {
		return false
	}
	value, _ := cutValue(data, maxDepth)
	return len(value) == len(data) && bytes.IndexByte(data, '\n') < 0 &&
		bytes.IndexByte(data, '\r') < 0 && utf8.Valid(data)
}

func appendString(dst, text []byte) []byte {
	const hex = "0123456789abcdef"
	dst = append(dst, '"')
	for {
		n := plainPrefix(text)
		dst = append(dst, text[:n]...)
		if n == len(text) {
			return append(dst, '"')
		}
		switch c := text[n]; c {
		case '"', '\\':
			dst = append(dst, '\\', c)
		case '\n':
			dst = append(dst, `\n`...)
		case '\t':
			dst = append(dst, `\t`...)
		default:
			dst = append(dst, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
		}
		text = text[n+1:]
	}
}

const (
	ones  = 0x0101010101010101
	highs = 0x8080808080808080
)

// anyBelow is nonzero if one of the eight bytes of word is less than n, which is at most 128.
func anyBelow(word, n uint64) uint64 { return (word - ones*n) &^ word & highs }

// plainPrefix returns the length of the prefix of text that needs no escape in a JSON string.
func plainPrefix(text []byte) (n int) {
	for ; n+8 <= len(text); n += 8 {
		w := binary.LittleEndian.Uint64(text[n:])
		if anyBelow(w, ' ')|anyBelow(w^ones*'"', 1)|anyBelow(w^ones*'\\', 1) != 0 {
			break
		}
	}
	for n < len(text) && text[n] >= ' ' && text[n] != '"' && text[n] != '\\' {
		n++
	}
	return n
}

// IsText reports whether data is UTF-8 without ASCII control characters other than tabs and line
// ends.
func IsText(data []byte) bool {
	rest := data
	for len(rest) >= 8 && anyBelow(binary.LittleEndian.Uint64(rest), ' ') == 0 {
		rest = rest[8:]
	}
	for _, c := range rest {
		if c < ' ' && c != '\t' && c != '\n' && c != '\r' {
			return false
		}
	}
	return utf8.Valid(data)
}
