package grouppages

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/survey"
)

type preview struct {
	survey.MovePlan
	Plan string `json:"plan,omitempty"` // the field that the action takes

	topics  []string
	problem error // with what was entered
}

func (p pages) loadPreview(r *ui.Request) (d preview, err error) {
	q, err := resetQuery(r)
	if err == nil && r.Param("to") != "" {
		d.MovePlan, err = survey.PlanMove(r.Context(), r.Cluster, q, p.counter)
	}
	if err == nil {
		d.Plan = encodeResets(d.Moves)
	}
	if r.WantsJSON() && r.Param("to") != "" {
		return d, err
	}
	d.problem = err
	group, err := survey.GroupOffsets(r.Context(), r.Cluster, q.Group)
	d.Group = group.ID
	d.Type = group.Type
	d.topics = group.Topics()
	if refusal := group.CheckEmpty("reset its offsets"); refusal != nil {
		d.Refusal = refusal.Error()
	}
	return d, err
}

// resetQuery reads the form. Its kind of destination must agree with the value, so that a mistyped
// time is not taken for an offset.
func resetQuery(r *ui.Request) (q survey.MoveQuery, err error) {
	q = survey.MoveQuery{Group: r.Param("name"), Topic: r.Param("topic"), Partition: -1}
	if strings.TrimSpace(r.Param("partition")) != "" {
		q.Partition, err = requiredPartition(r)
		if err != nil {
			return q, err
		}
	}
	to := r.Param("to")
	value := strings.TrimSpace(r.Param("value"))
	n, notNumber := r.Int("value", 0)
	need := ""
	switch to {
	case "", "earliest", "latest":
		if value != "" {
			return q, ui.Errorf(http.StatusBadRequest,
				"choose a time, an offset or a shift for this value, or clear it")
		}
		value = cmp.Or(to, "latest")
	case "offset":
		need = "an offset, such as 1200"
		if notNumber == nil && value != "" && n >= 0 {
			value = itoa(n)
			need = ""
		}
	case "shift":
		need = "a number of offsets, such as 5 or -5"
		if notNumber == nil && value != "" {
			value = fmt.Sprintf("%+d", n)
			need = ""
		}
	case "time":
		need = "a time, such as 2026-01-31 08:00"
		if strings.Index(value, "-") == len("2026") {
			need = ""
		}
	default:
		return q, ui.Errorf(http.StatusBadRequest,
			"to must be earliest, latest, time, offset or shift")
	}
	if need != "" {
		return q, ui.Errorf(http.StatusBadRequest, "the value must be %s", need)
	}
	q.To, err = survey.ParseDestination(value)
	if err != nil {
		return q, ui.Errorf(http.StatusBadRequest, "%w", err)
	}
	return q, nil
}

// encodeResets lists "topic partition from to" for each reset. Topic names have no space or comma.
func encodeResets(moves []survey.Move) string {
	parts := make([]string, len(moves))
	for i, m := range moves {
		parts[i] = fmt.Sprintf("%s %d %d %d", m.Topic, m.Partition, m.From, m.To)
	}
	return strings.Join(parts, ",")
}

func decodeResets(plan string) (moves []survey.Move, err error) {
	for part := range strings.SplitSeq(plan, ",") {
		var m survey.Move
		if _, err := fmt.Sscanln(part, &m.Topic, &m.Partition, &m.From, &m.To); err != nil {
			return nil, ui.Errorf(http.StatusBadRequest, "plan must be that of a preview")
		}
		moves = append(moves, m)
	}
	return moves, nil
}

func (p pages) previewView(r *ui.Request, d preview) ui.View {
	topics := []ui.Option{{Label: "All with an offset"}}
	if topic := r.Param("topic"); topic != "" && !slices.Contains(d.topics, topic) {
		d.topics = append(d.topics, topic)
	}
	for _, topic := range d.topics {
		topics = append(topics, ui.Option{Value: topic})
	}
	body := g.Group{
		g.If(d.Refusal != "", ui.Notice(ui.Warn, ui.Name(ui.Sentence(d.Refusal)))),
		r.Query(ui.URL(previewPath, "name", d.Group), "Preview",
			ui.Field{Name: "to", Label: "Reset to", Value: r.Param("to"), Options: []ui.Option{
				{Value: "earliest", Label: "The earliest"}, {Value: "latest", Label: "The latest"},
				{Value: "time", Label: "A time"}, {Value: "offset", Label: "An offset"},
				{Value: "shift", Label: "A shift"},
			}},
			ui.Field{Name: "value", Label: "Time, offset or shift", Value: r.Param("value"),
				Hint: "2026-01-31 08:00 (UTC), 1200, or -5"},
			ui.Field{Name: "topic", Label: "Topic", Value: r.Param("topic"), Options: topics},
			ui.Field{Name: "partition", Label: "Partition", Value: r.Param("partition"),
				Type: "number", Placeholder: "All"}),
	}
	if d.problem != nil {
		body = append(body, ui.Notice(ui.Bad, ui.Name(ui.Sentence(d.problem.Error()))))
	} else if d.Plan != "" {
		body = append(body, p.planSection(r, d))
	}
	return ui.View{
		Title: "Reset offsets",
		Lead: g.Group{g.Text("Of the group "), ui.Link(ui.URL(groupPath, "name", d.Group), d.Group),
			g.Text(". Nothing changes until you apply a preview.")},
		Body: body,
	}
}

func (p pages) planSection(r *ui.Request, d preview) g.Node {
	type row = survey.Move
	columns := []ui.Column[row]{
		{Title: "Partition", Cell: func(m row) g.Node { return p.partitionLink(m.TopicPartition) }},
		{Title: "Old offset", Numeric: true, Cell: func(m row) g.Node { return ui.Number(m.From) }},
		{Title: "New offset", Numeric: true, Cell: func(m row) g.Node {
			if m.Note == "" {
				return ui.Number(m.To)
			}
			return twoLines(ui.Number(m.To), g.Text(m.Note))
		}},
		{Title: "Skipped", Numeric: true, Cell: func(m row) g.Node {
			return bothCounts(m.Skipped)
		}},
		{Title: "Read again", Numeric: true, Cell: func(m row) g.Node {
			return bothCounts(m.Again)
		}},
	}
	list := ui.Paginate(r, d.Moves, ui.Listing[row]{})
	return ui.Section("Preview",
		ui.Stats(ui.Stat("Partitions", ui.Number(len(d.Moves))),
			ui.Stat("Messages skipped", bothCounts(d.Skipped)),
			ui.Stat("Messages read again", bothCounts(d.Again))),
		ui.Table[row]{Label: "Offsets", Columns: columns}.Paged(r, list),
		estimateNote(d.Skipped.Estimated || d.Again.Estimated),
		g.If(d.Type == survey.ShareGroup, h.P(ui.Muted("A share group also forgets which records "+
			"from the new offset on it has finished, and their delivery counts."))),
		g.If(d.Refusal == "", r.Form(ui.URL(movePath, "name", d.Group), "Apply this preview",
			ui.Field{Name: "plan", Type: "hidden", Value: d.Plan})))
}

func resetOffsets(r *ui.Request) (ui.Done, error) {
	moves, err := decodeResets(r.Param("plan"))
	if err == nil {
		err = survey.ApplyMove(r.Context(), r.Cluster, r.Param("name"), moves)
	}
	if errors.Is(err, survey.ErrPlanOutdated) {
		err = ui.Errorf(http.StatusConflict, "%w", err)
	}
	return ui.Done{
		Message: "The offsets of " + ui.Count(len(moves), "partition") + " are moved.",
		Next:    ui.URL(groupPath, "name", r.Param("name")),
	}, err
}
