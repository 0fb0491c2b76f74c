package network

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"
)

// byteConn returns its input in pieces of a fixed size.
type byteConn struct {
	net.Conn
	rest  []byte
	piece int
}

func (c *byteConn) Read(b []byte) (int, error) {
	if len(c.rest) == 0 {
		return 0, io.EOF
	}
	n := copy(b, c.rest[:min(c.piece, len(c.rest))])
	c.rest = c.rest[n:]
	return n, nil
}

func (c *byteConn) SetReadDeadline(time.Time) error { return nil }

func readerOf(b []byte, piece int, m *memoryPool) *frameReader {
	return &frameReader{
		conn: &byteConn{rest: b, piece: max(piece, 1)}, memory: m, maxBytes: 1 << 20,
		onRead: func(int) {}, in: make([]byte, readBufferSize), first: true,
	}
}

func TestFramesSurviveAnyFragmentation(t *testing.T) {
	var sizes = []int{
		1, 5, 100, readBufferSize - 4, readBufferSize, readBufferSize + 1, 3 * readBufferSize,
		70_000, 2, 200_000,
	}
	var in []byte
	for i, n := range sizes {
		in = append(in, byte(n>>24), byte(n>>16), byte(n>>8), byte(n))
		in = append(in, bytes.Repeat([]byte{byte(i + 1)}, n)...)
	}
	for _, piece := range []int{1, 3, 4095, 4096, 100_000, len(in)} {
		m := newMemoryPool(1 << 20)
		r := readerOf(in, piece, m)
		for i, n := range sizes {
			fr, err := r.next(t.Context())
			if err != nil {
				t.Fatalf("pieces of %d: frame %d: %v", piece, i, err)
			}
			if !bytes.Equal(fr.bytes(), bytes.Repeat([]byte{byte(i + 1)}, n)) {
				t.Fatalf("pieces of %d: frame %d differs", piece, i)
			}
			r.free(fr)
		}
		if _, err := r.next(t.Context()); err != io.EOF {
			t.Errorf("pieces of %d: end is %v", piece, err)
		}
		if m.inUse() != 0 {
			t.Errorf("pieces of %d: %d bytes held", piece, m.inUse())
		}
	}
}

// For any input the reader terminates, holds memory in proportion to the input, and releases it.
func FuzzFrames(f *testing.F) {
	f.Add([]byte{0, 0, 0, 2, 1, 2}, 1)
	f.Add([]byte{0, 0, 0, 2, 1}, 5)
	f.Add([]byte{0xff, 0xff, 0xff, 0xff}, 2)
	f.Add([]byte("GET / HTTP/1.1"), 3)
	f.Add([]byte{0, 8, 0, 0, 1, 2, 3}, 100)
	f.Fuzz(func(t *testing.T, in []byte, piece int) {
		m := newMemoryPool(64 << 20)
		r := readerOf(in, piece, m)
		for {
			fr, err := r.next(t.Context())
			if held := m.inUse(); held > int64(5*len(in)+2*readBufferSize) {
				t.Fatalf("%d bytes held for %d", held, len(in))
			}
			if err != nil {
				break
			}
			r.free(fr)
		}
		if m.inUse() != 0 {
			t.Fatalf("%d bytes held at the end", m.inUse())
		}
	})
}

func TestRequestLikeTheLastOneIsReadInPlace(t *testing.T) {
	var in []byte
	for _, n := range []int{200_000, 300_000} {
		in = append(binary.BigEndian.AppendUint32(in, uint32(n)), make([]byte, n)...)
	}
	r := readerOf(in, len(in), newMemoryPool(1<<20))
	reads := 0
	r.onRead = func(int) { reads++ }
	for range 2 {
		reads = 0
		fr, err := r.next(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		r.free(fr)
	}
	if reads != 2 {
		t.Errorf("%d reads, want one for the size and one for the rest", reads)
	}
}
