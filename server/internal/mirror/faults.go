package mirror

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/internal/sleep"
	"oncelog/partition"
	"oncelog/server/internal/handler"
)

// A replica forgets at a restart that a read has found it damaged. So its node stores that fault in
// the memory, and removes it only after reading the whole replica without an error. If the damage
// is still there, that reading finds it again, and a cluster replaces the replica as usual.

// A fault is a replica in which a read has failed.
type fault struct {
	Key  key   `json:"k"`
	Node int32 `json:"node"`
	// Corrupt means that the bytes were wrong. Otherwise the disk has only returned an error.
	Corrupt bool `json:"corrupt,omitempty"`
	// Only means that the partition may have no other complete replica than copies of this one.
	Only bool `json:"only,omitempty"`
}

// hasLostRecords reports whether a replica belongs in memory.Damaged.
func hasLostRecords(replica *partition.Partition, p *cluster.Partition) bool {
	return replica.Mirror().Damaged() && len(p.Replicas) == 1
}

// partitionOf returns nil unless an image has a copied partition.
func partitionOf(im *cluster.Image, k key) *cluster.Partition {
	t := topicOf(im, k.Topic)
	if !handler.HasPartition(t, k.Index) || t.Name == cluster.MirrorSamples {
		return nil
	}
	return &t.Partitions[k.Index]
}

func (l *link) replicaOf(k key) *partition.Partition {
	return l.replicas.GetByID(parseIDs([]string{k.Topic})[0], k.Index)
}

// findFaults returns the faults that this process has met. lost has the partitions that have lost
// records, and have no other replica. An operator may accept that loss, and the copy would go on
// with a gap.
func (l *link) findFaults(im *cluster.Image) (faults []fault, lost []key) {
	for replica := range l.replicas.All() {
		corrupt := replica.Mirror().Corrupt()
		if !corrupt && !replica.Mirror().Unreadable() {
			continue
		}
		k := keyOf(replica.TopicID(), replica.Index())
		switch p := partitionOf(im, k); {
		case p == nil, !slices.Contains(p.Replicas, l.node.NodeID):
		case hasLostRecords(replica, p):
			lost = append(lost, k)
		default:
			hasOther := slices.ContainsFunc(slices.Concat(p.ISR, p.ELR, p.LastKnownELR),
				func(id int32) bool { return id != l.node.NodeID })
			faults = append(faults, fault{k, l.node.NodeID, corrupt, !hasOther})
		}
	}
	return faults, lost
}

// rememberDamage stores this node's losses and faults in the metadata. It needs no director,
// because the same cause may have damaged cluster.MirrorSamples.
func (m *Mirror) rememberDamage(ctx context.Context, im *cluster.Image) {
	change := cluster.MirrorChange{Next: im.Mirror()}
	next := *m.link.memoryOf(change.Next)
	faults, lost := m.link.findFaults(im)
	hasLost := next.addDamage(lost)
	hasFailed := next.addFaults(faults)
	if !hasLost && !hasFailed {
		return
	}
	change.Next.Plan = next.encode()
	if _, err := m.link.change(ctx, change); err != nil {
		return // The next call repeats it.
	}
	if hasLost {
		m.link.log.Error("the mirror has lost records", "partitions", len(next.Damaged))
	}
	if hasFailed {
		m.link.log.Warn("the mirror remembers its unreadable replicas", "count", len(faults))
	}
}

// rememberLastDamage stores what was found just before the node stops.
func (m *Mirror) rememberLastDamage() {
	if im := m.link.node.Image(); im.Mirror().Phase == cluster.Copying {
		ctx, cancel := context.WithTimeout(context.Background(), pollTimeout)
		defer cancel()
		m.rememberDamage(ctx, im)
	}
}

// addFaults adds faults to a memory that is not shared yet, and reports whether any was new.
func (m *memory) addFaults(faults []fault) (added bool) {
	for _, f := range faults {
		i := slices.IndexFunc(m.Faults, f.sameReplica)
		if i < 0 || f.Corrupt && !m.Faults[i].Corrupt {
			m.Faults = append(slices.DeleteFunc(slices.Clone(m.Faults), f.sameReplica), f)
			added = true
		}
	}
	return added
}

func (f fault) sameReplica(other fault) bool { return f.Key == other.Key && f.Node == other.Node }

// endFault removes a fault from a memory that is not shared yet. An only replica that was corrupt
// may be readable because it has lost the bad segment, so it is not trusted yet.
func (m *memory) endFault(im *cluster.Image, f fault, now time.Time) {
	m.Faults = slices.DeleteFunc(slices.Clone(m.Faults), f.sameReplica)
	switch p := partitionOf(im, f.Key); {
	case !f.Corrupt, p == nil, !f.Only && !slices.Equal(p.Replicas, []int32{f.Node}):
	case topicOf(im, f.Key.Topic).Internal: // No command compares it.
		m.addDamage([]key{f.Key})
	default:
		m.Unverified = m.Unverified.clone()
		m.Unverified.add(f.Key, now)
	}
}

// describeFaults adds the faulty replicas that lead their partitions, or may do so.
func (m *memory) describeFaults(im *cluster.Image, list *notes) {
	for _, f := range m.Faults {
		p := partitionOf(im, f.Key)
		if p == nil || m.keeps(f.Key.Topic) || !slices.Contains(p.Replicas, f.Node) {
			continue
		}
		name := topicOf(im, f.Key.Topic).Name
		if len(p.Replicas) == 1 || f.Only {
			list.add(name, f.Key.Index, "the mirror's only replica has unreadable records, so a "+
				"cutover needs a new mirror; or repair the disk or the file that its node's log "+
				"names, and restart that node")
		} else if p.Leader < 0 || slices.Contains(p.ISR, f.Node) || slices.Contains(p.ELR, f.Node) {
			list.add(name, f.Key.Index, fmt.Sprintf("its replica on node %d has unreadable "+
				"records, so a cutover waits until that is copied again; if no other replica "+
				"has them, start a new mirror", f.Node))
		}
	}
}

// damageOfKept names the damaged partitions of the topics that only the mirror has. They do not
// prevent a cutover, because no new mirror would have them.
func (c *nodeStates) damageOfKept(m *memory) (list notes) {
	faults := slices.Clone(m.Faults)
	for _, id := range slices.Sorted(maps.Keys(c.nodes)) {
		faults = append(faults, c.nodes[id].Faults...)
	}
	damaged := map[key]bool{}
	for _, f := range faults {
		damaged[f.Key] = true
	}
	eachPartition(c.im, func(t *cluster.Topic, k key) {
		switch {
		case !m.keeps(k.Topic):
		case slices.Contains(m.Damaged, k):
			list.add(t.Name, k.Index, "its only replica here has lost records, and the source "+
				"no longer has it; accept the loss as its node's log says")
		case damaged[k]:
			list.add(t.Name, k.Index, "a replica here has unreadable records, and the source no "+
				"longer has it; its node's log names the file")
		}
	})
	return list
}

func (m *memory) hasFault(k key) bool {
	return slices.ContainsFunc(m.Faults, func(f fault) bool { return f.Key == k })
}

// damage describes the damage in a memory, and the faults that the nodes have yet to store there.
func (c *nodeStates) damage(remembered *memory) notes {
	all := *remembered
	for _, id := range slices.Sorted(maps.Keys(c.nodes)) {
		all.addFaults(c.nodes[id].Faults)
	}
	return all.damage(c.im)
}

// recheck reads this node's replicas that are in doubt, until ctx is done.
func (m *Mirror) recheck(ctx context.Context) {
	read := unverified{}
	checked := map[key]bool{}
	for sleep.For(ctx, time.Second) {
		checked = m.checkNewReplicas(ctx, checked)
		m.recheckFaults(ctx)
		// A comparison reads only the leader, and the next one may read another.
		for id, times := range m.link.memory().Unverified {
			for index, since := range times {
				k := key{id, index}
				replica := m.link.replicaOf(k)
				if replica != nil && !read[id][index].Equal(since) {
					read.add(k, since)
					replica.Mirror().ReadsWhole(ctx)
				}
			}
		}
	}
}

// checkNewReplicas looks for segments that were lost before this process began, while the source
// may still have their records. It returns the replicas that are checked by now.
func (m *Mirror) checkNewReplicas(ctx context.Context, checked map[key]bool) map[key]bool {
	present := make(map[key]bool, len(checked))
	for replica := range m.link.replicas.All() {
		k := keyOf(replica.TopicID(), replica.Index())
		present[k] = checked[k] || replica.Mirror().CheckSegments(ctx)
	}
	return present
}

// recheckFaults ends this node's faults whose replicas are readable now, or are gone.
func (m *Mirror) recheckFaults(ctx context.Context) {
	for _, f := range m.link.memory().Faults {
		if f.Node != m.link.node.NodeID {
			continue
		}
		p := partitionOf(m.link.node.Image(), f.Key)
		replica := m.link.replicaOf(f.Key)
		gone := p == nil || !slices.Contains(p.Replicas, f.Node)
		if gone || replica != nil && replica.Mirror().ReadsWhole(ctx) {
			m.forgetFault(ctx, f)
		}
	}
}

func (m *Mirror) forgetFault(ctx context.Context, f fault) {
	im := m.link.node.Image()
	change := cluster.MirrorChange{Next: im.Mirror()}
	next := *m.link.memoryOf(change.Next)
	if slices.Contains(next.Faults, f) {
		next.endFault(im, f, time.Now().UTC())
		change.Next.Plan = next.encode()
		_, _ = m.link.change(ctx, change) // The next reading repeats it.
	}
}
