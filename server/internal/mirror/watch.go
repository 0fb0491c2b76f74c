package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/controlmarkers"
	"oncelog/internal/request"
	"oncelog/protocol"
)

// watchTime is how long the source is watched after a promotion.
const watchTime = 10 * time.Minute

var errPartlySeen = errors.New("some of its partitions do not respond")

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
	if !p.Watched {
		changed := d.look(ctx, &p, change.Next.Cuts)
		if !changed {
			return settingsInterval
		}
	} else {
		if !inSync(im) {
			return settingsInterval // a replica that is away may still have to truncate its log
		}
		change.Delete = [][16]byte{t.ID}
		change.Next.Cuts = nil
		change.Next.CutIDs = nil
		p.TopicIDs = nil
		p.Removed = nil
	}
	change.Next.Plan, _ = json.Marshal(p) // The value was decoded from JSON.
	_, _ = d.link.change(ctx, change)     // the next round repeats it
	return sampleInterval
}

// look asks the source once, and reports whether that has changed the plan. The last look follows
// watchTime, however long no director has run.
func (d *director) look(
	ctx context.Context, p *plan, promoted map[string][]cluster.MirrorCut,
) (changed bool) {
	last := time.Since(p.Time) > watchTime
	late, err := d.findLate(ctx, p, promoted)
	if ctx.Err() != nil {
		return false
	}
	p.Watched = last
	if late.partitions() > notes(p.Late).partitions() {
		level := slog.LevelError
		text := "the source has been written since the promotion; those records are not here"
		if p.Forced { // Its operator expects to lack the source's last records.
			level = slog.LevelWarn
			text = "the source has records that are not here, or has gone back"
		}
		d.link.log.Log(ctx, level, text, "first", late[0].String(), "partitions", late.partitions())
		p.Late = late
		changed = true
	}
	if reason := p.unwatchedAfter(err); reason != p.Unwatched {
		p.Unwatched = reason
		changed = true
	}
	return changed || last
}

// unwatchedAfter returns Unwatched after a look with the given result. A source that is down may be
// restarting, and is expected after a forced promotion. The first reason stays, because each change
// is an entry of the metadata. It is pure.
func (p *plan) unwatchedAfter(err error) string {
	isDown := isSilence(err) || errors.Is(err, errPartlySeen)
	switch {
	case err == nil:
		return ""
	case p.Unwatched != "", isDown && (p.Forced || !p.Watched):
		return p.Unwatched
	}
	return fmt.Sprintf("%.300v", err)
}

// inSync reports whether no node is away. One whose replicas were reassigned still has their files.
func inSync(im *cluster.Image) bool {
	all := !slices.ContainsFunc(im.Brokers(), func(b *cluster.Broker) bool { return b.Fenced })
	eachPartition(im, func(t *cluster.Topic, k key) {
		p := &t.Partitions[k.Index]
		all = all && len(p.ISR) == len(p.Replicas)
	})
	return all
}

// findLate returns done.Late and the partitions that it has found since. An error says why it has
// not seen all of the source.
func (d *director) findLate(
	ctx context.Context, done *plan, promoted map[string][]cluster.MirrorCut,
) (late notes, err error) {
	for _, note := range done.Late {
		note.Partitions = slices.Clone(note.Partitions)
		late = append(late, note)
	}
	l, err := d.link.source.describeAny(ctx)
	if err != nil {
		return late, err
	}
	text := "it was written on the source after the promotion"
	if done.Forced {
		text += ", or too shortly before it to be copied"
	}
	known := map[key]bool{}
	for _, note := range late {
		for _, index := range note.Partitions {
			known[keyOf(l.topics[note.Topic].id, index)] = true
		}
	}
	removed := map[key]int64{}
	for _, at := range done.Removed {
		removed[at.Key] = at.Offset
	}
	names := d.writable(l)
	ends := d.link.source.knownEnds(ctx, l, names, asConsumer)
	for _, name := range names {
		id := l.topics[name].id
		// The ends of an earlier topic of that name do not apply. v0.5.0 has stored no ids.
		_, copied := slices.BinarySearch(done.TopicIDs, id.String())
		copied = copied || done.TopicIDs == nil
		for i, end := range ends[id.String()] {
			k := keyOf(id, int32(i))
			if end < 0 {
				err = errPartlySeen
			}
			if end < 0 || known[k] {
				continue
			}
			from, seen := d.watched[k]
			if !seen && copied && i < len(promoted[name]) {
				from = max(promoted[name][i].End, removed[k])
			}
			if end < from && !cluster.IsInternal(name) {
				late.add(name, k.Index, "the source has lost records of it, and may have taken "+
					"others at their offsets")
				continue
			}
			next, found := d.readLate(ctx, l, name, k.Index, span{min(from, end), end})
			d.watched[k] = next
			if found {
				late.add(name, k.Index, text)
			} else if next < end {
				err = errPartlySeen
			}
		}
	}
	return late, err
}

// readLate searches offsets of the source for a client's write. It returns where to go on.
func (d *director) readLate(
	ctx context.Context, l *layout, name string, index int32, unread span,
) (next int64, found bool) {
	t := l.topics[name]
	for unread.from < unread.to {
		req := request.Fetch(1<<20, false)
		request.AddPartition(req, name, index, unread.from, 1<<20)
		req.Topics[0].TopicID = t.id
		resp, err := ask[*kmsg.FetchResponse](ctx, d.link.source, l.brokers[t.leaders[index]], req)
		if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			break
		}
		got := &resp.Topics[0].Partitions[0]
		written, end := hasData(got.RecordBatches, cluster.IsInternal(name))
		// What is deleted or denied cannot be shown to be harmless.
		if written || got.ErrorCode == kerr.OffsetOutOfRange.Code ||
			got.ErrorCode == kerr.TopicAuthorizationFailed.Code {
			return unread.from, true
		}
		if end <= unread.from {
			break
		}
		unread.from = end
	}
	return unread.from, false
}

// hasData reports whether batches have records or a commit marker of a client, and returns their
// end. In the topic of groups, only the commits of offsets count as records. An abort is the
// source's own end of a transaction that has continued here.
func hasData(batches []byte, ofGroups bool) (found bool, end int64) {
	for b, rest, err := protocol.SplitBatch(batches); err == nil && !found; {
		switch {
		case b.Header().Control():
			marker, _, _ := controlmarkers.Decode(b) // Another control batch commits nothing.
			found = marker.Commit
		case ofGroups:
			_ = eachRecord(b, func(_ int64, rec protocol.Record) error {
				found = found || commitsOffset(rec)
				return nil
			})
		default:
			found = true
		}
		end = b.Header().LastOffset() + 1
		b, rest, err = protocol.SplitBatch(rest)
	}
	return found, end
}
