package pod

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"oncelog/protocol/report"
	"oncelog/survey"
)

// nodesOf reads one word for each node: up, down, lagging, suspect, removing, observer, or empty
// for a node that is down and has nothing.
func nodesOf(input string) (nodes []report.ManagedNode) {
	for id, word := range strings.Fields(input) {
		n := report.ManagedNode{ID: int32(id), Up: true, Voter: id < 3, Replicas: 5}
		switch word {
		case "down":
			n.Up = false
		case "lagging":
			n.Lagging = 1
		case "suspect":
			n.Suspect = true
		case "removing":
			n.State = report.NodeRemoving
		case "observer":
			n.Voter = false
		case "empty":
			n = report.ManagedNode{ID: n.ID}
		}
		nodes = append(nodes, n)
	}
	return nodes
}

func factsOf(t *testing.T, d *datadriven.TestData) Facts {
	now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	f := Facts{Now: now, Current: !d.HasArg("stale"), Nodes: nodesOf(d.Input)}
	var self int
	d.ScanArgs(t, "self", &self)
	f.Self = int32(self)
	d.MaybeScanArgs(t, "silence", &f.Silence)
	grace := time.Hour
	d.MaybeScanArgs(t, "grace", &grace)
	f.Release.Known = d.MaybeScanArgs(t, "replicas", &f.Release.Replicas)
	if f.Release.Known && !d.HasArg("not-deleted") {
		f.Release.Deadline = now.Add(grace)
	}
	var age, absent time.Duration
	d.MaybeScanArgs(t, "answer-age", &age)
	f.Release.Asked = now.Add(-age)
	if d.MaybeScanArgs(t, "absent", &absent) {
		f.Release.Absent = now.Add(-absent)
	}
	f.Release.Orphaned = d.HasArg("orphaned")
	f.Release.Uninstalled = d.HasArg("uninstalled")
	f.Release.Disowned = d.HasArg("disowned")
	if d.HasArg("growing") {
		f.Nodes[0].Sole = 1
	}
	if d.HasArg("no-login") {
		f.Failure = errors.New("the certificate has expired")
	}
	if d.HasArg("flaw") {
		f.Release.Flaw = errors.New("a bad value")
	}
	return f
}

func TestScripts(t *testing.T) {
	names := map[Action]string{Wait: "wait", Stop: "stop", TakeTurn: "take turn", Remove: "remove"}
	datadriven.RunTest(t, "testdata/stop", func(t *testing.T, d *datadriven.TestData) string {
		f := factsOf(t, d)
		if d.Cmd == "ready" {
			var nodes []survey.Node
			for _, n := range f.Nodes {
				nodes = append(nodes, survey.Node{ID: n.ID, Fenced: !n.Up})
			}
			return fmt.Sprint(CheckPods(f.Release, nodes))
		}
		action, why := Decide(f)
		return names[action] + ": " + why
	})
}
