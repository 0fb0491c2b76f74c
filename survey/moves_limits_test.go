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
