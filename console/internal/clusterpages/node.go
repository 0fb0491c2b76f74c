package clusterpages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/protocol/report"
	"oncelog/survey"
	"oncelog/survey/health"
)

// nodeHead is what every tab of a node shows.
type nodeHead struct {
	Node   health.NodeDetail `json:"node"`
	Silent []survey.Silence  `json:"silent,omitempty"` // why the node's own data is missing

	replicas []health.Replica
}

func loadNodeHead(r *ui.Request) (hd nodeHead, err error) {
	id, err := r.Int("id", -1)
	if err != nil || id < 0 || id > math.MaxInt32 {
		return hd, ui.Errorf(http.StatusBadRequest, "id must be the number of a node, not %.40q",
			r.Param("id"))
	}
	hd.Node, hd.replicas, err = health.ExamineNode(r.Context(), r.Cluster, int32(id))
	if errors.Is(err, health.ErrNoSuchNode) {
		err = ui.OrStatus(http.StatusNotFound, err)
	}
	return hd, err
}

// ask calls f if the node is up, and notes a failure in Silent. It returns that failure.
func (hd *nodeHead) ask(r *ui.Request, f func(ctx context.Context, node int32) error) error {
	if hd.Node.State != health.Up {
		reason := "it is " + hd.Node.State
		hd.Silent = []survey.Silence{{Node: hd.Node.ID, Reason: reason, Err: errors.New(reason)}}
	} else {
		_, hd.Silent = survey.Each(r.Context(), map[int32]bool{hd.Node.ID: true},
			func(ctx context.Context, node int32, _ bool) (bool, error) {
				return true, f(ctx, node)
			})
	}
	if len(hd.Silent) == 0 {
		return nil
	}
	return hd.Silent[0].Err
}

func nodeURL(path string, id int32, pairs ...string) string {
	return ui.URL(path, append([]string{"id", fmt.Sprint(id)}, pairs...)...)
}

func nodeLink(id int32) g.Node {
	if id < 0 {
		return ui.Number(id)
	}
	return h.A(h.Href(nodeURL(nodePath, id)), g.Textf("Node\u00a0%d", id))
}

func nodeBadges(n health.NodeStatus, controller bool) g.Node {
	return ui.Row(ui.Badge(toneOf(n.State), n.State),
		g.If(n.Intention != "", ui.Badge(ui.Warn, n.Intention)),
		g.If(controller, ui.Badge(ui.Info, "active controller")))
}

func (hd nodeHead) view(r *ui.Request, body ...g.Node) ui.View {
	n := hd.Node
	tabs := []ui.Tab{{Label: "Summary", URL: nodeURL(nodePath, n.ID)}}
	if n.IsBroker() {
		tabs = append(tabs, ui.Tab{Label: "Replicas", URL: nodeURL(replicasPath, n.ID)})
	}
	tabs = append(tabs, ui.Tab{Label: "Settings", URL: nodeURL(settingsPath, n.ID)})
	return ui.View{
		Title: fmt.Sprint("Node ", n.ID), Lead: nodeBadges(n.NodeStatus, n.Controller),
		Body: g.Group{
			r.Tabs(tabs...),
			g.Map(n.Problems, func(problem string) g.Node {
				return ui.Notice(ui.Bad, g.Text(ui.Sentence(problem)))
			}),
			g.If(n.State == health.Up, ui.Silences(hd.Silent)), // Otherwise a problem says why.
			g.Group(body),
		},
	}
}

type nodePage struct {
	nodeHead
	Process report.Node        `json:"process,omitzero"`
	Disks   []survey.Directory `json:"disks,omitempty"`
}

func loadNode(r *ui.Request) (page nodePage, err error) {
	page.nodeHead, err = loadNodeHead(r)
	if err != nil {
		return page, err
	}
	page.ask(r, func(ctx context.Context, node int32) error {
		var disksErr, err error
		if page.Node.IsBroker() {
			page.Disks, disksErr = survey.Directories(ctx, r.Cluster, node)
		}
		page.Process, err = survey.DescribeProcess(ctx, r.Cluster, node)
		return cmp.Or(disksErr, err)
	})
	return page, nil
}

func renderNode(r *ui.Request, page nodePage) ui.View {
	n := page.Node
	p := page.Process
	return page.view(r,
		g.If(n.IsBroker(), page.stats()),
		ui.Facts(
			ui.Fact("Version", orUnknown(p.Version)),
			g.If(!p.Started.IsZero(), ui.Fact("Started", r.Ago(p.Started))),
			g.If(p.HostName != "", ui.Fact("Host name", ui.Name(p.HostName))),
			ui.Fact("Roles", g.Text(n.Roles)),
			g.If(n.Quorum != "", ui.Fact("Quorum", g.Text(n.Quorum), g.If(n.MetadataLag > 0,
				ui.Muted(fmt.Sprint(", with a metadata lag of ", n.MetadataLag))))),
			g.If(n.Rack != "", ui.Fact("Rack", ui.Name(n.Rack))),
			g.If(len(p.Listeners) == 0, ui.Fact("Address", orUnknown(n.Address))),
			g.If(len(p.Listeners) > 0, ui.Fact("Listeners", g.Map(p.Listeners, listener)))),
		g.If(len(page.Disks) > 0, ui.Section("Disks", directoryTable.Of(page.Disks),
			h.P(h.A(h.Href(diskPath), g.Text("Show the largest topics and the budget"))))))
}

func (page nodePage) stats() g.Node {
	n := page.Node
	count := func(label string, count int, search ...string) g.Node {
		return ui.Stat(label, h.A(h.Href(nodeURL(replicasPath, n.ID, search...)), ui.Number(count)))
	}
	size := int64(-1)
	for _, d := range page.Disks {
		if !d.Failed {
			size = max(size, 0) + d.LogBytes
		}
	}
	return ui.Stats(
		count("Replicas", n.Replicas),
		ui.Stat("Leaders", ui.Number(n.Leaders),
			ui.Muted(" preferred:\u00a0"), h.Small(ui.Number(n.Preferred))),
		count("Out of sync", n.OutOfSync, "sort", "state"),
		ui.Stat("Logs", ui.Bytes(size)))
}

func orUnknown(text string) g.Node {
	if text == "" {
		return ui.Muted("unknown")
	}
	return ui.Name(text)
}

func listener(l report.HostListener) g.Node {
	address := net.JoinHostPort(cmp.Or(l.Host, l.Bound), fmt.Sprint(l.Port))
	return h.Div(ui.Name(l.Name+"://"+address),
		g.If(l.Protocol != l.Name, ui.Muted(" "+l.Protocol)))
}

var directoryTable = ui.Table[survey.Directory]{
	Label: "Log directories",
	Columns: []ui.Column[survey.Directory]{
		{Title: "Log directory", Cell: func(d survey.Directory) g.Node { return ui.Name(d.Path) }},
		{Title: "State", Cell: func(d survey.Directory) g.Node {
			switch {
			case d.Failed:
				return ui.Badge(ui.Bad, "failed")
			case d.FreeBytes < d.TotalBytes/100*lowDiskPercent:
				return ui.Badge(ui.Warn, "nearly full")
			case d.Cordoned:
				return ui.Badge(ui.Warn, "cordoned")
			}
			return ui.Badge(ui.Good, "ok")
		}},
		{Title: "Replicas", Numeric: true, Cell: func(d survey.Directory) g.Node {
			return g.If(!d.Failed, ui.Number(d.Replicas))
		}},
		{Title: "Logs", Numeric: true,
			Cell: func(d survey.Directory) g.Node { return ui.Bytes(d.LogBytes) }},
		{Title: "Volume in use", Cell: func(d survey.Directory) g.Node {
			return g.If(d.TotalBytes > 0,
				ui.Meter("Volume in use", d.TotalBytes-d.FreeBytes, d.TotalBytes))
		}},
		{Title: "Free", Numeric: true,
			Cell: func(d survey.Directory) g.Node { return ui.Bytes(d.FreeBytes) }},
		{Title: "Size", Numeric: true,
			Cell: func(d survey.Directory) g.Node { return ui.Bytes(d.TotalBytes) }},
	},
}
