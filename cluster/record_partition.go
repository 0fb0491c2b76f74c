package cluster

import (
	"fmt"
	"slices"
)

type (
	// partitionsRecord adds partitions to a topic, starting at index first.
	partitionsRecord struct {
		topicID    [16]byte
		first      int32
		partitions []Partition
	}

	// partitionChangeRecord changes a partition and raises its partition epoch. Setting the leader
	// also raises the leader epoch. A nil list changes nothing, unlike an empty one.
	partitionChangeRecord struct {
		topicID  [16]byte
		index    int32
		leader   int32 // or sameLeader
		recovery int8  // recovered, recovering or sameRecovery

		isr, elr, lastKnownELR     []int32
		replicas, removing, adding []int32
		directories                [][16]byte
	}

	// clearELRRecord empties the ELR and the last known ELR of a topic's partitions. An empty name
	// stands for all topics.
	clearELRRecord struct{ topic string }
)

const (
	noLeader   int32 = -1
	sameLeader int32 = -2
)

// Leader recovery states (KIP-704).
const (
	sameRecovery int8 = -1
	recovered    int8 = 0
	recovering   int8 = 1
)

func (p *Partition) recovery() int8 {
	if p.Recovering {
		return recovering
	}
	return recovered
}

func (r partitionsRecord) encode(w *writer) {
	for i := range r.partitions {
		p := &r.partitions[i]
		w.record(keyPartition, partitionVersion, func() {
			w.Int32(r.first + int32(i))
			w.ID(r.topicID)
			w.Int32s(p.Replicas)
			w.Int32s(p.ISR)
			w.Int32s(p.Removing)
			w.Int32s(p.Adding)
			w.Int32(p.Leader)
			w.Int32(p.LeaderEpoch)
			w.Int32(p.PartitionEpoch)
			w.IDs(p.Directories)
			w.Tags()
			w.Tag(0, p.Recovering, func() { w.Bool(true) })
			w.Tag(1, len(p.ELR) > 0, func() { w.Int32s(p.ELR) })
			w.Tag(2, len(p.LastKnownELR) > 0, func() { w.Int32s(p.LastKnownELR) })
		})
	}
}

// partition reads the fields after the index and the topic id.
func (r *reader) partition() Partition {
	p := Partition{
		Replicas: r.Int32s(), ISR: r.Int32s(), Removing: r.Int32s(), Adding: r.Int32s(),
		Leader: r.Int32(), LeaderEpoch: r.Int32(), PartitionEpoch: r.Int32(), Directories: r.IDs(),
	}
	r.tags(func(tag uint64) bool {
		switch tag {
		case 0:
			p.Recovering = r.Bool()
		case 1:
			p.ELR = r.Int32s()
		case 2:
			p.LastKnownELR = r.Int32s()
		}
		return tag <= 2
	})
	return p
}

func (c partitionChangeRecord) encode(w *writer) {
	list := func(tag int, ids []int32) { w.Tag(tag, ids != nil, func() { w.Int32s(ids) }) }
	w.record(keyPartitionChange, partitionVersion, func() {
		w.Int32(c.index)
		w.ID(c.topicID)
		w.Tags()
		list(0, c.isr)
		w.Tag(1, c.leader != sameLeader, func() { w.Int32(c.leader) })
		list(2, c.replicas)
		list(3, c.removing)
		list(4, c.adding)
		w.Tag(5, c.recovery != sameRecovery, func() { w.Byte(byte(c.recovery)) })
		list(6, c.elr)
		list(7, c.lastKnownELR)
		w.Tag(8, c.directories != nil, func() { w.IDs(c.directories) })
	})
}

func (r *reader) partitionChange() partitionChangeRecord {
	c := partitionChangeRecord{
		index: r.Int32(), topicID: r.ID(), leader: sameLeader, recovery: sameRecovery,
	}
	r.tags(func(tag uint64) bool {
		switch tag {
		case 0:
			c.isr = notNil(r.Int32s())
		case 1:
			c.leader = r.Int32()
		case 2:
			c.replicas = notNil(r.Int32s())
		case 3:
			c.removing = notNil(r.Int32s())
		case 4:
			c.adding = notNil(r.Int32s())
		case 5:
			c.recovery = int8(r.Byte())
		case 6:
			c.elr = notNil(r.Int32s())
		case 7:
			c.lastKnownELR = notNil(r.Int32s())
		case 8:
			c.directories = notNil(r.IDs())
		}
		return tag <= 8
	})
	return c
}

func (c clearELRRecord) encode(w *writer) { w.plain(keyClearELR, func() { w.Text(c.topic) }) }

func notNil[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

// difference returns the record that turns old into next, and whether they differ. It does not
// compare epochs. A dropped replica raises the leader epoch; see reassign.go. So does a discarded
// one, because a late fetch of the old copy would otherwise admit the empty one to the ISR.
func difference(topicID [16]byte, index int32, old, next *Partition) (partitionChangeRecord, bool) {
	c := partitionChangeRecord{
		topicID: topicID, index: index, leader: sameLeader, recovery: sameRecovery,
		isr:          changedList(old.ISR, next.ISR),
		elr:          changedList(old.ELR, next.ELR),
		lastKnownELR: changedList(old.LastKnownELR, next.LastKnownELR),
		directories:  changedList(old.Directories, next.Directories),
		replicas:     changedList(old.Replicas, next.Replicas),
		adding:       changedList(old.Adding, next.Adding),
		removing:     changedList(old.Removing, next.Removing),
	}
	discarded := func(id int32) bool {
		return next.Directory(id) == DiscardedDirectory && old.Directory(id) != DiscardedDirectory
	}
	if next.Leader != old.Leader ||
		c.replicas != nil && len(except(old.Replicas, c.replicas)) > 0 ||
		c.directories != nil && slices.ContainsFunc(next.Replicas, discarded) {
		c.leader = next.Leader
	}
	if next.Recovering != old.Recovering {
		c.recovery = next.recovery()
	}
	return c, c.leader != sameLeader || c.recovery != sameRecovery ||
		c.isr != nil || c.elr != nil || c.lastKnownELR != nil || c.directories != nil ||
		c.replicas != nil || c.adding != nil || c.removing != nil
}

func changedList[T comparable](old, next []T) []T {
	if slices.Equal(old, next) {
		return nil
	}
	return notNil(next)
}

// apply changes p, whose lists it replaces but does not modify.
func (c *partitionChangeRecord) apply(p *Partition) {
	p.PartitionEpoch++
	if c.leader != sameLeader {
		p.Leader = c.leader
		p.LeaderEpoch++
	}
	if c.recovery != sameRecovery {
		p.Recovering = c.recovery == recovering
	}
	setList(&p.ISR, c.isr)
	setList(&p.ELR, c.elr)
	setList(&p.LastKnownELR, c.lastKnownELR)
	setList(&p.Replicas, c.replicas)
	setList(&p.Removing, c.removing)
	setList(&p.Adding, c.adding)
	setList(&p.Directories, c.directories)
}

// setList applies one list of a change. An empty list in an image is nil.
func setList[T any](field *[]T, list []T) {
	if len(list) > 0 {
		*field = list
	} else if list != nil {
		*field = nil
	}
}

func (e *edit) replayPartitions(rec partitionsRecord) error {
	t, err := e.ownTopic(rec.topicID)
	if err != nil {
		return err
	}
	if int(rec.first) != len(t.Partitions) {
		return fmt.Errorf("%w: new partitions of %s start at %d, but it has %d",
			errCorrupt, t.Name, rec.first, len(t.Partitions))
	}
	t.Partitions = append(t.Partitions, rec.partitions...)
	e.im.partitions += len(rec.partitions)
	return nil
}

func (e *edit) replayPartitionChange(rec partitionChangeRecord) error {
	p, err := e.ownPartition(rec.topicID, rec.index)
	if err == nil {
		rec.apply(p)
	}
	return err
}

func (p *Partition) hasELR() bool { return len(p.ELR)+len(p.LastKnownELR) > 0 }

func (e *edit) replayClearELR(rec clearELRRecord) error {
	change := func(p *Partition) {
		p.ELR = nil
		p.LastKnownELR = nil
		p.PartitionEpoch++
	}
	if rec.topic == "" {
		e.changePartitions((*Partition).hasELR, change)
		return nil
	}
	v, ok := e.topics.Get([]byte(rec.topic))
	if !ok {
		return fmt.Errorf("%w: the ELR of unknown topic %s is cleared", errCorrupt, rec.topic)
	}
	e.changeTopic(v.(*Topic), (*Partition).hasELR, change)
	return nil
}
