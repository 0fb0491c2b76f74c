package schema

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"oncelog/protocol"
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
	Problem string `json:"problem,omitempty"` // why the data is not decoded
}

// Structured reports whether Text has the syntax of JSON.
func (s Shown) Structured() bool {
	return s.Format == JSON || s.Format == Avro || s.Format == Protobuf
}

// A Codec converts in one format. It is owned by one goroutine, and serves one request: all its
// calls together wait at most registryTimeout for the registry.
type Codec struct {
	choice   string
	file     *bundle // if choice is the name of a type
	message  string  // if that is one of Protobuf
	registry *registry
	pool     *pool
	dir      *directory
	waited   time.Duration
}

// A Part is the data of a key, a value or a header, with the way to show it.
type Part struct {
	Codec *Codec
	Data  []byte // nil is null
	Limit int    // of the text, in bytes

	// Role is "key" or "value", and Headers are those of the record, which may name the schema.
	// A part with the role "header" is never looked up in the registry.
	Role    string
	Headers []protocol.Header
}

// Show converts data to at most limit bytes of text. Nil data is null. Data that does not decode is
// shown as hex, with the reason.
func (c *Codec) Show(ctx context.Context, data []byte, limit int) Shown {
	return ShowAll(ctx, []Part{{Codec: c, Data: data, Limit: limit}})[0]
}

// ShowAll is like [Codec.Show] for all parts of a page, whose codecs are from one library. It is
// faster, and the parts share one time limit.
func ShowAll(ctx context.Context, parts []Part) []Shown {
	shown := make([]Shown, len(parts))
	finish := func(i int, s Shown, err error) {
		if err != nil {
			s = parts[i].fallback(err)
		}
		s.Size = len(parts[i].Data)
		s.Null = parts[i].Data == nil
		shown[i] = s
	}
	var bundles []*bundle
	var local time.Duration
	plans := map[*bundle][]*plan{}
	for i, part := range parts {
		s, p, err := part.show(ctx)
		if p != nil {
			p.part = i
			p.job.Limit = part.Limit
		}
		if p != nil && p.bundle == schemaless {
			start := time.Now()
			if invalid := checkFields(p.job.Data); invalid != nil {
				p = nil
				err = fmt.Errorf("%w: %w", errNotProtobuf, invalid)
			} else if len(part.Data) <= maxLocalBytes && local < maxLocalTime {
				s, err = p.result(schemaless.local().run(p.job), nil)
				p = nil
			}
			local += time.Since(start)
		}
		if p == nil {
			finish(i, s, err)
			continue
		}
		if plans[p.bundle] == nil {
			bundles = append(bundles, p.bundle)
		}
		plans[p.bundle] = append(plans[p.bundle], p)
	}
	if len(bundles) == 0 {
		return shown
	}
	c := parts[plans[bundles[0]][0].part].Codec
	left := c.pool.allow()
	// The local time is bounded, because on a busy machine most of it was spent waiting.
	left.processor = c.dir.shorten(left.processor) - min(local, maxLocalTime)
	for _, b := range bundles {
		var jobs []job
		for _, p := range plans[b] {
			jobs = append(jobs, p.job)
		}
		c.pool.run(ctx, left, b, jobs, func(i int, o outcome, err error) {
			s, err := plans[b][i].result(o, err)
			finish(plans[b][i].part, s, err)
		})
	}
	return shown
}

// Small Protobuf values without a schema are decoded in this process, until the page has spent some
// time on them. That is safe because no third-party library sees them and their budget is small.
const (
	maxLocalBytes = 4 << 10
	maxLocalTime  = 50 * time.Millisecond
)

// A plan is the decoding that a part needs.
type plan struct {
	part   int
	name   string // of the schema, for people
	bundle *bundle
	job    job
}

var (
	errNotProtobuf = errors.New("not Protobuf")
	errUnframed    = errors.New("the data does not start with a zero byte and a schema id")
)

func (p *plan) result(o outcome, err error) (Shown, error) {
	if o.Message != "" {
		p.name += ", " + o.Message
	}
	switch {
	case err != nil && p.name != "":
		return Shown{}, fmt.Errorf("schema %s: %w", p.name, err)
	case err != nil:
		return Shown{}, err
	case o.Problem != "" && p.name != "":
		return Shown{}, fmt.Errorf("does not match schema %s: %s", p.name, o.Problem)
	case o.Problem != "":
		return Shown{}, fmt.Errorf("%w: %s", errNotProtobuf, o.Problem)
	}
	s := showText(o.Format, o.Data, p.job.Limit)
	s.Schema = p.name
	return s, nil
}

// show returns the text, or else the plan for it.
func (p Part) show(ctx context.Context) (s Shown, _ *plan, err error) {
	c := p.Codec
	data := p.Data
	switch {
	case data == nil:
	case c.file != nil:
		j := job{Data: data, Message: c.message}
		return s, &plan{name: c.choice, bundle: c.file, job: j}, nil
	case c.choice == Auto:
		return p.guess(ctx)
	case c.choice == Registry:
		return p.registered(ctx)
	case c.choice == Protobuf:
		return s, &plan{bundle: schemaless, job: job{Data: unframe(data)}}, nil
	case c.choice == JSON:
		if _, payload, ok := splitFrame(data); ok {
			data = payload
		}
		s, err = showJSON(data, p.Limit)
	case c.choice == Number:
		s, err = showNumber(data)
	case c.choice == Hex:
		s = showHex(data, p.Limit)
	default:
		s = showText(Text, data, p.Limit)
	}
	return s, nil, err
}

func (p Part) guess(ctx context.Context) (Shown, *plan, error) {
	_, _, inHeader := headerID(p.Role, p.Headers)
	id, _, framed := splitFrame(p.Data)
	switch text := isText(p.Data); {
	case framed && id > 0, inHeader && (p.Codec.registry != nil || !text):
		return p.registered(ctx)
	case !text:
		return Shown{}, &plan{bundle: schemaless, job: job{Data: p.Data}}, nil
	}
	trimmed := bytes.TrimSpace(p.Data)
	if len(trimmed) > 0 && (trimmed[0] == '{' || trimmed[0] == '[') && json.Valid(p.Data) {
		return showText(JSON, p.Data, p.Limit), nil, nil
	}
	return showText(Text, p.Data, p.Limit), nil, nil
}

// registered plans the decoding with the schema that the data or a header names.
func (p Part) registered(ctx context.Context) (Shown, *plan, error) {
	id, indexes, ok := headerID(p.Role, p.Headers)
	j := job{Data: p.Data, Framing: inHeader, Indexes: indexes}
	if !ok {
		number, payload, ok := splitFrame(p.Data)
		if !ok {
			return Shown{}, nil, errUnframed
		}
		id = schemaID{number: int64(number)}
		j = job{Data: payload, Framing: inPayload}
	}
	if p.Codec.registry == nil || p.Role == "header" {
		return Shown{}, nil, fmt.Errorf("the data seems to have schema %s: %w", id, errNoRegistry)
	}
	b, err := p.Codec.lookup(ctx, id)
	if err != nil {
		return Shown{}, nil, err
	}
	if b.documents[0].Kind != jsonKind {
		return Shown{}, &plan{name: id.String(), bundle: b, job: j}, nil
	}
	s, err := showJSON(j.Data, p.Limit)
	s.Schema = id.String()
	return s, nil, err
}

func (c *Codec) lookup(ctx context.Context, id schemaID) (*bundle, error) {
	start := time.Now()
	b, err := c.registry.byID(ctx, id, registryTimeout-c.waited)
	c.waited += time.Since(start)
	if err != nil {
		return nil, fmt.Errorf("schema %s: %w", id, err)
	}
	return b, nil
}

// maxLikelyID is the highest schema id for which a guess reports a failed lookup. A higher one is
// probably not an id at all.
const maxLikelyID = 1<<24 - 1

// fallback shows a part that has failed to decode. If the format was only a guess, it may omit the
// error.
func (p Part) fallback(err error) Shown {
	s := showHex(p.Data, p.Limit)
	id, payload, framed := splitFrame(p.Data)
	switch unknown := errors.Is(err, errUnknown) || errors.Is(err, errNoRegistry); {
	case p.Codec.choice != Auto:
	case errors.Is(err, errNotProtobuf):
		return s
	case framed && (id > maxLikelyID || unknown && len(p.Data) == 8):
		return s // a long often starts with a zero, and so does a record of an internal topic
	case framed && len(payload) > 1 && json.Valid(payload):
		s = showText(JSON, payload, p.Limit)
		s.Schema = schemaID{number: int64(id)}.String()
		return s
	case isText(p.Data):
		s = showText(Text, p.Data, p.Limit)
	}
	if p.Role != "header" { // a binary header often starts with a zero, and has no schema
		s.Problem = problem(err)
	}
	return s
}

const maxProblem = 400

// problem returns the text of an error for a page, and "" for nil.
func problem(err error) (text string) {
	if err != nil {
		text, _ = printable([]byte(err.Error()), maxProblem)
	}
	return text
}

func showJSON(data []byte, limit int) (Shown, error) {
	if err := checkJSON(data); err != nil {
		return Shown{}, err
	}
	return showText(JSON, data, limit), nil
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
