package mirror

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
)

// A topic that the source lacks is either deleted or lost in a restore. A restore stops the
// brokers, but may be too quick for any request to fail. So the director keeps one connection for
// no other purpose, its anchor. A deletion is certain only if the anchor was open before the topic
// was last listed, and has confirmed the deletion. Everything else counts as an outage.

// describe returns a layout of the source that is younger than the anchor.
func (d *director) describe(ctx context.Context) (*layout, error) {
	l, err := d.link.source.describe(ctx)
	if err == nil && !d.anchor.usable() && !d.replaceAnchor(ctx, l.from) {
		d.outage = time.Now()
		l, err = d.link.source.describe(ctx)
	}
	if err != nil {
		d.outage = time.Now()
	}
	return l, err
}

// replaceAnchor opens a new anchor, and reports whether the old one has outlasted that. It has if
// only its SASL session is about to end.
func (d *director) replaceAnchor(ctx context.Context, address string) (unbroken bool) {
	next, err := d.link.source.connect(ctx, address)
	unbroken = d.anchorLacks(nil)
	if err == nil {
		d.anchor.close()
		d.anchor = next
	}
	return unbroken
}

// confirmDeletions returns the time of the last outage, which is now unless the anchor confirms
// that some topics are gone. Without topics, it only checks the anchor.
func (d *director) confirmDeletions(gone []*cluster.Topic) (outage time.Time) {
	if !d.anchorLacks(gone) {
		d.anchor.close()
		d.outage = time.Now()
	}
	return d.outage
}

// anchorLacks reports whether the anchor's broker responds, and has none of some topics. If it has
// one, it may belong to the original of a copy that the source's addresses now lead to.
func (d *director) anchorLacks(topics []*cluster.Topic) bool {
	if d.anchor == nil {
		return false
	}
	req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}
	ids := map[[16]byte]bool{}
	for _, t := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &t.Name})
		ids[t.ID] = true
	}
	// A promotion interrupts the round, which must not close the anchor.
	resp, err := req.RequestWith(d.ctx, d.anchor)
	return err == nil && !slices.ContainsFunc(resp.Topics, func(t kmsg.MetadataResponseTopic) bool {
		return t.ErrorCode == 0 && ids[t.TopicID]
	})
}
