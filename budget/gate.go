package budget

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
	"oncelog/partition"
	"oncelog/protocol/report"
)

// A gate admits the appends to one disk until the next pass. It is immutable.
type gate struct {
	Allowance
	dirs     []*partition.LogDir
	appended int64 // to dirs, before the measurement
	step     int64 // bytes until the next pass
	measured time.Time
	room     roomHistory
	advice   string
}

func newGate(v *volume, p *Plan) *gate {
	g := &gate{
		Allowance: p.Allowance, dirs: v.dirs, measured: v.Now, room: v.room,
		step: min(v.Budget, max(v.Limit(), v.reserve())) / grains / 2, advice: advise(&v.Disk, p),
	}
	for _, n := range v.appended {
		g.appended += n
	}
	return g
}

// spent returns the bytes appended since the measurement.
func (g *gate) spent() int64 {
	n := -g.appended
	for _, dir := range g.dirs {
		n += dir.Appended()
	}
	return n
}

func (k *Keeper) gateOf(dir *partition.LogDir) *gate {
	if s := k.state.Load(); s != nil {
		return s.gates[dir]
	}
	return nil
}

// Admit decides on a producer's batch. It returns how long the connection should pause, or an error
// with a message for the client. KAFKA_STORAGE_ERROR is what a full disk gives: clients retry it
// until their delivery timeout, and it ends neither a transaction nor a sequence.
func (k *Keeper) Admit(p *partition.Partition, bytes int) (time.Duration, error) {
	if !k.watch.Load() {
		return 0, nil
	}
	return k.admit(p, bytes)
}

// gateFor returns the gate of a replica that is about to grow, and starts a pass if it is stale.
// The alarm is not enough: if others have filled an idle disk, the append fails.
func (k *Keeper) gateFor(p *partition.Partition) *gate {
	g := k.gateOf(p.Space().Dir())
	if g != nil && time.Since(g.measured) > busyInterval {
		k.wake()
	}
	return g
}

func (k *Keeper) admit(p *partition.Partition, bytes int) (time.Duration, error) {
	g := k.gateFor(p)
	if g == nil {
		return 0, nil
	}
	spent := g.spent()
	if p.Space().Config().DeadLetterQueue && spent < g.Copy {
		return 0, nil // a share group gives up a letter that is refused
	}
	delay, ok := g.Delay(spent, int64(bytes))
	if ok {
		if delay > 0 {
			k.metrics.throttled.Add(delay.Seconds())
		}
		return delay, nil
	}
	k.metrics.refused.Inc()
	return 0, k.refusal(g)
}

// AdmitCopy returns an error if a follower must stop copying. Its leader does not know this node's
// disk, and a pause costs a replica in sync. So it goes on beyond the budget, into the reserve.
func (k *Keeper) AdmitCopy(p *partition.Partition, bytes int) error {
	if !k.watch.Load() || cluster.IsInternal(p.Topic()) {
		return nil
	}
	g := k.gateFor(p)
	if g == nil || g.spent()+int64(bytes) <= g.Copy {
		return nil
	}
	k.metrics.paused.Inc()
	return k.refusal(g)
}

func (k *Keeper) refusal(g *gate) error {
	if time.Since(g.measured) >= retryInterval {
		k.wake()
	}
	return &partition.RecordErrors{Err: kerr.KafkaStorageError, Message: fmt.Sprintf(
		"Node %d has reached its disk budget; writes resume once there is room. %s "+
			"See `oncelog disk`.", k.opts.NodeID, g.advice)}
}

// advise returns why a plan frees too little, and what to do. Any producer may read it, so it
// names no topic.
func advise(v *Disk, p *Plan) string {
	held := map[string]int64{}
	var due int64
	for _, victim := range p.Next {
		if victim.Due {
			held[victim.Held] += victim.Bytes
			due += victim.Bytes
		}
	}
	switch excess := p.After.Used - (due - held[""]) - v.Target(); {
	case percent(v.Limit(), slowPercent) < v.Target():
		return "Other files have filled the disk: remove them, grow the disk, or lower " +
			budgetSetting + " so that old records are deleted."
	case excess > 0:
		return "The space is taken by topics that the budget may not delete from: raise " +
			budgetSetting + ", or shorten or delete compacted and exempt topics."
	case held[report.HeldTransaction] > 0:
		return "An open transaction keeps the oldest records from being deleted: end it, or " +
			"raise " + budgetSetting + "."
	case held[report.HeldUnreplicated] > held[report.HeldYoung]:
		return "The oldest records are not replicated yet: bring the replicas back in sync, or " +
			"raise " + budgetSetting + "."
	}
	return "Records arrive faster than they may be deleted: produce less, raise " + budgetSetting +
		", or lower " + minAgeSetting + "."
}
