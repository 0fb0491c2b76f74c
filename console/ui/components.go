package ui

import (
	"net/url"
	"slices"
	"strconv"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/survey"
)

// A Tone colors a badge or a notice. The text must say the same without the color.
type Tone string

// The tones.
const (
	Plain Tone = "plain"
	Info  Tone = "info"
	Good  Tone = "good"
	Warn  Tone = "warn"
	Bad   Tone = "bad"
)

// Badge shows a state in a word or two.
func Badge(tone Tone, text string) g.Node {
	return h.Span(h.Class("badge "+string(tone)), g.Text(text))
}

// Notice shows a message in a box.
func Notice(tone Tone, content ...g.Node) g.Node {
	return h.Div(h.Class("notice "+string(tone)), g.Group(content))
}

// Silences shows a notice for each node whose data is missing.
func Silences(silent []survey.Silence) g.Node {
	return g.Map(silent, func(s survey.Silence) g.Node {
		return Notice(Warn, g.Textf("The data of node %d is missing: ", s.Node),
			Name(strings.TrimSuffix(s.Reason, ".")), g.Text("."))
	})
}

// Empty stands in for a list without entries. Its content says what to do next.
func Empty(title string, content ...g.Node) g.Node {
	return h.Div(h.Class("empty"), h.P(h.Strong(g.Text(title))), g.Group(content))
}

// Section is a part of a page with a heading.
func Section(title string, content ...g.Node) g.Node {
	return h.Section(h.H2(g.Text(title)), g.Group(content))
}

// Details hides its content until the summary is pressed.
func Details(summary string, content ...g.Node) g.Node {
	return h.Details(h.Summary(g.Text(summary)), g.Group(content))
}

// Row sets buttons or badges side by side.
func Row(content ...g.Node) g.Node { return h.Div(h.Class("actions"), g.Group(content)) }

// Button is a link that looks like a button.
func Button(url, text string) g.Node { return h.A(h.Class("button"), h.Href(url), g.Text(text)) }

// Facts is a list of Fact.
func Facts(facts ...g.Node) g.Node { return h.Dl(h.Class("facts"), g.Group(facts)) }

// Fact is a label with its value.
func Fact(label string, value ...g.Node) g.Node {
	return h.Div(h.Dt(g.Text(label)), h.Dd(value...))
}

// Stats is a row of Stat.
func Stats(stats ...g.Node) g.Node { return h.Dl(h.Class("stats"), g.Group(stats)) }

// Stat is a large number with its label.
func Stat(label string, value ...g.Node) g.Node { return Fact(label, value...) }

// Meter is a bar that shows a share. The label is for screen readers.
func Meter(label string, used, total int64) g.Node {
	share := float64(used) / float64(max(total, 1))
	return h.Meter(h.Aria("label", label), h.Value(strconv.FormatFloat(share, 'f', 3, 64)),
		g.Attr("low", "0.8"), g.Attr("high", "0.95"), g.Attr("optimum", "0"))
}

// A Tab leads to one of the views of a thing.
type Tab struct{ Label, URL string }

// Tabs shows tabs. The current one has this page's path and the most of its parameters.
func (r *Request) Tabs(tabs ...Tab) g.Node {
	current := -1
	best := -1
	for i, tab := range tabs {
		u, err := url.Parse(tab.URL)
		if err != nil || u.Path != r.url.Path {
			continue
		}
		query := u.Query()
		matches := true
		for name, values := range query {
			matches = matches && slices.Equal(values, r.query[name])
		}
		if matches && len(query) > best {
			current = i
			best = len(query)
		}
	}
	links := make(g.Group, len(tabs))
	for i, tab := range tabs {
		links[i] = h.A(h.Href(tab.URL), g.If(i == current, h.Aria("current", "true")),
			g.Text(tab.Label))
	}
	return h.Div(h.Class("tabs"), links)
}
