package budget

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
	"oncelog/partition"
	"oncelog/protocol/report"
)

// An admission is the state of admission control for one disk until the next pass. It is immutable.
type admission struct {
	Allowance
	dirs     []*partition.LogDir
	appended int64 // to dirs, before the measurement
	step     int64 // bytes until the next pass
	measured time.Time
	room     roomHistory
	advice   string
}

func newAdmission(v *volume, p *Plan) *admission {
	a := &admission{
		Allowance: p.Allowance, dirs: v.dirs, measured: v.Now, room: v.room,
		step: min(v.Budget, max(v.Limit(), v.reserve())) / grains / 2, advice: advise(&v.Disk, p),
	}
	for _, n := range v.appended {
		a.appended += n
	}
	return a
}

// spent returns the bytes appended since the measurement.
func (a *admission) spent() int64 {
	n := -a.appended
	for _, dir := range a.dirs {
		n += dir.Appended()
	}
	return n
}

func (k *Keeper) admissionOf(dir *partition.LogDir) *admission {
	if s := k.state.Load(); s != nil {
		return s.admissions[dir]
	}
	return nil
}

// Admit decides on a producer's batch. It returns how long the connection should pause, or an error
// with a message for the client. The code is KAFKA_STORAGE_ERROR, as for a full disk: clients retry
// until their delivery timeout, and keep their transaction and sequence numbers.
func (k *Keeper) Admit(p *partition.Partition, bytes int) (time.Duration, error) {
	if !k.watch.Load() {
		return 0, nil
	}
	return k.admit(p, bytes)
}

// admissionFor returns the admission for an append to p, and starts a pass if it is stale. The
// alarm does not cover this: it needs a successful append, and other files may have filled the
// disk.
func (k *Keeper) admissionFor(p *partition.Partition) *admission {
	a := k.admissionOf(p.Space().Dir())
	if a != nil && time.Since(a.measured) > busyInterval {
		k.wake()
	}
	return a
}

func (k *Keeper) admit(p *partition.Partition, bytes int) (time.Duration, error) {
	a := k.admissionFor(p)
	if a == nil {
		return 0, nil
	}
	spent := a.spent()
	if p.Space().Config().DeadLetterQueue && spent < a.Copy {
		return 0, nil // a share group drops a dead-letter record that is refused
	}
	delay, ok := a.Delay(spent, int64(bytes))
	if ok {
		if delay > 0 {
			k.metrics.throttled.Add(delay.Seconds())
		}
		return delay, nil
	}
	k.metrics.refused.Inc()
	return 0, k.refusal(a)
}

// AdmitCopy returns an error if a follower must stop copying. A follower may exceed the budget and
// use part of the reserve, because its leader does not throttle for this disk, and a paused
// follower drops out of the ISR.
func (k *Keeper) AdmitCopy(p *partition.Partition, bytes int) error {
	if !k.watch.Load() || cluster.IsInternal(p.Topic()) {
		return nil
	}
	a := k.admissionFor(p)
	if a == nil || a.spent()+int64(bytes) <= a.Copy {
		return nil
	}
	k.metrics.paused.Inc()
	return k.refusal(a)
}

func (k *Keeper) refusal(a *admission) error {
	if time.Since(a.measured) >= retryInterval {
		k.wake()
	}
	return &partition.RecordErrors{Err: kerr.KafkaStorageError, Message: fmt.Sprintf(
		"Node %d has reached its disk budget; writes resume once there is room. %s "+
			"See `oncelog disk`.", k.opts.NodeID, a.advice)}
}

// advise explains why a plan frees too little space, and how to fix that. Any producer may read it,
// so it names no topic.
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
	case held[report.HeldUncopied] > 0:
		return `The oldest records are not copied to the bucket yet: "oncelog backup" says why.`
	case held[report.HeldUnreplicated] > held[report.HeldYoung]:
		return "The oldest records are not replicated yet: bring the replicas back in sync, or " +
			"raise " + budgetSetting + "."
	}
	return "Records arrive faster than they may be deleted: produce less, raise " + budgetSetting +
		", or lower " + minAgeSetting + "."
}
