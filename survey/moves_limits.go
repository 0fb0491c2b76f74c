package survey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/balance"
	"oncelog/internal/prose"
	"oncelog/protocol/report"
)

// A diskLimit says how far a plan may fill a node. The zero value has no limit.
type diskLimit struct {
	percent    int64 // balancer.max.disk.percent
	budgeted   bool
	budgetRoom int64 // the bytes that the node can take before its budget deletes segments
	// leastRoom is like budgetRoom, for several copies, which may go to any disk.
	leastRoom int64
	disks     int // that have a budget and get new replicas
	// failure is why the room is unknown, or "". Such a node counts as having a full budget.
	failure string

	atBudget bool                    // the budget deletes records, or soon will
	trimmed  map[TopicPartition]bool // the replicas that start later than their leader
	kept     map[string]bool         // the topics from which the budget never deletes
	deletes  bool                    // the node has other topics too
}

func diskLimitOf(usage report.DiskUsage) diskLimit {
	const defaultPercent = 85 // A node of v0.5.0 does not report its own.
	l := diskLimit{percent: cmp.Or(usage.BalancerMaxPercent, defaultPercent), budgetRoom: unlimited}
	l.leastRoom = unlimited
	l.trimmed = map[TopicPartition]bool{}
	l.kept = map[string]bool{}
	for _, d := range usage.Disks {
		l.atBudget = l.atBudget || d.Stage != report.StageOff && d.Stage != report.StageOK
		for topic, indexes := range d.Trimmed {
			for _, index := range indexes {
				l.trimmed[TopicPartition{topic, index}] = true
			}
		}
		for _, t := range d.Topics {
			l.kept[t.Name] = t.Kept != ""
			l.deletes = l.deletes || t.Kept == ""
		}
		l.deletes = l.deletes || d.MoreTopics > 0
		// The controller chooses directories without regard to size.
		if d.Stage != report.StageOff && !d.Cordoned {
			l.budgeted = true
			l.leastRoom = min(l.leastRoom, max(d.TargetBytes-d.UsedBytes, 0))
			l.disks++
			if !d.Later {
				l.budgetRoom = min(l.budgetRoom, max(d.TargetBytes-d.UsedBytes, 0))
			}
		}
	}
	return l
}

// readLimits asks the nodes for their limits. A node whose report fails may have a budget.
func (o *PlanOptions) readLimits(ctx context.Context, c Cluster) error {
	usages, silent, err := Reports[report.DiskUsage](ctx, c, report.KindDisk, "")
	if err != nil && silent == nil {
		return err
	}
	o.limits = map[int32]diskLimit{}
	for id, usage := range usages {
		o.limits[id] = diskLimitOf(usage)
	}
	for _, s := range silent {
		if s.Err != errFenced && !errors.Is(s.Err, report.ErrUnsupported) &&
			!errors.Is(s.Err, kerr.UnsupportedVersion) {
			o.limits[s.Node] = diskLimit{budgeted: true, atBudget: true, failure: s.Reason}
		}
	}
	return nil
}

// afterCopies returns the limits and the directories as they will be once every replica has caught
// up, including those of the reassignments in progress.
func (o PlanOptions) afterCopies(
	dirs map[int32]LogDirs, all []placement,
) (map[int32]diskLimit, map[int32]LogDirs) {
	missing := map[int32]int64{}
	unknown := map[int32]bool{}
	for _, p := range all {
		for _, id := range without(p.replicas, p.isr) {
			missing[id] += max(p.bytes-dirs[id].Replicas[p.TopicPartition].Bytes, 0)
			unknown[id] = unknown[id] || o.unmeasured[p.TopicPartition]
		}
	}
	laterLimits := map[int32]diskLimit{}
	for id, l := range o.limits {
		l.budgetRoom = max(l.budgetRoom-missing[id], 0)
		l.leastRoom = max(l.leastRoom-missing[id], 0)
		if unknown[id] && l.budgeted {
			l.budgetRoom = 0
			l.failure = cmp.Or(l.failure, "it copies a partition of unknown size")
		}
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

// keeps reports whether no budget deletes from a topic.
func (o PlanOptions) keeps(topic string) bool {
	for _, l := range o.limits {
		if l.kept[topic] {
			return true
		}
	}
	return false
}

// present returns the replicas of p, with those in sync that a reassignment is removing.
func (p placement) present() []int32 {
	return slices.Concat(p.replicas, without(p.isr, p.replicas))
}

// withLosses returns what the planner needs to tell the replicas of p that should not lead.
func (o PlanOptions) withLosses(in balance.Partition, p placement) balance.Partition {
	for _, id := range p.present() {
		if o.limits[id].trimmed[p.TopicPartition] {
			in.Trimmed = append(in.Trimmed, id)
		}
	}
	in.Kept = o.keeps(p.Topic)
	return in
}

// A hazard is a way in which a disk budget may harm the result of a plan.
type hazard struct{ what, remedy string }

func (h hazard) Error() string {
	return h.what + ": " + h.remedy + ", or accept that with --exceed-budget"
}

// hazardNotes describes the first hazards of a plan that is made nevertheless.
func hazardNotes(hazards []hazard) (notes []string) {
	const shown = 5
	for _, h := range hazards[:min(len(hazards), shown)] {
		notes = append(notes, "With this plan, "+h.what+".")
	}
	if more := len(hazards) - shown; more > 0 {
		notes = append(notes, fmt.Sprintf("The plan has %s of this kind.",
			prose.Count(more, "further risk")))
	}
	return notes
}

// hazardsOf returns the hazards of giving p other replicas, apart from the sum of the copies.
func (o PlanOptions) hazardsOf(p placement, to []int32) (hazards []hazard) {
	for _, id := range without(without(to, p.replicas), p.isr) {
		if o.unmeasured[p.TopicPartition] && o.limits[id].budgeted {
			what := fmt.Sprintf("node %d has not told the size of %s, which may not fit within "+
				"the log.disk.budget of node %d", p.leader, p.TopicPartition, id)
			hazards = append(hazards, hazard{what, "try again"})
		}
	}
	in := o.withLosses(balance.Partition{Replicas: p.present(), Leader: p.leader}, p)
	l := o.limits[to[0]]
	led := fmt.Sprintf("%s would be led by node %d, ", p.TopicPartition, to[0])
	const remedy = "keep a replica on another node"
	switch loss := in.LossIfLedBy(&balance.Node{ID: to[0], AtBudget: l.atBudget}); {
	case loss == balance.LossAlready:
		what := "which has deleted its oldest records, so they would be lost"
		return append(hazards, hazard{led + what, remedy})
	case loss == balance.NoLoss || len(without(to, p.present())) > 0: // A new copy is complete.
		return hazards
	case l.failure != "":
		what := "whose log.disk.budget may have deleted records (" + l.failure + ")"
		return append(hazards, hazard{led + what, "try again"})
	}
	what := "which is at its log.disk.budget, so its oldest records may be lost"
	return append(hazards, hazard{led + what, remedy})
}

// overflow returns a hazard if the copies of some changes, which have that many bytes, may not fit
// within the budget of a node.
func (o PlanOptions) overflow(node int32, bytes int64, changes []ReplicaChange) []hazard {
	l := o.limits[node]
	copies := 0
	for _, c := range changes {
		if slices.Contains(c.To, node) && !slices.Contains(c.From, node) {
			copies++
		}
	}
	if copies > 1 && l.disks > 1 {
		l.budgetRoom = min(l.budgetRoom, l.leastRoom)
	}
	if !l.budgeted || bytes <= l.budgetRoom {
		return nil
	}
	gets := fmt.Sprintf("node %d would get %s, but ", node, prose.Bytes(bytes))
	if l.failure != "" {
		what := "the room within its log.disk.budget is unknown (" + l.failure + ")"
		return []hazard{{gets + what, "try again"}}
	}
	effect := "may delete from none of its topics, and soon limits producers and copies"
	if l.deletes || slices.ContainsFunc(changes, func(c ReplicaChange) bool {
		return slices.Contains(c.To, node) && !o.keeps(c.Topic)
	}) {
		effect = "deletes records"
	}
	what := fmt.Sprintf("its log.disk.budget %s after %s more", effect, prose.Bytes(l.budgetRoom))
	if l.disks > 1 {
		return []hazard{{gets + what + " on its fullest disk that may get them",
			"raise that budget, cordon the directories of that disk"}}
	}
	return []hazard{{gets + what, "raise that budget"}}
}
