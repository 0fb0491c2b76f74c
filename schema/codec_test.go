package schema

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// confluent-kafka 2.16 for Python wrote these records, with the schemas in testdata/files.
var (
	avroOrder = unhex("0000000002828080808080802002186772c3b6c39f65722022782202c6e0d9cbe96304fb2e" +
		"02084f736c6f040261026200040279000000000000f83f02780000000000000040000400ff")
	protoOrder = unhex("000000000400088180808080808010120c6772c3b6c39f6572202278221801220b08d983" +
		"e2b10610c0a9d33a2a060a044f736c6f32070a0374656110033a0c0a017811000000000000f83f420200ff" +
		"4a250a1f747970652e676f6f676c65617069732e636f6d2f73686f702e526566756e641202080752030a01" +
		"635a0301ac02")
	protoLine   = unhex("00000000050400000a037465611003")
	protoRefund = unhex("000000000602020807")
	jsonRecord  = unhex("00000000077b2261223a317d")
)

const (
	avroText = `{"id": 9007199254740993, "note": "größer \"x\"", "state": "PAID", ` +
		`"at": "2024-05-06T07:08:09.123Z", "price": -12.34, "to": {"city": "Oslo"}, ` +
		`"tags": ["a", "b"], "weights": {"y": 1.5, "x": 2}, "raw": "\u0000ÿ"}`
	protoText = `{"id": 9007199254740993, "note": "größer \"x\"", "state": "PAID", ` +
		`"at": "2024-05-06T07:08:09.123Z", "to": {"city": "Oslo"}, ` +
		`"lines": [{"item_name": "tea", "count": -2}], "weights": {"x": 1.5}, "raw": "AP8=", ` +
		`"extra": {"@type": "type.googleapis.com/shop.Refund", "order_id": 7}, "coupon": "c", ` +
		`"sizes": [1, 300], "gift": false}`
	orderType = "shop/order.proto#shop.Order"
)

func unhex(s string) []byte { return must(hex.DecodeString(s)) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func sample(name string) []byte { return must(os.ReadFile("testdata/" + name)) }

func samples() *Library { return must(NewLibrary(Options{Dir: "testdata/files"})) }

func TestShow(t *testing.T) {
	l := samples()
	for _, c := range []struct{ choice, data, format, text, problem string }{
		{Auto, "", Text, "", ""},
		{Auto, "größer\n", Text, "größer\n", ""},
		{Auto, "a\u202eb", Text, `a\u202eb`, ""},
		{Auto, ` {"a":1}`, JSON, ` {"a":1}`, ""},
		{Auto, `{"a":`, Text, `{"a":`, ""},
		{Auto, "\xff\x00", Hex, "ff 00", ""},
		{Auto, "\x00\x00\x00\x01\x00\x00\x00\x31", Hex, "00 00 00 01 00 00 00 31", ""},
		{Auto, "\x08\x01\x08\x02\x08\x03\x12\x05\n\x03tea\x1d\x01\x00\x00\x00", Protobuf,
			`{"1": [1, 2, 3], "2": {"1": "tea"}, "3": "0x00000001"}`, ""},
		{Auto, "\x00\x01\x00\x01g\x00", Hex, "00 01 00 01 67 00", ""},
		{Auto, string(jsonRecord), JSON, `{"a":1}`, ""},
		{Auto, string(protoRefund), Hex, "00 00 00 00 06 02 02 08 07", "schema id 6: set http."},
		{Text, "a\x1b\xff", Text, `a\u001b\xff`, ""},
		{JSON, "{\nx", Hex, "7b 0a 78", "not JSON: line 2"},
		{Number, "\xff\xff\xff\xfe", Number, "-2", ""},
		{Number, "abc", Hex, "61 62 63", "not 3"},
		{Protobuf, string(protoRefund), Protobuf, `{"1": 7}`, ""},
		{Protobuf, "\x08\x01\x12", Hex, "08 01 12", "invalid field at byte 2"},
		{"order.avsc", string(avroOrder), Avro, avroText, ""},
		{"order.avsc", string(avroOrder[5:]), Avro, avroText, ""},
		{"address.avsc", "\xc3\x0112345678\x02a", Avro, `{"city": "a"}`, ""},
		{"address.avsc", "\x02ab", Hex, "02 61 62", "1 of 3 bytes are left over"},
		{orderType, string(protoOrder), Protobuf, protoText, ""},
		{orderType, string(protoOrder[6:]), Protobuf, protoText, ""},
		{"shop/order.proto#shop.Refund", "\x10\x05", Protobuf, `{"order_id": 0, "2": 5}`, ""},
		{orderType, "\x0a", Hex, "0a", "does not match schema " + orderType},
	} {
		s := must(l.Codec("", c.choice)).Show(t.Context(), []byte(c.data), 1000)
		if s.Format != c.format || s.Text != c.text || s.Size != len(c.data) || s.Null || s.Cut ||
			!strings.Contains(s.Problem, c.problem) || (s.Problem == "") != (c.problem == "") {
			t.Errorf("%s of %q:\n got %+v\nwant %s", c.choice, c.data, s, c.text)
		}
	}
	if s := must(l.Codec("", "")).Show(t.Context(), nil, 10); !s.Null {
		t.Errorf("null is %+v", s)
	}
}

func TestShownTextCanBeProduced(t *testing.T) {
	l := samples()
	for choice, text := range map[string]string{
		"order.avsc": avroText, orderType: protoText,
		Hex: "00 ff", Number: "-2", JSON: "[1]", Text: "",
	} {
		c := must(l.Codec("", choice))
		data, err := c.Encode(t.Context(), text, "")
		if s := c.Show(t.Context(), data, 1000); err != nil || s.Text != text || s.Null {
			t.Errorf("%s: %+v, %v", choice, s, err)
		}
	}
	misspelled := strings.Replace(avroText, "note", "nota", 1)
	if _, err := must(l.Codec("", "order.avsc")).Encode(t.Context(), misspelled, ""); err == nil {
		t.Error("a misspelled field is dropped")
	}
	for _, choice := range []string{"order.avsc", orderType, Hex, Number, Protobuf, Registry} {
		if _, err := must(l.Codec("", choice)).Encode(t.Context(), `{"x": 1}`, ""); err == nil {
			t.Errorf("%s accepts anything", choice)
		}
	}
}

func TestIndented(t *testing.T) {
	s := Shown{Format: JSON, Text: `{"a":[ ],"b\"{,":[1,{"c":"cut \`}
	want := "{\n  \"a\": [],\n  \"b\\\"{,\": [\n    1,\n    {\n      \"c\": \"cut \\"
	if got := s.Indented(); got != want {
		t.Errorf("got %s", got)
	}
}

func TestExpansionIsBounded(t *testing.T) {
	doubling := `"null"`
	for i := range 40 {
		second := fmt.Sprintf(`"R%d"`, i-1)
		if i == 0 {
			second = doubling
		}
		doubling = fmt.Sprintf(`{"type":"record","name":"R%d","fields":[{"name":"a","type":%s},`+
			`{"name":"b","type":%s}]}`, i, doubling, second)
	}
	var nestedAny []byte
	for range 500 {
		nestedAny = protowire.AppendBytes([]byte("\x0a\x14/google.protobuf.Any\x12"), nestedAny)
	}
	for name, c := range map[string]struct {
		schema string
		data   []byte
	}{
		"doubling": {doubling, []byte{}},
		"endless":  {`{"type":"record","name":"R","fields":[{"name":"a","type":"R"}]}`, []byte{}},
		"nulls": {`{"type":"array","items":{"type":"array","items":"null"}}`,
			append(append(unhex("c0b802"), bytes.Repeat(unhex("c03e00"), 20000)...), 0)},
		"any": {`syntax = "proto3"; import "google/protobuf/any.proto";
			message M { google.protobuf.Any a = 1; }`, protowire.AppendBytes([]byte{0x0a}, nestedAny)},
		"empty messages": {`syntax = "proto3"; message M { repeated M m = 1; }`,
			bytes.Repeat([]byte{0x0a, 0}, 1<<19)},
	} {
		l := must(NewLibrary(Options{}))
		file, err := l.Upload("", name, []byte(c.schema))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		s := must(l.Codec("", file.Types[0])).Show(t.Context(), c.data, 100)
		if !strings.Contains(s.Problem, "too large") && !strings.Contains(s.Problem, "too deep") &&
			!strings.Contains(s.Problem, "recursion") {
			t.Errorf("%s: %+v", name, s)
		}
	}
}

func checkShown(t *testing.T, s Shown, limit int) {
	if !utf8.ValidString(s.Text) || !isText([]byte(s.Text+s.Problem)) || len(s.Text) > limit ||
		s.Structured() && !s.Cut && s.Format != JSON && !json.Valid([]byte(s.Indented())) {
		t.Fatalf("%+v", s)
	}
}

func FuzzShow(f *testing.F) {
	for _, seed := range [][]byte{avroOrder, protoOrder, protoLine, jsonRecord, []byte(avroText)} {
		f.Add(seed, uint16(1000))
		f.Add(seed[5:], uint16(10))
	}
	l := samples()
	var codecs []*Codec
	for _, choice := range []string{Auto, Text, JSON, Number, Protobuf, "order.avsc", orderType} {
		codecs = append(codecs, must(l.Codec("", choice)))
	}
	f.Fuzz(func(t *testing.T, data []byte, limit uint16) {
		for _, c := range codecs {
			checkShown(t, c.Show(t.Context(), data, int(limit)+20), int(limit)+20)
			c.Encode(t.Context(), string(data), "")
		}
	})
}

func FuzzSchema(f *testing.F) {
	f.Add(sample("order.desc"), protoOrder)
	f.Add(bytes.ReplaceAll(sample("files/order.avsc"), []byte("shop.Address"), []byte("Order")),
		avroOrder)
	f.Add(bytes.ReplaceAll(sample("files/shop/order.proto"), []byte("Address"), []byte("Order")),
		protoOrder)
	f.Fuzz(func(t *testing.T, schema, data []byte) {
		l := must(NewLibrary(Options{}))
		file, _ := l.Upload("", "s", schema)
		for _, choice := range file.Types {
			c := must(l.Codec("", choice))
			s := c.Show(t.Context(), data, 1000)
			checkShown(t, s, 1000)
			c.Encode(t.Context(), s.Text, "")
		}
	})
}
