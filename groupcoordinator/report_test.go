package groupcoordinator

import (
	"strings"
	"testing"
	"time"

	"oncelog/protocol/report"
)

func init() {
	commands["report"] = func(h *harness, a args) {
		r := h.m.reportGroup(h.now, a.text("g", "g"))
		at := func(t time.Time) string {
			if t.IsZero() {
				return "-"
			}
			return t.Sub(startTime).String()
		}
		h.printf("report %s %s %s\n", r.Type, r.State, r.Problem)
		for _, m := range r.Members {
			h.printf("  %s %v heard %s until %s, owes %q from %s until %s\n", m.ID, m.Topics,
				at(m.Heard), at(m.SessionEnds), m.Owes, at(m.Since), at(m.Until))
		}
		for _, e := range r.Events {
			h.printf("  %s %s %s\n", at(e.Time), e.Member, e.Change)
		}
		for _, o := range r.Offsets {
			h.printf("  %s-%d %d committed %s moved %s\n",
				o.Topic, o.Partition, o.Offset, at(o.Committed), at(o.Moved))
		}
		for _, p := range r.Pending {
			h.printf("  %s-%d pending of %d at %s\n",
				p.Topic, p.Partition, p.ProducerID, at(p.Time))
		}
		for _, e := range r.Expired {
			h.printf("  %s %v expired at %s\n", e.Topic, e.Offsets, at(e.Time))
		}
	}
}

func TestHistoryIsBounded(t *testing.T) {
	g := new(group)
	long := strings.Repeat("x", maxStringBytes)
	for i := range 100 {
		g.note(startTime.Add(time.Duration(i)), report.Left, long, Client{ID: long}, long)
	}
	last := g.events[len(g.events)-1]
	if len(g.events) != maxEvents || last.Time.Sub(startTime) != 99 ||
		len(last.Member+last.ClientID+last.Reason) != 3*maxEventText {
		t.Errorf("%d events, the last is %.200v", len(g.events), last)
	}
}
