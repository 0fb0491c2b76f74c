package tools

import (
	"bytes"
	"regexp"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/kclient"
	"oncelog/internal/lines"
)

// lineParser turns lines into records, as Kafka's LineMessageReader does.
type lineParser struct {
	key, headers, ignoreErrors bool

	keySeparator, headersDelimiter, headerKeySeparator []byte

	headersSeparator *regexp.Regexp
	null             []byte // null.marker, or nil if unset
	line             int
}

func newLineParser(p *kclient.Properties) *lineParser {
	l := &lineParser{
		key:                p.Flag("parse.key", false),
		headers:            p.Flag("parse.headers", false),
		ignoreErrors:       p.Flag("ignore.error", false),
		keySeparator:       []byte(p.Text("key.separator", "\t")),
		headersDelimiter:   []byte(p.Text("headers.delimiter", "\t")),
		headerKeySeparator: []byte(p.Text("headers.key.separator", ":")),
	}
	if _, ok := p.Values["null.marker"]; ok {
		l.null = []byte(p.Text("null.marker", ""))
	}
	var err error
	l.headersSeparator, err = regexp.Compile(p.Text("headers.separator", ","))
	if err != nil {
		p.Failf("headers.separator: %v", err)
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

// producerInput is the input of the console producer.
type producerInput struct {
	lines.Text
	noted bool // the one warning about the input's encoding has been printed
}

// clean removes a byte order mark, which any line can have after files were joined. It warns once
// about a line that may not be what the user means.
func (t *producerInput) clean(c *command, line []byte) []byte {
	warn := func(text string) {
		t.noted = true
		c.notef("%s", text)
	}
	switch {
	case t.noted:
	case t.Decoded != "":
		warn("The input is " + t.Decoded + " by its byte order mark, and is sent as UTF-8.")
	case bytes.IndexByte(line, 0) >= 0:
		warn("Warning: the input has NUL bytes, and is sent unchanged. If it is UTF-16, save it " +
			"as UTF-8 or with a byte order mark.")
	case !utf8.Valid(line):
		warn("Warning: the input's encoding is not UTF-8. Its bytes are sent unchanged.")
	}
	return bytes.TrimPrefix(line, []byte("\ufeff"))
}
