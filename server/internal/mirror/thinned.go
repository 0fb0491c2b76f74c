package mirror

import (
	"slices"
	"time"
)

// The gaps of a compacted log are right only under the settings that have made them. If a topic
// begins to keep more, the source may have records in those gaps: its cleaner was slower than the
// mirror's, or it was put back. The last batches are equal, so no comparison finds that. Such a log
// is thinned, and is copied again. The director also asks the source for gaps that the present
// settings do not explain (gaps.go), because it may have seen no change of the settings.

const thinnedText = "it was compacted, and the source now keeps more of it, so it is copied again"

// thinnedLogs has an offset for each thinned log, by topic id and partition. Only a later copy has
// a higher removal horizon, because that copy must be longer. It is immutable.
type thinnedLogs map[string]map[int32]int64

// has reports whether a log with the given horizon or start is still thinned.
func (l thinnedLogs) has(k key, intact int64) bool {
	mark, found := l[k.Topic][k.Index]
	return found && intact <= mark
}

// after returns the thinned logs after a poll. thins reports whether the source may have records
// in the gaps of a log. sampled has the ends of the last sample.
func (l thinnedLogs) after(
	copies []copyState, thins func(copyState) bool, sampled offsets,
) thinnedLogs {
	next := thinnedLogs{}
	for _, c := range copies {
		mark, lasts := l[c.key.Topic][c.key.Index]
		if c.state != nil {
			lasts = l.has(c.key, min(c.Intact, c.HW)) && c.Start < mark
		}
		// The witness covers a log that ends below its horizon.
		if !lasts && (c.state == nil || c.end() >= c.Intact) && thins(c) {
			lasts = true
			mark = sampled.of(c.key)
			if c.state != nil {
				mark = max(c.end(), c.ReadyEnd)
			}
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

// findThinned returns the logs that are thinned after a pass, which may ask the source for gaps.
func (d *director) findThinned(c *settingsCopy, known thinnedLogs) (_ thinnedLogs, err error) {
	probes := d.needsStable || d.tornAbort || d.hasGaps && time.Since(d.probed) > probeInterval
	if len(known)+len(c.thinning) == 0 && !probes {
		return nil, nil
	}
	request := d.newPoll(d.ledger)
	request.Gapped = slices.Sorted(slices.Values(c.thinning))
	polled := d.pollAll(c.ctx, request)
	d.probed = time.Now()
	c.found.searching = polled.unless(func(s *state) bool { return !s.Searching },
		"its gaps have not been compared with the source yet")
	d.tornAbort, err = c.compareSpanning(polled.copies())
	var sampled offsets
	if d.ledger.Sample != nil {
		sampled = d.ledger.Sample.Ends
	}
	next := known.after(polled.copies(), func(each copyState) bool {
		if _, thins := slices.BinarySearch(request.Gapped, each.topic); thins {
			return polled.mayHaveGaps(each.key) || polled.mayHold(each.key)
		}
		return each.state != nil && slices.ContainsFunc(each.Gaps, func(g gap) (filled bool) {
			if err == nil {
				filled, err = c.isFilled(each, g)
			}
			return filled
		})
	}, sampled)
	return next, err
}

// gappedReplicas returns this node's replicas of some topics that have gaps.
func (m *Mirror) gappedReplicas(topics []string) (gapped []key) {
	if len(topics) == 0 {
		return nil
	}
	topics = slices.Sorted(slices.Values(topics))
	for replica := range m.link.replicas.All() {
		_, asked := slices.BinarySearch(topics, replica.Topic())
		if asked && replica.Mirror().History().HasGaps {
			gapped = append(gapped, keyOf(replica.TopicID(), replica.Index()))
		}
	}
	return gapped
}

// mayHaveGaps reports whether any replica has gaps, or has not answered a poll that asked for them.
func (c *nodeStates) mayHaveGaps(k key) bool {
	return slices.ContainsFunc(c.partition(k).Replicas, func(id int32) bool {
		a := c.nodes[id]
		return a == nil || a.Settings == nil || slices.Contains(a.Gapped, k)
	})
}

// isThinned reports whether the log of a slot is thinned.
func (f *fetcher) isThinned(x *slot) bool {
	intact := max(x.replica.Offsets().Start, x.replica.Mirror().History().Horizon)
	return f.link.memory().Thinned.has(keyOf(x.replica.TopicID(), x.replica.Index()), intact)
}
