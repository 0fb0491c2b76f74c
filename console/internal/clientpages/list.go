package clientpages

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/protocol/report"
	"oncelog/survey"
)

const (
	listPath = "/ui/clients"
	viewPath = "/ui/clients/view"
)

// Register adds the pages.
func Register(s *ui.Site) {
	ui.Get(s, listPath, loadList, renderList)
	ui.Get(s, viewPath, loadView, func(r *ui.Request, v view) ui.View {
		return renderView(s, r, v)
	})
}

// A tab is a selection of the clients.
type tab struct {
	show, label string
	has         func(survey.Client) bool
	empty       string
}

var tabs = []tab{
	{"", "All", func(c survey.Client) bool { return !c.IsNode }, "No clients in the last hour"},
	{"connected", "Connected", func(c survey.Client) bool { return !c.IsNode && c.Open > 0 },
		"No client is connected"},
	{"problems", "With problems", func(c survey.Client) bool { return len(c.Problems) > 0 },
		"Nothing went wrong for a client in the last hour"},
	{"nodes", "Other nodes", func(c survey.Client) bool { return c.IsNode },
		"No other node is connected"},
}

type list struct {
	ui.List[survey.Client]
	Omitted int              `json:"omitted,omitempty"`
	Silent  []survey.Silence `json:"silent,omitempty"`

	counts []int // by tab
	tab    tab
}

// selectors are the parameters that narrow the list to the users of one resource.
var selectors = []struct{ param, noun, prefix string }{
	{"topic", "topic", report.ByTopic}, {"group", "group", report.ByGroup},
	{"transaction", "transactional id", report.ByTransaction},
}

// selection returns the filter of a request and its description, or "" for both.
func selection(r *ui.Request) (filter, noun, name string) {
	for _, s := range selectors {
		if name := r.Param(s.param); name != "" {
			return s.prefix + name, s.noun, name
		}
	}
	return "", "", ""
}

func loadList(r *ui.Request) (list, error) {
	filter, _, _ := selection(r)
	all, err := survey.ListClients(r.Context(), r.Cluster, filter)
	if err != nil {
		return list{}, err
	}
	l := list{Omitted: all.Omitted, Silent: all.Silent, counts: make([]int, len(tabs))}
	var shown []survey.Client
	for i, t := range tabs {
		current := t.show == r.Param("show")
		if current {
			l.tab = t
		}
		for _, c := range all.Clients {
			if t.has(c) {
				l.counts[i]++
				if current {
					shown = append(shown, c)
				}
			}
		}
	}
	if l.tab.has == nil {
		return l, ui.Errorf(http.StatusBadRequest, "show must be connected, problems or nodes")
	}
	type client = survey.Client
	l.List = ui.Paginate(r, shown, ui.Listing[client]{
		Text: searchText, Default: "id",
		Sorts: map[string]func(a, b client) int{
			"id":       func(a, b client) int { return cmp.Compare(a.ID, b.ID) },
			"host":     func(a, b client) int { return cmp.Compare(a.Host, b.Host) },
			"library":  func(a, b client) int { return cmp.Compare(a.Software(), b.Software()) },
			"in":       func(a, b client) int { return cmp.Compare(a.BytesIn, b.BytesIn) },
			"out":      func(a, b client) int { return cmp.Compare(a.BytesOut, b.BytesOut) },
			"lastSeen": func(a, b client) int { return a.LastSeen.Compare(b.LastSeen) },
		},
	})
	return l, nil
}

func searchText(c survey.Client) string {
	words := []string{c.ID, c.Principal, c.Host, c.Listener, c.Library, c.Version}
	for _, t := range c.Topics {
		words = append(words, t.Name)
	}
	for _, names := range [][]report.NameUse{c.Groups, c.Transactions} {
		for _, n := range names {
			words = append(words, n.Name)
		}
	}
	return strings.Join(words, " ")
}

func renderList(r *ui.Request, l list) ui.View {
	var links []ui.Tab
	for i, t := range tabs {
		if t.show != "nodes" || l.counts[i] > 0 || l.tab.show == t.show {
			label := fmt.Sprintf("%s (%d)", t.label, l.counts[i])
			links = append(links, ui.Tab{Label: label, URL: r.With("show", t.show, "page", "")})
		}
	}
	lead := g.Text("Who is connected to any node, or was in the last hour.")
	if _, noun, name := selection(r); name != "" {
		lead = g.Group{
			g.Text("Those that use the " + noun + " "), ui.Name(name), g.Text(". "),
			h.A(h.Href(listPath), g.Text("Show all clients")),
		}
	}
	return ui.View{Title: "Clients", Lead: lead, Body: g.Group{
		ui.Silences(l.Silent),
		g.If(l.Omitted > 0, ui.Notice(ui.Warn, g.Textf(
			"There are too many to list: at least %s that were quiet for longest are missing.",
			ui.Count(l.Omitted, "client")))),
		r.Tabs(links...),
		table(r, l.tab).Paged(r, l.List),
	}}
}

func table(r *ui.Request, t tab) ui.Table[survey.Client] {
	type client = survey.Client
	return ui.Table[client]{
		Label: "Clients",
		Empty: ui.Empty(t.empty, g.If(t.show == "", h.P(g.Text(
			"A producer, a consumer or a tool appears here with its first request.")))),
		Columns: []ui.Column[client]{
			{Title: "Client id", Sort: "id", Cell: func(c client) g.Node {
				link := ui.Link(ui.URL(viewPath, "key", c.Key), cmp.Or(c.ID, c.Name()))
				return g.Group{link, h.Br(), ui.Muted(c.Doing())}
			}},
			{Title: "State", Cell: state},
			{Title: "From", Sort: "host", Cell: func(c client) g.Node {
				return g.Group{ui.Name(c.Host), h.Br(), ui.Muted(c.User())}
			}},
			{Title: "Library", Sort: "library", Cell: func(c client) g.Node {
				if c.Library == "" {
					return ui.Muted("not sent")
				}
				return g.Group{ui.Name(c.Library), h.Br(), ui.Name(c.Version)}
			}},
			{Title: "Sent", Sort: "in", Numeric: true,
				Cell: func(c client) g.Node { return ui.Bytes(c.BytesIn) }},
			{Title: "Received", Sort: "out", Numeric: true,
				Cell: func(c client) g.Node { return ui.Bytes(c.BytesOut) }},
			{Title: "Last seen", Sort: "lastSeen", Numeric: true,
				Cell: func(c client) g.Node { return r.Ago(c.LastSeen) }},
		},
	}
}

func state(c survey.Client) g.Node {
	badge := ui.Badge(ui.Plain, "Left")
	if c.Open > 0 {
		badge = ui.Badge(ui.Good, "Connected")
	}
	return ui.Row(badge,
		g.If(len(c.Problems) > 0, ui.Badge(ui.Warn, ui.Count(len(c.Problems), "problem"))))
}
