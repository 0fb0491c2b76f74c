package schema

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// The formats that need no file. Any other choice is one of the types of [Library.Files].
const (
	Auto     = "auto"
	Text     = "text"
	JSON     = "json"
	Hex      = "hex"
	Number   = "number"   // a big-endian integer, as Kafka's serializers write it
	Protobuf = "protobuf" // with field numbers
	Registry = "registry" // by the schema id in the data
)

// Avro is only a result of [Codec.Show], because Avro cannot be read without a schema.
const Avro = "avro"

// Shown is a key, a value or a header as text.
type Shown struct {
	Format  string `json:"format,omitempty"` // of Text; empty if Null
	Text    string `json:"text"`
	Size    int    `json:"size"` // of the data, in bytes
	Null    bool   `json:"null,omitempty"`
	Cut     bool   `json:"cut,omitempty"` // Text is only the beginning
	Schema  string `json:"schema,omitempty"`
	Problem string `json:"problem,omitempty"` // why Text is hex
}

// Structured reports whether Text has the syntax of JSON.
func (s Shown) Structured() bool {
	return s.Format == JSON || s.Format == Avro || s.Format == Protobuf
}

// A dataType converts between one schema's encoding and JSON. It is safe for concurrent use.
type dataType interface {
	// decode returns a tree for appendJSON.
	decode(data []byte) (any, error)
	encode(text string) ([]byte, error)
	format() string
}

// A Codec converts in one format. It is owned by one goroutine, and serves one request: all its
// calls together wait at most registryTimeout for the registry.
type Codec struct {
	choice   string
	file     dataType // if choice is the name of a type
	registry *registry
	waited   time.Duration
}

// Show converts data to at most limit bytes of text. Nil data is null. Data that does not decode is
// shown as hex, with the reason.
func (c *Codec) Show(ctx context.Context, data []byte, limit int) Shown {
	if data == nil {
		return Shown{Null: true}
	}
	s, err := c.show(ctx, data, limit)
	if err != nil {
		s = showHex(data, limit)
		s.Problem, _ = printable([]byte(err.Error()), maxProblem)
	}
	s.Size = len(data)
	return s
}

const maxProblem = 400

func (c *Codec) show(ctx context.Context, data []byte, limit int) (Shown, error) {
	switch c.choice {
	case Auto:
		return c.guess(ctx, data, limit)
	case Text:
		return showText(Text, data, limit), nil
	case Hex:
		return showHex(data, limit), nil
	case JSON:
		if _, payload, ok := splitFrame(data); ok {
			data = payload
		}
		return showJSON(data, limit)
	case Number:
		return showNumber(data)
	case Protobuf:
		return showTyped(protoType{}, "", unframe(data), limit)
	case Registry:
		return c.showRegistered(ctx, data, limit)
	}
	if c.file.format() == Protobuf {
		return showTyped(c.file, c.choice, unframe(data), limit)
	}
	s, err := showTyped(c.file, c.choice, data, limit)
	if payload, ok := avroPayload(data); ok && err != nil {
		if s, err := showTyped(c.file, c.choice, payload, limit); err == nil {
			return s, nil
		}
	}
	return s, err
}

// maxLikelyID is the highest schema id whose failure a guess reports.
const maxLikelyID = 1<<24 - 1

func (c *Codec) guess(ctx context.Context, data []byte, limit int) (Shown, error) {
	if isText(data) {
		trimmed := bytes.TrimSpace(data)
		if len(trimmed) > 0 && (trimmed[0] == '{' || trimmed[0] == '[') && json.Valid(data) {
			return showText(JSON, data, limit), nil
		}
		return showText(Text, data, limit), nil
	}
	if id, payload, ok := splitFrame(data); ok && id > 0 {
		s, err := c.showRegistered(ctx, data, limit)
		// A long often starts with a zero, and so does a record of an internal topic.
		if err == nil || len(data) == 8 || id > maxLikelyID {
			return orHex(s, err, data, limit), nil
		}
		if s, err := showJSON(payload, limit); err == nil && len(payload) > 1 {
			s.Schema = fmt.Sprintf("id %d", id)
			return s, nil
		}
		return s, err
	}
	s, err := showTyped(protoType{}, "", data, limit)
	return orHex(s, err, data, limit), nil
}

func orHex(s Shown, err error, data []byte, limit int) Shown {
	if err != nil {
		return showHex(data, limit)
	}
	return s
}

func (c *Codec) showRegistered(ctx context.Context, data []byte, limit int) (Shown, error) {
	id, payload, ok := splitFrame(data)
	if !ok {
		return Shown{}, errors.New("the data does not start with a zero byte and a schema id")
	}
	name := fmt.Sprintf("id %d", id)
	if c.registry == nil {
		return Shown{}, fmt.Errorf("the data seems to have schema %s: %w", name, errNoRegistry)
	}
	start := time.Now()
	found, err := c.registry.byID(ctx, id, registryTimeout-c.waited)
	c.waited += time.Since(start)
	if err != nil {
		return Shown{}, fmt.Errorf("schema %s: %w", name, err)
	}
	switch {
	case found.avro != nil:
		return showTyped(found.avro, name, payload, limit)
	case found.proto != nil:
		t, payload, err := found.proto.indexed(payload)
		if err != nil {
			return Shown{}, fmt.Errorf("schema %s: %w", name, err)
		}
		return showTyped(t, name+", "+string(t.message.FullName()), payload, limit)
	}
	s, err := showJSON(payload, limit)
	s.Schema = name
	return s, err
}

func showTyped(t dataType, name string, data []byte, limit int) (Shown, error) {
	tree, err := t.decode(data)
	if err != nil {
		if name != "" {
			return Shown{}, fmt.Errorf("does not match schema %s: %w", name, err)
		}
		return Shown{}, fmt.Errorf("not Protobuf: %w", err)
	}
	s := showText(t.format(), appendJSON(nil, tree, limit), limit)
	s.Schema = name
	return s, nil
}

func showJSON(data []byte, limit int) (Shown, error) {
	if err := checkJSON(data); err != nil {
		return Shown{}, err
	}
	return showText(JSON, data, limit), nil
}

func checkJSON(data []byte) error {
	var syntax *json.SyntaxError
	if err := json.Unmarshal(data, new(json.RawMessage)); errors.As(err, &syntax) {
		line := 1 + bytes.Count(data[:max(syntax.Offset-1, 0)], []byte("\n"))
		return fmt.Errorf("not JSON: line %d: %w", line, err)
	}
	return nil
}

func showText(format string, data []byte, limit int) Shown {
	text, cut := printable(data, limit)
	return Shown{Format: format, Text: text, Cut: cut}
}

func showHex(data []byte, limit int) Shown {
	n := min(len(data), (limit+1)/3)
	return Shown{Format: Hex, Text: fmt.Sprintf("% x", data[:n]), Cut: n < len(data)}
}

func showNumber(data []byte) (Shown, error) {
	if len(data) != 2 && len(data) != 4 && len(data) != 8 {
		return Shown{}, fmt.Errorf("a number has 2, 4 or 8 bytes, not %d", len(data))
	}
	n := int64(int8(data[0]))
	for _, b := range data[1:] {
		n = n<<8 | int64(b)
	}
	return Shown{Format: Number, Text: strconv.FormatInt(n, 10)}, nil
}

// Encode converts what a person typed. The result is never nil. Schemas take JSON, and a number
// gets 8 bytes. The choice Registry uses the latest schema of the subject, and its first message.
func (c *Codec) Encode(ctx context.Context, text, subject string) ([]byte, error) {
	data, err := c.encode(ctx, text, subject)
	if err != nil {
		problem, _ := printable([]byte(err.Error()), maxProblem)
		return nil, errors.New(problem)
	}
	return append([]byte{}, data...), nil
}

func (c *Codec) encode(ctx context.Context, text, subject string) ([]byte, error) {
	switch c.choice {
	case Auto, Text:
		return []byte(text), nil
	case JSON:
		return []byte(text), checkJSON([]byte(text))
	case Hex:
		digits := strings.NewReplacer("0x", "", "0X", "", ":", "", ",", "").Replace(text)
		data, err := hex.DecodeString(strings.Join(strings.Fields(digits), ""))
		if err != nil {
			return nil, errors.New("not hex: write two digits for each byte, such as 00 ff 1a")
		}
		return data, nil
	case Number:
		n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
		if err != nil {
			return nil, errors.New("not a whole number of 64 bits")
		}
		return binary.BigEndian.AppendUint64(nil, uint64(n)), nil
	case Protobuf:
		return nil, errors.New("writing Protobuf needs a schema; choose one, or hex")
	}
	if err := checkJSON([]byte(text)); err != nil {
		return nil, err
	}
	if c.file != nil {
		return c.file.encode(text)
	}
	if c.registry == nil {
		return nil, errNoRegistry
	}
	id, found, err := c.registry.latest(ctx, subject)
	if err != nil {
		return nil, fmt.Errorf("subject %s: %w", subject, err)
	}
	return found.encode(id, text)
}
