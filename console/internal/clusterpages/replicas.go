package clusterpages

import (
	"cmp"
	"context"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/survey"
	"oncelog/survey/health"
)

type replica struct {
	health.Replica
	Bytes     int64  `json:"bytes"` // -1 if unknown
	Dir       string `json:"dir,omitempty"`
	FutureDir string `json:"futureDir,omitempty"` // to which it is being moved
}

type replicasPage struct {
	nodeHead
	Replicas ui.List[replica] `json:"replicas"`
}

// replicaStates are in the order of the sort, the worst first.
var replicaStates = []string{health.Offline, health.OutOfSync, health.Leading, health.InSync}

func loadReplicas(r *ui.Request) (page replicasPage, err error) {
	page.nodeHead, err = loadNodeHead(r)
	if err != nil {
		return page, err
	}
	all := make([]replica, len(page.replicas))
	for i, each := range page.replicas {
		all[i] = replica{Replica: each, Bytes: -1}
	}
	measureAll := strings.TrimPrefix(r.Param("sort"), "-") == "size"
	if measureAll {
		page.measure(r, all)
	}
	page.Replicas = ui.Paginate(r, all, ui.Listing[replica]{
		Text: func(x replica) string { return x.String() + " " + x.State }, Default: "topic",
		Sorts: map[string]func(a, b replica) int{
			"topic": compareTopics,
			"size":  func(a, b replica) int { return cmp.Compare(a.Bytes, b.Bytes) },
			"state": func(a, b replica) int {
				return slices.Index(replicaStates, a.State) - slices.Index(replicaStates, b.State)
			},
		},
	})
	if !measureAll {
		page.measure(r, page.Replicas.Items)
	}
	return page, nil
}

// compareTopics puts the internal topics last, because they would fill the first pages.
func compareTopics(a, b replica) int {
	switch {
	case a.Internal == b.Internal:
		return cmp.Compare(a.Topic, b.Topic)
	case a.Internal:
		return 1
	}
	return -1
}

// measure adds the sizes and the directories, which only the node itself knows.
func (page *replicasPage) measure(r *ui.Request, replicas []replica) {
	if len(replicas) == 0 {
		return
	}
	partitions := make([]survey.TopicPartition, len(replicas))
	for i := range replicas {
		partitions[i] = replicas[i].TopicPartition
	}
	slices.SortFunc(partitions, survey.TopicPartition.Compare)
	page.ask(r, func(ctx context.Context, node int32) error {
		dirs, err := survey.DescribeLogDirs(ctx, survey.At(r.Cluster, node), partitions)
		for i := range replicas {
			x := &replicas[i]
			if stored, ok := dirs.Replicas[x.TopicPartition]; ok {
				x.Bytes = stored.Bytes
				x.Dir = stored.Dir
				x.FutureDir = stored.FutureDir
			}
		}
		return err
	})
}

func renderReplicas(r *ui.Request, page replicasPage) ui.View {
	tones := map[string]ui.Tone{
		health.Offline: ui.Bad, health.OutOfSync: ui.Warn, health.Leading: ui.Info,
		health.InSync: ui.Good,
	}
	table := ui.Table[replica]{
		Label: "Replicas", Empty: ui.Empty("This node has no replicas"),
		Columns: []ui.Column[replica]{
			{Title: "Topic", Sort: "topic", Cell: func(x replica) g.Node {
				return ui.Link(ui.URL("/ui/topics/partitions", "name", x.Topic), x.Topic)
			}},
			{Title: "Partition", Numeric: true,
				Cell: func(x replica) g.Node { return ui.Number(x.Partition) }},
			{Title: "State", Sort: "state", Cell: func(x replica) g.Node {
				return ui.Row(ui.Badge(tones[x.State], x.State),
					g.If(x.Preferred && x.State != health.Leading, ui.Badge(ui.Plain, "preferred")))
			}},
			{Title: "Size", Sort: "size", Numeric: true,
				Cell: func(x replica) g.Node { return ui.Bytes(x.Bytes) }},
			{Title: "Leader", Cell: func(x replica) g.Node {
				if x.Leader == page.Node.ID {
					return ui.Muted("this\u00a0node")
				}
				return nodeLink(x.Leader)
			}},
			{Title: "Log directory", Cell: func(x replica) g.Node {
				return g.Group{ui.Name(cmp.Or(x.Dir, "–")), g.If(x.FutureDir != "",
					h.Div(ui.Muted("moving to "), ui.Name(x.FutureDir)))}
			}},
		},
	}
	dir := sharedDir(page.Replicas.Items)
	if dir != "" {
		table.Columns = table.Columns[:len(table.Columns)-1]
	}
	return page.view(r, table.Paged(r, page.Replicas),
		g.If(dir != "", h.P(h.Small(g.Text("These replicas are in "), ui.Name(dir), g.Text(".")))))
}

// sharedDir returns the directory of the replicas if they all stay in the same one, or else "".
func sharedDir(replicas []replica) (dir string) {
	for _, x := range replicas {
		if x.Dir != replicas[0].Dir || x.FutureDir != "" {
			return ""
		}
		dir = x.Dir
	}
	return dir
}
