package protocol

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestFramesRoundTrip(t *testing.T) {
	const initial = initialFrameBuffer
	sizes := []int{1, 4, 5, initial - 1, initial, initial + 1, 100000}
	var stream []byte
	for _, n := range sizes {
		frame := make([]byte, 4+n)
		frame[len(frame)-1] = byte(n)
		stream = append(stream, finishFrame(frame, 0)...)
	}
	for _, r := range []io.Reader{
		bytes.NewReader(stream), iotest.OneByteReader(bytes.NewReader(stream)),
		iotest.DataErrReader(bytes.NewReader(stream)),
	} {
		f := FrameReader{Max: 1 << 20}
		var buf []byte
		for _, n := range sizes {
			var err error
			buf, err = f.Read(r, buf)
			if err != nil || len(buf) != n || buf[n-1] != byte(n) {
				t.Fatalf("%d: %d bytes, %v", n, len(buf), err)
			}
		}
		if _, err := f.Read(r, buf); err != io.EOF {
			t.Error(err)
		}
	}
}

func TestHostileFrames(t *testing.T) {
	for _, c := range []struct {
		stream string
		want   error
		hint   string
	}{
		{"", io.EOF, ""},
		{"\x00", io.ErrUnexpectedEOF, ""},
		{"\x00\x00\x00\x05abc", io.ErrUnexpectedEOF, ""},
		{"\x00\x00\x00\x05", io.ErrUnexpectedEOF, ""},
		{"\x00\x00\x00\x00", ErrFrame, ""},
		{"\xff\xff\xff\xff", ErrFrame, ""},
		{"\x06\x40\x00\x01", ErrFrame, ""},
		{"GET / HTTP/1.1\r\n", ErrFrame, "HTTP"},
		{"\x16\x03\x01\x02\x00", ErrFrame, "TLS"},
	} {
		_, err := (&FrameReader{Max: 100 << 20}).Read(strings.NewReader(c.stream), nil)
		if !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.hint) {
			t.Errorf("%q: %v", c.stream, err)
		}
	}
}

// A frame that declares 100 MB but delivers 20 KB allocates in proportion to the 20 KB.
func TestFrameBufferGrowsWithReceivedBytes(t *testing.T) {
	stream := append([]byte{6, 0x40, 0, 0}, make([]byte, 20000)...)
	if used := allocated(func() {
		_, err := (&FrameReader{Max: 100 << 20}).Read(bytes.NewReader(stream), nil)
		if err != io.ErrUnexpectedEOF {
			t.Error(err)
		}
	}); used > 100<<10 {
		t.Errorf("%d bytes", used)
	}
	var needs []int
	errNoMemory := errors.New("no memory")
	f := FrameReader{Max: 100 << 20, Grow: func(old []byte, need int) ([]byte, error) {
		needs = append(needs, need)
		if need > 64<<10 {
			return old, errNoMemory
		}
		return append(make([]byte, 0, need), old...), nil
	}}
	got, err := f.Read(bytes.NewReader(append(stream, make([]byte, 100000)...)), nil)
	if err != errNoMemory || len(got) != 64<<10 {
		t.Errorf("%d bytes, %v", len(got), err)
	}
	want := []int{4, 16 << 10, 32 << 10, 64 << 10, 128 << 10}
	if len(needs) != len(want) || needs[4] != want[4] {
		t.Errorf("%v", needs)
	}
}

func FuzzFrame(f *testing.F) {
	f.Add([]byte{0, 0, 0, 3, 1, 2, 3})
	f.Add([]byte("GET / HTTP/1.1\r\n\r\n"))
	f.Fuzz(func(t *testing.T, src []byte) {
		got, err := (&FrameReader{Max: 1 << 20}).Read(bytes.NewReader(src), nil)
		if err == nil && !bytes.Equal(got, src[4:4+len(got)]) {
			t.Errorf("%x of %x", got, src)
		}
	})
}
