package clusterpages

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/protocol/report"
	"oncelog/survey"
	"oncelog/survey/health"
)

const (
	nodesPath    = "/ui/nodes"
	nodePath     = "/ui/nodes/view"
	replicasPath = "/ui/nodes/replicas"
	settingsPath = "/ui/nodes/settings"
	diskPath     = "/ui/disk"
	backupsPath  = "/ui/backups"
	trafficPath  = ui.TrafficPath

	// longOpen is the age from which a transaction is reported: the clients' default timeout.
	longOpen = time.Minute
	// lowDiskPercent is the share of free space below which a disk is reported.
	lowDiskPercent = 5
	// maxBootstrap bounds the list of bootstrap servers. A client needs only one that is up.
	maxBootstrap = 5
)

// Register adds the pages to s.
func Register(s *ui.Site) {
	ui.Get(s, ui.Root, loadOverview, renderOverview)
	ui.Get(s, trafficPath, loadTraffic, nil)
	ui.Get(s, nodesPath, loadNodes, renderNodes)
	ui.Get(s, nodePath, loadNode, renderNode)
	ui.Get(s, replicasPath, loadReplicas, renderReplicas)
	ui.Get(s, settingsPath, loadSettings, renderSettings)
	ui.Post(s, nodesPath+"/elect", electPreferred)
}

type overview struct {
	ClusterID        string    `json:"clusterId"`
	Bootstrap        string    `json:"bootstrapServers"`
	Concerns         []concern `json:"concerns"`
	Nodes            int       `json:"nodes"`
	NodesUp          int       `json:"nodesUp"`
	Topics           int       `json:"topics"`     // without the internal ones
	Partitions       int       `json:"partitions"` // of those topics
	Groups           int       `json:"groups"`
	OpenTransactions int       `json:"openTransactions"`
	Disks            []disk    `json:"disks"`
	Moving           int       `json:"movingPartitions"`

	Mirror *report.Mirror       `json:"mirror,omitempty"` // until its promotion
	Bucket *report.BucketStatus `json:"bucket,omitempty"`
}

// A concern is a problem in the overview, with the page that shows it.
type concern struct {
	Severe bool   `json:"severe"` // clients are affected
	Text   string `json:"text"`
	Page   string `json:"page"`
}

type disk struct {
	Node       int32  `json:"node"`
	Dir        string `json:"dir"`
	TotalBytes int64  `json:"totalBytes"`
	FreeBytes  int64  `json:"freeBytes"`
}

// A nodeSummary is one node's part of the overview.
type nodeSummary struct {
	groups, open, longOpen int
	disks                  []disk
	concerns               []concern
}

func loadOverview(r *ui.Request) (o overview, err error) {
	status, err := health.Examine(r.Context(), r.Cluster)
	if err != nil {
		return o, err
	}
	o = overview{
		ClusterID: status.ClusterID, Nodes: len(status.Nodes),
		Topics:     status.Topics - status.Internal,
		Partitions: status.Partitions - status.InternalPartitions,
		Concerns:   concernsOf(status), Disks: []disk{},
	}
	if status.Moves != nil {
		o.Moving = len(status.Moves.Partitions)
	}
	up := map[int32]survey.Cluster{}
	addresses := []string{}
	for _, n := range status.Nodes {
		if n.State == health.Up {
			o.NodesUp++
			if n.IsBroker() {
				up[n.ID] = r.Cluster
			}
		}
		if n.IsBroker() && n.Address != "" && len(addresses) < maxBootstrap {
			addresses = append(addresses, n.Address)
		}
	}
	o.Bootstrap = strings.Join(addresses, ",")
	counts, silent := survey.Each(r.Context(), up, summarizeNode)
	old := 0
	for _, n := range status.Nodes {
		c := counts[n.ID]
		o.Groups += c.groups
		o.OpenTransactions += c.open
		old += c.longOpen
		o.Disks = append(o.Disks, c.disks...)
		o.Concerns = append(o.Concerns, c.concerns...)
	}
	add := func(page, format string, args ...any) {
		o.Concerns = append(o.Concerns, concern{Text: fmt.Sprintf(format, args...), Page: page})
	}
	if m, err := survey.DescribeMirror(r.Context(), r.Cluster); err == nil {
		for _, text := range survey.MirrorProblems(&m) {
			add(ui.Root, "the mirror has a problem: %s", text)
		}
		if m.Phase != "" && m.Phase != report.MirrorPromoted {
			o.Mirror = &m
		}
	}
	if b, err := survey.DescribeBucket(r.Context(), r.Cluster); err == nil {
		for _, text := range survey.BucketProblems(&b) {
			add(backupsPath, "%s", text)
		}
		if b.URL != "" {
			o.Bucket = &b
		}
	}
	o.Concerns = append(o.Concerns, securityConcerns(r.Context(), r.Cluster)...)
	for _, s := range silent {
		add(nodesPath, "the counts lack node %d: %s", s.Node, s.Reason)
	}
	if old > 0 {
		add("/ui/transactions", "%s open for over a minute: read_committed consumers wait",
			ui.Count(old, "transaction"))
	}
	for _, group := range survey.TroubledGroups(r.Context(), r.Cluster, survey.NewCounter(), 10) {
		add(ui.URL("/ui/groups/view", "name", group.ID), "the group %.255s is %s",
			group.ID, group.Progress.Words())
	}
	for _, d := range o.Disks {
		if d.FreeBytes < d.TotalBytes/100*lowDiskPercent {
			add(diskPath, "node %d has less than %d%% of its disk left for %s",
				d.Node, lowDiskPercent, d.Dir)
		}
	}
	return o, nil
}

func concernsOf(status *health.Status) []concern {
	concerns := []concern{}
	for _, problem := range status.Problems {
		concerns = append(concerns, concern{status.Controller < 0, problem, nodesPath})
	}
	groups := status.Troubles()
	n := 0
	for i := 0; i < len(groups); i++ { // Each iteration handles one state.
		t := groups[i]
		n += len(t.Partitions)
		if i+1 == len(groups) || groups[i+1].State != t.State {
			concerns = append(concerns, concern{
				t.State != health.UnderReplicated, t.Title + ": " + ui.Count(n, "partition"),
				nodesPath,
			})
			n = 0
		}
	}
	for _, w := range cmp.Or(status.Moves, new(survey.Moves)).Waits() {
		if w.Stalled {
			text := fmt.Sprintf("the reassignments of %s are stalled: %s",
				ui.Count(len(w.Partitions), "partition"), w.Reason)
			concerns = append(concerns, concern{Text: text, Page: nodesPath})
		}
	}
	for _, w := range status.Warnings {
		concerns = append(concerns, concern{Text: w.Text, Page: nodesPath})
	}
	return concerns
}

func securityConcerns(ctx context.Context, c survey.Cluster) (concerns []concern) {
	for _, each := range survey.SecurityConcerns(survey.DescribeSecurity(ctx, c)) {
		if !each.Note {
			concerns = append(concerns,
				concern{each.Grave, each.Text + " " + each.Remedy, nodesPath})
		}
	}
	return concerns
}

func summarizeNode(
	ctx context.Context, node int32, cluster survey.Cluster,
) (c nodeSummary, err error) {
	at := survey.At(cluster, node)
	groups, err := (&kmsg.ListGroupsRequest{Version: 4}).RequestWith(ctx, at)
	if err != nil {
		return c, err
	}
	c.groups = len(groups.Groups)
	for age, n := range map[int64]*int{-1: &c.open, longOpen.Milliseconds(): &c.longOpen} {
		open, err := (&kmsg.ListTransactionsRequest{
			Version: 1, StateFilters: []string{"Ongoing"}, DurationFilterMillis: age,
		}).RequestWith(ctx, at)
		if err != nil {
			return c, err
		}
		*n = len(open.TransactionStates)
	}
	// An empty list of topics returns only the directories.
	dirs, err := (&kmsg.DescribeLogDirsRequest{
		Version: 4, Topics: []kmsg.DescribeLogDirsRequestTopic{},
	}).RequestWith(ctx, at)
	if err != nil {
		return c, err
	}
	for _, d := range dirs.Dirs {
		if d.ErrorCode == 0 {
			c.disks = append(c.disks, disk{node, d.Dir, d.TotalBytes, d.UsableBytes})
		}
	}
	c.concerns = budgetConcerns(ctx, node, cluster)
	return c, kerr.ErrorForCode(groups.ErrorCode)
}

// budgetConcerns ignores errors: a node of an earlier release has no reports, and no budget either.
func budgetConcerns(ctx context.Context, node int32, c survey.Cluster) (concerns []concern) {
	if t, _ := survey.Report[report.Traffic](ctx, c, node, report.KindTraffic, ""); !t.BudgetTight {
		return nil // the report on disks measures every segment
	}
	usage, _ := survey.Report[report.DiskUsage](ctx, c, node, report.KindDisk, "")
	for _, d := range usage.Disks {
		if d.Stage == report.StageSlowing || d.Stage == report.StageRefusing {
			concerns = append(concerns, concern{true, fmt.Sprintf(
				"node %d is %s producers to keep its disk budget", node, d.Stage), diskPath})
		}
	}
	return concerns
}

func renderOverview(r *ui.Request, o overview) ui.View {
	count := func(label, page string, n int, more ...g.Node) g.Node {
		return ui.Stat(label, h.A(h.Href(page), ui.Number(n), g.Group(more)))
	}
	return ui.View{
		Title: "Overview",
		Lead:  g.Group{g.Text("Cluster "), h.Code(ui.Name(o.ClusterID))},
		Body: g.Group{
			verdict(o.Concerns),
			renderMirror(o.Mirror),
			ui.Stats(
				count("Nodes up", nodesPath, o.NodesUp, ui.Muted(fmt.Sprint(" of ", o.Nodes))),
				count("Topics", "/ui/topics", o.Topics),
				count("Partitions", "/ui/topics", o.Partitions),
				g.If(o.Moving > 0, count("Moving", nodesPath, o.Moving)),
				count("Groups", "/ui/groups", o.Groups),
				count("Open transactions", "/ui/transactions", o.OpenTransactions)),
			ui.Facts(ui.Fact("Bootstrap servers", ui.Command(o.Bootstrap))),
			charts(),
			ui.Section("Disks", diskTable.Of(o.Disks)),
			renderBucket(o.Bucket),
		},
	}
}

func renderMirror(m *report.Mirror) g.Node {
	if m == nil {
		return nil
	}
	return ui.Section("Mirror",
		g.Map(survey.MirrorSummary(m), func(text string) g.Node { return h.P(g.Text(text)) }),
		h.P(g.Text("It accepts no writes until "), h.Code(g.Text("oncelog mirror promote")),
			g.Text(".")))
}

func renderBucket(b *report.BucketStatus) g.Node {
	if b == nil {
		return nil
	}
	brief := survey.BucketSummary(b)[:2] // These lines name the bucket and the last backup.
	return ui.Section("Backups and tiers",
		g.Map(brief, func(text string) g.Node { return h.P(g.Text(text)) }),
		h.P(h.A(h.Href(backupsPath), g.Text("Show the backups and tiers"))))
}

func verdict(concerns []concern) g.Node {
	if len(concerns) == 0 {
		return ui.Notice(ui.Good, h.Strong(g.Text("Healthy.")),
			g.Text(" Every node is up, and every replica is in sync."))
	}
	tone := ui.Warn
	title := "Needs attention"
	for _, c := range concerns {
		if c.Severe {
			tone = ui.Bad
			title = "Clients are affected"
		}
	}
	return ui.Notice(tone, h.Strong(g.Text(title)), h.Ul(g.Map(concerns, func(c concern) g.Node {
		return h.Li(h.A(h.Href(c.Page), g.Text(ui.Sentence(c.Text))))
	})))
}

var diskTable = ui.Table[disk]{Label: "Log directories", Columns: []ui.Column[disk]{
	{Title: "Node", Cell: func(d disk) g.Node { return nodeLink(d.Node) }},
	{Title: "Log directory", Cell: func(d disk) g.Node { return ui.Name(d.Dir) }},
	{Title: "Volume in use", Cell: func(d disk) g.Node {
		return ui.Meter("Volume in use", d.TotalBytes-d.FreeBytes, d.TotalBytes)
	}},
	{Title: "Free", Numeric: true, Cell: func(d disk) g.Node { return ui.Bytes(d.FreeBytes) }},
	{Title: "Size", Numeric: true, Cell: func(d disk) g.Node { return ui.Bytes(d.TotalBytes) }},
}}
