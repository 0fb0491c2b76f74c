package mirror

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
)

// The gaps of a compacted log are right only under the settings that have made them. If a topic
// begins to keep more, the source may have records in those gaps: its cleaner was slower than the
// mirror's, or it was put back. The last batches are equal, so no comparison finds that. Such a log
// is thinned, and is copied again.

const thinnedText = "it was compacted, and the source now keeps more of it, so it is copied again"

// thinnedLogs has an offset for each thinned log, by topic id and partition. Only a later copy has
// a higher removal horizon, because that copy must be longer. It is immutable.
type thinnedLogs map[string]map[int32]int64

// has reports whether a log with the given horizon or start is still thinned.
func (l thinnedLogs) has(k key, intact int64) bool {
	mark, found := l[k.Topic][k.Index]
	return found && intact <= mark
}

// after returns the thinned logs after a poll. The topics in relaxed begin to keep more. sampled
// has the ends of the last sample.
func (l thinnedLogs) after(copies []copyState, relaxed []string, sampled offsets) thinnedLogs {
	next := thinnedLogs{}
	for _, c := range copies {
		mark, lasts := l[c.key.Topic][c.key.Index]
		switch isRelaxed := slices.Contains(relaxed, c.topic); {
		case c.state == nil && isRelaxed:
			mark = max(mark, sampled.of(c.key))
			lasts = true
		case c.state == nil:
		case isRelaxed && (c.HasGaps || c.ReadyEnd > 0):
			mark = max(c.end(), c.ReadyEnd, c.Intact)
			lasts = true
		default:
			lasts = l.has(c.key, min(c.Intact, c.HW)) && c.Start < mark
		}
		if lasts && next[c.key.Topic] == nil {
			next[c.key.Topic] = map[int32]int64{}
		}
		if lasts {
			next[c.key.Topic][c.key.Index] = mark
		}
	}
	return next
}

// findThinned returns the logs that are thinned once some topics have changed.
func (d *director) findThinned(
	ctx context.Context, known thinnedLogs, changes []cluster.MirroredTopic,
) thinnedLogs {
	im := d.link.node.Image()
	defaults := d.link.ownDefaults()
	var relaxed []string
	for _, t := range changes {
		own := im.Config(kmsg.ConfigResourceTypeTopic, t.Name)
		if im.Topic(t.Name) != nil &&
			compactsMore(effective(own, defaults), effective(t.Configs, defaults)) {
			relaxed = append(relaxed, t.Name)
		}
	}
	if len(known)+len(relaxed) == 0 {
		return nil
	}
	var sampled offsets
	if d.ledger.Sample != nil {
		sampled = d.ledger.Sample.Ends
	}
	return known.after(d.pollAll(ctx, d.newPoll(d.ledger)).copies(), relaxed, sampled)
}

// isThinned reports whether the log of a slot is thinned.
func (f *fetcher) isThinned(x *slot) bool {
	intact := max(x.replica.Offsets().Start, x.replica.Mirror().History().Horizon)
	return f.link.memory().Thinned.has(keyOf(x.replica.TopicID(), x.replica.Index()), intact)
}
