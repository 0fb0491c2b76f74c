package topology

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/topology/internal/lane"
)

// slowCodec hangs or fails for its first calls.
type slowCodec struct{ hangs, fails, refuses atomic.Int32 }

func (c *slowCodec) Encode(v string) ([]byte, error) {
	if c.refuses.Add(-1) >= 0 {
		return nil, fmt.Errorf("%w: the registry is away", ErrRetry)
	}
	return []byte("<" + v + ">"), nil
}

func (c *slowCodec) Decode(ctx context.Context, data []byte) (string, error) {
	switch {
	case c.hangs.Add(-1) >= 0:
		<-ctx.Done()
		return "", ctx.Err()
	case c.fails.Add(-1) >= 0:
		return "", fmt.Errorf("%w: the registry is away", ErrRetry)
	case string(data) == "bad":
		return "", errTest
	}
	return strings.ToUpper(string(data)), nil
}

func TestOutageOfACodecMakesNoDeadLetter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := new(slowCodec)
		c.hangs.Store(20)
		c.fails.Store(20)
		c.refuses.Store(20)
		f := newFakeTransport()
		f.send("a bad b")
		r := newRigOn(t, input.With(c), f, Options{DeadLetters: true, Attempts: 2}, Whole,
			func(tx *Tx[None], b Batch[string]) error {
				for _, r := range b.Records {
					output.With(c).Send(tx, r.Key, r.Value)
				}
				return nil
			}).begin(t)
		s := r.after(time.Hour)
		equal(t, []int{s.records, s.deadLetters}, []int{2, 1})
		equal(t, strings.HasPrefix(f.written[1], "out \"a\" <A>\nout \"b\" <B>\n"), true)
	})
}

func TestHeadersAndTombstonesPassThroughStages(t *testing.T) {
	s := newSite(t, 1)
	s.create(s.out.Name(), 1)
	headers := []kgo.RecordHeader{
		{Key: "traceparent", Value: []byte("00-1")}, {Key: "null"}, {Key: "", Value: []byte{}},
		{Key: "hop", Value: []byte("0")}, {Key: "hop", Value: []byte("1")},
	}
	records := s.records(0, "1 -2 bad")
	for _, r := range records {
		r.Headers = headers
	}
	s.produce(records...)
	s.start(Options{DeadLetters: true}, func(t *Topology) {
		pass := func(name string, from, to Stream[int]) {
			Stage(t, name, from, Whole, func(tx *Tx[None], b Batch[int]) error {
				for _, r := range b.Records {
					r.Headers = r.Headers.With("hop", append(r.Headers.Get("hop"), '+'))
					to.SendRecord(tx, r)
				}
				return nil
			})
		}
		middle := Between[int](t, "middle", 1)
		pass("first", Topic[int](s.in.Name()), middle)
		pass("second", middle, Topic[int](s.out.Name()))
	})
	got := s.read(s.out.Name(), 2)
	equal(t, [][]byte{got[0].Value, got[1].Value}, [][]byte{[]byte("1"), nil})
	for i, r := range got {
		equal(t, r.Headers,
			append(headers[:3:3], kgo.RecordHeader{Key: "hop", Value: []byte("1++")}))
		equal(t, r.Timestamp.UnixMilli(), records[i].Timestamp.UnixMilli())
	}
	equal(t, s.read(s.name+"-first-dead", 1)[0].Headers[:len(headers)], headers)
}

func FuzzHeaders(f *testing.F) {
	f.Add([]byte(lane.Headers("").Add("a", nil).Add("", []byte("b"))))
	f.Add([]byte("\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"))
	f.Fuzz(func(t *testing.T, packed []byte) {
		h := Headers{lane.Headers(packed)}.With("key", packed)
		equal(t, string(h.Get("key")), string(packed))
		text, _ := h.MarshalText()
		var again Headers
		check(t, again.UnmarshalText(text))
		equal(t, again, h)
	})
}

// Retention would remove an old backlog from a stream whose records had their own timestamps.
func TestBundleHasTheTimeOfWriting(t *testing.T) {
	s := newSite(t, 1)
	began := time.Now().Truncate(time.Millisecond)
	s.send(0, "a b a")
	s.start(Options{}, func(t *Topology) {
		old := Bundled[string](t, "old", 1)
		Stage(t, "age", s.in, Whole, func(tx *Tx[None], b Batch[string]) error {
			for _, r := range b.Records {
				old.SendAt(tx, r.Key, r.Value, time.UnixMilli(1))
			}
			return nil
		})
		Stage(t, "count", old, Whole, countKeys)
	})
	s.wantTable(counts{"a": 2, "b": 1})
	equal(t, s.read(s.name+"-old-bundles", 1)[0].Timestamp.Before(began), false)
}
