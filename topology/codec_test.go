package topology

import (
	"math"
	"testing"
	"time"

	"oncelog/topology/internal/codec"
)

// A word is a value with its own encoding, which panics for "garbled".
type word struct{ text string }

func (w word) MarshalBinary() ([]byte, error) { return []byte(w.text), nil }

func (w *word) UnmarshalBinary(b []byte) error {
	w.text = string(b)
	if w.text == "garbled" {
		panic("not a word")
	}
	return nil
}

func encodesAs[V any](t *testing.T, value V, want string) {
	t.Helper()
	stream := Topic[V]("t")
	encoded, err := stream.Encode(value)
	check(t, err)
	equal(t, encoded, []byte(want)) // never nil, which would be a tombstone
	decoded, err := stream.Decode(encoded)
	check(t, err)
	clear(encoded)
	equal(t, decoded, value)
}

func TestValuesHaveFixedEncodings(t *testing.T) {
	type Cents int
	type order struct {
		Items []string `json:"items"`
	}
	encodesAs(t, "", "")
	encodesAs(t, "a \"b\"\xff", "a \"b\"\xff")
	encodesAs(t, []byte{0, 255}, "\x00\xff")
	encodesAs(t, -12, "-12")
	encodesAs(t, int64(math.MinInt64), "-9223372036854775808")
	encodesAs(t, uint64(math.MaxUint64), "18446744073709551615")
	encodesAs(t, Cents(5), "5")
	encodesAs(t, word{"w"}, "w")
	encodesAs(t, &word{"w"}, "w")
	encodesAs(t, word{}, "")
	encodesAs(t, struct{}{}, "{}")
	encodesAs(t, struct{ Cents }{5}, `{"Cents":5}`)
	encodesAs(t, struct{ order }{order{[]string{"x"}}}, `{"items":["x"]}`)
	encodesAs(t, (*order)(nil), "null")
	encodesAs(t, counts{"b": 2, "a": 1}, `{"a":1,"b":2}`)
}

func TestIntegersAreReadAsPeopleTypeThem(t *testing.T) {
	for text, valid := range map[string]bool{
		"7": true, " 7\r\n": true, "\uFEFF7": true,
		"": false, "-": false, "7.5": false, "7 7": false, "9223372036854775808": false,
	} {
		n, err := Topic[int]("t").Decode([]byte(text))
		if valid != (err == nil) || valid && n != 7 {
			t.Errorf("%q decodes to %d, %v", text, n, err)
		}
	}
}

func TestShapeDescribesTheEncodedForm(t *testing.T) {
	type base struct{ ID uint8 }
	type order struct {
		base
		Prices  map[string][]*float32 `json:"cost,omitempty"`
		At      time.Time
		Paid    bool
		Note    string
		Skipped int `json:"-"`
	}
	equal(t, codec.ShapeOf[*order](), codec.Shape{
		"value": "struct", "value.id": "integer", "value.at": "any JSON", "value.paid": "bool",
		"value.cost": "map", "value.cost[]": "list", "value.cost[][]": "float",
		"value.note": "string",
	})
}

func canRead[Old, New any]() error { return codec.ShapeOf[New]().CanRead(codec.ShapeOf[Old]()) }

func TestTypesMayEvolveButNotChange(t *testing.T) {
	type tree struct{ Children []tree }
	check(t, canRead[tree, *tree]())
	check(t, canRead[int32, int64]())
	check(t, canRead[string, []byte]())
	check(t, canRead[struct{ A, B int }, struct{ B, C int }]())
	check(t, canRead[struct{ A int }, any]())
	wantError(t, canRead[int, string](), "value was integer and is now text")
	wantError(t, canRead[word, int](), "was binary")
	wantError(t, canRead[[]float64, []int](), "value[] was float")
	wantError(t, canRead[struct{ A int }, struct{ A bool }](), "value.a was integer")
	wantError(t, canRead[struct{ A int }, struct{ B int }](), "no field in common")
}
