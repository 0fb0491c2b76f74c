package budget

import (
	"cmp"
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/partition"
	"oncelog/protocol/report"
)

// A Disk is the planner's input.
type Disk struct {
	Space
	Now      time.Time
	MinAge   time.Duration // log.disk.budget.min.age.ms
	Cleaners int64         // the compactions that may run at once
	Logs     []*Log
}

// A Log is one replica on a disk.
type Log struct {
	Topic     string
	Partition int32
	Config    *config.Topic
	Bytes     int64

	// The remaining fields are zero for a replica that is internal, empty or offline.
	Segments                  []Segment // the last segment is the active one
	Expired                   int       // the leading segments that retention would remove
	Copied                    int       // likewise, those that are in the tier
	LastStable, HighWatermark int64
	FirstDirty                int64

	replica *partition.Partition // for the Keeper
}

// A Segment holds the offsets in [Base, Next).
type Segment struct {
	Base, Next, Bytes int64
	Written           time.Time // of the last append, by this node's clock
}

// Kept returns why the budget never deletes from a topic, or "" if it may.
func Kept(topic string, cfg *config.Topic) string {
	switch {
	case cluster.IsInternal(topic):
		return "internal"
	case cfg.Tiered: // only what is copied
		return ""
	case !cfg.CleanupDelete:
		return "cleanup.policy without delete"
	case cfg.DiskBudgetExempt:
		return "disk.budget.exempt=true"
	case cfg.RetentionMs < 0:
		return "retention.ms=-1"
	}
	return ""
}

// A Victim is a segment that is a candidate for deletion.
type Victim struct {
	Segment
	Log    *Log
	Active bool
	Due    bool   // deleting the segment is needed to reach the target
	Held   string // why it cannot be deleted yet, or ""

	age    time.Time // the latest write up to this segment of its log
	copied bool
	level  int64 // the size of its topic just before it is deleted; more if it is copied
}

// A Plan lists the actions for one disk, in the order of its fields.
type Plan struct {
	Roll    []*Log   // close the active segment
	Expired []Victim // delete, as retention would
	// Next holds the segments that are due, and those that follow while usage grows by another
	// tenth of the limit. Delete those that are due and not held.
	Next    []Victim
	Compact []*Log

	After     Space // once the deletions are done
	Allowance Allowance
}

// Decide plans for a disk. It does not modify d.
func Decide(d *Disk) Plan {
	var p Plan
	reclaiming := d.Stage() >= Reclaiming
	freed := int64(0)
	expired := int64(0)
	for _, l := range d.Logs {
		for i, s := range l.Segments[:l.Expired] {
			expired += s.Bytes
			if reclaiming {
				freed += s.Bytes
				p.Expired = append(p.Expired,
					Victim{Segment: s, Log: l, Active: i == len(l.Segments)-1, Due: true})
			}
		}
	}
	excess := d.Used - expired - d.Target()
	ahead := max(0, excess) + d.Target()*(targetPercent-reclaimPercent)/targetPercent
	for _, v := range d.victims() {
		if ahead <= 0 {
			break
		}
		v.Due = excess > 0
		if v.Due && v.Held == "" {
			freed += v.Bytes
		}
		excess -= v.Bytes
		ahead -= v.Bytes
		p.Next = append(p.Next, *v)
	}
	p.After = d.without(freed)
	if reclaiming {
		p.Compact = d.compactions(p.After)
	}
	p.Roll = d.rolls(&p, reclaiming)
	limit := p.After.Limit()
	p.Allowance = Allowance{
		// Planned deletions do not count as free disk space yet.
		Produce:   min(limit-p.After.Used, d.Free-d.reserve()),
		SlowBelow: limit - percent(limit, slowPercent),
		Copy:      d.Free - d.reserve()/2,
	}
	return p
}

// victims returns all deletable segments in deletion order: each is the oldest segment of the topic
// that is then largest. Within a topic, held segments come last. Segments that are in the tier come
// first, because nothing is lost with them.
func (d *Disk) victims() []*Victim {
	var all []*Victim
	sizes := map[string]int64{}
	for _, l := range d.Logs {
		if Kept(l.Topic, l.Config) != "" {
			continue
		}
		v := Victim{Log: l}
		for i, s := range l.Segments[l.Expired:] {
			v.Segment = s
			v.Active = l.Expired+i == len(l.Segments)-1
			v.copied = l.Expired+i < l.Copied
			if v.Active && s.Bytes == 0 || l.Config.CopyDisabled && !v.copied {
				break
			}
			if s.Written.After(v.age) {
				v.age = s.Written
			}
			v.Held = d.holdReason(&v)
			sizes[l.Topic] += s.Bytes
			all = append(all, new(v))
		}
	}
	slices.SortFunc(all, func(a, b *Victim) int {
		return cmp.Or(cmp.Compare(min(len(a.Held), 1), min(len(b.Held), 1)), a.age.Compare(b.age),
			cmp.Compare(a.Log.Partition, b.Log.Partition), cmp.Compare(a.Base, b.Base))
	})
	for _, v := range all {
		v.level = sizes[v.Log.Topic]
		sizes[v.Log.Topic] -= v.Bytes
		if v.copied {
			v.level += d.Used
		}
	}
	slices.SortStableFunc(all, func(a, b *Victim) int {
		return cmp.Or(cmp.Compare(b.level, a.level), cmp.Compare(a.Log.Topic, b.Log.Topic))
	})
	return all
}

// holdReason returns why a segment and its successors cannot be deleted yet, or "".
func (d *Disk) holdReason(v *Victim) string {
	switch l := v.Log; {
	case v.copied:
	case v.Next > l.LastStable && l.LastStable < l.HighWatermark:
		return report.HeldTransaction
	case v.Next > l.HighWatermark:
		return report.HeldUnreplicated
	case l.Config.Tiered:
		return report.HeldUncopied
	case d.Now.Sub(v.age) < d.MinAge:
		return report.HeldYoung
	}
	return ""
}

// compactions returns the logs that are dirty enough and whose temporary files have room.
func (d *Disk) compactions(after Space) (logs []*Log) {
	room := (after.Free - d.reserve()/2) / max(1, d.Cleaners)
	for _, l := range d.Logs {
		if !l.Config.CleanupCompact || l.Config.MinCleanableDirtyRatio >= 1 {
			continue
		}
		var dirty, need int64
		for _, s := range l.Segments[l.Expired:] {
			need = max(need, s.Bytes)
			if s.Next > l.FirstDirty {
				dirty += s.Bytes
			}
		}
		need = max(need, min(l.Bytes, d.Grain()))
		// The lower bound keeps a tiny log from being rewritten at every pass.
		worth := max(d.Grain()/grains, int64(partition.UrgentDirtyRatio*float64(l.Bytes)))
		if dirty > worth && need <= room {
			logs = append(logs, l)
		}
	}
	return logs
}

// rolls returns the logs whose active segment has reached the grain or must be closed for the plan.
func (d *Disk) rolls(p *Plan, reclaiming bool) (logs []*Log) {
	needed := map[*Log]bool{}
	for _, v := range slices.Concat(p.Expired, p.Next) {
		// A segment must be closed some time before it is due, to reach the minimum age. Waiting
		// until it is half of its log bounds the number of small segments.
		if v.Active && reclaiming && (v.Due && v.Held == "" || 2*v.Bytes >= v.Log.Bytes) {
			needed[v.Log] = true
		}
	}
	for _, l := range p.Compact {
		if float64(l.active().Bytes) > partition.UrgentDirtyRatio*float64(l.Bytes) {
			needed[l] = true
		}
	}
	for _, l := range d.Logs {
		if len(l.Segments) > 0 && (needed[l] || l.active().Bytes >= d.Grain()) {
			logs = append(logs, l)
		}
	}
	return logs
}

func (l *Log) active() Segment { return l.Segments[len(l.Segments)-1] }
