package mirror

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/protocol"
)

// watchTime is how long the source is watched after a promotion.
const watchTime = 10 * time.Minute

// watch records the partitions of the source that a forgotten client has written to since the
// promotion. In the end it removes what only a mirror needs, and with that the director.
func (d *director) watch(ctx context.Context) time.Duration {
	im := d.link.node.Image()
	change := cluster.MirrorChange{Next: im.Mirror()}
	p := planOf(im)
	t := im.Topic(cluster.MirrorSamples)
	if t == nil {
		return settingsInterval
	}
	if time.Since(p.Time) > watchTime {
		if !inSync(im) {
			return settingsInterval // a replica that is away may still have to truncate its log
		}
		change.Delete = [][16]byte{t.ID}
		change.Next.Cuts = nil
		p.TopicIDs = nil
		change.Next.Plan, _ = json.Marshal(p) // The value was decoded from JSON.
	} else if late := d.findLate(ctx, &p, change.Next.Cuts); late.partitions() >
		notes(p.Late).partitions() {
		d.link.log.Error(
			"the source has been written since the promotion; those records are not here",
			"first", late[0].String(), "partitions", late.partitions())
		p.Late = late
		change.Next.Plan, _ = json.Marshal(p) // The value was decoded from JSON.
	} else {
		return settingsInterval
	}
	_, _ = d.link.change(ctx, change) // the next round repeats it
	return sampleInterval
}

func inSync(im *cluster.Image) bool {
	all := true
	eachPartition(im, func(t *cluster.Topic, k key) {
		p := &t.Partitions[k.Index]
		all = all && len(p.ISR) == len(p.Replicas)
	})
	return all
}

// findLate ignores errors, because the source may have been shut down. It also ignores markers: the
// source aborts the transactions that have continued here.
func (d *director) findLate(
	ctx context.Context, done *plan, promoted map[string][]cluster.MirrorCut,
) (late notes) {
	l, err := d.link.source.describe(ctx)
	if err != nil {
		return nil
	}
	names := d.writable(l)
	ends := d.link.source.knownEnds(ctx, l, names)
	// Only their timestamps reveal the records that were written before the first reading.
	stamped := offsets{}
	if done.Forced {
		d.unwatched = firstKnown(d.unwatched, ends)
		_ = d.link.source.readOffsets(ctx, l, names, asConsumer, done.Time.UnixMilli(), stamped)
	}
	for _, name := range names {
		t := l.topics[name]
		// The ends of an earlier topic of that name do not apply. v0.5.0 has stored no ids.
		_, copied := slices.BinarySearch(done.TopicIDs, t.id.String())
		copied = copied || done.TopicIDs == nil
		for i, end := range ends[t.id.String()] {
			p := kmsg.NewFetchRequestTopicPartition()
			p.Partition = int32(i)
			p.PartitionMaxBytes = 1 << 20
			if copied && i < len(promoted[name]) {
				p.FetchOffset = promoted[name][i].End
			}
			if done.Forced {
				k := keyOf(t.id, int32(i))
				p.FetchOffset = firstLate(p.FetchOffset, d.unwatched.of(k), stamped.of(k))
			}
			if end <= p.FetchOffset {
				continue
			}
			req := kmsg.NewPtrFetchRequest()
			req.Topics = []kmsg.FetchRequestTopic{
				{Topic: name, TopicID: t.id, Partitions: []kmsg.FetchRequestTopicPartition{p}},
			}
			resp, err := ask[*kmsg.FetchResponse](ctx, d.link.source, l.brokers[t.leaders[i]], req)
			if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
				continue
			}
			got := resp.Topics[0].Partitions[0]
			trimmed := got.ErrorCode == kerr.OffsetOutOfRange.Code
			if trimmed || hasData(got.RecordBatches, cluster.IsInternal(name)) {
				late.add(name, int32(i), "it was written on the source after the promotion")
			}
		}
	}
	return late
}

// firstLate returns where the records begin that were written after a forced promotion. stamped is
// the first offset with a later timestamp, or -1.
func firstLate(promotedEnd, firstReading, stamped int64) int64 {
	if stamped < 0 {
		return firstReading
	}
	return min(firstReading, max(stamped, promotedEnd))
}

// firstKnown returns earlier, with the later ends where it has none. A forced promotion has given
// up the records below those.
func firstKnown(earlier, later offsets) offsets {
	result := offsets{}
	for topic, ends := range later {
		result[topic] = slices.Clone(ends)
		for i := range min(len(ends), len(earlier[topic])) {
			if earlier[topic][i] >= 0 {
				result[topic][i] = earlier[topic][i]
			}
		}
	}
	return result
}

// hasData reports whether batches have records of a client. In the topic of groups, those are the
// commits of offsets.
func hasData(batches []byte, ofGroups bool) (found bool) {
	for b, rest, err := protocol.SplitBatch(batches); err == nil && !found; {
		found = !b.Header().Control() && !ofGroups
		if ofGroups {
			_ = eachRecord(b, func(_ int64, rec protocol.Record) error {
				found = found || commitsOffset(rec)
				return nil
			})
		}
		b, rest, err = protocol.SplitBatch(rest)
	}
	return found
}
