package doctor

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"oncelog/internal/prose"
	"oncelog/survey/health"
)

// A Status is the result of a check.
type Status string

// The statuses.
const (
	OK      Status = "ok"
	Warning Status = "warning"
	Failure Status = "failure"
)

// AllNodes is the node of a finding about the whole cluster.
const AllNodes int32 = -1

// A Finding is the result of one check.
type Finding struct {
	Check    string `json:"check"` // one of checks
	Node     int32  `json:"node"`
	Status   Status `json:"status"`
	Evidence string `json:"evidence"`
	Remedy   string `json:"remedy,omitempty"`
}

// checks are in the order of the output.
var checks = []string{
	"nodes", "quorum", "address", "links", "records", "disk", "budget", "fsync", "clock", "files",
	"cpu", "memory", "versions", "settings", "features", "clients", "security", "topics", "moves",
	"balancer", "mirror", "backup",
}

// A Result has the findings, the worst first.
type Result struct {
	Status   Status    `json:"status"` // the worst
	Summary  string    `json:"summary"`
	Findings []Finding `json:"findings"`
}

// A reporter collects the findings of one check on one node.
type reporter struct {
	result *Result
	check  string
	node   int32
}

func (r *Result) on(check string, node int32) reporter { return reporter{r, check, node} }

func (v reporter) add(s Status, evidence, fix string) {
	v.result.Findings = append(v.result.Findings, Finding{v.check, v.node, s, evidence, fix})
}

func (v reporter) ok(evidence string) { v.add(OK, evidence, "") }

// Judge returns the findings for f.
func Judge(f Facts) Result {
	r := &Result{Status: OK}
	for _, s := range f.Silent {
		judgeSilence(r.on("nodes", s.Node), s, f.Nodes)
	}
	for _, id := range slices.Sorted(maps.Keys(f.Suspects)) {
		r.on("nodes", id).add(Failure, "The node is suspect: "+f.Suspects[id]+".",
			"The other nodes serve its partitions. Repair the disk or the network; "+
				"it then returns by itself.")
	}
	if f.Refusal != "" {
		r.on("nodes", AllNodes).add(Failure, "The node cannot start from its directory.", f.Refusal)
	}
	judgeAddresses(r, f)
	judgeLinks(r, f)
	for _, n := range f.Nodes {
		for _, d := range n.Dirs {
			judgeTruncated(r.on("records", n.Node), d)
			judgeDisk(r.on("disk", n.Node), d)
			judgeSyncs(r.on("fsync", n.Node), d)
		}
		judgeBudget(r.on("budget", n.Node), f.Budgets[n.Node])
		judgeClock(r.on("clock", n.Node), n, f.Stopped)
		judgeFiles(r.on("files", n.Node), n)
		judgeCPU(r.on("cpu", n.Node), n)
		judgeMemory(r.on("memory", n.Node), n)
	}
	if !f.Stopped {
		judgeVersions(r.on("versions", AllNodes), f.Nodes)
		judgeSettings(r, &f.Settings)
		judgeFeatures(r.on("features", AllNodes), f.Features)
		judgeClients(r.on("clients", AllNodes), f.Clients)
	}
	judgeSecurity(r, f)
	judgeQuorum(r, f)
	judgeMoves(r.on("moves", AllNodes), f)
	judgeBalancer(r.on("balancer", AllNodes), &f.Management)
	judgeMirror(r.on("mirror", AllNodes), &f.Mirror)
	judgeBucket(r.on("backup", AllNodes), &f.Bucket)
	for _, w := range f.Fragile {
		check := "topics"
		if w.Reason == health.LeftoverThrottle {
			check = "moves"
		}
		status := Warning
		if w.Reason == health.Offline {
			status = Failure
		}
		r.on(check, AllNodes).add(status, w.Text, w.Remedy)
	}
	r.summarize(f)
	return *r
}

func (r *Result) summarize(facts Facts) {
	order := []Status{Failure, Warning, OK}
	slices.SortStableFunc(r.Findings, func(a, b Finding) int {
		return cmp.Or(slices.Index(order, a.Status)-slices.Index(order, b.Status),
			slices.Index(checks, a.Check)-slices.Index(checks, b.Check),
			cmp.Compare(a.Node, b.Node))
	})
	counts := map[Status]int{}
	for _, f := range r.Findings {
		r.Status = r.Findings[0].Status
		counts[f.Status]++
	}
	r.Summary = fmt.Sprintf("%s, %s, %d ok.", prose.Count(counts[Failure], "failure"),
		prose.Count(counts[Warning], "warning"), counts[OK])
	if facts.ControllerOnly {
		r.Summary += " The node is only a controller, so only its settings and this machine, " +
			"with this shell's limits, are checked. For the cluster, name a broker with -b."
	} else if facts.Stopped {
		r.Summary += " The broker is not running, so only its settings and this machine, " +
			"with this shell's limits, are checked."
	}
}

// Print writes all findings for a person, the worst first.
func (r Result) Print(w io.Writer) {
	for i, f := range r.Findings {
		if i > 0 && r.Findings[i-1].Status != OK {
			fmt.Fprintln(w)
		}
		node := "all"
		if f.Node != AllNodes {
			node = fmt.Sprint("node ", f.Node)
		}
		head := fmt.Sprintf("%-8s %-9s %-7s ", f.Status, f.Check, node)
		printWrapped(w, head, f.Evidence)
		if f.Remedy != "" {
			printWrapped(w, strings.Repeat(" ", len(head)), "Fix: "+f.Remedy)
		}
	}
	if len(r.Findings) > 0 {
		fmt.Fprintln(w)
	}
	printWrapped(w, "", r.Summary)
}

// PrintBrief is like Print, but only names the checks that passed on all nodes, so that they do not
// push the problems off the screen.
func (r Result) PrintBrief(w io.Writer) {
	all := r.Findings
	passed := []string{}
	isOK := func(f Finding) bool { return f.Status == OK }
	r.Findings = slices.DeleteFunc(slices.Clone(all), isOK)
	for _, check := range checks {
		is := func(f Finding) bool { return f.Check == check }
		if slices.ContainsFunc(all, is) && !slices.ContainsFunc(r.Findings, is) {
			passed = append(passed, check)
		}
	}
	r.Print(w)
	if len(passed) > 0 {
		printWrapped(w, "Passed: ", strings.Join(passed, ", ")+". --all shows the evidence.")
	}
}

func printWrapped(w io.Writer, head, text string) {
	fmt.Fprintln(w, prose.Wrap(head, prose.Visible(text)))
}
