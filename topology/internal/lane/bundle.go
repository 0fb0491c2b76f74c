package lane

import (
	"encoding/binary"
	"slices"
)

// A bundle is the value of a record with bundleKey. It holds records that one transaction has sent
// to one partition, so that clients and brokers handle them as one:
//
//	count | sequence | writer | time | key | value | headers | time | key | value | headers ...
//
// The count and the sequence are uvarints; see sequence.go. A time is a varint of Unix
// milliseconds, relative to the previous one. Each other field follows its length plus 1 as a
// uvarint, and a length of 0 is null.

const (
	// A batch has whole bundles, so Stage.Records cannot make it smaller than maxBundleRecords.
	maxBundleRecords = 100
	maxBundleBytes   = 32 << 10 // unless it has one record
)

// A bundler collects the next bundle for one partition.
type bundler struct {
	route    Route
	writer   string
	sequence *int64 // in Progress.Sent
	records  []byte
	count    int
	millis   int64 // of the last record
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
	out.data = binary.AppendUvarint(out.data, uint64(b.count))
	out.data = binary.AppendUvarint(out.data, uint64(*b.sequence))
	out.data = append(appendNullable(out.data, []byte(b.writer)), b.records...)
	out.index(b.route, Meta{}, len(bundleKey), len(out.data)-start)
	*b.sequence++
	b.records = b.records[:0]
	b.count = 0
	b.millis = 0
}

// bundleOutput replaces the messages of tx for bundled streams by bundles.
func (s *Session) bundleOutput(tx *Transaction) {
	streams := s.stage.Bundled
	if tx.Batches+tx.Timers == 0 || len(streams)+len(tx.progress.Sent) == 0 {
		return
	}
	s.prepareSequences(tx)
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
			all, partitions = s.bundlersOf(all, m.Topic, &tx.progress)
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

// bundlersOf returns those of a topic, if it has any, and adds them to all if they are new.
func (s *Session) bundlersOf(
	all [][]bundler, topic string, p *Progress,
) (_ [][]bundler, partitions []bundler) {
	n := s.stage.Bundled[topic]
	if n == 0 {
		return all, nil
	}
	for _, partitions := range all {
		if partitions[0].route.Topic == topic {
			return all, partitions
		}
	}
	writer := writerName(s.stage.Name, s.partition)
	sequences := p.sequencesOf(topic, n)
	for i := range n {
		partitions = append(partitions,
			bundler{route: Route{topic, i}, writer: writer, sequence: &sequences[i]})
	}
	return append(all, partitions), partitions
}

// addToBundle bounds a bundle by the batches of its writer. Those of its reader may be smaller.
func (s *Session) addToBundle(b *bundler, m *Message, out *Outbox) {
	size := len(b.records) + len(m.Key) + len(m.Value) + len(m.Headers)
	if size > maxBundleBytes || b.count >= min(s.stage.Records, maxBundleRecords) {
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
	return unbundle(records, func(receipt) error { return nil })
}

func unbundle(records []Record, receive func(receipt) error) ([]Record, error) {
	total := 0
	for i := range records {
		count, _ := binary.Uvarint(records[i].Value)
		total += int(min(count, maxBundleRecords))
	}
	all := make([]Record, 0, total)
	for _, r := range records {
		if string(r.Key) != bundleKey {
			all = append(all, r)
			continue
		}
		rest := fields(r.Value)
		count, hasCount := rest.number()
		sequence, hasSequence := rest.number()
		writer, ok := rest.next()
		first := len(all)
		if ok && hasCount && hasSequence {
			all, ok = appendBundled(all, r, rest)
		}
		if !ok || count == 0 || count != uint64(len(all)-first) {
			return nil, Fatalf("offset %d is not a bundle of records, and only its topology may "+
				"write there; delete the records up to it, and set Options.SkipDeleted", r.Offset)
		}
		err := receive(receipt{string(writer), int64(sequence), int64(sequence) + 1, r.Offset})
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

func appendBundled(all []Record, bundle Record, rest fields) (_ []Record, ok bool) {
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
	return all, true
}
