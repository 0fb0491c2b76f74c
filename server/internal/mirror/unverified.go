package mirror

import (
	"context"
	"maps"
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/internal/sleep"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/server/internal/control"
	"oncelog/server/internal/handler"
)

// "oncelog mirror verify" runs in a client, and sends its verdict to any broker. A partition that
// has failed prevents a cutover, until a comparison that began later has found it equal. So does
// a partition whose divergence has ended, because that shows only its last batch to be equal.

const unverifiedText = `its records may differ from the source's, so a cutover needs a run of ` +
	`"oncelog mirror verify" that finds them equal and leaves none out, or a new mirror`

// unverified has since when partitions need a comparison, by topic id and partition.
type unverified map[string]map[int32]time.Time

func (u unverified) clone() unverified {
	next := unverified{}
	for topic, times := range u {
		next[topic] = maps.Clone(times)
	}
	return next
}

func (u unverified) add(k key, now time.Time) {
	if u[k.Topic] == nil {
		u[k.Topic] = map[int32]time.Time{}
	}
	u[k.Topic][k.Index] = now
}

// with returns u after a verdict that has arrived at now.
func (u unverified) with(im *cluster.Image, v *report.MirrorVerdict, now time.Time) unverified {
	next := u.clone()
	began := now.Add(-time.Duration(v.TookMillis) * time.Millisecond)
	for _, k := range keysOf(im, v.Equal) {
		if !next[k.Topic][k.Index].After(began) {
			delete(next[k.Topic], k.Index)
		}
	}
	for _, k := range keysOf(im, v.Failed) {
		next.add(k, now)
	}
	maps.DeleteFunc(next, func(topic string, times map[int32]time.Time) bool {
		return len(times) == 0 || topicOf(im, topic) == nil
	})
	return next
}

// keysOf leaves out the partitions that the mirror lacks, and those that no client compares.
func keysOf(im *cluster.Image, partitions map[string][]int32) (keys []key) {
	for name, indexes := range partitions {
		t := im.Topic(name)
		for _, index := range indexes {
			if handler.HasPartition(t, index) && !t.Internal && name != cluster.MirrorSamples {
				keys = append(keys, keyOf(t.ID, index))
			}
		}
	}
	return keys
}

func topicOf(im *cluster.Image, id string) *cluster.Topic {
	return im.TopicByID(parseIDs([]string{id})[0])
}

// describeUnverified adds the partitions that the source still has.
func (m *memory) describeUnverified(im *cluster.Image, list *notes) {
	for _, id := range slices.Sorted(maps.Keys(m.Unverified)) {
		if t := topicOf(im, id); t != nil && !m.keeps(id) {
			for _, index := range slices.Sorted(maps.Keys(m.Unverified[id])) {
				list.add(t.Name, index, unverifiedText)
			}
		}
	}
}

// AuditVerdict describes a verdict for the audit log.
func AuditVerdict(v report.MirrorVerdict) control.Audit {
	return control.Audit{Details: []any{"failedTopics", len(v.Failed)}}
}

// RememberVerdict serves report.OpMirrorVerdict.
func (m *Mirror) RememberVerdict(
	ctx context.Context, _ *network.Request, v report.MirrorVerdict,
) (control.None, error) {
	now := time.Now().UTC()
	return control.None{}, m.changeMemory(ctx, func(im *cluster.Image, next *memory) error {
		if im.Mirror().Phase != cluster.Copying {
			return refusef("This cluster copies no source.")
		}
		if v.Source != im.Mirror().SourceID {
			return refusef("The mirror has another source.")
		}
		next.Unverified = next.Unverified.with(im, &v, now)
		return nil
	})
}

// changeMemory commits what edit makes of a shallow copy of the memory. The director changes the
// memory too, so edit may be called again.
func (m *Mirror) changeMemory(ctx context.Context, edit func(*cluster.Image, *memory) error) error {
	ctx, cancel := context.WithTimeout(ctx, scanTimeout)
	defer cancel()
	for {
		if err := m.link.node.Barrier(ctx); err != nil {
			return err
		}
		im := m.link.node.Image()
		change := cluster.MirrorChange{Next: im.Mirror()}
		next := *m.link.memoryOf(change.Next)
		if err := edit(im, &next); err != nil {
			return err
		}
		change.Next.Plan = next.encode()
		_, err := m.link.change(ctx, change)
		if err == nil {
			return m.link.node.Barrier(ctx)
		}
		if !sleep.For(ctx, minRefresh) {
			return err
		}
	}
}
