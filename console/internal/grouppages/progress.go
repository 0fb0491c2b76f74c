package grouppages

import (
	"fmt"
	"slices"
	"strings"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/protocol/report"
	"oncelog/survey"
)

// age shows a lag in time.
func age(millis int64) g.Node {
	if millis == 0 {
		return g.Text("0\u00a0s")
	}
	return ui.Duration(time.Duration(millis) * time.Millisecond)
}

func partitionAge(p survey.GroupPartition) g.Node {
	if p.AgeMillis == nil {
		return ui.Number(-1)
	}
	return age(*p.AgeMillis)
}

func trend(group survey.Group) g.Node {
	p := group.Progress
	tone := ui.Plain
	switch p.Trend {
	case "":
		return h.Span(h.Title("A trend needs three minutes of history"), ui.Number(-1))
	case report.CatchingUp:
		tone = ui.Info
	case report.FallingBehind:
		tone = ui.Warn
	case report.Stalled, survey.Blocked:
		tone = ui.Bad
	}
	if p.PerMinute == 0 {
		return ui.Badge(tone, p.Words())
	}
	sign := map[bool]string{true: "+", false: "−"}[p.PerMinute > 0]
	return twoLines(ui.Badge(tone, p.Words()),
		g.Text(sign), ui.Number(max(p.PerMinute, -p.PerMinute)), g.Text("\u00a0a\u00a0minute"))
}

// progressNotice says what the trend of a group means, and where to look next.
func (p pages) progressNotice(group survey.Group) g.Node {
	topics := upTo(group.Progress.Topics, 3, p.topicLink)
	notice := func(tone ui.Tone, title, text, link, url string) g.Node {
		path, _, _ := strings.Cut(url, "?")
		return ui.Notice(tone, h.Strong(g.Text(title)), g.Text(" In "), topics, g.Text(text+" "),
			g.If(p.site.Has(path), h.A(h.Href(url), g.Text(link))))
	}
	explain := ui.URL("/ui/explain", "group", group.ID)
	switch group.Progress.Trend {
	case survey.Blocked:
		return notice(ui.Bad, "Blocked.", ", the group waits for an open transaction.",
			"See who holds it back", transactionsPath)
	case report.Stalled:
		return notice(ui.Bad, "Stalled.", ", records wait and the group does not advance.",
			"Find out why", explain)
	case report.FallingBehind:
		return notice(ui.Warn, "Falling behind.",
			", records arrive faster than the group consumes them.", "Find out why", explain)
	}
	return heldBack(group)
}

// lagChart draws the history of a group's lag. It needs no script.
func lagChart(history []int64) g.Node {
	const (
		width   = 600
		height  = 100
		samples = int(time.Hour / report.HistoryInterval)
	)
	if len(history) < 2 {
		return nil
	}
	peak := max(0, slices.Max(history))
	var line strings.Builder
	for i, lag := range history {
		x := float64(width*(samples-len(history)+i)) / float64(samples-1)
		y := height * (1 - float64(lag)/float64(max(peak, 1)))
		if lag >= 0 && i > 0 && history[i-1] >= 0 {
			fmt.Fprintf(&line, "L%.1f %.1f", x, y)
		} else if lag >= 0 {
			fmt.Fprintf(&line, "M%.1f %.1fh0", x, y)
		}
	}
	path := func(class, d string) g.Node { return g.El("path", h.Class(class), g.Attr("d", d)) }
	return h.Div(h.Class("chart"),
		h.H2(g.Text("Lag in the last hour, in offsets")),
		h.Div(h.Class("plot"), h.Role("img"), h.Aria("label", fmt.Sprint("At most ", peak)),
			h.Small(ui.Number(max(peak, 1))),
			h.SVG(g.Attr("viewBox", "0 0 600 100"), g.Attr("preserveAspectRatio", "none"),
				path("grid", "M0 0H600M0 50H600M0 100H600"), path("series0", line.String()))),
		h.Div(h.Class("axis"), h.Small(g.Text("1 h ago")), h.Small(g.Text("now"))))
}
