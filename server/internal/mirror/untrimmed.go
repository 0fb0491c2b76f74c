package mirror

import (
	"maps"
	"slices"
)

// An operator may delete records, and then grant a right to read their topic. The mirror deletes
// them only with a later sample, and not at all while a partition is stopped. Until then, the topic
// gets no new readers. The deletion must also be durable.

// pendingTrims has the starts that the source's logs had when its ACLs changed, for the copies that
// begin earlier. Later deletions do not count, or a topic that is trimmed all the time would never
// get a reader. It is immutable.
type pendingTrims map[key]int64

// after returns the pending trims after a poll. starts is nil unless the ACLs have changed.
func (l pendingTrims) after(copies []copyState, starts offsets) (_ pendingTrims, topics []string) {
	next := pendingTrims{}
	names := map[string]bool{}
	for _, c := range copies {
		start := max(l[c.key], starts.of(c.key))
		if start > 0 && (c.state == nil || c.Start < min(start, c.end())) {
			next[c.key] = start
			names[c.topic] = true
		}
	}
	return next, slices.Sorted(maps.Keys(names))
}

// findUntrimmed returns the topics with pending trims, and stores those in the pass's inventory.
func (d *director) findUntrimmed(c *settingsCopy, aclsChanged bool) (topics []string) {
	if !aclsChanged && len(c.previous.trims) == 0 {
		return nil
	}
	var starts offsets
	var err error
	if aclsChanged {
		starts = offsets{}
		err = d.link.source.readOffsets(c.ctx, c.layout, d.writable(c.layout), asConsumer,
			earliest, starts)
	}
	request := d.newPoll(d.ledger)
	request.Checkpoint = true
	polled := d.pollAll(c.ctx, request)
	c.found.trims, topics = c.previous.trims.after(polled.copies(), starts)
	isVolatile := slices.ContainsFunc(slices.Collect(maps.Values(polled.nodes)),
		func(a *answer) bool { return a.Volatile })
	c.found.rereadsStarts = c.found.rereadsStarts || err != nil || isVolatile
	for _, each := range polled.copies() {
		// Any topic may have a pending trim, or a crash would undo the one that it has had.
		if err != nil || isVolatile && each.state != nil && each.Start > 0 {
			topics = append(topics, each.topic)
		}
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}
