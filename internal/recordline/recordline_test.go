package recordline

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"oncelog/protocol"
)

func TestLinesAreReadable(t *testing.T) {
	got := string(Append(nil, &Record{
		Topic: "orders", Partition: 1, Offset: 7, Time: time.UnixMilli(1769846400050),
		Transaction: "aborted", Key: []byte{0, 1}, Value: []byte(`{"id": 1}`),
		Headers: []protocol.Header{{Key: "a", Value: []byte("b\n")}, {Key: "a"}},
	})) + string(Append(nil, &Record{
		Topic: "t", Time: time.UnixMilli(-1),
		Value: []byte{8, 1}, DecodedValue: []byte(`{"id": 1}`),
	}))
	want := `{"topic":"orders","partition":1,"offset":7,"time":"2026-01-31T08:00:00.050Z",` +
		`"transaction":"aborted","keyBase64":"AAE=","value":{"id": 1},` +
		`"headers":[{"key":"a","value":"b\n"},{"key":"a","value":null}]}` + "\n" +
		`{"topic":"t","partition":0,"offset":0,"time":-1,"key":null,"value":{"id":1},` +
		`"valueBase64":"CAE="}` + "\n"
	if got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func checkRoundTrip(t *testing.T, key, value []byte, millis int64) {
	t.Helper()
	want := Record{
		Topic: "t", Partition: 3, Offset: 9, Time: time.UnixMilli(millis), Key: key, Value: value,
		Headers: []protocol.Header{{Key: string(value), Value: key}, {Key: string(value)}},
	}
	line := Append(nil, &want)
	got, err := Parse(line)
	if got.Time.Equal(want.Time) {
		got.Time = want.Time
	}
	if err != nil || !reflect.DeepEqual(got, want) || !json.Valid(line) ||
		bytes.IndexAny(line, "\r\n") != len(line)-1 {
		t.Fatalf("%+v\nbecomes %s\nand then %+v, %v", want, line, got, err)
	}
}

func TestParseReturnsWhatWasAppended(t *testing.T) {
	pieces := strings.Split(`{|}|[|]|"|\|:|,| |"a"|1|null|{"a":1}|\u0041|\ud800|é|😀|abcdefghijk`+
		"|\n|\r|\t|\x00|\x1b|\x7f|\xff|\ufffd|\ufeff|\u2028", "|")
	r := rand.New(rand.NewPCG(1, 2))
	data := func() []byte {
		if r.IntN(20) == 0 {
			return nil
		}
		b := []byte{}
		for range r.IntN(6) {
			b = append(b, pieces[r.IntN(len(pieces))]...)
		}
		return b
	}
	for range 20_000 {
		checkRoundTrip(t, data(), data(), r.Int64()>>r.IntN(64)-1)
	}
}

func checkValidity(t *testing.T, data []byte) {
	t.Helper()
	value, rest := cutValue(data, maxReadDepth)
	if valid := len(value) > 0 && len(rest) == 0; valid != json.Valid(data) {
		t.Fatalf("%q is valid: %v", data, valid)
	}
}

func TestValidityAgreesWithTheStandardLibrary(t *testing.T) {
	pieces := strings.Split(`{|}|[|]|,|:|"|"a"|"a":|\|\u00e|\n|0|1|-|+|.|e|true|nul|l| `+"|\n", "|")
	r := rand.New(rand.NewPCG(1, 2))
	for range 200_000 {
		var data []byte
		for range r.IntN(7) {
			data = append(data, pieces[r.IntN(len(pieces))]...)
		}
		checkValidity(t, data)
	}
	deep := strings.Repeat("[", 1_000_000) + strings.Repeat("]", 1_000_000)
	checkValidity(t, []byte(deep))
	checkRoundTrip(t, nil, []byte(deep), 0)
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(`{"topic":"a","key":7,"value":{"a":["\"}"]},"headers":{"a":null},"time":5}`))
	f.Add([]byte(`{"valueBase64":"AA==","headers":[{"key":"a","value":"\u00e9"}],"offset":1}`))
	where, _ := ParseCondition("a.0>1")
	f.Fuzz(func(t *testing.T, line []byte) {
		if len(line) > 5000 {
			return // json.Valid limits the depth
		}
		if _, err := Parse(line); err == nil && !json.Valid(line) {
			t.Errorf("%q is accepted", line)
		}
		checkValidity(t, line)
		where.Match(&Record{DecodedValue: line})
		checkRoundTrip(t, nil, append([]byte{}, line...), 0)
	})
}

func TestParseReadsWhatPeopleWrite(t *testing.T) {
	got, err := Parse([]byte(` { "key" : 7 , "value": true, "headers": {"a": "é\u00e9", "b": 1.50},` +
		`"time": "2026-01-31 09:00\u002B01", "partition": null } `))
	want := Record{
		Partition: -1, Offset: -1, Time: got.Time, Key: []byte("7"), Value: []byte("true"),
		Headers: []protocol.Header{
			{Key: "a", Value: []byte("éé")}, {Key: "b", Value: []byte("1.50")},
		},
	}
	if err != nil || !reflect.DeepEqual(got, want) || got.Time.Unix() != 1769846400 {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestParseNamesTheMistake(t *testing.T) {
	for line, want := range map[string]string{
		`hello`:                               "invalid character 'h'",
		`[{"value":1}]`:                       "expected a record",
		`{"value":1`:                          "unexpected end",
		`{"value":1},`:                        "invalid character ','",
		`{"value":1,}`:                        "invalid character '}'",
		`{"value":1}{"value":2}`:              "invalid character '{'",
		`{"value":tru}`:                       "invalid character '}'",
		`{"value":{"a":}}`:                    "invalid character '}'",
		`{"key":"a"}`:                         `"value" is missing`,
		`{"vaule":1}`:                         `did you mean`,
		`{"id":1}`:                            `unknown field "id"; expected a record`,
		`{"value":1,"value":2}`:               "appears twice",
		`{"value":"\ud83d"}`:                  "half of a surrogate pair",
		"{\"value\":\"\xe9\"}":                "not UTF-8",
		`{"valueBase64":"?"}`:                 "illegal base64",
		`{"value":1,"topic":7}`:               "expected a string",
		`{"value":1,"partition":-1}`:          "not a number from 0 to 2147483647",
		`{"value":1,"partition":01}`:          "invalid character '1'",
		`{"value":1,"time":"2026-01-31"}`:     "has no zone",
		`{"value":1,"time":"2h"}`:             "neither like",
		`{"value":1,"time":1769846400.5}`:     "neither like",
		`{"value":1,"time":1769846400}`:       "looks like seconds",
		`{"value":1,"time":+1}`:               "invalid character '+'",
		`{"value":1,"headers":["a","b"]}`:     `expected {"a":"b"}`,
		`{"value":1,"headers":[{"a":"b"}]}`:   `expected {"a":"b"}`,
		`{"value":1,"headers":[{"value":1}]}`: `expected {"a":"b"}`,
	} {
		if _, err := Parse([]byte(line)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", line, err, want)
		}
	}
}

func TestConditions(t *testing.T) {
	r := &Record{
		Key: []byte("7"), Headers: []protocol.Header{{Key: "a.b", Value: []byte("web")}},
		Value: []byte(`{"status": "pa\u0069d", "total": 10.50, "id": 90071992547409931234,
			"zip": "01", "none": null, "items": [{"sku": "a b"}], "one": {"x": 1}}`),
	}
	avro := &Record{
		Value:        []byte{0},
		DecodedValue: []byte(`{"status":"paid","buyer":{"age":3}}`),
	}
	for _, c := range []struct {
		record        *Record
		holds, failed string
	}{
		{r, "status=paid|status == 'paid'|.status!=new|status~^pa|status!~new|status>pa",
			"status=pa|status!=paid|status<paid|Status=paid|missing!=x|status>1"},
		{r, "total=10.5|total>9|total<=1.05e1|total>=10.50|id=90071992547409931234|zip=01",
			"total<9|total>10.5|id=90071992547409931235|zip=1|total='10.5'"},
		{r, "none=null|none!=1|items.0.sku=a b|@key=7|@key<10|@header.a.b=web|@value~sku",
			"none<1|items.1.sku=a b|items.sku=a b|one=1|@key.x=7|@header.a!=web"},
		{avro, "status=paid|buyer.age=3|@key=null", "age=3|status='<b>'|status~<b>|status=a or b"},
		{&Record{Value: []byte(`{"a":1`)}, "@value~a", "a=1"},
	} {
		for want, list := range map[bool]string{true: c.holds, false: c.failed} {
			for text := range strings.SplitSeq(list, "|") {
				if where, err := ParseCondition(text); err != nil || where.Match(c.record) != want {
					t.Errorf("%s is not %v: %v", text, want, err)
				}
			}
		}
	}
	for _, text := range []string{
		"paid", "=paid", "@header=a", "a~(", "a=>1", "a<>1", "a=~1", "a===1", "a=1 AND b=2",
		"a>1&&b<2",
	} {
		if _, err := ParseCondition(text); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}
