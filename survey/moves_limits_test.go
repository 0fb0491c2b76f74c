package survey

import (
	"fmt"
	"strings"
	"testing"

	"oncelog/protocol/report"
)

// budgetOf returns the limit of a node whose disks have that much room within their budgets.
func budgetOf(rooms ...int64) diskLimit {
	var usage report.DiskUsage
	for _, room := range rooms {
		usage.Disks = append(usage.Disks, report.Disk{Stage: report.StageOK, TargetBytes: room})
	}
	return diskLimitOf(usage)
}

func threeDirs() map[int32]LogDirs {
	return map[int32]LogDirs{1: {FreeBytes: -1}, 2: {FreeBytes: -1}, 3: {FreeBytes: -1}}
}

// wantOutcome plans for three nodes, and looks for a text in the changes, notes or error.
func wantOutcome(
	t *testing.T, o PlanOptions, dirs map[int32]LogDirs, all []placement, want string,
) {
	t.Helper()
	plan, err := o.plan(racked("   "), dirs, all, nil)
	got := fmt.Sprint(err)
	if err == nil {
		got = targets(plan)
	}
	if !strings.Contains(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Node 2 has 30 of the 100 bytes of a-0, and b-0 is to follow.
func TestPlanCountsTheCopiesInProgress(t *testing.T) {
	all := append(placed("a", 1, 0, 2), placed("b", 1, 1, 1)...)
	all[0].isr = []int32{1}
	all[0].leader = 1
	dirs := threeDirs()
	copied := map[TopicPartition]StoredReplica{all[0].TopicPartition: {Bytes: 30}}
	dirs[2] = LogDirs{FreeBytes: -1, Replicas: copied}
	for room, want := range map[int64]string{169: "after 99 B more", 170: "b-0 [2]"} {
		for _, rebalance := range []bool{false, true} {
			o := PlanOptions{Nodes: []int32{2}, Rebalance: rebalance}
			o.limits = map[int32]diskLimit{2: budgetOf(room)}
			wantOutcome(t, o, dirs, all, want)
		}
	}
	dirs[2] = LogDirs{FreeBytes: 169, Replicas: copied}
	wantOutcome(t, PlanOptions{Nodes: []int32{2}}, dirs, all, "has only 99 B free")
}

func TestCopiesMustFitOnEachDiskThatMayGetThem(t *testing.T) {
	oneOpen := diskLimitOf(report.DiskUsage{Disks: []report.Disk{
		{Stage: report.StageOK, Cordoned: true}, {Stage: report.StageOK, TargetBytes: 100},
	}})
	for _, c := range []struct {
		limit diskLimit
		want  string
	}{
		{budgetOf(60, 60), "after 60 B more on its fullest disk"},
		{budgetOf(500, 99), "after 99 B more on its fullest disk"},
		{budgetOf(100, 100), "t-0 [2]"},
		{oneOpen, "t-0 [2]"},
	} {
		o := PlanOptions{Nodes: []int32{2}, limits: map[int32]diskLimit{2: c.limit}}
		wantOutcome(t, o, threeDirs(), placed("t", 1, 1, 1), c.want)
	}
}

// A change that copies nothing can lose records too. Node 1 leads, and node 2 is the danger.
func TestPlanLetsNoTrimmedReplicaLead(t *testing.T) {
	limitsOf := func(d report.Disk) map[int32]diskLimit {
		return map[int32]diskLimit{2: diskLimitOf(report.DiskUsage{Disks: []report.Disk{d}})}
	}
	led := func(factor int) (all []placement) {
		for i := range int32(3) {
			p := placed("t", 1, factor, 1, 2, 3)[0]
			p.Partition = i
			all = append(all, p)
		}
		return all
	}
	for why, d := range map[string]report.Disk{
		"has deleted its oldest": {
			Stage: report.StageOff, Trimmed: map[string][]int32{"t": {0, 1, 2}},
		},
		"is at its log.disk.budget": {Stage: report.StageReclaiming},
	} {
		limits := limitsOf(d)
		rebalance := PlanOptions{Rebalance: true, limits: limits}
		_, after := applied(t, rebalance, racked("   "), threeDirs(), led(3))
		if got := loads(after); got != "[1:3 2:3 3:3] [1:2 3:1]" {
			t.Errorf("node 2 %s: %s", why, got)
		}
		rebalance.ExceedBudget = true
		_, after = applied(t, rebalance, racked("   "), threeDirs(), led(3))
		if got := loads(after); got != "[1:3 2:3 3:3] [1:1 2:1 3:1]" {
			t.Errorf("node 2 %s, with consent: %s", why, got)
		}
		shrink := PlanOptions{Nodes: []int32{2, 3}, limits: limits}
		wantOutcome(t, shrink, threeDirs(), led(1), "t-0 [3] t-1 [3] t-2 [3]")
		wantOutcome(t, shrink, threeDirs(), led(2), "t-0 [3 2] t-1 [3 2] t-2 [3 2]")
		lower := PlanOptions{Factor: 1, Nodes: []int32{1, 2}, Rebalance: true, limits: limits}
		wantOutcome(t, lower, threeDirs(), led(1), "t-0 [1] t-1 [1] t-2 [1]")
		shrink.Nodes = []int32{2}
		wantOutcome(t, shrink, threeDirs(), led(1), "t-0 would be led by node 2, which "+why)
		shrink.ExceedBudget = true
		wantOutcome(t, shrink, threeDirs(), led(1), "t-0 [2]")
	}
	exempt := report.Disk{
		Stage: report.StageSlowing, Topics: []report.DiskTopic{{Name: "t", Kept: "exempt"}},
	}
	shrink := PlanOptions{Nodes: []int32{2}, limits: limitsOf(exempt)}
	wantOutcome(t, shrink, threeDirs(), led(1), "t-0 [2]")
}

// Node 1 has t, which moves to node 2.
func TestRefusalSpeaksOfDeletionsOnlyIfThereCanBeAny(t *testing.T) {
	holding := func(topics ...report.DiskTopic) diskLimit {
		d := report.Disk{Stage: report.StageOK, TargetBytes: 10, Topics: topics}
		return diskLimitOf(report.DiskUsage{Disks: []report.Disk{d}})
	}
	exempt := holding(report.DiskTopic{Name: "t", Kept: "disk.budget.exempt=true"})
	for _, c := range []struct {
		one, two diskLimit
		want     string
	}{
		{exempt, holding(), "may delete from none of its topics, and soon limits producers"},
		{exempt, holding(report.DiskTopic{Name: "other"}), "deletes records after 10 B"},
		{holding(report.DiskTopic{Name: "t"}), holding(), "deletes records after 10 B"},
	} {
		o := PlanOptions{Nodes: []int32{2}, limits: map[int32]diskLimit{1: c.one, 2: c.two}}
		wantOutcome(t, o, threeDirs(), placed("t", 1, 1, 1), c.want)
	}
}

func TestOneCopyNeedsRoomOnlyOnTheDiskThatGetsIt(t *testing.T) {
	o := PlanOptions{Nodes: []int32{2}, limits: map[int32]diskLimit{
		2: diskLimitOf(report.DiskUsage{Disks: []report.Disk{
			{Stage: report.StageOK, Later: true}, {Stage: report.StageOK, TargetBytes: 200},
		}}),
	}}
	wantOutcome(t, o, threeDirs(), placed("t", 1, 1, 1), "t-0 [2]")
	wantOutcome(t, o, threeDirs(), placed("t", 2, 1, 1), "after 0 B more on its fullest disk")
}

func TestPlanKeepsAReplicaInSyncBeforeOneThatHasFailed(t *testing.T) {
	all := placed("t", 1, 2, 1, 2, 3)
	all[0].isr = []int32{1, 3}
	o := PlanOptions{limits: map[int32]diskLimit{3: {atBudget: true}}}
	wantOutcome(t, o, threeDirs(), all, "t-0 [1 3]")
}

// A reassignment is about to replace node 2 with node 3.
func TestTrimmedReplicaThatIsBeingRemovedIsNoNewCopy(t *testing.T) {
	all := placed("t", 1, 1, 1, 3)
	all[0].isr = []int32{1, 2}
	o := PlanOptions{Nodes: []int32{2}, limits: map[int32]diskLimit{
		2: {trimmed: map[TopicPartition]bool{all[0].TopicPartition: true}},
	}}
	wantOutcome(t, o, threeDirs(), all, "has deleted its oldest records")
}
