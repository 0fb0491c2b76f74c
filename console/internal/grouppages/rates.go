package grouppages

import (
	"slices"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/survey"
)

// rateStats shows nothing to a user who may not see the rates.
func rateStats(rates *survey.TransactionRates) g.Node {
	if rates == nil {
		return nil
	}
	stat := func(label string, rate float64) g.Node {
		switch {
		case rates.Nodes == 0:
			return ui.Stat(label, ui.Number(-1))
		case rate >= 10 || rate == 0:
			return ui.Stat(label, ui.Number(int64(rate+0.5)), ui.Muted(" per\u00a0second"))
		}
		return ui.Stat(label, g.Textf("%.2f", rate), ui.Muted(" per\u00a0second"))
	}
	return g.Group{
		stat("Commit rate", rates.Commits), stat("Abort rate", rates.Aborts),
	}
}

// rateGaps names the nodes that the rates lack, unless the page already reports them as silent.
func rateGaps(page transactionsPage) g.Node {
	if page.Rates == nil {
		return nil
	}
	return g.Map(page.Rates.Silent, func(s survey.Silence) g.Node {
		reported := slices.ContainsFunc(page.Silent,
			func(other survey.Silence) bool { return other.Node == s.Node })
		return g.If(!reported, h.P(h.Small(g.Textf("The rates lack node %d: ", s.Node),
			ui.Name(s.Reason), g.Text("."))))
	})
}

func (p pages) rateChart(rates *survey.TransactionRates) g.Node {
	return g.If(rates != nil && p.site.Has(ui.TrafficPath), ui.Charts("Rate",
		ui.Chart("Transactions per second", "count", "commits", "Committed", "aborts", "Aborted")))
}
