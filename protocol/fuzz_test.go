package protocol

import (
	"bytes"
	"errors"
	"math"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// For any input, errors wrap a sentinel, Walk and RecordReader agree, and Rebuild keeps a valid
// batch valid.
func FuzzBatch(f *testing.F) {
	batches, _ := kafkaBatches(f)
	for _, b := range batches {
		f.Add([]byte(b))
	}
	for _, form := range forms(f) {
		f.Add([]byte(form.batch))
	}
	f.Fuzz(func(t *testing.T, src []byte) {
		b, _, err := SplitBatch(src)
		if err != nil {
			return
		}
		b = bytes.Clone(b)
		b.updateCRC()
		if err := b.Check(1 << 20); err != nil {
			return
		}
		const limit = 1 << 20
		walk := b.Walk(limit, nil)
		if b.WalkProduced(limit, nil) == nil && walk != nil {
			t.Fatalf("accepted from a client, but unreadable in a log: %v", walk)
		}
		r := b.Records(limit)
		n := int32(0)
		for r.Next() {
			n++
		}
		r.Close()
		if (walk == nil) != (r.Err() == nil) {
			t.Fatalf("walk: %v; records: %v", walk, r.Err())
		}
		if walk != nil {
			if !errors.Is(walk, ErrInvalid) && !errors.Is(walk, ErrDecompress) {
				t.Fatal(walk)
			}
			return
		}
		again, err := b.Rebuild(nil, CodecNone, 0, limit, math.MaxInt32)
		if err != nil || again.Check(math.MaxInt32) != nil || again.Walk(limit, nil) != nil ||
			again.Header().NumRecords != n {
			t.Fatalf("rebuild: %v", err)
		}
	})
}

// The fast path agrees with the slow path on every record that it accepts.
func FuzzRecordFastPath(f *testing.F) {
	batches, _ := kafkaBatches(f)
	for _, b := range batches {
		f.Add([]byte(b[BatchHeaderLen:]), int64(1<<20))
	}
	f.Add([]byte{12, 0, 0, 0, 1, 1, 0}, int64(100))
	f.Add([]byte{16, 0, 0, 0, 2, 'k', 2, 'v', 0}, int64(7))
	f.Fuzz(func(t *testing.T, src []byte, limit int64) {
		a := cursor{buf: src, end: len(src)}
		b := cursor{buf: src, end: len(src)}
		for {
			var fast, slow RecordInfo
			taken := a.trySkipRecord(&fast, limit)
			if !taken && (a.pos != b.pos || fast != RecordInfo{}) {
				t.Fatalf("at %d: fast path declined but advanced to %d: %+v", b.pos, a.pos, fast)
			}
			err := b.skipRecord(&slow, limit, nil)
			if taken && (err != nil || fast != slow || a.pos != b.pos) {
				t.Fatalf("fast path: %+v up to %d; slow path: %+v up to %d, %v",
					fast, a.pos, slow, b.pos, err)
			}
			if err != nil {
				return
			}
			a.pos = b.pos
		}
	})
}

// Every frame is either parsed or rejected with a sentinel error.
func FuzzRequest(f *testing.F) {
	everyRequest(func(key, version int16) {
		req := kmsg.RequestForKey(key)
		req.SetVersion(version)
		f.Add(AppendRequest(nil, 1, nil, req)[4:])
	})
	f.Fuzz(func(t *testing.T, frame []byte) {
		h, body, err := ParseRequestHeader(frame)
		if err == nil {
			_, err = ParseRequest(h, body)
		}
		if err != nil && !errors.Is(err, ErrMalformed) && !errors.Is(err, ErrUnknownAPI) {
			t.Fatal(err)
		}
	})
}

func FuzzUUID(f *testing.F) {
	f.Add("y2Gs4NzATTuy1SFoa2jnJQ")
	f.Fuzz(func(t *testing.T, s string) {
		if u, err := ParseUUID(s); err == nil {
			if again, err := ParseUUID(u.String()); err != nil || again != u {
				t.Errorf("%q: %v, %v", s, again, err)
			}
		}
	})
}
