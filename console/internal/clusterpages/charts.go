package clusterpages

import (
	"context"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/protocol/report"
	"oncelog/survey"
)

// pollTimeout is short, so that an unresponsive node does not stop the charts of the others.
const pollTimeout = 1500 * time.Millisecond

type traffic struct {
	Nodes  map[int32]report.Traffic `json:"nodes"`
	Silent []survey.Silence         `json:"silent,omitempty"`
}

func loadTraffic(r *ui.Request) (t traffic, err error) {
	ctx, cancel := context.WithTimeout(r.Context(), pollTimeout)
	defer cancel()
	t.Nodes, t.Silent, err = survey.Reports[report.Traffic](ctx, r.Cluster, report.KindTraffic, "")
	return t, err
}

// charts returns the frames that charts.js draws in. They have their final size from the start.
func charts() g.Node {
	return h.Section(h.ID("charts"), h.Data("source", trafficPath),
		h.Div(h.Class("toolbar"), h.H2(g.Text("Traffic")),
			h.Div(h.Class("actions scripted"),
				h.Span(h.ID("charts-state"), h.Class("muted"), h.Role("status"),
					g.Text("Last 2 minutes")),
				h.Button(h.ID("charts-pause"), h.Type("button"), g.Text("Pause")))),
		h.NoScript(h.P(g.Text("The charts need JavaScript. "),
			h.A(h.Href(trafficPath), g.Text("Their counters are available as JSON.")))),
		h.Div(h.Class("charts scripted"),
			chart("Records per second", "count", "recordsIn", "Produced"),
			chart("Bytes per second", "bytes", "bytesIn", "In", "bytesOut", "Out"),
			chart("Requests per second", "count",
				"produces", "Produce", "fetches", "Fetch", "otherRequests", "Other"),
			chart("Produce latency", "seconds", "median", "Median", "p99", "99th percentile"),
			chart("Errors per second", "count", "produceErrors", "Produce", "fetchErrors", "Fetch"),
			chart("Connections", "count", "connections", "Open")),
		ui.Script("charts.js"))
}

// chart takes the key and the label of each series.
func chart(title, unit string, series ...string) g.Node {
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
