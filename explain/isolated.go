package explain

import (
	"slices"

	"oncelog/protocol/report"
)

// isolated reports whether a problem holds up only its own client, and not the subject.
func (f *facts) isolated(t clientProblem) bool {
	switch _, _, operation := f.needed(t); {
	case f.subject == Topic && t.API != "Produce" && operation != "WRITE":
		return f.exists // a reader does not stall a topic
	case f.subject == Topic:
		return f.othersWrite(t, f.name)
	case f.subject == Group && t.API == "Produce":
		return f.othersWrite(t, t.Topic)
	}
	return t.Kind == report.Denied && f.names(t.Problem) && f.working() &&
		slices.ContainsFunc(f.own, func(c *report.Client) bool {
			return c.Open > 0 && !c.OnlyAsked() && !fails(c, f.names)
		})
}

// othersWrite reports whether a topic gets its records from other clients than that of t.
func (f *facts) othersWrite(t clientProblem, topic string) bool {
	hasRecords := func(p partitionFacts) bool { return p.Topic == topic && p.End > 0 }
	if t.Kind == report.Denied && !hasWritten(t.client, topic) &&
		slices.ContainsFunc(f.partitions, hasRecords) {
		return true
	}
	writes := func(p report.Problem) bool { return p.API == "Produce" && p.Topic == topic }
	return slices.ContainsFunc(f.clients, func(c *report.Client) bool {
		return c != t.client && f.ago(topicUse(c, topic).LastProduce) < f.Patience &&
			!fails(c, writes)
	})
}

// fails reports whether c has an unresolved problem that matches.
func fails(c *report.Client, matches func(report.Problem) bool) bool {
	return slices.ContainsFunc(c.Problems, func(p report.Problem) bool {
		return matches(p) && !clientProblem{p, c}.resolved()
	})
}

// hasWritten reports whether c has tried to write to a topic, and was not denied every time.
func hasWritten(c *report.Client, topic string) bool {
	var accepted int64
	for _, use := range c.APIs {
		if use.Name == "Produce" {
			accepted += use.Count
		}
	}
	for _, p := range c.Problems {
		if p.API == "Produce" && p.Kind == report.Denied {
			accepted -= p.Count
		}
	}
	return accepted > 0 && !topicUse(c, topic).LastProduce.IsZero()
}
