package lines

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
)

// The bytes that can end a line.
const (
	AnyEnd = "\r\n" // LF, CR or both, as in Java
	OnlyLF = "\n"
	NoEnd  = ""
)

// ErrTooLong means that a line exceeds the limit.
var ErrTooLong = errors.New("the line is too long")

// Read calls line for each line of r, and idle whenever it has run out of whole lines. The
// bytes of a line stay valid until idle returns. A line longer than limit is ErrTooLong.
func Read(
	ctx context.Context, r io.Reader, lineEnds string, limit int,
	line func([]byte) error, idle func() error,
) error {
	var buf []byte
	afterCR := false
	for {
		buf = slices.Grow(buf, 256<<10)
		n, readErr := readContext(ctx, r, buf[len(buf):cap(buf)])
		rest := buf[:len(buf)+n]
		ends := lineEnds
		if ends == AnyEnd && bytes.IndexByte(rest[len(buf):], '\r') < 0 {
			ends = OnlyLF // much faster
		}
		if readErr == nil && !afterCR && len(rest) <= limit &&
			!bytes.ContainsAny(rest[len(buf):], ends) {
			buf = rest // a long line is not searched again after each read
			continue
		}
		for len(rest) > 0 {
			if afterCR {
				rest = bytes.TrimPrefix(rest, []byte("\n"))
				afterCR = false
				continue
			}
			text := rest
			after := []byte(nil)
			whole := false
			if i := bytes.IndexAny(rest, ends); i >= 0 {
				text = rest[:i]
				after = rest[i+1:]
				whole = true
				afterCR = rest[i] == '\r'
			}
			if len(text) > limit {
				return cmp.Or(idle(), ErrTooLong)
			}
			if !whole && readErr != io.EOF {
				break
			}
			if err := line(text); err != nil {
				return cmp.Or(idle(), err)
			}
			rest = after
		}
		if err := idle(); err != nil || readErr == io.EOF {
			return err
		}
		if readErr != nil {
			return readErr
		}
		buf = append(buf[:0], rest...)
	}
}

// readContext is like r.Read, but returns when ctx ends. A terminal read cannot be interrupted, so
// it then continues in the background and still owns p.
func readContext(ctx context.Context, r io.Reader, p []byte) (int, error) {
	var n int
	done := make(chan error, 1) // never full
	go func() {
		var err error
		n, err = r.Read(p)
		done <- err
	}()
	select {
	case err := <-done:
		return n, err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}
