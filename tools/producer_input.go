package tools

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
)

// lineParser turns lines into records, as Kafka's LineMessageReader does.
type lineParser struct {
	key, headers, ignoreErrors bool

	keySeparator, headersDelimiter, headerKeySeparator []byte

	headersSeparator *regexp.Regexp
	null             []byte // null.marker, or nil if unset
	line             int
}

func newLineParser(p *properties) *lineParser {
	l := &lineParser{
		key:                p.flag("parse.key", false),
		headers:            p.flag("parse.headers", false),
		ignoreErrors:       p.flag("ignore.error", false),
		keySeparator:       []byte(p.text("key.separator", "\t")),
		headersDelimiter:   []byte(p.text("headers.delimiter", "\t")),
		headerKeySeparator: []byte(p.text("headers.key.separator", ":")),
	}
	if _, ok := p.values["null.marker"]; ok {
		l.null = []byte(p.text("null.marker", ""))
	}
	var err error
	l.headersSeparator, err = regexp.Compile(p.text("headers.separator", ","))
	if err != nil {
		p.failf("headers.separator: %v", err)
	}
	return l
}

func (l *lineParser) nullable(field []byte) []byte {
	if l.null != nil && bytes.Equal(field, l.null) {
		return nil
	}
	return field
}

// cut splits off the field before separator. With ignore.error, a missing field is nil.
func (l *lineParser) cut(line, separator []byte, name string) (field, rest []byte, err error) {
	if field, rest, ok := bytes.Cut(line, separator); ok {
		return l.nullable(field), rest, nil
	}
	if !l.ignoreErrors {
		err = failf("No %s found on line number %d: '%s'", name, l.line, line)
	}
	return nil, line, err
}

// parse returns the record of the next line. The record shares the line's bytes.
func (l *lineParser) parse(line []byte) (r kgo.Record, err error) {
	l.line++
	var headers []byte
	if l.headers {
		headers, line, err = l.cut(line, l.headersDelimiter, "headers delimiter")
	}
	if l.key && err == nil {
		r.Key, line, err = l.cut(line, l.keySeparator, "key separator")
	}
	r.Value = l.nullable(line)
	if headers == nil || err != nil {
		return r, err
	}
	for _, pair := range l.headersSeparator.Split(string(headers), -1) {
		key, value, ok := bytes.Cut([]byte(pair), l.headerKeySeparator)
		if !ok && !l.ignoreErrors {
			return r, failf("No header key separator found in pair '%s' on line number %d",
				pair, l.line)
		}
		r.Headers = append(r.Headers,
			kgo.RecordHeader{Key: string(key), Value: l.nullable(value)})
	}
	return r, nil
}

// The bytes that can end a line.
const (
	anyLineEnd = "\r\n" // LF, CR or both, as in Java
	onlyLF     = "\n"
	noLineEnd  = ""
)

var errLongLine = errors.New("the line is too long")

// readLines calls line for each line of r, and idle whenever it has run out of whole lines. The
// bytes of a line stay valid until idle returns. A line longer than limit is errLongLine.
func readLines(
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
		if ends == anyLineEnd && bytes.IndexByte(rest[len(buf):], '\r') < 0 {
			ends = onlyLF // much faster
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
				return cmp.Or(idle(), errLongLine)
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
