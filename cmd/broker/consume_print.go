package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"oncelog/internal/prose"
	"oncelog/internal/recordline"
)

// maxTableBytes bounds the memory for the latest values.
const maxTableBytes = 1 << 30

// A recordPrinter selects and prints the records of consume.
type recordPrinter struct {
	json, keys, verbose, raw bool
	whole                    bool // the output is one value and nothing else
	table                    bool // records are collected in latest until printTable
	commits                  bool // a record that is skipped is lost to a group
	limit                    int  // none unless positive
	where                    []*recordline.Condition
	tables                   map[string]bool // the topics whose bookkeeping is hidden
	decoder                  *recordDecoder

	out           *bufio.Writer
	terminal      bool
	read, printed int
	undecided     int // records that were skipped because a condition's field is not decoded
	latest        map[tableKey]recordline.Record
	latestBytes   int
}

// Each lane of a topology has its own keys.
type tableKey struct {
	topic, key string
	partition  int32
}

func newRecordPrinter(p *process) *recordPrinter {
	return &recordPrinter{
		out: bufio.NewWriterSize(p.stdout, 256<<10), terminal: prose.IsTerminal(p.stdout),
		tables: map[string]bool{}, latest: map[tableKey]recordline.Record{},
	}
}

// print returns how many of the records it has written or skipped, and io.EOF at the limit.
func (w *recordPrinter) print(ctx context.Context, records []recordline.Record) (int, error) {
	for i := range records {
		r := &records[i]
		if r.Key != nil && recordline.Bookkeeping(r.Key) && w.tables[r.Topic] {
			continue
		}
		if w.table {
			if err := w.collect(*r); err != nil {
				return i, err
			}
			continue
		}
		if !w.raw {
			withKeys := w.json || w.keys || w.verbose || w.where != nil
			if err := w.decoder.decode(ctx, records, i, withKeys); err != nil {
				return w.flush(i, err)
			}
		}
		matches, err := w.match(r)
		if err != nil {
			return w.flush(i, err)
		}
		if !matches {
			continue
		}
		if w.whole && r.Value == nil {
			return w.flush(i+1, fmt.Errorf("the value of %s-%d at offset %d is null, so there "+
				"is nothing to write", r.Topic, r.Partition, r.Offset))
		}
		w.printed++
		if w.write(r) != nil || w.printed == w.limit {
			return w.flush(i+1, io.EOF)
		}
	}
	return w.flush(len(records), nil)
}

// match reports whether r meets all conditions. In a group, it fails if that is unknown.
func (w *recordPrinter) match(r *recordline.Record) (bool, error) {
	w.read++
	rejected := false
	unknown := false
	for _, c := range w.where { // all of them, so that each knows whether its field exists
		if !c.Match(r) {
			failed := w.decoder.hasFailed(r, c.Part)
			rejected = rejected || !failed
			unknown = unknown || failed
		}
	}
	if rejected || !unknown {
		return !rejected, nil
	}
	w.undecided++
	if w.commits {
		return false, fmt.Errorf("%s-%d at offset %d is not decoded, so --where cannot test it, "+
			"and the group stays before it; to pass it, read it without --where",
			r.Topic, r.Partition, r.Offset)
	}
	return false, nil
}

func (w *recordPrinter) flush(used int, result error) (int, error) {
	w.decoder.reset()
	if w.out.Flush() != nil {
		return 0, w.out.Flush() // the error is sticky
	}
	return used, result
}

func (w *recordPrinter) write(r *recordline.Record) (err error) {
	line := w.out.AvailableBuffer()
	switch {
	case w.whole:
		_, err = w.out.Write(r.Value)
		return err
	case w.json:
		_, err = w.out.Write(recordline.Append(line, r))
		return err
	case w.verbose:
		line = fmt.Appendf(line, "%s-%d@%d\t", r.Topic, r.Partition, r.Offset)
		if r.Time.UnixMilli() < 0 {
			line = append(line, '-')
		} else {
			line = recordline.AppendTime(line, r.Time)
		}
		line = append(append(append(line, '\t'), cmp.Or(r.Transaction, "-")...), '\t')
		fallthrough
	case w.keys:
		line = append(w.appendData(line, r.Key, r.DecodedKey), '\t')
	}
	line = w.appendData(line, r.Value, r.DecodedValue)
	for i := 0; w.verbose && i < len(r.Headers); i++ {
		line = append(w.appendData(append(line, '\t'), []byte(r.Headers[i].Key), nil), '=')
		line = w.appendData(line, r.Headers[i].Value, nil)
	}
	_, err = w.out.Write(append(line, '\n'))
	return err
}

// appendData appends the text of a key or a value. On a terminal, binary data is in hex. Beside
// other columns, it cannot begin a new line or column.
func (w *recordPrinter) appendData(line, data, decoded []byte) []byte {
	switch {
	case data == nil && w.raw:
		return line
	case data == nil:
		return append(line, "null"...)
	case len(decoded) > 0 && decoded[0] == '"':
		var text string
		_ = json.Unmarshal(decoded, &text) // the decoder has made it
		data = []byte(text)
	case decoded != nil:
		data = decoded
	case w.terminal && !w.raw && !isText(data):
		return fmt.Appendf(line, "% x", data)
	}
	if w.verbose || w.keys && w.terminal {
		return append(line, prose.Text(string(data), "")...)
	}
	return append(line, data...)
}

func (w *recordPrinter) collect(r recordline.Record) error {
	if r.Key == nil {
		return fmt.Errorf("%s-%d has a record without a key at offset %d, so it is not a table",
			r.Topic, r.Partition, r.Offset)
	}
	k := tableKey{r.Topic, string(r.Key), r.Partition}
	if old, ok := w.latest[k]; ok {
		w.latestBytes -= tableBytes(old)
		delete(w.latest, k)
	}
	if r.Value == nil {
		return nil
	}
	// The copies let the rest of the response go.
	r.Key = bytes.Clone(r.Key)
	r.Value = bytes.Clone(r.Value)
	for i, h := range r.Headers {
		r.Headers[i].Key = strings.Clone(h.Key)
		r.Headers[i].Value = bytes.Clone(h.Value)
	}
	w.latest[k] = r
	w.latestBytes += tableBytes(r)
	if w.latestBytes > maxTableBytes {
		return fmt.Errorf("the table needs more than %s of memory; read one --partition at a "+
			"time, or its changes with --from earliest", prose.Bytes(maxTableBytes))
	}
	return nil
}

func tableBytes(r recordline.Record) int {
	const (
		entryBytes  = 400
		headerBytes = 40
	)
	n := entryBytes + 2*len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		n += headerBytes + len(h.Key) + len(h.Value)
	}
	return n
}

// printTable prints the latest values, sorted by key. Later records are printed as they arrive.
func (w *recordPrinter) printTable(ctx context.Context) error {
	latest := w.latest
	w.table = false
	w.latest = nil
	keys := slices.SortedFunc(maps.Keys(latest), func(a, b tableKey) int {
		return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.key, b.key),
			cmp.Compare(a.partition, b.partition))
	})
	var records []recordline.Record
	for some := range slices.Chunk(keys, 1000) {
		records = records[:0]
		for _, k := range some {
			records = append(records, latest[k])
		}
		if _, err := w.print(ctx, records); err != nil || ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		}
	}
	return nil
}
