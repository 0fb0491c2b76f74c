package mirror

import (
	"context"
	"maps"
	"time"

	"oncelog/cluster"
)

// A log may lose records that the ledger has, as in a power failure, and get those offsets again.
// The source may have other records there by then, and nothing is left to compare them with. So a
// new leader says that its log was short, until the ledger no longer relies on those offsets.

const refilledText = "a partition has lost records that it had copied"

// maxStartDelay bounds how long a node that has started waits for that before it fetches. Another
// crash would otherwise leave no trace of the loss.
const maxStartDelay = 5 * time.Second

// shortEnds has the lowest ends that logs have had, by topic id and partition.
type shortEnds map[string]map[int32]int64

// limit returns an offset, or the log's lowest end if that is lower.
func (s shortEnds) limit(k key, offset int64) int64 {
	if end, has := s[k.Topic][k.Index]; has {
		return min(end, offset)
	}
	return offset
}

func (s shortEnds) lower(k key, end int64) {
	if s[k.Topic] == nil {
		s[k.Topic] = map[int32]int64{}
	}
	s[k.Topic][k.Index] = s.limit(k, end)
}

func (s shortEnds) clone() shortEnds {
	next := shortEnds{}
	for topic, ends := range s {
		next[topic] = maps.Clone(ends)
	}
	return next
}

// reliedOn returns poll.ReliedOn, which is not nil.
func (l *ledger) reliedOn() offsets {
	switch {
	case l.Sample != nil && l.Short == nil && l.Sample.Ends != nil:
		return l.Sample.Ends
	case l.Cut != nil && l.Cut.Ends != nil:
		ends := maps.Clone(l.Cut.Ends)
		delete(ends, l.Sample.Log) // A forced promotion empties the transaction log.
		return ends
	}
	return offsets{}
}

// afterLosses returns l, or a ledger that relies on nothing which the copies have lost.
func (l *ledger) afterLosses(copies []copyState) *ledger {
	next := *l
	changed := false
	for _, c := range copies {
		if c.state == nil || c.ShortAt == nil {
			continue
		}
		if !changed {
			next.Short = l.Short.clone()
			changed = true
		}
		next.Short.lower(c.key, *c.ShortAt)
		if l.Cut != nil && c.topic != cluster.TransactionState &&
			*c.ShortAt < l.Cut.Ends.of(c.key) {
			next.Cut = nil
			next.NoCut = refilledText
		}
	}
	if !changed {
		return l
	}
	return &next
}

// noteLosses stores that ledger, and reports whether there were losses. No sample may follow before
// the next poll, because its ends would keep the logs short.
func (d *director) noteLosses(ctx context.Context, polled *nodeStates) bool {
	next := d.ledger.afterLosses(polled.copies())
	if next == d.ledger {
		return false
	}
	if d.store(ctx, next) == nil { // The next round repeats it.
		d.ledger = next
		d.publish()
	}
	return true
}

// shortAt returns state.ShortAt.
func (c *copier) shortAt(k key, epoch int32, reliedOn offsets) *int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.copies[k]
	if p == nil || p.epoch != epoch || reliedOn == nil {
		return nil
	}
	p.wasWhole = p.wasWhole || p.firstEnd >= reliedOn.of(k)
	if p.wasWhole {
		return nil
	}
	return new(p.firstEnd)
}

// noteChecked follows the answer to a poll.
func (c *copier) noteChecked(p *poll, states []*state) {
	for _, s := range states {
		if s.ShortAt != nil {
			return
		}
	}
	if p.ReliedOn != nil {
		c.heldUntil.Store(nil)
	}
}

// isHeld reports whether the fetchers still wait after the node's start.
func (c *copier) isHeld() bool {
	until := c.heldUntil.Load()
	return until != nil && time.Now().Before(*until)
}
