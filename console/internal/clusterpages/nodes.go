package clusterpages

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/survey"
	"oncelog/survey/health"
)

// nodes is the output of "cluster --json", with one page of the degraded partitions.
type nodes struct {
	*health.Status
	Troubled ui.List[health.PartitionStatus] `json:"troubledPartitions"`
	Moves    *moves                          `json:"moves,omitempty"`
	Versions map[int32]string                `json:"versions"` // of the nodes that have answered
}

func loadNodes(r *ui.Request) (nodes, error) {
	status, err := health.Examine(r.Context(), r.Cluster)
	if err != nil {
		return nodes{}, err
	}
	return nodes{status, ui.Paginate(r, status.Troubled, ui.Listing[health.PartitionStatus]{
		Text: func(p health.PartitionStatus) string { return p.Topic + " " + p.State },
		Sorts: map[string]func(a, b health.PartitionStatus) int{
			"topic": func(a, b health.PartitionStatus) int { return cmp.Compare(a.Topic, b.Topic) },
			// Alphabetical order puts the worst state first.
			"state": func(a, b health.PartitionStatus) int { return cmp.Compare(a.State, b.State) },
		},
		Default: "state",
	}), firstMoves(status.Moves), loadVersions(r, status.Nodes)}, nil
}

func loadVersions(r *ui.Request, nodes []health.NodeStatus) map[int32]string {
	up := map[int32]bool{}
	for _, n := range nodes {
		if n.State == health.Up {
			up[n.ID] = true
		}
	}
	versions, _ := survey.Each(r.Context(), up,
		func(ctx context.Context, node int32, _ bool) (string, error) {
			process, err := survey.DescribeProcess(ctx, r.Cluster, node)
			return process.Version, err
		})
	return versions
}

func renderNodes(r *ui.Request, n nodes) ui.View {
	var actions g.Node
	for _, node := range n.Nodes {
		if node.State == health.Up && node.Leaders < node.Preferred && len(n.Nodes) > 1 {
			actions = r.Form(nodesPath+"/elect", "Move leaders to their preferred nodes")
		}
	}
	return ui.View{
		Title: "Nodes", Actions: actions,
		Lead: g.Textf("%s on %s, including %s.", ui.Count(n.Partitions, "partition"),
			ui.Count(len(n.Nodes), "node"), ui.Count(n.InternalPartitions, "internal one")),
		Body: g.Group{
			g.Map(n.Problems, func(problem string) g.Node {
				return ui.Notice(ui.Bad, g.Text(ui.Sentence(problem)))
			}),
			g.Map(n.Warnings, func(w health.Warning) g.Node {
				return ui.Notice(ui.Warn, g.Text(ui.Sentence(w.Text)+" "+w.Remedy))
			}),
			nodeTable(n.Controller, n.Versions).Of(n.Nodes),
			h.P(h.Small(g.Text("Preferred is what a node leads in a balanced cluster. " +
				"Metadata lag counts the entries that it is behind the controller."))),
			renderBalancer(n.Balancer),
			renderMoves(n.Moves),
			ui.Section("Replicas out of sync",
				g.Map(n.Troubles(), func(t health.Trouble) g.Node {
					return ui.Notice(toneOf(t.State),
						h.Strong(g.Text(t.Title+": "+ui.Count(len(t.Partitions), "partition"))),
						h.P(g.Text(ui.Sentence(strings.Join(t.Causes, "; ")))))
				}),
				partitionTable.Paged(r, n.Troubled)),
		},
	}
}

func toneOf(state string) ui.Tone {
	switch state {
	case health.Up:
		return ui.Good
	case health.UnderReplicated:
		return ui.Warn
	}
	return ui.Bad
}

func nodeTable(controller int32, versions map[int32]string) ui.Table[health.NodeStatus] {
	type node = health.NodeStatus
	number := func(title string, of func(node) int64) ui.Column[node] {
		return ui.Column[node]{
			Title: title, Numeric: true, Cell: func(n node) g.Node { return ui.Number(of(n)) },
		}
	}
	return ui.Table[node]{Label: "Nodes", Columns: []ui.Column[node]{
		{Title: "Node", Cell: func(n node) g.Node { return nodeLink(n.ID) }},
		{Title: "State", Cell: func(n node) g.Node { return nodeBadges(n, n.ID == controller) }},
		{Title: "Version", Cell: func(n node) g.Node {
			return ui.Name(cmp.Or(versions[n.ID], "–"))
		}},
		{Title: "Roles", Cell: func(n node) g.Node { return g.Text(n.Roles) }},
		{Title: "Quorum", Cell: func(n node) g.Node { return g.Text(cmp.Or(n.Quorum, "–")) }},
		{Title: "Address", Cell: func(n node) g.Node { return ui.Name(cmp.Or(n.Address, "–")) }},
		{Title: "Rack", Cell: func(n node) g.Node { return ui.Name(cmp.Or(n.Rack, "–")) }},
		number("Leaders", func(n node) int64 { return int64(n.Leaders) }),
		number("Preferred", func(n node) int64 { return int64(n.Preferred) }),
		number("Replicas", func(n node) int64 { return int64(n.Replicas) }),
		number("Metadata lag", func(n node) int64 { return n.MetadataLag }),
	}}
}

var partitionTable = ui.Table[health.PartitionStatus]{
	Label: "Partitions",
	Empty: ui.Empty("None", h.P(g.Text("Every partition has a leader and all of its replicas."))),
	Columns: []ui.Column[health.PartitionStatus]{
		{Title: "Topic", Sort: "topic", Cell: func(p health.PartitionStatus) g.Node {
			return ui.Link(ui.URL("/ui/topics/view", "name", p.Topic), p.Topic)
		}},
		{Title: "Partition", Numeric: true, Cell: func(p health.PartitionStatus) g.Node {
			return ui.Number(p.Partition)
		}},
		{Title: "State", Sort: "state", Cell: func(p health.PartitionStatus) g.Node {
			return ui.Badge(toneOf(p.State), p.State)
		}},
		{Title: "Leader", Numeric: true, Cell: func(p health.PartitionStatus) g.Node {
			return ui.Number(p.Leader)
		}},
		{Title: "Replicas", Cell: func(p health.PartitionStatus) g.Node { return ids(p.Replicas) }},
		{Title: "In sync", Cell: func(p health.PartitionStatus) g.Node { return ids(p.ISR) }},
	},
}

func ids(list []int32) g.Node {
	text := strings.ReplaceAll(strings.Trim(fmt.Sprint(list), "[]"), " ", ",\u00a0")
	return g.Text(cmp.Or(text, "–"))
}

// electPreferred gives each partition to its first replica, if that is in sync.
func electPreferred(r *ui.Request) (ui.Done, error) {
	req := kmsg.NewPtrElectLeadersRequest()
	req.Version = 2
	req.TimeoutMillis = 20_000
	resp, err := req.RequestWith(r.Context(), survey.At(r.Cluster, survey.AnyNode))
	if err != nil {
		return ui.Done{}, err
	}
	moved := 0
	left := 0
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			switch p.ErrorCode {
			case 0:
				moved++
			case kerr.ElectionNotNeeded.Code:
			case kerr.PreferredLeaderNotAvailable.Code:
				left++
			default:
				return ui.Done{}, survey.CodeError(p.ErrorCode, p.ErrorMessage)
			}
		}
	}
	message := "Moved " + ui.Count(moved, "leader") + "."
	if left > 0 {
		message += " The preferred replica of " + ui.Count(left, "partition") + " is not in sync."
	}
	return ui.Done{Message: message}, survey.CodeError(resp.ErrorCode, nil)
}
