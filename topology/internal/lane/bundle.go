package lane

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// A bundle is the value of a record with bundleKey. It holds records that one transaction has sent
// to one partition, so that clients and brokers handle them as one:
//
//	count | time | key | value | headers | time | key | value | headers ...
//
// The count is a uvarint. A time is a varint of Unix milliseconds, relative to the previous one. A
// field follows its length plus 1 as a uvarint, and a length of 0 is null.

const (
	// maxBundleBytes bounds a bundle with several records.
	maxBundleBytes = 32 << 10

	minBundledBytes = 4 // of one record
)

var errBundle = errors.New("it is not a bundle of records; only its topology may write there")

// A bundler collects the next bundle for one partition.
type bundler struct {
	route   Route
	records []byte
	count   int
	millis  int64 // of the last record
}

func (b *bundler) add(m *Message, millis int64) {
	b.records = binary.AppendVarint(b.records, millis-b.millis)
	b.records = appendNullable(appendNullable(b.records, m.Key), m.Value)
	b.records = append(binary.AppendUvarint(b.records, uint64(len(m.Headers)+1)), m.Headers...)
	b.count++
	b.millis = millis
}

func (b *bundler) flush(out *Outbox) {
	if b.count == 0 {
		return
	}
	out.data = append(out.data, bundleKey...)
	start := len(out.data)
	out.data = append(binary.AppendUvarint(out.data, uint64(b.count)), b.records...)
	out.index(b.route, Meta{}, len(bundleKey), len(out.data)-start)
	*b = bundler{route: b.route, records: b.records[:0]}
}

// bundleOutput replaces the messages of tx for bundled streams by bundles.
func (s *Session) bundleOutput(tx *Transaction) {
	streams := s.stage.Bundled
	if !slices.ContainsFunc(tx.Out.routes, func(r Route) bool { return streams[r.Topic] > 0 }) {
		return
	}
	out := outboxes.Get().(*Outbox)
	var all [][]bundler // by stream, in the order of first use
	var route *Route
	var partitions []bundler // of route
	for m := range tx.Out.All {
		if m.Route != route {
			route = m.Route
			all, partitions = bundlersOf(all, m.Topic, streams[m.Topic])
		}
		if partitions == nil {
			out.Add(*route, m.Meta, m.Key, m.Value)
			continue
		}
		targets := partitions
		if m.Partition == ByKey {
			targets = targets[s.stage.PartitionOf(m.Key, len(targets)):][:1]
		}
		for i := range targets {
			s.addToBundle(&targets[i], &m, out)
		}
	}
	for _, partitions := range all {
		for i := range partitions {
			partitions[i].flush(out)
		}
	}
	tx.Out.release()
	tx.Out = out
}

// bundlersOf returns those of a topic with n partitions, and adds them to all if they are new.
func bundlersOf(all [][]bundler, topic string, n int32) (_ [][]bundler, partitions []bundler) {
	if n == 0 {
		return all, nil
	}
	for _, partitions := range all {
		if partitions[0].route.Topic == topic {
			return all, partitions
		}
	}
	for i := range n {
		partitions = append(partitions, bundler{route: Route{topic, i}})
	}
	return append(all, partitions), partitions
}

// addToBundle keeps a bundle within a batch of its reader, which has the same limit.
func (s *Session) addToBundle(b *bundler, m *Message, out *Outbox) {
	size := len(b.records) + len(m.Key) + len(m.Value) + len(m.Headers)
	if size > maxBundleBytes || b.count >= s.stage.Records {
		b.flush(out)
	}
	millis := s.NowMillis
	if !m.Time.IsZero() {
		millis = m.Time.UnixMilli()
	}
	b.add(m, millis)
}

// Unbundle returns the records with the contents of each bundle in its place. Those share the
// bundle's offset, and alias its value.
func Unbundle(records []Record) ([]Record, error) {
	total := 0
	for i := range records {
		count, _ := binary.Uvarint(records[i].Value)
		total += int(min(count, uint64(len(records[i].Value)/minBundledBytes)))
	}
	all := make([]Record, 0, total)
	for _, r := range records {
		if string(r.Key) != bundleKey {
			all = append(all, r)
			continue
		}
		var ok bool
		all, ok = appendBundled(all, r)
		if !ok {
			return nil, fmt.Errorf("offset %d: %w", r.Offset, errBundle)
		}
	}
	return all, nil
}

func appendBundled(all []Record, bundle Record) (_ []Record, ok bool) {
	count, width := binary.Uvarint(bundle.Value)
	if width <= 0 {
		return nil, false
	}
	rest := fields(bundle.Value[width:])
	r := Record{Offset: bundle.Offset, Epoch: bundle.Epoch}
	for ; len(rest) > 0; r.Index++ {
		delta, width := binary.Varint(rest)
		if width <= 0 {
			return nil, false
		}
		rest = rest[width:]
		key, hasKey := rest.next()
		value, hasValue := rest.next()
		headers, hasHeaders := rest.next()
		if !hasKey || !hasValue || !hasHeaders {
			return nil, false
		}
		r.TimeMillis += delta
		r.Key = key
		r.Value = value
		r.Headers = Headers(headers)
		all = append(all, r)
	}
	return all, uint64(r.Index) == count
}
