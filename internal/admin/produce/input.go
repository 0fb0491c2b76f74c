package produce

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"
	"unicode/utf8"

	"oncelog/internal/kclient"
	"oncelog/internal/lines"
	"oncelog/internal/prose"
	"oncelog/internal/recordline"
)

// A lineReader turns the input of Produce into records. Where the input may not mean what its bytes
// say, it fails and names the option that takes them as they are.
type lineReader struct {
	Options
	text          lines.Text
	number, empty int  // of lines
	started       bool // a line was not empty
	documents     bool // the first such line is a JSON object or array
	notedDecoded  bool
	record        recordline.Record
	now           time.Time // of the latest read, or zero
}

// read calls send for each record, which is valid until send returns.
func (l *lineReader) read(
	ctx context.Context, input io.Reader, send func(*recordline.Record) error,
) error {
	ends := lines.AnyEnd
	l.Records = l.Records || l.Topic == ""
	if l.Whole {
		ends = lines.NoEnd
	} else if l.Raw {
		ends = lines.OnlyLF
	} else {
		l.text.Raw = input
		input = &l.text
	}
	if l.Ready != nil {
		l.Ready()
	}
	err := lines.Read(ctx, input, ends, kclient.MaxRecordBytes, func(line []byte) error {
		l.number++
		ok, err := l.parse(line)
		if ok && err == nil {
			err = send(&l.record)
		}
		if err != nil && !l.Whole {
			return fmt.Errorf("line %d: %w", l.number, err)
		}
		return err
	}, func() error {
		l.now = time.Time{}
		if l.Progress != nil {
			l.Progress()
		}
		return nil
	})
	if err == lines.ErrTooLong {
		return fmt.Errorf("line %d is longer than %s", l.number+1,
			prose.Bytes(kclient.MaxRecordBytes))
	}
	return err
}

// parse sets l.record. It reports whether the line has one.
func (l *lineReader) parse(line []byte) (ok bool, err error) {
	if !l.Raw && !l.Whole {
		line, err = l.clean(line)
		if len(line) == 0 || err != nil {
			return false, err
		}
	}
	r := &l.record
	*r = recordline.Record{Partition: -1, Value: line}
	if l.Records {
		err = l.parseRecord(line)
	} else if l.KeySeparator != "" {
		r.Key, r.Value, ok = bytes.Cut(line, []byte(l.KeySeparator))
		if !ok {
			err = fmt.Errorf("the key separator %q is missing", l.KeySeparator)
		}
	}
	if l.Partition >= 0 || l.AnyPartition {
		r.Partition = l.Partition
	}
	if l.now.IsZero() {
		l.now = time.Now()
	}
	if r.Time.IsZero() {
		r.Time = l.now
	}
	if l.Key != nil {
		r.Key = l.Key
	}
	r.Topic = cmp.Or(l.Topic, r.Topic)
	r.Headers = append(r.Headers, l.Headers...)
	return true, err
}

func (l *lineReader) parseRecord(line []byte) (err error) {
	r := &l.record
	*r, err = recordline.Parse(line)
	switch {
	case errors.Is(err, recordline.ErrNotRecord) && l.Topic == "":
		return fmt.Errorf("%w; to send lines as values, name a topic", err)
	case errors.Is(err, recordline.ErrNotRecord):
		return fmt.Errorf("%w; to send lines as values, use --raw or omit --json", err)
	case err == nil && r.Topic == "" && l.Topic == "":
		return errors.New(`the field "topic" is missing, and the command names no topic`)
	case err == nil && !l.notedDecoded && (r.DecodedKey != nil || r.DecodedValue != nil):
		l.notedDecoded = true
		l.Notef("Line %d has data both decoded and in Base64. Only the Base64 is sent.", l.number)
	}
	return err
}

// clean returns a line without what editors add, or nothing if it is empty.
func (l *lineReader) clean(line []byte) ([]byte, error) {
	const raw = "or send its bytes unchanged with --raw (by line) or --whole (as one record)"
	for bytes.HasPrefix(line, []byte("\ufeff")) { // any line can have one after files were joined
		line = line[len("\ufeff"):]
	}
	trimmed := bytes.TrimSpace(line)
	switch {
	case len(trimmed) == 0 || string(trimmed) == "\x1a": // the end of a file from DOS
		l.empty++
		return nil, nil
	case bytes.IndexByte(line, 0) >= 0:
		return nil, errors.New("it has NUL bytes, so the input is binary or UTF-16 without a " +
			"byte order mark; save it as UTF-8, " + raw)
	case !utf8.Valid(line):
		return nil, errors.New("it is not UTF-8; save the input as UTF-8, " + raw)
	case l.text.Decoded != "" && bytes.ContainsRune(line, utf8.RuneError):
		return nil, fmt.Errorf("it is not valid %s; save the input as UTF-8", l.text.Decoded)
	case l.mayOpenDocument(trimmed) && opensDocument(trimmed):
		return nil, errors.New("it begins a JSON document but does not end it; put each record " +
			"on one line, as jq -c does, " + raw)
	case l.started:
		return line, nil
	}
	l.documents = (trimmed[0] == '{' || trimmed[0] == '[') && json.Valid(trimmed)
	l.started = true
	if l.text.Decoded != "" {
		l.Notef("The input is %s by its byte order mark, and is sent as UTF-8.", l.text.Decoded)
	}
	if l.Records || l.KeySeparator != "" {
		return line, nil
	}
	if r, err := recordline.Parse(line); err == nil && r.Topic != "" && r.Partition >= 0 &&
		r.Offset >= 0 {
		l.Records = true
		l.Notef("The lines are records from consume --json. --raw would send them as values.")
	}
	return line, nil
}

// mayOpenDocument selects the lines that are worth a look: the first, and among values that are
// documents, those that lack a closing bracket.
func (l *lineReader) mayOpenDocument(line []byte) bool {
	return !l.started || l.documents && !l.Records && line[len(line)-1] != line[0]+2
}

// opensDocument reports whether a line is the valid beginning of an object or an array.
func opensDocument(line []byte) bool {
	return (line[0] == '{' || line[0] == '[') &&
		json.NewDecoder(bytes.NewReader(line)).Decode(new(json.RawMessage)) == io.ErrUnexpectedEOF
}
