package survey

import (
	"cmp"
	"fmt"

	"oncelog/internal/prose"
	"oncelog/protocol/report"
)

// A diskLimit says how far a plan may fill a node. The zero value has no limit.
type diskLimit struct {
	percent    int64 // balancer.max.disk.percent
	budgeted   bool
	budgetRoom int64 // the bytes that the node can take before its budget deletes segments
	disks      int   // that have a budget and get new replicas
}

func diskLimitOf(usage report.DiskUsage) diskLimit {
	const defaultPercent = 85 // A node of v0.5.0 does not report its own.
	l := diskLimit{percent: cmp.Or(usage.BalancerMaxPercent, defaultPercent), budgetRoom: unlimited}
	for _, d := range usage.Disks {
		// The controller chooses directories without regard to size, so any disk may get it all.
		if d.Stage != report.StageOff && !d.Cordoned {
			l.budgeted = true
			l.budgetRoom = min(l.budgetRoom, max(d.TargetBytes-d.UsedBytes, 0))
			l.disks++
		}
	}
	return l
}

// check returns an error if copies of that many bytes do not fit within the budget of a node.
func (l diskLimit) check(node int32, bytes int64) error {
	if !l.budgeted || bytes <= l.budgetRoom {
		return nil
	}
	where := ""
	if l.disks > 1 {
		where = " on its fullest disk, which may get them all"
	}
	return fmt.Errorf("node %d would get %s, but its log.disk.budget deletes records after %s "+
		"more%s: raise that budget, or accept the deletions with --exceed-budget",
		node, prose.Bytes(bytes), prose.Bytes(l.budgetRoom), where)
}

// afterCopies returns the limits and the directories as they will be once every replica has caught
// up, including those of the reassignments in progress.
func afterCopies(
	limits map[int32]diskLimit, dirs map[int32]LogDirs, all []placement,
) (map[int32]diskLimit, map[int32]LogDirs) {
	missing := map[int32]int64{}
	for _, p := range all {
		for _, id := range without(p.replicas, p.isr) {
			missing[id] += max(p.bytes-dirs[id].Replicas[p.TopicPartition].Bytes, 0)
		}
	}
	laterLimits := map[int32]diskLimit{}
	for id, l := range limits {
		l.budgetRoom = max(l.budgetRoom-missing[id], 0)
		laterLimits[id] = l
	}
	laterDirs := map[int32]LogDirs{}
	for id, d := range dirs {
		if d.FreeBytes > 0 {
			d.FreeBytes = max(d.FreeBytes-missing[id], 0)
		}
		laterDirs[id] = d
	}
	return laterLimits, laterDirs
}
