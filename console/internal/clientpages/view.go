package clientpages

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"unicode/utf8"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/protocol/report"
	"oncelog/survey"
)

type view struct {
	survey.Client
	Silent []survey.Silence `json:"silent,omitempty"`
}

func loadView(r *ui.Request) (view, error) {
	found, err := survey.ListClients(r.Context(), r.Cluster, report.ByKey+r.Param("key"))
	switch {
	case err != nil:
		return view{}, err
	case len(found.Clients) > 0:
		return view{found.Clients[0], found.Silent}, nil
	case len(found.Silent) > 0:
		return view{}, ui.Errorf(http.StatusServiceUnavailable,
			"the nodes that answered do not know this client; node %d: %s",
			found.Silent[0].Node, found.Silent[0].Reason)
	}
	return view{}, ui.Errorf(http.StatusNotFound,
		"no node knows this client: one that has left is forgotten after an hour, or at a restart")
}

func renderView(s *ui.Site, r *ui.Request, v view) ui.View {
	c := v.Client
	// link leads to the page of a resource, if the site has it. The report cuts long names and
	// replaces invalid UTF-8, so such a name would lead nowhere.
	link := func(path, name string) g.Node {
		if !s.Has(path) || len(name) >= 255 || strings.ContainsRune(name, utf8.RuneError) {
			return ui.Name(name)
		}
		return ui.Link(ui.URL(path, "name", name), name)
	}
	names := func(title, column, path string, all []report.NameUse) g.Node {
		type use = report.NameUse
		return section(title, all, []ui.Column[use]{
			{Title: column, Cell: func(n use) g.Node { return link(path, n.Name) }},
			{Title: "Last used", Numeric: true, Cell: func(n use) g.Node { return r.Ago(n.Last) }},
		})
	}
	topic := func(name string) g.Node { return link("/ui/topics/view", name) }
	return ui.View{Title: cmp.Or(c.ID, c.Name()), Lead: state(c), Body: g.Group{
		ui.Silences(v.Silent),
		g.If(c.Stranded() != "", ui.Notice(ui.Info, g.Text(c.Stranded()))),
		section("Problems in the last hour", c.Problems, problemColumns(r)),
		ui.Section("Connections", facts(r, c)),
		section("Topics", c.Topics, topicColumns(r, topic)),
		names("Groups", "Group", "/ui/groups/view", c.Groups),
		names("Transactional ids", "Transactional id", "/ui/transactions/view", c.Transactions),
		g.If(len(c.Partitions) > 0, ui.Section("Fetch positions", positions(r, c.Partitions))),
		section("Requests", c.APIs, apiColumns(r)),
		g.If(c.Incomplete, h.P(ui.Muted("This client uses more names than the broker keeps track "+
			"of, so some are missing."))),
	}}
}

// section shows a table under its title, unless it is empty.
func section[T any](title string, rows []T, columns []ui.Column[T]) g.Node {
	if len(rows) == 0 {
		return nil
	}
	table := ui.Table[T]{Label: title + " of this client", Columns: columns}
	return ui.Section(title, table.Of(rows))
}

func facts(r *ui.Request, c survey.Client) g.Node {
	nodes := "node " + strings.ReplaceAll(strings.Trim(fmt.Sprint(c.Nodes), "[]"), " ", ", node ")
	return ui.Facts(
		ui.Fact("Principal", ui.Name(cmp.Or(c.Principal, c.User()))),
		ui.Fact("Host", ui.Name(c.Host)),
		ui.Fact("Listener", ui.Name(c.Listener)),
		ui.Fact("Library", g.Text(cmp.Or(c.Software(), "not sent"))),
		ui.Fact("Seen by", g.Text(nodes)),
		ui.Fact("Open", ui.Number(c.Open)),
		ui.Fact("Closed", ui.Number(c.Closed)),
		ui.Fact("First seen", r.Ago(c.Since)),
		ui.Fact("Last seen", r.Ago(c.LastSeen)),
		ui.Fact("Sent", ui.Bytes(c.BytesIn)),
		ui.Fact("Received", ui.Bytes(c.BytesOut)),
		g.If(len(c.Advertised) > 0,
			ui.Fact("Advertised to it", ui.Name(strings.Join(c.Advertised, ", ")))),
	)
}

func problemColumns(r *ui.Request) []ui.Column[report.Problem] {
	type problem = report.Problem
	return []ui.Column[problem]{
		{Title: "What", Cell: func(p problem) g.Node { return g.Text(survey.DescribeProblem(p)) }},
		{Title: "Times", Numeric: true, Cell: func(p problem) g.Node { return ui.Number(p.Count) }},
		{Title: "First", Numeric: true, Cell: func(p problem) g.Node { return r.Ago(p.First) }},
		{Title: "Last", Numeric: true, Cell: func(p problem) g.Node { return r.Ago(p.Last) }},
	}
}

func topicColumns(r *ui.Request, link func(string) g.Node) []ui.Column[report.TopicUse] {
	type use = report.TopicUse
	return []ui.Column[use]{
		{Title: "Topic", Cell: func(t use) g.Node { return link(t.Name) }},
		{Title: "Isolation", Cell: func(t use) g.Node { return g.Text(t.Isolation()) }},
		{Title: "Produced", Numeric: true,
			Cell: func(t use) g.Node { return ui.Bytes(t.ProducedBytes) }},
		{Title: "Fetched", Numeric: true,
			Cell: func(t use) g.Node { return ui.Bytes(t.FetchedBytes) }},
		{Title: "Last used", Numeric: true, Cell: func(t use) g.Node { return r.Ago(t.Last()) }},
	}
}

func positions(r *ui.Request, all []report.PartitionUse) g.Node {
	type use = report.PartitionUse
	var listing ui.Listing[use]
	if len(all) > ui.PageSize {
		listing.Text = func(p use) string { return fmt.Sprint(p.Topic, "-", p.Partition) }
	}
	return ui.Table[use]{Label: "Partitions", Columns: []ui.Column[use]{
		{Title: "Topic", Cell: func(p use) g.Node { return ui.Name(p.Topic) }},
		{Title: "Partition", Numeric: true,
			Cell: func(p use) g.Node { return ui.Number(p.Partition) }},
		{Title: "Offset", Numeric: true, Cell: func(p use) g.Node { return ui.Number(p.Offset) }},
		{Title: "Fetch limit", Numeric: true,
			Cell: func(p use) g.Node { return ui.Bytes(p.MaxBytes) }},
		{Title: "Last fetch", Numeric: true, Cell: func(p use) g.Node { return r.Ago(p.Last) }},
	}}.Paged(r, ui.Paginate(r, all, listing))
}

func apiColumns(r *ui.Request) []ui.Column[report.APIUse] {
	type use = report.APIUse
	return []ui.Column[use]{
		{Title: "API", Cell: func(a use) g.Node { return g.Text(a.Name) }},
		{Title: "Version", Numeric: true, Cell: func(a use) g.Node { return ui.Number(a.Version) }},
		{Title: "Requests", Numeric: true, Cell: func(a use) g.Node { return ui.Number(a.Count) }},
		{Title: "Last", Numeric: true, Cell: func(a use) g.Node { return r.Ago(a.Last) }},
	}
}
