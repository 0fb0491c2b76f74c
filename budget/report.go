package budget

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/prose"
	"oncelog/protocol/report"
)

// maxListed bounds the topics and the segments of one disk in a report.
const maxListed = 1000

// Report returns the use of the disks and the plan for them. If preview is not empty, it replaces
// log.disk.budget. Report changes nothing.
func (k *Keeper) Report(preview string) (report.DiskUsage, error) {
	cfg := k.opts.Config()
	r := report.DiskUsage{
		Budget: cmp.Or(preview, cfg.String(budgetSetting)), Preview: preview != "",
		BalancerMaxPercent: cfg.Int("balancer.max.disk.percent"),
	}
	b, err := config.ParseDiskBudget(r.Budget)
	if err != nil {
		return r, fmt.Errorf("%w: %w", kerr.InvalidConfig, err)
	}
	volumes, err := k.measure(cfg, b)
	if err != nil {
		return r, fmt.Errorf("%w: %w", kerr.KafkaStorageError, err)
	}
	markNext(volumes, cfg)
	shown := cmp.Or(k.shown.Load(), new(writeTimes))
	seen := writeTimes{}
	defer k.shown.Store(&seen)
	for _, v := range volumes {
		d := report.Disk{
			Stage: report.StageOff, TotalBytes: v.Total, FreeBytes: v.Free, UsedBytes: v.Used,
			Next: []report.DiskSegment{}, Cordoned: v.cordoned(cfg), Later: !v.next,
		}
		for _, dir := range v.dirs {
			d.Dirs = append(d.Dirs, dir.Path())
		}
		d.Trimmed = trimmed(v.Logs)
		var p Plan
		if b != (config.DiskBudget{}) {
			k.inspect(v, func(*Log) bool { return true }, *shown, seen)
			p = Decide(&v.Disk)
			d.Stage = p.After.Stage().String()
			d.BudgetBytes = v.Budget
			d.LimitBytes = v.Limit()
			d.TargetBytes = v.Target()
			if p.After.Stage() >= Slowing {
				d.Advice = advise(&v.Disk, &p)
			} else {
				d.Flaw = flaw(&v.Disk)
			}
		}
		list(&d, v.Logs, p.Next)
		r.Time = v.Now
		r.Disks = append(r.Disks, d)
	}
	return r, nil
}

// trimmed returns [report.Disk.Trimmed].
func trimmed(logs []*Log) map[string][]int32 {
	found := map[string][]int32{}
	for _, l := range logs {
		if l.replica.Space().Trimmed() {
			found[l.Topic] = append(found[l.Topic], l.Partition)
		}
	}
	for _, partitions := range found {
		slices.Sort(partitions)
	}
	return found
}

// flaw returns why producers will be limited before a segment is deleted, or "".
func flaw(d *Disk) string {
	if percent(d.Limit(), slowPercent) < d.Target() {
		return fmt.Sprintf("Other files leave the logs only %s, so producers are limited before "+
			"anything is deleted: remove those files, or lower %s to at most that size for "+
			"this disk.", prose.Bytes(d.Room()), budgetSetting)
	}
	kept := false
	for _, l := range d.Logs {
		if Kept(l.Topic, l.Config) == "" {
			return ""
		}
		kept = kept || !cluster.IsInternal(l.Topic)
	}
	if !kept {
		return ""
	}
	return "No topic on this disk may be deleted from, so the budget can only limit producers: " +
		"give the topics that may lose records cleanup.policy=delete, a retention.ms other " +
		"than -1 and disk.budget.exempt=false."
}

// list adds the topics and the next segments to d.
func list(d *report.Disk, logs []*Log, next []Victim) {
	index := map[string]int{}
	d.Topics = []report.DiskTopic{}
	for _, l := range logs {
		if _, ok := index[l.Topic]; !ok {
			index[l.Topic] = len(d.Topics)
			d.Topics = append(d.Topics,
				report.DiskTopic{Name: l.Topic, Kept: Kept(l.Topic, l.Config)})
		}
		d.Topics[index[l.Topic]].Bytes += l.Bytes
	}
	for _, v := range next {
		if v.Due {
			d.DueBytes += v.Bytes
			d.Topics[index[v.Log.Topic]].DueBytes += v.Bytes
		}
		if len(d.Next) < maxListed {
			d.Next = append(d.Next, report.DiskSegment{
				Topic: v.Log.Topic, Partition: v.Log.Partition, FirstOffset: v.Base,
				LastOffset: v.Next - 1, Bytes: v.Bytes, Written: v.Written, Active: v.Active,
				Due: v.Due, Held: v.Held,
			})
		}
	}
	slices.SortFunc(d.Topics, func(a, b report.DiskTopic) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Name, b.Name))
	})
	d.MoreTopics = max(0, len(d.Topics)-maxListed)
	d.MoreNext = len(next) - len(d.Next)
	d.Topics = d.Topics[:len(d.Topics)-d.MoreTopics]
}
