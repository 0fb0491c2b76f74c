package diskpages

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/config"
	"oncelog/console/ui"
	"oncelog/protocol/report"
	"oncelog/survey"
)

const path = "/ui/disk"

var tones = map[string]ui.Tone{
	report.StageOff: ui.Plain, report.StageOK: ui.Good, report.StageReclaiming: ui.Info,
	report.StageSlowing: ui.Warn, report.StageRefusing: ui.Bad,
}

// Register adds the page.
func Register(s *ui.Site) { ui.Get(s, path, load, render) }

func load(r *ui.Request) (survey.Disks, error) {
	preview := strings.TrimSpace(r.Param("budget"))
	if _, err := config.ParseDiskBudget(preview); err != nil {
		return survey.Disks{}, ui.Errorf(http.StatusBadRequest, "%v", err)
	}
	return survey.DescribeDisks(r.Context(), r.Cluster, preview)
}

func render(r *ui.Request, disks survey.Disks) ui.View {
	preview := strings.TrimSpace(r.Param("budget"))
	body := g.Group{r.Query(path, "Preview", ui.Field{
		Name: "budget", Label: "Try a budget", Value: preview, Placeholder: "80% or 500GB",
	})}
	if preview != "" {
		// load has checked the value, so it needs no quotes once its spaces are gone.
		body = append(body, ui.Notice(ui.Info,
			h.P(g.Text("This is a preview, and nothing has changed. To set it for all nodes:")),
			ui.Command("oncelog kafka-configs --bootstrap-server HOST:PORT --alter "+
				"--entity-type brokers --entity-default --add-config log.disk.budget="+
				strings.ReplaceAll(preview, " ", ""))))
	}
	for _, s := range disks.Silent {
		body = append(body, ui.Notice(ui.Warn,
			g.Textf("Node %d did not answer: %s", s.Node, s.Reason)))
	}
	if disks.GroupsError != "" {
		body = append(body, ui.Notice(ui.Warn,
			g.Text("Groups may be missing: "+disks.GroupsError)))
	}
	for _, n := range disks.Nodes {
		for i, d := range n.Disks {
			body = append(body, disk(r, n, d, fmt.Sprintf("n%dd%d", n.Node, i)))
		}
	}
	return ui.View{
		Title: "Disk", Body: body,
		Lead: g.Text("With a budget, the largest topics lose their oldest records before their " +
			"retention ends, so that the disk is never full."),
	}
}

func disk(r *ui.Request, n survey.NodeDisks, d report.Disk, prefix string) g.Node {
	title := fmt.Sprintf("Node %d, %s", n.Node, strings.Join(d.Dirs, ", "))
	set := d.Stage != report.StageOff
	tone := tones[d.Stage]
	if d.Flaw != "" {
		tone = ui.Warn
	}
	return ui.Section(title,
		g.If(d.Advice+d.Flaw != "", ui.Notice(tone, g.Text(cmp.Or(d.Advice, d.Flaw)))),
		ui.Stats(
			ui.Stat("Budget", g.Text(cmp.Or(n.Budget, "None")+" "),
				g.If(set, ui.Badge(tone, d.Verdict()))),
			ui.Stat("Logs", ui.Bytes(d.UsedBytes)),
			g.If(set, g.Group{
				ui.Stat("Deletes above", ui.Bytes(d.TargetBytes)),
				ui.Stat("Refuses at", ui.Bytes(d.LimitBytes)),
				ui.Stat("Due for deletion", ui.Bytes(d.DueBytes)),
			}),
			ui.Stat("Free", ui.Bytes(d.FreeBytes)),
			ui.Stat("Disk size", ui.Bytes(d.TotalBytes))),
		h.H3(g.Text("Topics")), topics(r, d, title, prefix+"t"),
		g.If(set, g.Group{h.H3(g.Text("Deleted next")), segments(r, d, title, prefix+"s")}))
}

func topicLink(name string) g.Node { return ui.Link(ui.URL("/ui/topics/view", "name", name), name) }

func more(n int, noun string) g.Node {
	return g.If(n > 0, h.P(ui.Muted("Not listed: "+ui.Count(n, noun)+".")))
}

func topics(r *ui.Request, d report.Disk, title, prefix string) g.Node {
	type row = report.DiskTopic
	list := ui.Paginate(r, d.Topics,
		ui.Listing[row]{Text: func(t row) string { return t.Name }, Prefix: prefix})
	return g.Group{ui.Table[row]{
		Label: "Topics of " + title, Empty: ui.Empty("No topic is on this disk yet"),
		Columns: []ui.Column[row]{
			{Title: "Topic", Cell: func(t row) g.Node { return topicLink(t.Name) }},
			{Title: "Size", Numeric: true, Cell: func(t row) g.Node { return ui.Bytes(t.Bytes) }},
			{Title: "Share", Cell: func(t row) g.Node {
				return ui.Meter("Share of the logs", t.Bytes, max(1, d.UsedBytes))
			}},
			{Title: "Due", Numeric: true, Cell: func(t row) g.Node {
				return ui.Bytes(cmp.Or(t.DueBytes, -1))
			}},
			{Title: "Never deleted", Cell: func(t row) g.Node { return g.Text(t.Kept) }},
		},
	}.Paged(r, list), more(d.MoreTopics, "smaller topic")}
}

func segments(r *ui.Request, d report.Disk, title, prefix string) g.Node {
	type row = report.DiskSegment
	list := ui.Paginate(r, d.Next,
		ui.Listing[row]{Text: func(s row) string { return s.Topic }, Prefix: prefix})
	return g.Group{ui.Table[row]{
		Label: "Next segments of " + title,
		Empty: ui.Empty("There is nothing that the budget may delete"),
		Columns: []ui.Column[row]{
			{Title: "Topic", Cell: func(s row) g.Node { return topicLink(s.Topic) }},
			{Title: "Partition", Numeric: true, Cell: func(s row) g.Node {
				return ui.Number(s.Partition)
			}},
			{Title: "Offsets", Numeric: true, Cell: func(s row) g.Node {
				return g.Group{ui.Number(s.FirstOffset), g.Text(" to "), ui.Number(s.LastOffset)}
			}},
			{Title: "Size", Numeric: true, Cell: func(s row) g.Node { return ui.Bytes(s.Bytes) }},
			{Title: "Written", Cell: func(s row) g.Node { return r.Ago(s.Written) }},
			{Title: "Goes", Cell: func(s row) g.Node {
				if s.Due {
					return ui.Badge(ui.Warn, s.When())
				}
				return g.Text(s.When())
			}},
			{Title: "Not read by", Cell: func(s row) g.Node {
				return ui.Row(g.Map(s.Unread, func(id string) g.Node {
					return ui.Link(ui.URL("/ui/groups/view", "name", id), id)
				}))
			}},
		},
	}.Paged(r, list), more(d.MoreNext, "later segment")}
}
