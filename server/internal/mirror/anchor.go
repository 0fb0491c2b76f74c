package mirror

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
)

// A topic that the source lacks is either deleted or lost in a restore. A restore stops the
// brokers, but may be too quick for any request to fail. So the director keeps one connection for
// no other purpose, its anchor. A deletion is certain only if the anchor has listed the topic, and
// has then listed the topics without it. Everything else counts as an outage.

// A listing has the topics of one broker of the source. It is nil if the broker has not responded.
type listing map[string][16]byte

// describe returns a layout of the source that is younger than the anchor.
func (d *director) describe(ctx context.Context) (*layout, error) {
	l, err := d.locate(ctx)
	if err == nil && !d.anchor.usable() && !d.replaceAnchor(ctx, l.from) {
		d.outage = time.Now()
		l, err = d.link.source.describe(ctx)
	}
	if err == nil {
		err = d.noteLayout(ctx, l)
	}
	if err != nil && ctx.Err() == nil {
		d.outage = time.Now()
	}
	return l, err
}

// replaceAnchor opens a new anchor, and reports whether that can vouch for what the old one has
// listed. It can if only the SASL session of the old one is about to end.
func (d *director) replaceAnchor(ctx context.Context, address string) (unbroken bool) {
	next, err := d.link.source.connect(ctx, address)
	old := d.list(d.anchor)
	if err != nil {
		return old != nil
	}
	d.anchor.close()
	d.anchor = next
	if old == nil {
		return false
	}
	current := d.list(next)
	maps.DeleteFunc(old, func(name string, id [16]byte) bool { return current[name] == id })
	return current != nil && len(old) == 0
}

// confirmDeletions returns the anchor's listing, and the time of the last outage. That is now
// unless the anchor lacks the topics that are gone. If it has one, it may belong to the original of
// a copy that the source's addresses now lead to.
func (d *director) confirmDeletions(gone []*cluster.Topic) (_ listing, outage time.Time) {
	topics := d.list(d.anchor)
	remains := func(t *cluster.Topic) bool { return topics[t.Name] == t.ID }
	if topics == nil || slices.ContainsFunc(gone, remains) {
		d.anchor.close()
		d.outage = time.Now()
		return nil, d.outage
	}
	return topics, d.outage
}

// list asks an anchor, which may be nil, for its topics.
func (d *director) list(anchor *conn) listing {
	if anchor == nil {
		return nil
	}
	// A promotion interrupts the round, which must not close the anchor.
	resp, err := new(kmsg.MetadataRequest).RequestWith(d.ctx, anchor)
	if err != nil {
		return nil
	}
	topics := listing{}
	for _, t := range resp.Topics {
		if t.Topic != nil && len(t.Partitions) > 0 {
			topics[*t.Topic] = t.TopicID
		}
	}
	return topics
}
