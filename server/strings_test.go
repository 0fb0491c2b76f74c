package server

import (
	"bytes"
	"encoding/binary"
	"log/slog"
	"math"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/internal/testenv"
	"oncelog/protocol"
)

// validValues maps field names to values that pass a request's first checks. Other strings are "t",
// the name of a topic.
var validValues = map[string]any{
	"Acks": -1, "TimeoutMillis": 10000, "TransactionTimeoutMillis": 10000,
	"SessionTimeoutMillis": 10,
	"NumPartitions":        1, "ReplicationFactor": 1, "MemberID": "", "ReplicaID": -1,
	"ResourceType": kmsg.ConfigResourceTypeClientMetrics, "Name": "match", "Value": "client_id=a",
	"Type": "user", "EntityType": "user", "Key": "producer_byte_rate",
	"Mechanism": 1, "Iterations": 4096, "ResourcePatternType": 3, "Operation": 3,
	"PermissionType": 3,
}

// A stringFiller puts one element in every list of a request, and text in some of its strings.
type stringFiller struct {
	text string
	mask uint16 // the lowest bit selects the next string
}

func (f *stringFiller) fill(name string, v reflect.Value) {
	if v.Kind() == reflect.String {
		v.SetString("t")
	}
	if p := reflect.ValueOf(validValues[name]); p.Kind() == v.Kind() || p.CanInt() && v.CanInt() {
		v.Set(p.Convert(v.Type()))
	}
	if v.Type() == reflect.TypeFor[kmsg.ACLResourceType]() {
		v.SetInt(int64(kmsg.ACLResourceTypeTopic))
	}
	switch v.Kind() {
	case reflect.String:
		if f.mask&1 != 0 {
			v.SetString(f.text)
		}
		f.mask >>= 1
	case reflect.Float64:
		v.SetFloat(1 << 30)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		f.fill(name, v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		f.fill(name, v.Index(0))
	case reflect.Struct:
		if d, ok := v.Addr().Interface().(interface{ Default() }); ok {
			d.Default()
		}
		for field, value := range v.Fields() {
			if field.IsExported() {
				f.fill(field.Name, value)
			}
		}
	}
}

func longestString(v reflect.Value) (n int) {
	switch v.Kind() {
	case reflect.String:
		return v.Len()
	case reflect.Pointer:
		return longestString(v.Elem())
	case reflect.Slice:
		for i := range v.Len() {
			n = max(n, longestString(v.Index(i)))
		}
	case reflect.Struct:
		for _, value := range v.Fields() {
			n = max(n, longestString(value))
		}
	}
	return n
}

// lastError keeps the last log line of level ERROR: a panic, or a coordinator that went offline.
type lastError struct{ atomic.Pointer[string] }

func (e *lastError) Write(line []byte) (int, error) {
	if _, rest, _ := bytes.Cut(line, []byte(" ")); bytes.HasPrefix(rest, []byte("level=ERROR")) {
		e.Store(new(string(line)))
	}
	return len(line), nil
}

// FuzzClientStrings sends text, padded to a length, as names, filters and patterns of every API.
// The response is one that a Java client can read, no error is logged, and metrics can be gathered.
func FuzzClientStrings(f *testing.F) {
	for i, row := range apis {
		latest := uint8(row.max - row.min)
		for _, version := range testenv.Size([]uint8{latest}, []uint8{0, latest}) {
			for _, mask := range []uint16{1, 2, math.MaxUint16} {
				f.Add(uint8(i), version, mask, "\xff\x00\n", uint16(math.MaxInt16))
			}
			f.Add(uint8(i), version, uint16(6), `\Q`, uint16(0))
			f.Add(uint8(i), version, uint16(4), `client_id=\Q`, uint16(0))
			f.Add(uint8(i), version, uint16(1), "", uint16(math.MaxInt16+1))
		}
	}
	var logged lastError
	registry := prometheus.NewRegistry()
	s := startServerWith(f, Options{
		Config: testConfig(f, f.TempDir(), "group.min.session.timeout.ms=1",
			"auto.create.topics.enable=false"),
		Logger:   slog.New(slog.NewTextHandler(&logged, nil)),
		Registry: registry,
	})
	dial(f, s).findCoordinator()
	f.Fuzz(func(t *testing.T, api, version uint8, mask uint16, text string, length uint16) {
		if text == "ip" || cluster.IsInternal(text) {
			t.Skip("would resolve a host name, or delete a coordinator's topic")
		}
		row := apis[int(api)%len(apis)]
		req := kmsg.RequestForKey(row.key)
		filler := stringFiller{text + strings.Repeat("x", max(int(length)-len(text), 0)), mask}
		req.SetVersion(row.min + int16(version)%(row.max-row.min+1))
		tooLong := req.IsFlexible() && len(filler.text) > math.MaxInt16
		filler.text = filler.text[:min(len(filler.text), math.MaxInt16)]
		filler.fill("", reflect.ValueOf(req).Elem())
		clientID := text[:min(len(text), math.MaxInt16)]
		frame := protocol.AppendRequest(nil, 1, &clientID, req)

		c := dial(t, s)
		if s.node.Image().Topic("t") == nil {
			c.createTopic("t", 1)
		}
		t.Logf("%s v%d", kmsg.NameForKey(row.key), req.GetVersion())
		if longer := lengthen(frame, filler.text); tooLong && len(longer) > len(frame) {
			c.write(longer)
			c.expectClosed()
			return
		}
		c.write(frame)
		c.expectReadable(req)
		if line := logged.Swap(nil); line != nil {
			t.Errorf("%.2000s", *line)
		}
		if _, err := registry.Gather(); err != nil {
			t.Error(err)
		}
	})
}

// lengthen adds a byte to the first compact string of a frame that equals text. kmsg refuses to
// encode more than 32767 bytes.
func lengthen(frame []byte, text string) []byte {
	compact := func(s string) []byte {
		return append(binary.AppendUvarint(nil, uint64(len(s)+1)), s...)
	}
	frame = bytes.Replace(frame, compact(text), compact(text+"x"), 1)
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	return frame
}

// expectReadable reads the response to req, and checks that no length in it has overflowed.
func (c *client) expectReadable(req kmsg.Request) {
	c.t.Helper()
	_, body := c.frame()
	resp := req.ResponseKind()
	if resp.IsFlexible() && req.Key() != kmsg.ApiVersions.Int16() {
		body = body[1:]
	}
	if err := resp.ReadFrom(body); err != nil {
		c.t.Fatal(err)
	}
	if n := len(resp.AppendTo(nil)); n != len(body) {
		c.t.Errorf("response of %d bytes decodes to %d", len(body), n)
	}
	if n := longestString(reflect.ValueOf(resp)); n > math.MaxInt16 {
		c.t.Errorf("response has a string of %d bytes", n)
	}
}
