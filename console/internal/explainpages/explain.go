package explainpages

import (
	"net/http"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/explain"
	"oncelog/internal/units"
)

const path = "/ui/explain"

// Register adds the page. It takes ?group=, ?topic= or ?transaction=, or ?subject= with ?name=.
func Register(s *ui.Site) { ui.Get(s, path, load, render) }

var subjects = []ui.Option{
	{Value: string(explain.Group), Label: "Group"},
	{Value: string(explain.Topic), Label: "Topic"},
	{Value: string(explain.Transaction), Label: "Transactional id"},
}

// load returns the zero Explanation if nothing is asked.
func load(r *ui.Request) (e explain.Explanation, err error) {
	subject := r.Param("subject")
	name := r.Param("name")
	for _, s := range subjects {
		if value := r.Param(s.Value); value != "" {
			subject = s.Value
			name = value
		}
	}
	var o explain.Options
	if text := r.Param("patience"); text != "" {
		o.Patience, err = units.ParseDuration(text)
		if err != nil || o.Patience <= 0 {
			return e, ui.Errorf(http.StatusBadRequest,
				"patience must be a time such as 90s or 5m")
		}
	}
	if name == "" {
		return e, nil
	}
	return explain.Explain(r.Context(), r.Cluster, explain.Subject(subject), name, o)
}

var (
	tones = map[explain.Severity]ui.Tone{
		explain.Standstill: ui.Bad, explain.Warning: ui.Warn, explain.Healthy: ui.Good,
	}
	labels = map[explain.Severity]string{
		explain.Standstill: "Cause", explain.Warning: "Warning", explain.Healthy: "Note",
	}
)

func render(r *ui.Request, e explain.Explanation) ui.View {
	view := ui.View{Title: "Explain", Lead: g.Text("Why is it stalled?")}
	form := r.Query(path, "Explain",
		ui.Field{Name: "subject", Label: "Kind", Value: string(e.Subject), Options: subjects},
		ui.Field{Name: "name", Label: "Name", Value: e.Name},
		ui.Field{Name: "patience", Label: "Records may wait", Placeholder: "1m"})
	if e.Name == "" {
		view.Body = g.Group{form, ui.Empty("Name a group, a topic or a transactional id",
			h.P(g.Text("You get the likely cause, its evidence, and the fix.")))}
		return view
	}
	if e.Exists {
		view.Actions = ui.Button(ui.URL("/ui/"+string(e.Subject)+"s/view", "name", e.Name),
			"Show the "+string(e.Subject))
	}
	view.Body = g.Group{
		form,
		ui.Notice(tones[e.Verdict], h.Strong(g.Text(e.Summary))),
		g.Map(e.Findings, finding),
		g.If(len(e.InOrder) > 0, ui.Section("Passed", list(e.InOrder))),
		g.If(len(e.NotChecked) > 0, ui.Section("Not checked",
			g.Map(e.NotChecked, func(gap explain.Gap) g.Node {
				return list(gap.Checks, " ("+gap.Reason+")")
			}))),
	}
	return view
}

func list(checks []string, suffix ...string) g.Node {
	return h.P(g.Text(ui.Sentence(strings.Join(checks, ", ") + strings.Join(suffix, ""))))
}

func finding(f explain.Finding) g.Node {
	return h.Section(
		h.H2(ui.Badge(tones[f.Severity], labels[f.Severity]), g.Text(" "+f.Cause)),
		h.Ul(g.Map(f.Evidence, func(line string) g.Node { return h.Li(g.Text(line)) })),
		g.If(f.Remedy != "", h.P(h.Strong(g.Text("Fix: ")), g.Text(f.Remedy))),
		g.Map(f.Commands, ui.Command))
}
