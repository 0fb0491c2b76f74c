package schema

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"oncelog/protocol"
)

// holding returns a codec whose registry has one schema, with the id 1 and under every other name.
func holding(t testing.TB, o Options, kind, schema string) *Codec {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(map[string]any{"id": 1, "schemaType": kind, "schema": schema})
	}))
	t.Cleanup(server.Close)
	o.RegistryURL = server.URL
	l := must(NewLibrary(o))
	t.Cleanup(l.Close)
	return must(l.Codec("", Auto))
}

// The programs in testdata/serializers have recorded these.
func TestRecordsOfRealSerializers(t *testing.T) {
	for _, writer := range []string{"confluent", "apicurio"} {
		for line := range bytes.Lines(sample("serializers/" + writer + ".jsonl")) {
			var r struct {
				Kind, Schema, Value, Shown string
				Headers                    map[string]string
			}
			json.Unmarshal(line, &r)
			part := Part{
				Codec: holding(t, Options{}, r.Kind, r.Schema), Data: unhex(r.Value), Limit: 999,
				Role: "value",
			}
			for name, value := range r.Headers {
				part.Headers = append(part.Headers, protocol.Header{Key: name, Value: unhex(value)})
			}
			if s := ShowAll(t.Context(), []Part{part})[0]; s.Text != r.Shown || s.Schema == "" {
				t.Errorf("%s: %+v", line, s)
			}
			part.Codec.choice = Registry
			data, err := part.Codec.EncodePart(t.Context(), r.Shown, "t", "value", part.Headers)
			// Within a frame, the type of a message is written as Confluent does for Java.
			framed := r.Kind == protoKind && len(r.Headers) == 0
			if again := part.Codec.Show(t.Context(), data, 999); err != nil ||
				framed && again.Text != r.Shown || !framed && !bytes.Equal(data, part.Data) {
				t.Errorf("%s: produced %x, %v", line, data, err)
			}
		}
	}
}

func TestSchemasThatARegistryAccepts(t *testing.T) {
	record := func(a string) string {
		return `{"type":"record","name":"a-b","fields":[{"name":"a","type":` + a + `}]}`
	}
	const p3 = `syntax = "proto3"; package p; `
	const entry = `option map_entry = true; string key = 1; string value = 2;`
	descriptor := must(proto.Marshal(must(parseProto("m", p3+"message M { bool b = 1; }"))))
	for _, c := range []struct{ schema, payload, want string }{
		{record(`"string","default":null`), "\x02x", `{"a": "x"}`},
		{record(`["null","long"],"default":"null"`), "\x02\x54", `{"a": 42}`},
		{record(`"boolean","default":"false"`), "\x01", `{"a": true}`},
		{record(`{"type":"array","items":"int"},"default":null`), "\x00", `{"a": []}`},
		{record(`{"type":"bytes","logicalType":"decimal","precision":2,"scale":4}`),
			"\x02x", `{"a": "x"}`},
		{record(`{"type":"bytes","logicalType":"decimal","scale":2}`), "\x02x", `{"a": "x"}`},
		{record(`{"type":"fixed","name":"F","size":1,"logicalType":"decimal","precision":3}`),
			"x", `{"a": "x"}`},
		{record(`{"type":"string","logicalType":"date"}`), "\x02x", `{"a": "x"}`},
		{record(`{"type":"int","logicalType":7}`), "\x02", `{"a": 1}`},
		{record(`{"type":{"type":"enum","name":"E","symbols":["a b"],"default":"z"}}`),
			"\x00", `{"a": "a b"}`},
		{`"bytes"`, "abc", `"abc"`},
		{`{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}`, "\x7b", `1.23`},
		{p3 + `message M { map<string, string> m = 1;
			message A { bool a = 1; } message B { bool b = 1; } }`,
			"\x04\x00\x02\x08\x01", `{"b": true}`},
		{p3 + `message M { repeated E m = 1; message E {` + entry + `} }`,
			"\x00\x0a\x06\x0a\x01k\x12\x01v", `{"m": {"k": "v"}}`},
		{p3 + `message M { repeated MEntry m = 1; message MEntry {` + entry + `}
			message A { bool a = 1; } }`,
			"\x04\x00\x02\x08\x01", `{"a": true}`},
		{p3 + `message M { bool b = 2; }`, "\x00\x0a\x01x\x10\x01\x1d\x01\x00\x00\x00",
			`{"b": true, "1": "x", "3": "0x00000001"}`},
		{p3 + `message M {}`, "\x00\x0a\x04\xff\x00\x00\x00",
			`{"1": "0xff000000", "@unknown": "0x0a04ff000000"}`},
		{p3 + `import "google/protobuf/any.proto"; message M { google.protobuf.Any a = 1; }`,
			"\x00\x0a\x08\x0a\x02/X\x12\x02\x08\x07", `{"a": {"@type": "/X", "1": 7}}`},
		{base64.StdEncoding.EncodeToString(descriptor), "\x00\x08\x01", `{"b": true}`},
	} {
		kind := avroKind
		if !json.Valid([]byte(c.schema)) {
			kind = protoKind
		}
		codec := holding(t, Options{}, kind, c.schema)
		data := append(appendFrame(nil, 1), c.payload...)
		if s := codec.Show(t.Context(), data, 999); s.Text != c.want {
			t.Errorf("%s: %+v", c.schema, s)
		}
		codec.choice = Registry
		roundTrip(t, codec, data, c.schema)
	}
}

func TestNameOfApicurioPrefersTheOuterType(t *testing.T) {
	c := holding(t, Options{}, protoKind, `syntax = "proto3";
		message Order { message Item { string sku = 1; } } message Item { string title = 1; }`)
	s := c.Show(t.Context(), append(appendTypeName(appendFrame(nil, 1), "Item"), 0x0a, 1, 'x'), 99)
	if s.Text != `{"title": "x"}` {
		t.Errorf("%+v", s)
	}
}

func TestLargeRecordOfNullableFieldsIsShown(t *testing.T) {
	var fields []string
	for i := range 50 {
		fields = append(fields, fmt.Sprintf(`{"name":"f%d","type":["null","int"]}`, i))
	}
	c := upload(t, new(Library), `{"type":"array","items":{"type":"record","name":"R","fields":[`+
		strings.Join(fields, ",")+`]}}`)
	data := append(appendCount(nil, 15000), make([]byte, 15000*50+1)...)
	if s := c.Show(t.Context(), data, 9); s.Format != Avro {
		t.Errorf("%+v", s)
	}
}

func TestSummaryOfMissingNamesIsBounded(t *testing.T) {
	var union strings.Builder
	for i := range 5000 {
		fmt.Fprintf(&union, `"u%d",`, i)
	}
	text := fmt.Sprintf(`{"type":"record","name":"%s.R","fields":[{"name":"a","type":[%s"int"]}]}`,
		strings.Repeat("n", 380), &union)
	c := compile([]document{newDocument("s", "", []byte(text))}, map[digest]*parsed{})
	if size := len(strings.Join(c.Needs, "")); size == 0 || size > 9*len(text) {
		t.Errorf("%d bytes of names for a schema of %d", size, len(text))
	}
}

func TestValueOfEightBytesGetsItsReason(t *testing.T) {
	s := holding(t, Options{}, avroKind, `"int"`).Show(t.Context(), unhex("0000000001020304"), 99)
	if !strings.Contains(s.Problem, "left over") {
		t.Errorf("%+v", s)
	}
}

func TestBuiltInImportsLink(t *testing.T) {
	names := must(fs.Glob(known, "known/google/type/*"))
	for _, name := range names {
		name = strings.TrimPrefix(name, "known/")
		source := string(must(known.ReadFile("known/" + name)))
		defined := regexp.MustCompile(`(?m)^(message|enum) (\w+)`).FindStringSubmatch(source)[2]
		l := new(Library)
		must(l.Upload("", "date.proto", []byte(`message Unrelated {}`)))
		upload(t, l, fmt.Sprintf(`import %q; message M { optional google.type.%s a = 1; }`,
			name, defined))
	}
	if len(names) != 17 {
		t.Errorf("%d files", len(names))
	}
}

func TestSyntaxErrorsNameTheirLine(t *testing.T) {
	line := regexp.MustCompile(`(line |proto:)[3-9]:`)
	for _, name := range []string{"shop/address.proto", "address.avsc"} {
		good := "\n\n" + strings.TrimSpace(string(sample("files/"+name)))
		for i := 2; i < len(good); i++ {
			for _, rest := range []string{good[i : i+1], good[i+1:], "?" + good[i:]} {
				bad := good[:i] + rest
				p := parse(newDocument(name, "", []byte(bad)))
				if p.err != nil && !line.MatchString(p.err.Error()) {
					t.Errorf("%q: %v", bad, p.err)
				}
			}
		}
	}
}
