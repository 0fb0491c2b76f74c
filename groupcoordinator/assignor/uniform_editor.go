package assignor

import "slices"

// An editor moves partitions between members. Kafka does that in a HashMap of HashSets for each
// member, and its record lists them in Java's iteration order. The next assignment loads the record
// into new tables and gives up the partitions that come last. So the editor tracks what determines
// the iteration order: the size of each table, which never shrinks, and the order of insertion.
type editor struct {
	Group
	order  []int32 // indexes of the members, by rank
	plans  map[TopicID]*plan
	drafts []*draft // by rank; nil for a member whose target is untouched
}

// A draft is a member's map of topics.
type draft struct {
	table         table
	sets          map[*plan]*set // the sets with partitions
	copied, added []*set         // in the order of insertion, with those that became empty
}

// A set is a member's partitions of one topic.
type set struct {
	plan     *plan
	table    table
	size     int
	inserted []int32 // in order, with those that have left
}

func newEditor(g Group, order []int32, plans []plan) *editor {
	e := &editor{g, order, make(map[TopicID]*plan, len(plans)), make([]*draft, len(order))}
	for i := range plans {
		e.plans[plans[i].ID] = &plans[i]
	}
	return e
}

// keep assigns a member the part of its target that it may keep, and returns the size of that part.
func (e *editor) keep(rank int32) (kept int) {
	all := 0
	for id, partitions := range e.Members[e.order[rank]].Assignment {
		all += len(partitions)
		p := e.plans[id]
		if p == nil {
			continue
		}
		_, subscribed := slices.BinarySearch(p.subscribers, rank)
		for _, partition := range partitions {
			if subscribed && p.claim(partition, rank) {
				kept++
			}
		}
	}
	if kept < all {
		e.draft(rank)
	}
	return kept
}

// draft returns a member's draft. A new one has what the member has kept, in the order in which
// Kafka walks the loaded record.
func (e *editor) draft(rank int32) *draft {
	if d := e.drafts[rank]; d != nil {
		return d
	}
	listed := slices.Clone(e.Members[e.order[rank]].List())
	d := &draft{table: grownTable(len(listed)), sets: map[*plan]*set{}}
	sortByBucket(listed, d.table, func(t TopicPartitions) uint32 { return hashID(t.ID) })
	for _, entry := range listed {
		p := e.plans[entry.ID]
		if p == nil {
			continue
		}
		kept := slices.DeleteFunc(slices.Clone(entry.Partitions),
			func(partition int32) bool { return !p.ownedBy(partition, rank) })
		if len(kept) > 0 {
			s := &set{p, copiedTable(len(entry.Partitions)), len(kept), kept}
			sortByBucket(kept, s.table, hashInt)
			d.sets[p] = s
			d.copied = append(d.copied, s)
		}
	}
	e.drafts[rank] = d
	return d
}

// move gives a partition to a member, and takes it from its owner if it has one.
func (e *editor) move(p *plan, partition, to int32) {
	if from := p.owners[partition]; from != noOwner {
		d := e.draft(from)
		s := d.sets[p]
		s.size--
		if s.size == 0 {
			s.inserted = nil
			delete(d.sets, p)
		}
	}
	d := e.draft(to)
	d.table = max(d.table, grownTable(len(d.sets))) // computeIfAbsent grows before it inserts
	s := d.sets[p]
	if s == nil {
		s = &set{plan: p}
		if !e.Homogeneous {
			s.table = copiedTable(ceilDiv(len(p.owners), len(p.subscribers)))
		}
		d.sets[p] = s
		d.added = append(d.added, s)
	}
	s.size++
	s.inserted = append(s.inserted, partition)
	s.table = max(s.table, grownTable(s.size))
	p.owners[partition] = to
}

// finish returns the targets, and invalidates the plans. A member with the same partitions as
// before gets no new record, so it keeps the old order.
func (e *editor) finish() []Target {
	targets := make([]Target, len(e.order))
	for rank, m := range e.order {
		targets[m] = e.Members[m].Target
		if d := e.drafts[rank]; d != nil {
			if t := NewTarget(d.list(int32(rank))); !t.Same(targets[m]) {
				targets[m] = t
			}
		}
	}
	return targets
}

// list walks the draft of the member with the given rank.
func (d *draft) list(rank int32) (listed []TopicPartitions) {
	slices.Reverse(d.added) // computeIfAbsent inserts at the front of a bucket
	for _, s := range append(d.added, d.copied...) {
		partitions := make([]int32, 0, s.size)
		for _, partition := range slices.Backward(s.inserted) { // the last insertion counts
			if s.plan.ownedBy(partition, rank) {
				partitions = append(partitions, partition)
				s.plan.owners[partition] = noOwner
			}
		}
		if len(partitions) > 0 {
			slices.Reverse(partitions)
			sortByBucket(partitions, s.table, hashInt)
			listed = append(listed, TopicPartitions{s.plan.ID, partitions})
		}
	}
	sortByBucket(listed, d.table, func(t TopicPartitions) uint32 { return hashID(t.ID) })
	return listed
}
