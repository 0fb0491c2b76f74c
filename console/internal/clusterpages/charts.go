package clusterpages

import (
	"context"
	"slices"
	"time"

	g "maragu.dev/gomponents"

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

func charts() g.Node {
	return ui.Charts("Traffic",
		ui.Chart("Records per second", "count", "recordsIn", "Produced"),
		ui.Chart("Bytes per second", "bytes", "bytesIn", "In", "bytesOut", "Out"),
		ui.Chart("Requests per second", "count",
			"produces", "Produce", "fetches", "Fetch", "otherRequests", "Other"),
		ui.Chart("Produce latency", "seconds", "median", "Median", "p99", "99th percentile"),
		ui.Chart("Errors per second", "count", "produceErrors", "Produce", "fetchErrors", "Fetch"),
		ui.Chart("Connections", "count", "connections", "Open"))
}
