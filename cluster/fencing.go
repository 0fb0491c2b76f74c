package cluster

import "slices"

// fence returns the records that take brokers out of every ISR, replace them as leaders and fence
// them. Like unfence and beginShutdown, it ignores a broker that is unknown or already in that
// state.
//
// Brokers that have failed together must be fenced together. One after the other, the first would
// leave an ISR that seems to commit records without it, and no election would wait for its log.
func (d *decider) fence(ids ...int32) []record {
	e := d.elector()
	var fenced []int32
	for _, id := range ids {
		if b := d.im.Broker(id); b != nil && !b.Fenced {
			c := brokerChangeRecord{id: id, epoch: b.Epoch, fenced: 1}
			e.im.brokers = withBroker(e.im.brokers, id, c.apply(*b))
			e.records = append(e.records, c)
			fenced = append(fenced, id)
		}
	}
	if fenced == nil {
		return nil
	}
	isFenced := func(id int32) bool { return slices.Contains(fenced, id) }
	return e.changeAll(func(_ *Topic, p *Partition) (changeRequest, bool) {
		return changeRequest{}, slices.ContainsFunc(p.Replicas, isFenced)
	})
}

// unfence returns the records that unfence a broker and elect it where a partition waits for it.
func (d *decider) unfence(id int32) []record {
	b := d.im.Broker(id)
	if b == nil || !b.Fenced {
		return nil
	}
	return d.changeBroker(b, brokerChangeRecord{fenced: -1})
}

// beginShutdown is like fence, but clients still see the broker. It cannot join an ISR or lead
// until it registers again.
func (d *decider) beginShutdown(id int32) []record {
	b := d.im.Broker(id)
	if b == nil || b.InControlledShutdown {
		return nil
	}
	return d.changeBroker(b, brokerChangeRecord{shutdown: true})
}

// changeBroker returns c for the broker b, and the changes of partitions that follow from it.
func (d *decider) changeBroker(b *Broker, c brokerChangeRecord) []record {
	c.id = b.ID
	c.epoch = b.Epoch
	e := d.electorWith(b.ID, c.apply(*b))
	e.records = []record{c}
	return e.adapt(b.ID, lostNothing)
}

// rejoin returns the changes of partitions when the fenced broker b of a cluster replaces its
// earlier registration, if there is one.
func (d *decider) rejoin(b *Broker, previousEpoch int64) []record {
	old := d.im.Broker(b.ID)
	clean := old != nil && old.Epoch == previousEpoch
	// A clean stop before the last registration is that of an old copy.
	lost := previousEpoch == EpochAfterLoss || old != nil && 0 < previousEpoch &&
		previousEpoch < old.Epoch
	added, kept := d.im.compareDirectories(b)
	return d.electorWith(b.ID, b).changeAll(func(_ *Topic, p *Partition) (changeRequest, bool) {
		if !slices.Contains(p.Replicas, b.ID) {
			return changeRequest{}, false
		}
		w := changeRequest{broker: b.ID}
		switch dir := p.Directory(b.ID); {
		case added && !b.canUse(dir) && (p.outlasts(b.ID) || !kept):
			// The directory has been replaced. A replica that cannot be fetched again waits for
			// its return, unless the whole node is new.
			w.loss = lostAll
			w.directory = new(d.directoryFor(b))
		case lost:
			w.loss = lostSome
		case !clean || !old.canUse(dir): // a clean stop does not sync a failed directory
			w.loss = lostTail
		}
		return w, true
	})
}

// outlasts reports whether another replica may have all that a broker's replica of p has committed.
func (p *Partition) outlasts(brokerID int32) bool {
	return len(without(p.established(), brokerID)) > 0 &&
		!slices.Equal(p.holders(), []int32{brokerID})
}
