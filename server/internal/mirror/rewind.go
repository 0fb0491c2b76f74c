package mirror

import (
	"context"
	"fmt"
	"slices"

	"oncelog/cluster"
	"oncelog/internal/prose"
	"oncelog/partition"
)

// Without a consistent point, the copy of __consumer_offsets may be ahead of the other logs. It may
// also go on beside a stopped partition, with commits for records that the mirror has never seen. A
// group would skip records with such an offset, so the promotion writes a lower one.

// A rewind asks the leaders of __consumer_offsets for the offsets that must be lowered.
type rewind struct {
	Logs map[string][]logBounds `json:"logs"` // by topic name and partition
	// Sampled has the ends of __consumer_offsets in the last sample that was wholly copied. The
	// commits below them are for records that the mirror has.
	Sampled []int64 `json:"sampled,omitempty"`
}

// logBounds describe a log after the promotion.
type logBounds struct {
	Start   int64 `json:"s,omitempty"`
	End     int64 `json:"e,omitempty"`
	Stopped bool  `json:"x,omitempty"`
}

// safeOffset returns the offset with which a group skips no record. It is pure.
func (b logBounds) safeOffset(o storedOffset) int64 {
	if b.Stopped {
		return min(o.offset, max(o.sampled, b.Start), b.End)
	}
	return min(o.offset, b.End)
}

func (f *forcing) newRewind(copies []copyState, ends map[string][]cluster.MirrorCut) *rewind {
	r := &rewind{Logs: map[string][]logBounds{}}
	for _, c := range copies {
		r.Logs[c.topic] = append(r.Logs[c.topic], logBounds{
			c.Start, ends[c.topic][c.key.Index].End, c.Stopped || f.memory.hasDiverged(c),
		})
		if c.topic == cluster.ConsumerOffsets && f.ledger.Sample != nil {
			r.Sampled = f.ledger.Sample.Ends[c.key.Topic]
		}
	}
	return r
}

// rewindGroups adds the lowered offsets to a plan, or else what it waits for.
func (d *director) rewindGroups(ctx context.Context, r *rewind, p *plan, acceptLoss bool) {
	all := d.link.collect(ctx, call{Rewind: r}, scanTimeout+pollTimeout)
	var waiting, unchecked notes
	for _, c := range all.copies() {
		problem := "its node has not checked the offsets, or runs an earlier release"
		if c.state != nil {
			problem = c.Problem
		}
		switch {
		case c.topic != cluster.ConsumerOffsets, problem == "":
		case c.state != nil && c.Reading:
			waiting.add(c.topic, c.key.Index, problem)
		case acceptLoss:
			unchecked.add(c.topic, c.key.Index, problem+", so its groups may skip records")
		default:
			waiting.add(c.topic, c.key.Index, problem+"; --accept-loss goes on without that")
		}
	}
	var lowered []groupOffset
	for _, a := range all.nodes {
		lowered = append(lowered, a.Lowered...)
	}
	slices.SortFunc(lowered, compareGroupOffsets)
	p.Waiting = waiting
	p.Denied = slices.Concat(p.Denied, unchecked, rewoundGroups(lowered))
	p.Offsets = append(lowered, p.Offsets...) // The later record of an offset counts.
}

func rewoundGroups(lowered []groupOffset) (list notes) {
	if names := groupsOf(lowered); names != nil {
		list.add("", -1, fmt.Sprintf("The offsets of %s (%.500s) go back, because they were "+
			"committed for records that the mirror may lack", prose.Count(len(names), "group"),
			prose.Abridge(names)))
	}
	return list
}

// findAhead lists in States the partitions of __consumer_offsets that this node leads.
func (m *Mirror) findAhead(ctx context.Context, r *rewind, a *answer) {
	ctx, cancel := context.WithTimeout(ctx, scanTimeout)
	defer cancel()
	m.tables.Lock()
	defer m.tables.Unlock()
	im := m.link.node.Image()
	m.link.eachLed(im, func(t *cluster.Topic, k key, replica *partition.Partition, epoch int32) {
		if t.Name != cluster.ConsumerOffsets || int(k.Index) >= len(r.Logs[t.Name]) {
			return
		}
		read := span{to: r.Logs[t.Name][k.Index].End}
		if int(k.Index) < len(r.Sampled) {
			read.from = r.Sampled[k.Index]
		}
		s := &state{Key: k}
		a.States = append(a.States, s)
		table := m.tables.of(replica, epoch, read)
		err := table.catchUp(ctx, read.to)
		if err != nil {
			s.Problem = readProblem(ctx, err)
			s.Reading = ctx.Err() != nil
			return
		}
		a.Lowered = append(a.Lowered, r.lower(table.committed)...)
	})
}

// lower returns the offsets that must change, with their new values. It is pure.
func (r *rewind) lower(committed map[offsetKey]storedOffset) (lowered []groupOffset) {
	for k, o := range committed {
		logs := r.Logs[k.topic]
		if k.partition < 0 || int(k.partition) >= len(logs) {
			continue
		}
		if safe := logs[k.partition].safeOffset(o); safe < o.offset {
			lowered = append(lowered, groupOffset{
				Group: []byte(k.group), Topic: k.topic, Partition: k.partition, Offset: safe,
				Epoch: -1, Metadata: []byte(o.metadata),
			})
		}
	}
	return lowered
}
