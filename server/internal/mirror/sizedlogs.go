package mirror

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/partition"
)

// Retention by size leaves a log at its limit, and with no bytes below its start. So only the
// source's size after a deletion shows whether that limit explains it. Each replica compares the
// size with its own bytes between the same offsets.

// sizedLogs has the sizes of logs by topic id and partition. It is immutable.
type sizedLogs map[string]map[int32]partition.SourceSize

func (s sizedLogs) of(k key) partition.SourceSize { return s[k.Topic][k.Index] }

func (s sizedLogs) set(k key, size partition.SourceSize) {
	if s[k.Topic] == nil {
		s[k.Topic] = map[int32]partition.SourceSize{}
	}
	s[k.Topic][k.Index] = size
}

// sizesAfterDeletions returns sample.Sizes for the given starts.
func (d *director) sizesAfterDeletions(ctx context.Context, l *layout, starts offsets) sizedLogs {
	last := cmp.Or(d.ledger.Sample, new(sample))
	im := d.link.node.Image()
	sizes := sizedLogs{}
	var moved []copyState
	for t := range im.Topics() {
		id := keyOf(t.ID, 0).Topic
		if starts[id] == nil || slices.Contains(d.link.memory().Uncompacted, id) {
			continue
		}
		settings := im.Config(kmsg.ConfigResourceTypeTopic, t.Name)
		if d.link.node.Config().Topic(settings).RetentionBytes < 0 {
			continue
		}
		for i, start := range starts[id] {
			k := key{id, int32(i)}
			if size := last.Sizes.of(k); size.Start == start && size.Bytes > 0 {
				sizes.set(k, size)
			} else if start != last.Starts.of(k) && d.measurement.matches(id, time.Now()) {
				moved = append(moved, copyState{topic: t.Name, key: k})
			}
		}
	}
	d.link.source.readSizes(ctx, l, moved, starts, sizes)
	return sizes
}

// readSizes adds the sizes of some logs, between two readings of their ends. It leaves out what the
// source does not tell.
func (s *source) readSizes(
	ctx context.Context, l *layout, logs []copyState, starts offsets, into sizedLogs,
) {
	var names []string
	for _, c := range logs {
		names = append(names, c.topic)
	}
	names = slices.Compact(names)
	before := offsets{}
	after := offsets{}
	if s.readOffsets(ctx, l, names, asConsumer, latest, before) != nil {
		return
	}
	sizes := s.sizes(ctx, l, logs)
	if s.readOffsets(ctx, l, names, asDebugger, latest, after) != nil {
		return
	}
	for _, c := range logs {
		into.set(c.key, partition.SourceSize{
			Bytes: sizes[c.key], Start: starts.of(c.key),
			MinEnd: before.of(c.key), MaxEnd: after.of(c.key),
		})
	}
}
