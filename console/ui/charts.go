package ui

import (
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

// TrafficPath serves the counters that Charts poll.
const TrafficPath = Root + "traffic"

// Charts returns the frames that charts.js draws in. They have their final size from the start. A
// page may have only one such section.
func Charts(title string, charts ...g.Node) g.Node {
	return h.Section(h.ID("charts"), h.Data("source", TrafficPath),
		h.Div(h.Class("toolbar"), h.H2(g.Text(title)),
			h.Div(h.Class("actions scripted"),
				h.Span(h.ID("charts-state"), h.Class("muted"), h.Role("status")),
				h.Select(h.ID("charts-span"), h.Aria("label", "Period of the charts"),
					h.Option(h.Value("3600"), g.Text("Last hour")),
					h.Option(h.Value("600"), g.Text("Last 10 minutes")),
					h.Option(h.Value("120"), g.Text("Last 2 minutes"))),
				h.Button(h.ID("charts-pause"), h.Type("button"), g.Text("Pause")))),
		h.NoScript(h.P(g.Text("The charts need JavaScript. "),
			h.A(h.Href(TrafficPath), g.Text("Their counters are available as JSON.")))),
		h.Div(h.Class("charts scripted"), g.Group(charts)),
		Script("charts.js"))
}

// Chart is one of the Charts. It takes the key and the label of each series.
func Chart(title, unit string, series ...string) g.Node {
	var legend g.Group
	for i := 0; i < len(series); i += 2 {
		legend = append(legend,
			h.Div(h.Dt(g.Text(series[i+1])), h.Dd(h.Data("series", series[i]), g.Text("–"))))
	}
	return h.Div(h.Class("chart"), h.Data("unit", unit), h.H3(g.Text(title)), h.Dl(legend),
		h.Div(h.Class("plot"), h.Role("img"), h.Aria("label", "No data yet"),
			h.Small(), h.SVG(g.Attr("viewBox", "0 0 600 100"),
				g.Attr("preserveAspectRatio", "none"))))
}
