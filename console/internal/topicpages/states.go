package topicpages

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/survey"
)

const maxPending = 500 // in one request; a page has fewer

// A state is what a page shows of a record's transaction. While it may change, the page's script
// sends Pending to statesPath, and shows the result.
type state struct {
	Labels  []label `json:"labels"`
	Pending string  `json:"pending,omitempty"` // PARTITION:OFFSET:PRODUCER:TRANSACTION
}

type label struct {
	Tone ui.Tone `json:"tone"`
	Text string  `json:"text"`
}

func stateOf(rec survey.Record) state {
	s := state{Labels: []label{}}
	tone := map[string]ui.Tone{
		survey.Committed: ui.Good, survey.Aborted: ui.Bad, survey.StillOpen: ui.Warn,
	}[rec.Transaction]
	text := rec.Transaction
	switch {
	case rec.Marker && text == survey.Committed:
		text = "commit marker"
	case rec.Marker && text == survey.Aborted:
		text = "abort marker"
	case rec.Marker:
		text = "control record"
	case text == survey.StillOpen, text == survey.Ended:
		text += " transaction"
	}
	if text != "" {
		s.Labels = append(s.Labels, label{cmp.Or(tone, ui.Plain), text})
	}
	if rec.Pending() {
		s.Pending = fmt.Sprintf("%d:%d:%d:%s",
			rec.Partition, rec.Offset, rec.ProducerID, rec.Transaction)
		if rec.Transaction != survey.StillOpen {
			s.Labels = append(s.Labels, label{ui.Warn, "held back"})
		}
	}
	return s
}

func (s state) render() g.Node {
	return h.Span(g.If(s.Pending != "", h.Data("pending", s.Pending)),
		g.Map(s.Labels, func(l label) g.Node { return badge(l.Tone, l.Text) }))
}

// loadStates returns the present state for each Pending in the parameter "records".
func loadStates(r *ui.Request) (map[string]state, error) {
	pending := strings.FieldsFunc(r.Param("records"), func(c rune) bool { return c == ',' })
	if len(pending) > maxPending {
		return nil, invalid("ask for at most %d records", maxPending)
	}
	records := make([]survey.Record, len(pending))
	for i, text := range pending {
		rec := &records[i]
		rec.Unstable = true
		rec.Transaction = text[strings.LastIndex(text, ":")+1:]
		_, err := fmt.Sscanf(text, "%d:%d:%d:", &rec.Partition, &rec.Offset, &rec.ProducerID)
		if err != nil || !slices.Contains(
			[]string{"", survey.StillOpen, survey.Ended, survey.Committed}, rec.Transaction) {
			return nil, invalid("%.60q is not PARTITION:OFFSET:PRODUCER:TRANSACTION", text)
		}
	}
	if _, err := survey.FindTopic(r.Context(), r.Cluster, r.Param("name")); err != nil {
		return nil, err
	}
	err := survey.RecheckRecords(r.Context(), r.Cluster, r.Param("name"), records)
	states := map[string]state{}
	for i, rec := range records {
		states[pending[i]] = stateOf(rec)
	}
	return states, err
}
