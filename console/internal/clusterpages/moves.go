package clusterpages

import (
	"cmp"
	"fmt"
	"slices"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/protocol/report"
	"oncelog/survey"
)

// moves is survey.Moves with only the first of its partitions.
type moves struct {
	*survey.Moves
	Partitions []survey.MoveProgress `json:"partitions"`
}

// shownMoves bounds the table. The page's parameters belong to the degraded partitions.
const shownMoves = 100

// firstMoves returns the stalled moves, and then those with the most to copy.
func firstMoves(all *survey.Moves) *moves {
	if all == nil {
		return nil
	}
	order := map[bool]int{true: 0, false: 1}
	first := slices.Clone(all.Partitions)
	slices.SortStableFunc(first, func(a, b survey.MoveProgress) int {
		return cmp.Or(order[a.Stalled()]-order[b.Stalled()],
			cmp.Compare(b.Bytes-b.Copied, a.Bytes-a.Copied))
	})
	return &moves{all, first[:min(len(first), shownMoves)]}
}

func renderMoves(m *moves) g.Node {
	if m == nil {
		return nil
	}
	return ui.Section("Reassignments", h.P(g.Text(ui.Sentence(m.Summary()))),
		g.Map(m.Waits(), func(w survey.Wait) g.Node {
			tone := ui.Info
			if w.Stalled {
				tone = ui.Warn
			}
			return ui.Notice(tone, g.Text(w.String()+" "+w.Remedy))
		}),
		moveTable.Of(m.Partitions),
		g.If(len(m.Moves.Partitions) > shownMoves, h.P(ui.Muted(
			"The table has the stalled moves, and those with the most to copy."))))
}

var moveTable = ui.Table[survey.MoveProgress]{
	Label: "Reassignments",
	Columns: []ui.Column[survey.MoveProgress]{
		{Title: "Topic", Cell: func(m survey.MoveProgress) g.Node {
			return ui.Link(ui.URL("/ui/topics/view", "name", m.Topic), m.Topic)
		}},
		{Title: "Partition", Numeric: true, Cell: func(m survey.MoveProgress) g.Node {
			return ui.Number(m.Partition)
		}},
		{Title: "From", Cell: func(m survey.MoveProgress) g.Node { return ids(m.From()) }},
		{Title: "To", Cell: func(m survey.MoveProgress) g.Node { return ids(m.To()) }},
		{Title: "Copied", Numeric: true, Cell: func(m survey.MoveProgress) g.Node {
			return g.Group{ui.Bytes(m.Copied), g.Text(" of "), ui.Bytes(m.Bytes)}
		}},
		{Title: "State", Cell: func(m survey.MoveProgress) g.Node {
			if m.Stalled() {
				return ui.Badge(ui.Warn, m.Waits)
			}
			return ui.Badge(ui.Info, cmp.Or(m.Waits, "copying"))
		}},
	},
}

func renderBalancer(m *report.Management) g.Node {
	if m == nil || !m.Managed && len(m.Moves) == 0 {
		return nil
	}
	type move = report.PlannedMove
	table := ui.Table[move]{Label: "Planned moves", Columns: []ui.Column[move]{
		{Title: "Partition", Cell: func(m move) g.Node {
			return ui.Link(ui.URL("/ui/topics/view", "name", m.Topic),
				fmt.Sprint(m.Topic, "-", m.Partition))
		}},
		{Title: "From", Cell: func(m move) g.Node { return ids(m.From) }},
		{Title: "To", Cell: func(m move) g.Node { return ids(m.To) }},
		{Title: "Reason", Cell: func(m move) g.Node {
			return ui.Row(g.Text(m.Reason), g.If(m.Started, ui.Badge(ui.Info, "moving")))
		}},
	}}
	return ui.Section("Balancer", h.P(g.Text(ui.Sentence(survey.Activity(m)))),
		g.Map(m.Waits, func(w report.Wait) g.Node {
			return g.If(w.Remedy == "", h.P(ui.Muted(w.Text)))
		}),
		g.If(len(m.Moves) > 0, table.Of(m.Moves[:min(len(m.Moves), shownMoves)])))
}
