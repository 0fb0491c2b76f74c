package grouppages

import (
	"cmp"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/survey"
)

type idsPage struct {
	IDs    ui.List[survey.Transaction] `json:"ids"`
	Silent []survey.Silence            `json:"silent,omitempty"`
}

func loadIDs(r *ui.Request) (page idsPage, err error) {
	type row = survey.Transaction
	all, silent, err := survey.ListTransactionalIDs(r.Context(), r.Cluster)
	if err != nil {
		return page, err
	}
	page.IDs = ui.Paginate(r, all, ui.Listing[row]{
		Text:    func(t row) string { return t.ID + " " + t.Phase() + " " + itoa(t.ProducerID) },
		Default: "id",
		Sorts: map[string]func(a, b row) int{
			"id":          func(a, b row) int { return cmp.Compare(a.ID, b.ID) },
			"state":       func(a, b row) int { return cmp.Compare(a.Phase(), b.Phase()) },
			"coordinator": func(a, b row) int { return cmp.Compare(a.Coordinator, b.Coordinator) },
		},
	})
	page.Silent = survey.MergeSilences(silent,
		survey.CompleteTransactions(r.Context(), r.Cluster, page.IDs.Items))
	return page, nil
}

func transactionTabs(r *ui.Request) g.Node {
	return r.Tabs(ui.Tab{Label: "Summary", URL: transactionsPath},
		ui.Tab{Label: "Transactional ids", URL: idsPath})
}

func (p pages) idsView(r *ui.Request, page idsPage) ui.View {
	type row = survey.Transaction
	table := ui.Table[row]{
		Label: "Transactional ids",
		Empty: ui.Empty("No transactional ids", h.P(g.Text("One appears here once a producer "+
			"with a transactional.id has started, if you may describe that id."))),
		Columns: []ui.Column[row]{
			{Title: "Transactional id", Sort: "id", Cell: func(t row) g.Node {
				return transactionLink(t.ID)
			}},
			{Title: "State", Sort: "state", Cell: transactionState},
			{Title: "Last began", Cell: func(t row) g.Node { return r.Ago(t.Started) }},
			{Title: "Owner", Cell: func(t row) g.Node { return p.owner(t.Owner) }},
			{Title: "Producer", Numeric: true, Cell: func(t row) g.Node {
				return g.Text(itoa(t.ProducerID))
			}},
			{Title: "Epoch", Numeric: true, Cell: func(t row) g.Node {
				return ui.Number(t.ProducerEpoch)
			}},
			{Title: "Timeout", Numeric: true, Cell: timeout},
			{Title: "Coordinator", Sort: "coordinator", Cell: func(t row) g.Node {
				return p.nodeLink(t.Coordinator)
			}},
		},
	}
	return ui.View{
		Title:   "Transactions",
		Actions: ui.Button(r.With(), "Refresh"),
		Body: g.Group{
			transactionTabs(r), ui.Silences(page.Silent), table.Paged(r, page.IDs),
			h.P(ui.Muted("The state is that of the latest transaction. An id is forgotten once " +
				"it has been unused for transactional.id.expiration.ms.")),
		},
	}
}
