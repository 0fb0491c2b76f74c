package clusterpages

import (
	"context"
	"slices"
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
	// History has earlier counters, the oldest first, if the parameter history asks for them.
	History []moment `json:"history,omitempty"`
}

type moment struct {
	AgeMillis int64                    `json:"ageMillis"`
	Nodes     map[int32]report.Traffic `json:"nodes"`
}

func loadTraffic(r *ui.Request) (t traffic, err error) {
	ctx, cancel := context.WithTimeout(r.Context(), pollTimeout)
	defer cancel()
	t.Nodes, t.Silent, err = survey.Reports[report.Traffic](ctx, r.Cluster, report.KindTraffic, "")
	if err == nil && r.Checked("history") {
		t.History = loadHistory(r, t.Nodes)
	}
	return t, err
}

// loadHistory lines up the samples of the nodes that have answered. Their clocks may differ, so it
// counts back from each node's latest sample. A node without a history is left out.
func loadHistory(r *ui.Request, now map[int32]report.Traffic) []moment {
	const interval = int64(report.HistoryInterval / time.Millisecond)
	lists, _ := survey.Each(r.Context(), now,
		func(ctx context.Context, node int32, _ report.Traffic) ([]report.Traffic, error) {
			return survey.Report[[]report.Traffic](
				ctx, r.Cluster, node, report.KindTrafficHistory, "")
		})
	moments := make([]moment, time.Hour/report.HistoryInterval+1) // the latest first
	for node, list := range lists {
		for _, t := range list {
			i := (list[len(list)-1].TimeMillis - t.TimeMillis + interval/2) / interval
			age := now[node].TimeMillis - t.TimeMillis
			if i < 0 || i >= int64(len(moments)) || age <= 0 {
				continue
			}
			if moments[i].Nodes == nil {
				moments[i].Nodes = map[int32]report.Traffic{}
			}
			moments[i].Nodes[node] = t
			moments[i].AgeMillis = max(moments[i].AgeMillis, age)
		}
	}
	slices.Reverse(moments)
	return slices.DeleteFunc(moments, func(m moment) bool { return m.Nodes == nil })
}

// charts returns the frames that charts.js draws in. They have their final size from the start.
func charts() g.Node {
	return h.Section(h.ID("charts"), h.Data("source", trafficPath),
		h.Div(h.Class("toolbar"), h.H2(g.Text("Traffic")),
			h.Div(h.Class("actions scripted"),
				h.Span(h.ID("charts-state"), h.Class("muted"), h.Role("status")),
				h.Select(h.ID("charts-span"), h.Aria("label", "Period of the charts"),
					h.Option(h.Value("3600"), g.Text("Last hour")),
					h.Option(h.Value("600"), g.Text("Last 10 minutes")),
					h.Option(h.Value("120"), g.Text("Last 2 minutes"))),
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
