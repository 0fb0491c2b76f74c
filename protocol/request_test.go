package protocol

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
)

// everyRequest calls f for every version of every request in kmsg.
func everyRequest(f func(key, version int16)) {
	for key := range int16(kmsg.MaxKey + 1) {
		if req := kmsg.RequestForKey(key); req != nil {
			for version := range req.MaxVersion() + 1 {
				f(key, version)
			}
		}
	}
}

// sampleRequests calls f for the first and last version of Produce and Metadata, or of every
// request in an exhaustive run.
func sampleRequests(f func(key, version int16)) {
	everyRequest(func(key, version int16) {
		sampled := testenv.Exhaustive() || kmsg.Key(key) == kmsg.Produce ||
			kmsg.Key(key) == kmsg.Metadata
		if sampled && (version == 0 || version == kmsg.RequestForKey(key).MaxVersion()) {
			f(key, version)
		}
	})
}

// randomize sets every field of v to a random value. Slices get up to n elements.
func randomize(r *rand.Rand, v reflect.Value, n int) {
	if tags, ok := v.Addr().Interface().(*kmsg.Tags); ok {
		if r.IntN(4) == 0 {
			tags.Set(1000+r.Uint32N(1000), []byte("unknown"))
		}
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).Name != "Version" {
				randomize(r, v.Field(i), n)
			}
		}
	case reflect.Pointer:
		if r.IntN(3) > 0 {
			v.Set(reflect.New(v.Type().Elem()))
			randomize(r, v.Elem(), n)
		}
	case reflect.Slice:
		length := r.IntN(n + 1)
		v.Set(reflect.MakeSlice(v.Type(), length, length))
		for i := range length {
			randomize(r, v.Index(i), n)
		}
	case reflect.Array:
		for i := range v.Len() {
			randomize(r, v.Index(i), n)
		}
	case reflect.String:
		v.SetString(fmt.Sprint(r.IntN(1000000)))
	case reflect.Bool:
		v.SetBool(r.IntN(2) == 0)
	case reflect.Float64:
		v.SetFloat(r.Float64())
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(r.Uint64() >> (64 - v.Type().Bits()))
	default:
		v.SetInt(r.Int64() >> (64 - v.Type().Bits()))
	}
}

// For every request and version, the walker consumes exactly the bytes that kmsg writes.
func TestSchemasMatchKmsg(t *testing.T) {
	r := rand.New(rand.NewPCG(7, 8))
	everyRequest(func(key, version int16) {
		s := schemaFor(key)
		for range testenv.Size(4, 20) {
			req := kmsg.RequestForKey(key)
			req.SetVersion(version)
			randomize(r, reflect.ValueOf(req).Elem(), 4)
			if flexible := version >= s.flexible; flexible != req.IsFlexible() {
				t.Fatalf("%s v%d: flexible %v", kmsg.NameForKey(key), version, flexible)
			}
			body := req.AppendTo(nil)
			w := walker{
				src: body, version: version, flexible: version >= s.flexible, budget: 1 << 30,
			}
			if err := w.structure(s.fields); err != nil || len(w.src) > 0 {
				t.Fatalf("%s v%d: %v, %d of %d bytes left",
					kmsg.NameForKey(key), version, err, len(w.src), len(body))
			}
			got, err := ParseRequest(RequestHeader{Key: key, Version: version}, body)
			if err != nil {
				t.Fatalf("%s v%d: %v", kmsg.NameForKey(key), version, err)
			}
			if again := got.AppendTo(nil); !bytes.Equal(again, body) {
				t.Fatalf("%s v%d: %x, want %x", kmsg.NameForKey(key), version, again, body)
			}
			if len(body) > 0 {
				_, err := ParseRequest(RequestHeader{Key: key, Version: version},
					body[:r.IntN(len(body))])
				if !errors.Is(err, ErrMalformed) {
					t.Fatalf("%s v%d truncated: %v", kmsg.NameForKey(key), version, err)
				}
			}
		}
	})
}

// growEachSlice visits each slice in v, fills it with n zero elements, calls f and empties it.
func growEachSlice(v reflect.Value, n int, f func()) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Field(i).CanSet() {
				growEachSlice(v.Field(i), n, f)
			}
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		growEachSlice(v.Elem(), n, f)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		f()
		v.Set(v.Slice(0, 1))
		growEachSlice(v.Index(0), n, f)
		v.Set(reflect.Zero(v.Type()))
	}
}

// The worst case for decoding is an array of many minimal elements.
func TestDecodingMemoryIsProportionalToRequestSize(t *testing.T) {
	schemas() // initialize before measuring
	elements := 100_000
	overhead := 1
	if testenv.Race { // append allocates twice under the race detector
		elements = 10_000
		overhead = 2
	}
	sampleRequests(func(key, version int16) {
		req := kmsg.RequestForKey(key)
		req.SetVersion(version)
		growEachSlice(reflect.ValueOf(req).Elem(), elements, func() {
			body := req.AppendTo(nil)
			var err error
			used := allocated(func() {
				_, err = ParseRequest(RequestHeader{Key: key, Version: version}, body)
			})
			if err != nil && !errors.Is(err, ErrMalformed) {
				t.Errorf("%s v%d: %v", kmsg.NameForKey(key), version, err)
			}
			limit := overhead * (decodeSlack + 2*DecodeFactor*len(body))
			if int(used) > limit || err != nil && used > 64<<10 {
				t.Errorf("%s v%d: %d bytes allocated %d: %v",
					kmsg.NameForKey(key), version, len(body), used, err)
			}
		})
	})
}

// A body of one repeated byte declares arrays and tagged fields of many sizes.
func TestDeclaredArraysAreNotAllocated(t *testing.T) {
	for _, b := range []byte{0x00, 0x01, 0x02, 0x03, 0x10, 0x7f, 0x80, 0xff} {
		body := bytes.Repeat([]byte{b}, 4<<20)
		sampleRequests(func(key, version int16) {
			used := allocated(func() {
				_, _ = ParseRequest(RequestHeader{Key: key, Version: version}, body)
			})
			if used > 2*DecodeFactor*4<<20 {
				t.Errorf("%s v%d of %#x: %d MB", kmsg.NameForKey(key), version, b, used>>20)
			}
		})
	}
	tags := append(AppendUvarint([]byte{0, 0, 0, 0, 0, 0, 0, 0, 0, 0}, 1<<20),
		bytes.Repeat([]byte{9, 0}, 1<<20)...)
	used := allocated(func() { _, _ = ParseRequest(RequestHeader{Key: 3, Version: 9}, tags) })
	if used > 1<<20 {
		t.Errorf("tags: %d KB", used>>10)
	}
}

func TestBatchesOfAProduceRequestAreNotCopied(t *testing.T) {
	req := kmsg.NewPtrProduceRequest()
	req.SetVersion(9)
	topic := kmsg.NewProduceRequestTopic()
	topic.Topic = "t"
	part := kmsg.NewProduceRequestTopicPartition()
	part.Records = make([]byte, 1<<20)
	topic.Partitions = append(topic.Partitions, part)
	req.Topics = append(req.Topics, topic)
	body := req.AppendTo(nil)
	if used := allocated(func() {
		got, err := ParseRequest(RequestHeader{Key: 0, Version: 9}, body)
		if err != nil {
			t.Fatal(err)
		}
		got.(*kmsg.ProduceRequest).Topics[0].Partitions[0].Records[0] = 7
	}); used > 10<<10 {
		t.Errorf("%d bytes", used)
	}
	if !bytes.Contains(body, []byte{7}) {
		t.Error("the records are a copy")
	}
}

func TestNullabilityMatchesKafka(t *testing.T) {
	for _, c := range []struct {
		key, version int16
		body         []byte
		ok           bool
	}{
		{10, 0, []byte{0xff, 0xff}, false},                             // FindCoordinator: key
		{10, 3, []byte{0, 0, 0}, false},                                // the same, compact
		{3, 0, []byte{0xff, 0xff, 0xff, 0xff}, false},                  // Metadata: topics
		{3, 1, []byte{0xff, 0xff, 0xff, 0xff}, true},                   // nullable from v1
		{12, 3, []byte{0, 1, 'g', 0, 0, 0, 1, 0, 0, 0xff, 0xff}, true}, // Heartbeat: instance id
	} {
		_, err := ParseRequest(RequestHeader{Key: c.key, Version: c.version}, c.body)
		if (err == nil) != c.ok || err != nil && !errors.Is(err, ErrMalformed) {
			t.Errorf("%d v%d %x: %v", c.key, c.version, c.body, err)
		}
	}
}

func TestRequestHeaders(t *testing.T) {
	id := "client"
	empty := ""
	for _, c := range []struct {
		key, version int16
		id           *string
	}{
		{0, 3, &id}, {0, 9, &id}, {18, 0, nil}, {18, 3, nil}, {17, 1, &empty},
		{3, 13, &empty}, {18, 3, &id},
	} {
		req := kmsg.RequestForKey(c.key)
		req.SetVersion(c.version)
		frame := AppendRequest([]byte("xx"), 77, c.id, req)[2:]
		if int(binary.BigEndian.Uint32(frame)) != len(frame)-4 {
			t.Errorf("size of %x", frame)
		}
		h, body, err := ParseRequestHeader(frame[4:])
		want := RequestHeader{
			Key: c.key, Version: c.version, CorrelationID: 77, HasClientID: c.id != nil,
		}
		if c.id != nil {
			want.ClientID = *c.id
		}
		if err != nil || h != want || !bytes.Equal(body, req.AppendTo(nil)) {
			t.Errorf("%+v, %x, %v; want %+v", h, body, err, want)
		}
		for n := range len(frame) - 4 - len(body) {
			if _, _, err := ParseRequestHeader(frame[4 : 4+n]); !errors.Is(err, ErrMalformed) {
				t.Errorf("%d bytes: %v", n, err)
			}
		}
	}
	// Unknown tags of a flexible header are skipped; a negative client id length is null.
	h, body, err := ParseRequestHeader([]byte{
		0, 18, 0, 3, 0, 0, 0, 1, 0xff, 0xfe, 2, 0, 1, 'x', 9, 0, 'B',
	})
	if err != nil || h.HasClientID || string(body) != "B" {
		t.Errorf("%+v, %q, %v", h, body, err)
	}
	h, _, err = ParseRequestHeader([]byte{0x27, 0x0f, 0, 3, 0, 0, 0, 1, 0, 0})
	if !errors.Is(err, ErrUnknownAPI) || h.Key != 9999 {
		t.Errorf("%+v, %v", h, err)
	}
	if _, err := ParseRequest(RequestHeader{Key: -1}, nil); !errors.Is(err, ErrUnknownAPI) {
		t.Error(err)
	}
}

func TestResponseHeaders(t *testing.T) {
	for _, c := range []struct {
		key, version int16
		headerLen    int
	}{{18, 0, 4}, {18, 4, 4}, {3, 8, 4}, {3, 9, 5}, {0, 3, 4}} {
		resp := kmsg.ResponseForKey(c.key)
		resp.SetVersion(c.version)
		frame := AppendResponse([]byte("x"), 5, resp)[1:]
		n := len(frame) - 4
		if int(binary.BigEndian.Uint32(frame)) != n ||
			n-len(resp.AppendTo(nil)) != c.headerLen {
			t.Errorf("%+v: %x", c, frame)
		}
		again := kmsg.ResponseForKey(c.key)
		again.SetVersion(c.version)
		if err := ParseResponse(frame[4:], again); err != nil {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestResponseFitsAPooledBuffer(t *testing.T) {
	resp := kmsg.NewPtrProduceResponse()
	resp.SetVersion(9)
	topic := kmsg.NewProduceResponseTopic()
	topic.Topic = "topic"
	topic.Partitions = append(topic.Partitions, kmsg.NewProduceResponseTopicPartition())
	resp.Topics = append(resp.Topics, topic)
	buf := make([]byte, 0, 4096)
	if n := testing.AllocsPerRun(100, func() { buf = AppendResponse(buf[:0], 1, resp) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkAppendResponse(b *testing.B) {
	resp := kmsg.NewPtrProduceResponse()
	resp.SetVersion(9)
	topic := kmsg.NewProduceResponseTopic()
	topic.Partitions = append(topic.Partitions, kmsg.NewProduceResponseTopicPartition())
	resp.Topics = append(resp.Topics, topic)
	var buf []byte
	b.ReportAllocs()
	for b.Loop() {
		buf = AppendResponse(buf[:0], 1, resp)
	}
}

func BenchmarkParseRequest(b *testing.B) {
	req := kmsg.NewPtrProduceRequest()
	req.SetVersion(11)
	topic := kmsg.NewProduceRequestTopic()
	topic.Topic = "some-topic"
	part := kmsg.NewProduceRequestTopicPartition()
	part.Records = make([]byte, 1000)
	topic.Partitions = append(topic.Partitions, part)
	req.Topics = append(req.Topics, topic)
	id := "client"
	frame := AppendRequest(nil, 1, &id, req)[4:]
	b.ReportAllocs()
	for b.Loop() {
		h, body, err := ParseRequestHeader(frame)
		if err == nil {
			_, err = ParseRequest(h, body)
		}
		if err != nil {
			b.Fatal(err)
		}
	}
}

// The limit on array elements does not depend on the request size.
func TestElementsAreBounded(t *testing.T) {
	for n, ok := range map[int]bool{maxElements: true, maxElements + 1: false} {
		req := kmsg.NewPtrDescribeGroupsRequest()
		req.Version = 5
		req.Groups = make([]string, n)
		body := append(req.AppendTo(nil), make([]byte, 3*n)...) // padding raises the memory budget
		_, err := ParseRequest(RequestHeader{Key: 15, Version: 5}, body)
		if (err == nil) != ok || err != nil && !errors.Is(err, ErrMalformed) {
			t.Errorf("%d elements: %v", n, err)
		}
	}
}
