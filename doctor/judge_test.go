package doctor

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"oncelog/protocol/report"
	"oncelog/survey"
)

func healthy() Facts {
	l := report.HostListener{Name: "OUT", Bound: "::", Host: "kafka-1", Port: 9092, Resolves: true}
	node := func(id int32) Node {
		return Node{Host: report.Host{
			Node: id, Version: "1.0", Synchronized: new(true), Listeners: []report.HostListener{l},
			Links: []report.HostLink{{Node: 3 - id}},
			Dirs: []report.HostDir{{
				Path: "/data", FileSystem: "xfs", Partitions: 10, TotalBytes: 100 << 30,
				FreeBytes: 50 << 30, Inodes: 1000, FreeInodes: 500, SyncMicros: []int64{1, 2, 9e6},
			}},
			MaxFiles: 10000, OpenFiles: 100, Connections: 10, CPUQuota: 2, Periods: 1000,
			MemoryBytes: 8 << 30, AvailableBytes: 4 << 30, ResidentBytes: 100 << 20,
		}}
	}
	return Facts{
		Nodes:    []Node{node(1), node(2)},
		Attempts: []Attempt{{Node: 1, HostListener: l, Ours: true}},
		Features: []Feature{{"share.version", 2, 2}}, Clients: []survey.Client{{}},
	}
}

// scene points into healthy facts.
type scene struct {
	*Facts
	n *Node
	d *report.HostDir
	l *report.HostListener
	a *Attempt
}

func budget(stage string) func(scene) {
	disks := []report.Disk{{Stage: stage, Advice: "advice"}}
	return func(s scene) { s.Budgets = map[int32]report.DiskUsage{1: {Disks: disks}} }
}

// Each fault yields one finding, or none if the expected text is empty.
var faults = []struct {
	want  string
	stage func(s scene)
}{
	{"", func(scene) {}},
	{"failure nodes: refused",
		func(s scene) {
			s.Silent = []survey.Silence{{Node: 2}}
			s.n.Links[0].Error = "refused"
		}},
	{"failure address: resolves on the node", func(s scene) { s.a.Outcome = Unresolved }},
	{"failure address: node's container",
		func(s scene) {
			s.a.Outcome = Unresolved
			s.n.Container = true
		}},
	{"failure address: does not resolve",
		func(s scene) {
			s.a.Outcome = Unresolved
			s.a.Resolves = false
		}},
	{"failure address: firewall", func(s scene) { s.a.Outcome = Unreachable }},
	{"warning address: another network", func(s scene) {
		s.a.Outcome = Foreign
		s.a.Ours = false
	}},
	{"warning address: another network", func(s scene) {
		s.a.Outcome = Foreign
		s.FromNode = true
	}},
	{"failure address: another node", func(s scene) { s.a.Outcome = OtherNode }},
	{"failure address: its own machine",
		func(s scene) {
			s.a.Outcome = Unreachable
			s.a.Host = "::1"
			s.l.Host = "::1"
		}},
	{"failure address: listens only",
		func(s scene) {
			s.a.Outcome = Unreachable
			s.a.Bound = "127.0.0.1"
		}},
	{"warning address: certificate", func(s scene) { s.a.Mismatch = true }},
	{"", func(s scene) { s.a.Outcome = Unconfirmed }},
	{"warning address: sent to itself", func(s scene) { s.l.Host = "localhost" }},
	{"", func(s scene) {
		s.l.Host = "localhost"
		s.l.Bound = "127.0.0.1"
	}},
	{"", func(s scene) {
		s.l.Host = "localhost"
		s.l.Neighbors = true
	}},
	{"warning address: has bootstrapped", func(s scene) { s.n.Stranded = "172.17.0.1" }},
	{"failure address: from here",
		func(s scene) {
			s.a.Outcome = Unreachable
			s.a.Host = "localhost"
			s.a.Neighbors = true
		}},
	{"warning address: id of its container",
		func(s scene) {
			s.n.Container = true
			s.n.Name = "0123456789ab"
			s.l.Host = "0123456789ab"
		}},
	{"warning address: does not resolve", func(s scene) {
		s.Stopped = true
		s.l.Resolves = false
	}},
	{"failure links: refused", func(s scene) { s.n.Links[0].Error = "refused" }},
	{"warning disk: 5.0 GiB of 100.0 GiB", func(s scene) { s.d.FreeBytes = 5 << 30 }},
	{"failure disk: 1.0 GiB of", func(s scene) { s.d.FreeBytes = 1 << 30 }},
	{"", func(s scene) {
		s.d.FreeBytes = 200 << 30
		s.d.TotalBytes = 20 << 40
	}},
	{"warning disk: inodes", func(s scene) { s.d.FreeInodes = 50 }},
	{"failure disk: inodes", func(s scene) { s.d.FreeInodes = 5 }},
	{"", func(s scene) {
		s.d.FreeInodes = 0
		s.d.Inodes = 0
	}},
	{"warning disk: reboot", func(s scene) { s.d.FileSystem = "tmpfs" }},
	{"warning disk: container", func(s scene) { s.d.FileSystem = "overlay" }},
	{"warning disk: locks", func(s scene) { s.d.FileSystem = "nfs" }},
	{"failure disk: read-only", func(s scene) { *s.d = report.HostDir{Error: "read-only"} }},
	{"", budget(report.StageOff)},
	{"", budget(report.StageReclaiming)},
	{"warning budget: cannot make room.flaw", func(s scene) {
		budget(report.StageOK)(s)
		s.Budgets[1].Disks[0].Flaw = "flaw"
	}},
	{"warning budget: slowed", budget(report.StageSlowing)},
	{"failure budget: refused.advice", budget(report.StageRefusing)},
	{"warning fsync: 60.0 ms", func(s scene) { s.d.SyncMicros[1] = 60_000 }},
	{"failure nodes: suspect: x.", func(s scene) { s.Suspects = map[int32]string{1: "x"} }},
	{"failure fsync", func(s scene) { s.d.SyncMicros = []int64{2e6} }},
	{"warning clock: 2s behind", func(s scene) { s.n.Skew = -2 * time.Second }},
	{"", func(s scene) {
		s.n.Skew = 2 * time.Second
		s.n.SkewError = 2 * time.Second
	}},
	{"failure clock: ahead", func(s scene) { s.n.Skew = time.Hour }},
	{"warning clock: not synchronized", func(s scene) { s.n.Synchronized = new(false) }},
	{"warning files: 24000", func(s scene) { s.d.Partitions = 1000 }},
	{"warning files: 4000 connections", func(s scene) { s.n.Connections = 4000 }},
	{"failure files", func(s scene) { s.n.OpenFiles = 9900 }},
	{"warning cpu: 200 of 1000", func(s scene) { s.n.Throttled = 200 }},
	{"", func(s scene) {
		s.n.Throttled = 5
		s.n.Periods = 5
	}},
	{"failure memory: kill", func(s scene) { s.n.LimitBytes = 105 << 20 }},
	{"warning memory: page cache", func(s scene) { s.n.LimitBytes = 200 << 20 }},
	{"warning memory: page cache", func(s scene) { s.n.AvailableBytes = 1 << 20 }},
	{"warning memory: swap", func(s scene) { s.n.SwappedBytes = 1 << 30 }},
	{"", func(s scene) {
		s.n.MemoryBytes = 0
		s.n.AvailableBytes = 0
	}},
	{"warning versions: 0.9 on node 1", func(s scene) { s.n.Version = "0.9" }},
	{"warning features: --feature share.version=2", func(s scene) { s.Features[0].Level = 0 }},
	{"warning clients: Fetch v4",
		func(s scene) { s.Clients[0].APIs = []report.APIUse{{Name: "Fetch", Version: 4}} }},
	{"", func(s scene) { s.Clients[0].APIs = []report.APIUse{{Name: "Metadata"}} }},
}

func TestEachFaultHasItsFinding(t *testing.T) {
	for i, c := range faults {
		f := healthy()
		n := &f.Nodes[0]
		c.stage(scene{&f, n, &n.Dirs[0], &n.Listeners[0], &f.Attempts[0]})
		r := Judge(f)
		first := r.Findings[0]
		got := ""
		if first.Status != OK {
			got = fmt.Sprint(first.Status, " ", first.Check)
		}
		verdict, text, _ := strings.Cut(c.want, ": ")
		if got != verdict || !strings.Contains(first.Evidence+first.Remedy, text) ||
			r.Findings[1].Status != OK || r.Status != first.Status ||
			(first.Remedy == "") != (c.want == "") {
			t.Errorf("%d: want %q, got %+v", i, c.want, r.Findings[:2])
		}
	}
}

func TestPrintedTextCannotControlTheTerminal(t *testing.T) {
	f := healthy()
	f.Nodes[0].Dirs[0].Path = "/a\x1b[2J\n"
	var out strings.Builder
	Judge(f).Print(&out)
	if !strings.Contains(out.String(), `/a\x1b[2J\n`) {
		t.Error(out.String())
	}
}

func TestProblemsArePrintedFirst(t *testing.T) {
	f := healthy()
	f.Nodes[0].Synchronized = new(false)
	f.Nodes[0].OpenFiles = 9900
	var full, brief strings.Builder
	Judge(f).Print(&full)
	Judge(f).PrintBrief(&brief)
	rows := regexp.MustCompile(`(?m)^(ok|warning|failure|Passed: address,) `)
	for out, want := range map[string]string{
		full.String():  "failure warning ok ok ",
		brief.String(): "failure warning Passed: address, ",
	} {
		if got := strings.Join(rows.FindAllString(out, 4), ""); got != want {
			t.Errorf("the rows are %q:\n%s", got, out)
		}
	}
}
