package cluster

import "slices"

// fence returns the records that take a broker out of every ISR, replace it as leader and fence it.
// Like unfence and beginShutdown, it returns nil if the broker is unknown or already in that state.
func (d *decider) fence(id int32) []record {
	b := d.im.Broker(id)
	if b == nil || b.Fenced {
		return nil
	}
	return d.changeBroker(b, brokerChangeRecord{fenced: 1})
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
	added, kept := d.im.compareDirectories(b)
	return d.electorWith(b.ID, b).changeAll(func(_ *Topic, p *Partition) (changeRequest, bool) {
		if !slices.Contains(p.Replicas, b.ID) {
			return changeRequest{}, false
		}
		w := changeRequest{broker: b.ID}
		switch dir := p.Directory(b.ID); {
		case added && !b.canUse(dir) && (len(without(p.established(), b.ID)) > 0 || !kept):
			// The directory has been replaced. A replica that cannot be fetched again waits for
			// its return, unless the whole node is new.
			w.loss = lostAll
			w.directory = new(d.directoryFor(b))
		case previousEpoch == EpochAfterLoss:
			w.loss = lostSome
		case !clean || !old.canUse(dir): // a clean stop does not sync a failed directory
			w.loss = lostTail
		}
		return w, true
	})
}
