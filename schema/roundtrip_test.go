package schema

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/avro"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"oncelog/internal/testenv"
)

// random makes schemas and data. Its few names and values often collide, which is the hard case.
type random struct {
	*rand.Rand
	types int
}

func pick[T any](r *random, among ...T) T { return among[r.IntN(len(among))] }

func (r *random) long() int64 {
	return pick(r, 0, 1, -1, 127, -128, math.MinInt64, math.MaxInt64, int64(r.Uint64())>>r.IntN(64))
}

func (r *random) double() float64 {
	f := pick(r, 0, math.Copysign(0, -1), 1, 0.1, 1e21, math.Inf(-1), math.NaN(),
		math.Float64frombits(r.Uint64()))
	if math.IsNaN(f) {
		return math.Float64frombits(0x7ff8 << 48) // as Java writes it
	}
	return f
}

func (r *random) text() string {
	return pick(r, "", "X", "NaN", "12", "1h0m0s", "P0D", "string", "N1", "a", "\"\\\n\x00\x7f",
		"größer\u202e\ufeff\ufffd😀", "1970-01-01T00:00:00Z", `\udc80`)
}

func (r *random) bytes(n int) []byte {
	data := make([]byte, n)
	for i := range data {
		data[i] = pick(r, 0, 1, 'X', 0xff, byte(r.Uint32()))
	}
	return data
}

func (r *random) unscaled(size int) []byte {
	n := big.NewInt(r.long() % 1e9)
	for size = max(size, 1); n.Int64()>>(8*size-1) != n.Int64()>>63; {
		size++
	}
	return n.Mod(n, new(big.Int).Lsh(big.NewInt(1), uint(8*size))).FillBytes(make([]byte, size))
}

// An avroCase is a schema with a writer of random values.
type avroCase struct {
	kind, schema string // a union has each kind once
	write        func(dst []byte) []byte
}

func (r *random) avroScalar(name string) avroCase {
	long := func(dst []byte) []byte { return binary.AppendVarint(dst, r.long()) }
	integer := func(dst []byte) []byte { return binary.AppendVarint(dst, int64(int32(r.long()))) }
	raw := func(data func() []byte) func([]byte) []byte {
		return func(dst []byte) []byte { return append(dst, data()...) }
	}
	sized := func(data func() []byte) func([]byte) []byte {
		return func(dst []byte) []byte { return appendSized(dst, data()) }
	}
	logical := func(kind, more string, write func([]byte) []byte) avroCase {
		return avroCase{kind, fmt.Sprintf(`{"type":%q,"logicalType":%s}`, kind, more), write}
	}
	fixed := func(size int, more string, data func(int) []byte) avroCase {
		schema := fmt.Sprintf(`{"type":"fixed","name":%q,"size":%d%s}`, name, size, more)
		return avroCase{name, schema, raw(func() []byte { return data(size) })}
	}
	unit := pick(r, "millis", "micros", "nanos")
	return pick(r,
		avroCase{"null", `"null"`, raw(func() []byte { return nil })},
		avroCase{"boolean", `"boolean"`, raw(func() []byte { return []byte{byte(r.IntN(2))} })},
		avroCase{"int", `"int"`, integer},
		avroCase{"long", `"long"`, long},
		avroCase{"float", `"float"`, func(dst []byte) []byte {
			return binary.LittleEndian.AppendUint32(dst, math.Float32bits(float32(r.double())))
		}},
		avroCase{"double", `"double"`, func(dst []byte) []byte {
			return binary.LittleEndian.AppendUint64(dst, math.Float64bits(r.double()))
		}},
		avroCase{"string", `"string"`,
			sized(func() []byte { return []byte(r.text() + pick(r, "", "", "\xe4")) })},
		avroCase{"bytes", `"bytes"`, sized(func() []byte { return r.bytes(r.IntN(3)) })},
		avroCase{name, fmt.Sprintf(`{"type":"enum","name":%q,"symbols":["X","NaN"]}`, name),
			raw(func() []byte { return []byte{pick[byte](r, 0, 2)} })},
		logical("int", pick(r, `"date"`, `"time-millis"`), integer),
		logical("long", pick(r, `"time-micros`, `"timestamp-`+unit, `"local-timestamp-`+unit)+`"`,
			long),
		logical("bytes", fmt.Sprint(`"decimal","precision":9,"scale":`, r.IntN(10)),
			sized(func() []byte { return r.unscaled(0) })),
		logical("bytes", `"big-decimal"`, sized(func() []byte {
			return binary.AppendVarint(appendSized(nil, r.unscaled(0)), r.Int64N(9)-4)
		})),
		fixed(r.IntN(3), "", r.bytes),
		fixed(12, `,"logicalType":"duration"`, r.bytes),
		fixed(16, `,"logicalType":"uuid"`, r.bytes),
		fixed(5, `,"logicalType":"decimal","precision":9,"scale":3`, r.unscaled),
	)
}

func (r *random) avro(depth int) avroCase {
	r.types++
	name := fmt.Sprint(pick(r, "N", "a.N"), r.types)
	shape := r.IntN(7)
	if depth == 0 || shape > 4 {
		return r.avroScalar(name)
	}
	var parts []avroCase
	var texts []string
	for i := range 1 + r.IntN(4) {
		part := r.avro(depth - 1)
		sameKind := func(other avroCase) bool { return other.kind == part.kind }
		if shape == 0 {
			parts = append(parts, part)
			texts = append(texts, fmt.Sprintf(`{"name":%q,"type":%s}`,
				[]string{pick(r, "a", "string", "N2"), "b", "c", "d"}[i], part.schema))
		} else if shape < 3 || part.kind != "union" && !slices.ContainsFunc(parts, sameKind) {
			parts = append(parts, part)
			texts = append(texts, part.schema)
		}
	}
	blocks := func(key func([]byte) []byte) func([]byte) []byte {
		return func(dst []byte) []byte {
			n := r.IntN(3)
			for dst = appendCount(dst, n); n > 0; n-- {
				dst = parts[0].write(key(dst))
			}
			return append(dst, 0)
		}
	}
	list := strings.Join(texts, ",")
	switch {
	case parts == nil:
		return r.avroScalar(name)
	case shape == 0:
		schema := fmt.Sprintf(`{"type":"record","name":%q,"fields":[%s]}`, name, list)
		return avroCase{name, schema, func(dst []byte) []byte {
			for _, part := range parts {
				dst = part.write(dst)
			}
			return dst
		}}
	case shape == 1:
		return avroCase{"array", `{"type":"array","items":` + texts[0] + `}`, blocks(slices.Clip)}
	case shape == 2:
		return avroCase{"map", `{"type":"map","values":` + texts[0] + `}`,
			blocks(func(dst []byte) []byte { return appendSized(dst, r.text()) })}
	default:
		return avroCase{"union", "[" + list + "]", func(dst []byte) []byte {
			i := r.IntN(len(parts))
			return parts[i].write(binary.AppendVarint(dst, int64(i)))
		}}
	}
}

func upload(t testing.TB, l *Library, schema string) *Codec {
	t.Helper()
	file, err := l.Upload("", "s", []byte(schema))
	if err != nil {
		t.Fatalf("%.300s: %v", schema, err)
	}
	return must(l.Codec("", file.Types[0]))
}

// roundTrip returns the shown text.
func roundTrip(t *testing.T, c *Codec, data []byte, about string) string {
	t.Helper()
	s := c.Show(t.Context(), data, 1<<20)
	again, err := c.Encode(t.Context(), s.Text, "")
	if s.Problem != "" || !json.Valid([]byte(s.Text)) || err != nil || !bytes.Equal(again, data) {
		t.Fatalf("%s\n%x is shown as\n%s %s\n%x is produced (%v)",
			about, data, s.Text, s.Problem, again, err)
	}
	return s.Text
}

func TestShownAvroProducesTheSameBytes(t *testing.T) {
	for seed := range testenv.Size[uint64](200, 1000) {
		r := &random{Rand: rand.New(rand.NewPCG(seed, 0))}
		sample := r.avro(3)
		c := upload(t, new(Library), sample.schema)
		reference := must(avro.Parse(sample.schema))
		for range 10 {
			data := sample.write([]byte{})
			// The other library cannot represent every time of day.
			rest, err := reference.Decode(data, new(any))
			if err != nil && !strings.Contains(err.Error(), "overflow") || len(rest) > 0 {
				t.Fatalf("seed %d: %x is invalid for %s: %v", seed, data, sample.schema, err)
			}
			roundTrip(t, c, data, fmt.Sprint("seed ", seed, ": ", sample.schema))
		}
	}
}

// protoValue returns a single value as it follows its tag. ok is false for a zero that Java omits.
func (r *random) protoValue(f protoreflect.FieldDescriptor, depth int) (_ []byte, ok bool) {
	n := r.long()
	switch f.Kind() {
	case protoreflect.MessageKind, protoreflect.GroupKind:
		return r.protoMessage(f.Message(), depth-1), true
	case protoreflect.StringKind:
		text := r.text()
		return []byte(text), text != ""
	case protoreflect.BytesKind:
		return r.bytes(int(n & 3)), n&3 != 0
	case protoreflect.BoolKind, protoreflect.EnumKind:
		n &= 1
		if isNullEnum(f) {
			n = 0
		}
	case protoreflect.Int32Kind:
		n = int64(int32(n))
	case protoreflect.Uint32Kind, protoreflect.Sint32Kind, protoreflect.Fixed32Kind,
		protoreflect.Sfixed32Kind:
		n = int64(uint32(n))
	case protoreflect.FloatKind:
		n = int64(math.Float32bits(float32(r.double())))
	case protoreflect.DoubleKind:
		n = int64(math.Float64bits(r.double()))
		if f.Name() == "number_value" {
			n = int64(math.Float64bits(r.NormFloat64())) // JSON has no others
		}
	}
	switch wireType(f) {
	case protowire.Fixed32Type:
		return protowire.AppendFixed32(nil, uint32(n)), n != 0
	case protowire.Fixed64Type:
		return protowire.AppendFixed64(nil, uint64(n)), n != 0
	}
	return protowire.AppendVarint(nil, uint64(n)), n != 0
}

func (r *random) protoMessage(t protoreflect.MessageDescriptor, depth int) (data []byte) {
	if t.Name() == "Any" {
		return []byte(pick(r, "", "\x0a\x05/Test", "\x0a\x05/Test\x12\x02\x08\x01",
			"\x0a\x17/google.protobuf.Struct\x12\x09\x0a\x07\x0a\x01a\x12\x02\x20\x01"))
	}
	chosen := protowire.Number(1 + r.IntN(6)) // among those of a oneof
	if t.Name() == "Value" && depth < 0 {
		chosen = 1
	}
	for n := protowire.Number(1); n < 50; n++ {
		f := t.Fields().ByNumber(n)
		count := r.IntN(2)
		switch {
		case f == nil:
			continue
		case f.ContainingOneof() != nil && !f.ContainingOneof().IsSynthetic():
			count = 0
			if n%10 == chosen {
				count = 1
			}
		case f.Message() != nil && depth < 0:
			count = 0
		case f.Cardinality() == protoreflect.Repeated:
			count = r.IntN(3)
		}
		var packed []byte
		for ; count > 0; count-- {
			var value []byte
			ok := true
			if f.IsMap() {
				for _, part := range []protoreflect.FieldDescriptor{f.MapKey(), f.MapValue()} {
					v, _ := r.protoValue(part, depth)
					value = appendField(value, part.Number(), wireType(part), v)
				}
			} else {
				value, ok = r.protoValue(f, depth)
			}
			if f.IsPacked() {
				packed = append(packed, value...)
			} else if ok || f.IsList() || f.HasPresence() {
				data = appendField(data, n, wireType(f), value)
			}
		}
		if packed != nil {
			data = appendField(data, n, protowire.BytesType, packed)
		}
	}
	return data
}

func TestShownProtobufProducesTheSameBytes(t *testing.T) {
	types := strings.Fields(`int32 int64 uint32 uint64 sint32 sint64 fixed32 fixed64 sfixed32
		sfixed64 bool string float double bytes E Test google.protobuf.Timestamp google.protobuf.Any
		google.protobuf.Duration google.protobuf.Struct google.protobuf.Value google.protobuf.ListValue
		google.protobuf.Int64Value google.protobuf.StringValue google.protobuf.FieldMask`)
	agreed := uint64(0)
	seeds := testenv.Size[uint64](40, 200)
	for seed := range seeds {
		r := &random{Rand: rand.New(rand.NewPCG(seed, 0))}
		syntax := "proto3"
		label := ""
		if seed%3 == 0 {
			syntax = "proto2"
			label = "optional"
		}
		schema := fmt.Sprintf(`syntax = %q; enum E { A = 0; }`, syntax)
		for _, name := range strings.Fields("any duration timestamp struct wrappers field_mask") {
			schema += fmt.Sprintf(`import "google/protobuf/%s.proto";`, name)
		}
		schema += fmt.Sprintf(`message Test { oneof o { %s a = 11; %s b = 12; } %s bool one = 1;`,
			pick(r, types...), pick(r, types...), label)
		for i, n := range r.Perm(8) {
			kind := pick(r, types...)
			schema += fmt.Sprintf("%s f_%d = %d;", pick(r, label+" "+kind, "optional "+kind,
				"repeated "+kind, "map<"+pick(r, types[:12]...)+","+kind+">"), i, 2+4*n)
		}
		schema += "}"
		c := upload(t, new(Library), schema)
		file := c.file.local().protos[0]
		for range 10 {
			data := append([]byte{}, r.protoMessage(file.messages[0], 1)...)
			text := roundTrip(t, c, data, fmt.Sprint("seed ", seed, ": ", schema))
			// Go's library reads the same from both, unless it rejects a time or a repeated key.
			fromWire := dynamicpb.NewMessage(file.messages[0])
			fromText := dynamicpb.NewMessage(file.messages[0])
			options := protojson.UnmarshalOptions{Resolver: file.types}
			if options.Unmarshal([]byte(text), fromText) == nil {
				err := proto.Unmarshal(data, fromWire)
				if err != nil || !proto.Equal(fromWire, fromText) {
					t.Fatalf("seed %d: %s is not %v (%v)", seed, text, fromWire, err)
				}
				agreed++
			}
		}
	}
	if agreed < 5*seeds {
		t.Errorf("the library has accepted only %d texts", agreed)
	}
}

func TestTypedAvro(t *testing.T) {
	const decimal = `{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}`
	field := func(definition string) string {
		return `{"type":"record","name":"R","fields":[{"name":"a","type":` + definition + `}]}`
	}
	for _, c := range []struct{ schema, text, want string }{
		{`["null","string"]`, `{"string": "a"}`, "020261"},
		{`{"type":"int","logicalType":"date"}`, `"1970-01-02"`, "02"},
		{`{"type":"long","logicalType":"timestamp-millis"}`,
			`"1970-01-01T01:00:00.001+01:00"`, "02"},
		{decimal, `"-1.28"`, "0280"},
		{decimal, `1e1`, "0403e8"},
		{decimal, `0.001`, "not a valid decimal with 4 digits"},
		{decimal, `100`, "not a valid decimal with 4 digits"},
		{field(decimal + `,"default":"12"`), `{}`, "043132"},
		{field(`"string","default":null`), `{}`, "field a: it is missing, and has no valid"},
		{field(`["null","int"]`), `{"a": 3000000000}`, "field a: 3000000000 is not a valid int"},
		{field(`"int"`), `{"a": 1, "a": 2}`, "twice"},
		{`{"type":"fixed","name":"F","size":12,"logicalType":"duration"}`,
			`"P1M2DT0.0031"`, "not a valid"},
	} {
		data, err := upload(t, new(Library), c.schema).Encode(t.Context(), c.text, "")
		if fmt.Sprintf("%x", data) != c.want && !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s as %s: %x, %v", c.text, c.schema, data, err)
		}
	}
}

func FuzzJSON(f *testing.F) {
	f.Add(`{"a": [1e3, -0.5, true, null, "\ud83d\ude00\udc80\/\b"], "": {}}`)
	f.Fuzz(func(t *testing.T, text string) {
		tree, err := parseJSON(text)
		if (err == nil) != json.Valid([]byte(text)) {
			t.Fatal(err)
		} else if err != nil || strings.Contains(strings.ToLower(text), `\udc`) {
			return // encoding/json replaces the escapes of non-UTF-8 bytes
		}
		read := func(text []byte) (v any) {
			d := json.NewDecoder(bytes.NewReader(text))
			d.UseNumber()
			d.Decode(&v)
			return v
		}
		again := appendJSON(nil, tree, math.MaxInt)
		if fmt.Sprintf("%#v", read(again)) != fmt.Sprintf("%#v", read([]byte(text))) {
			t.Fatalf("%s becomes %s", text, again)
		}
	})
}
