package mirror

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/internal/sleep"
)

// Until the promotion, the source repairs a copy that a power failure has shortened. Afterwards
// nothing does, and the source may have had those records on its disks for days. So the final poll
// syncs every replica, and a cutover waits for that. The seal syncs the leaders in any case.

// syncWait is how long one poll waits for the disks.
const syncWait = time.Second

// makeDurable follows the states in an answer, so that it covers them.
func (m *Mirror) makeDurable(ctx context.Context, p *poll, a *answer) {
	if p.Final {
		a.Unsynced = !m.syncReplicas(ctx)
	}
	if p.Final || p.Checkpoint {
		a.Volatile = m.link.replicas.CheckpointStarts() != nil
	}
}

// syncReplicas reports whether all that this node's replicas have now is durable.
func (m *Mirror) syncReplicas(ctx context.Context) bool {
	im := m.link.node.Image()
	var pending []func() bool
	for replica := range m.link.replicas.All() {
		if t := im.TopicByID(replica.TopicID()); t != nil && t.Name != cluster.MirrorSamples {
			pending = append(pending, replica.RequestSync())
		}
	}
	ctx, cancel := context.WithTimeout(ctx, syncWait)
	defer cancel()
	for {
		pending = slices.DeleteFunc(pending, func(done func() bool) bool { return done() })
		if len(pending) == 0 || !sleep.For(ctx, time.Millisecond) {
			return len(pending) == 0
		}
	}
}

func (c *cutover) checkDurable() (list notes) {
	for _, id := range slices.Sorted(maps.Keys(c.polled.nodes)) {
		if c.polled.nodes[id].Unsynced {
			list.add("", -1, fmt.Sprintf("node %d is still writing its logs to disk", id))
		}
	}
	return list
}
