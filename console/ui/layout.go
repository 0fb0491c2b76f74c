package ui

import (
	"bytes"
	"embed"
	"fmt"
	"hash/crc32"
	"net/http"
	"strings"
	"sync"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

// A View is the part of a page that the layout surrounds. Only Title is required.
type View struct {
	Title   string // may be a user's text
	Lead    g.Node // a line below the title
	Actions g.Node // buttons beside the title
	Body    g.Node
}

type section struct{ label, path string }

// sections are in the order of the navigation, which shows those that have a page.
var sections = []section{
	{"Overview", Root},
	{"Topics", "/ui/topics"},
	{"Groups", "/ui/groups"},
	{"Transactions", "/ui/transactions"},
	{"Clients", "/ui/clients"},
	{"Access", "/ui/access"},
	{"Nodes", "/ui/nodes"},
	{"Disk", "/ui/disk"},
	{"Backups", "/ui/backups"},
	{"Explain", "/ui/explain"},
	{"Doctor", "/ui/doctor"},
}

func (r *Request) section() section {
	for _, s := range sections[1:] {
		if strings.HasPrefix(r.url.Path+"/", s.path+"/") && r.site.Has(s.path) {
			return s
		}
	}
	return sections[0]
}

func document(title string, body ...g.Node) g.Node {
	return h.Doctype(h.HTML(h.Lang("en"),
		h.Head(
			h.Meta(h.Charset("utf-8")),
			h.Meta(h.Name("viewport"), h.Content("width=device-width, initial-scale=1")),
			h.TitleEl(g.Text(title+" · Oncelog")),
			h.Link(h.Rel("icon"), h.Href(assetURL("icon.svg"))),
			h.Link(h.Rel("stylesheet"), h.Href(assetURL("console.css"))),
			// It is not deferred, so that the theme is set before the first paint.
			h.Script(h.Src(assetURL("console.js"))),
		),
		h.Body(body...),
	))
}

func (r *Request) layout(v View) g.Node {
	in := r.section()
	var failure g.Node
	if r.failed != nil {
		failure = h.Div(h.Role("alert"), Notice(Bad, g.Text(Sentence(r.failedWith.Error()))))
	}
	return document(shorten(visible(v.Title), 80),
		h.A(h.Class("skip"), h.Href("#main"), g.Text("Skip to content")),
		r.header(in),
		h.Main(h.ID("main"), h.TabIndex("-1"),
			h.Div(h.Class("heading"),
				h.Div(
					g.If(in.path != r.url.Path && in.path != Root && v.Title != in.label,
						h.A(h.Class("up"), h.Href(in.path), g.Text(in.label))),
					h.H1(Name(v.Title)),
					g.If(v.Lead != nil, h.Div(h.Class("lead"), v.Lead))),
				g.If(v.Actions != nil, h.Div(h.Class("actions"), v.Actions))),
			g.If(r.done.Message != "", h.Div(h.Role("status"),
				Notice(Good, h.P(g.Text(visible(r.done.Message))),
					g.If(r.done.Output != "", Pre(r.done.Output)),
					g.If(r.done.Secret != "", Command(r.done.Secret))))),
			failure,
			v.Body),
		h.Footer(
			h.Span(g.Textf("Oncelog %s on node %d", r.site.Version, r.NodeID)),
			g.If(r.site.Has(r.url.Path),
				h.A(h.Href(r.With("format", "json")), g.Text("This page as JSON"))),
			h.A(h.Href("/metrics"), g.Text("Metrics"))),
	)
}

func (r *Request) header(in section) g.Node {
	var links g.Group
	for _, s := range sections {
		if r.site.Has(s.path) {
			links = append(links,
				h.A(h.Href(s.path), g.If(s == in, h.Aria("current", "page")), g.Text(s.label)))
		}
	}
	return h.Header(
		h.A(h.Class("brand"), h.Href(Root),
			h.Img(h.Src(assetURL("icon.svg")), h.Alt(""), h.Width("22"), h.Height("22")),
			g.Text("Oncelog")),
		h.Nav(h.Aria("label", "Sections"), links),
		h.Div(h.Class("session"),
			g.If(r.Caller.LoggedIn, Name(r.Caller.Principal)),
			h.Button(h.ID("theme"), h.Type("button"), h.Class("scripted"),
				h.Aria("label", "Dark theme"), h.Title("Switch between light and dark"))),
	)
}

const assetPath = Root + "assets/"

//go:embed assets
var assets embed.FS

// assetVersion changes with the content of the assets, so that browsers may cache them forever.
var assetVersion = sync.OnceValue(func() string {
	sum := crc32.NewIEEE()
	entries, _ := assets.ReadDir("assets")
	for _, e := range entries {
		content, _ := assets.ReadFile("assets/" + e.Name())
		sum.Write(content)
	}
	return fmt.Sprintf("%08x", sum.Sum32())
})

func assetURL(name string) string { return assetPath + name + "?v=" + assetVersion() }

// Script runs one of the assets once the page is parsed.
func Script(name string) g.Node { return h.Script(h.Src(assetURL(name)), h.Defer()) }

// Style applies one of the assets to the page.
func Style(name string) g.Node { return h.Link(h.Rel("stylesheet"), h.Href(assetURL(name))) }

// serveAsset reports whether r was for an asset.
func serveAsset(w http.ResponseWriter, r *http.Request) bool {
	name, ok := strings.CutPrefix(r.URL.Path, assetPath)
	if !ok {
		return false
	}
	content, err := assets.ReadFile("assets/" + name)
	if err != nil {
		return false
	}
	_, extension, _ := strings.Cut(name, ".")
	w.Header().Set("Content-Type", map[string]string{
		"css": "text/css; charset=utf-8", "js": "text/javascript; charset=utf-8",
		"svg": "image/svg+xml",
	}[extension])
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if r.URL.Query().Get("v") == assetVersion() {
		w.Header().Set("Cache-Control", "private, max-age=31536000, immutable")
	}
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content))
	return true
}
