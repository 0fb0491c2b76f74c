package topicpages

import (
	g "maragu.dev/gomponents"

	"oncelog/console/ui"
)

// The parameter that selects a view of the records, and its values. The compact view has one line
// for each record; records.css lays it out.
const (
	viewParam   = "view"
	compactView = "compact"
	fullView    = "full"
)

// isCompact reports whether r names the compact view, or else the browser remembers it.
func isCompact(r *ui.Request) (bool, error) {
	const preference = "view of records"
	view := r.Param(viewParam)
	switch {
	case view == "":
		return append(r.Preference(preference), "")[0] == compactView, nil
	case view != compactView && view != fullView:
		return false, invalid("view must be %s or %s, not %.40q", compactView, fullView, view)
	case r.Param(rememberParam) == viewParam:
		r.Prefer(preference, view)
	}
	return view == compactView, nil
}

// viewButton leads to the same records in the other view.
func (page recordsPage) viewButton(r *ui.Request) g.Node {
	view := compactView
	label := "Compact view"
	if page.compact {
		view = fullView
		label = "Full view"
	}
	return ui.Button(r.With(viewParam, view, rememberParam, viewParam, "since", ""), label)
}

// startNearMatch drops the start of an excerpt, so that the match fits on a short line.
func startNearMatch(excerpt string, n needle) string {
	const context = 12 // runes
	matches := n.find(excerpt, 1)
	if len(matches) == 0 {
		return excerpt
	}
	before := []rune(excerpt[:matches[0].start])
	if len(before) <= context {
		return excerpt
	}
	return "…" + string(before[len(before)-context:]) + excerpt[matches[0].start:]
}
