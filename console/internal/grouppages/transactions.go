package grouppages

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/survey"
)

type transactionsPage struct {
	survey.Transactions
	Rates *survey.TransactionRates `json:"rates,omitempty"` // needs DESCRIBE on the cluster
}

func (p pages) loadTransactions(r *ui.Request) (page transactionsPage, err error) {
	var measuring sync.WaitGroup // An unresponsive node then delays the page only once.
	measuring.Go(func() {
		if rates, err := survey.MeasureTransactions(r.Context(), r.Cluster); err == nil {
			page.Rates = &rates
		}
	})
	page.Transactions, err = survey.ListTransactions(r.Context(), r.Cluster, p.counter)
	measuring.Wait()
	return page, err
}

func (p pages) transactionsView(r *ui.Request, page transactionsPage) ui.View {
	all := page.Transactions
	var waiting survey.Count
	for _, b := range all.Blocked {
		waiting = waiting.Plus(b.Waiting)
	}
	oldest := time.Duration(-1)
	if len(all.Open) > 0 {
		oldest = millis(all.Open[0].AgeMillis)
	}
	return ui.View{
		Title:   "Transactions",
		Actions: ui.Button(r.With(), "Refresh"),
		Body: g.Group{
			transactionTabs(r),
			ui.Silences(all.Silent),
			ui.Stats(rateStats(page.Rates),
				ui.Stat("Open", ui.Number(len(all.Open))),
				ui.Stat("Oldest", ui.Duration(oldest)),
				ui.Stat("Hanging", ui.Number(all.Hanging())),
				ui.Stat("Records waiting", records(waiting), g.If(len(all.Blocked) > 0,
					ui.Muted(" in "+ui.Count(len(all.Blocked), "partition"))))),
			rateGaps(page),
			p.hangingSection(r, all.Blocked),
			ui.Section("Open transactions",
				h.P(ui.Muted("A read_committed consumer stops at the first record of an open "+
					"transaction, the last stable offset. "+abortEffect)),
				p.openTable(r, all.Open)),
			g.If(len(all.Blocked) > 0, ui.Section("Who holds the last stable offset back",
				p.blockedTable(r, all.Blocked), estimateNote(waiting.Estimated))),
			p.rateChart(page.Rates),
			ui.Section("Look up a transactional id", r.Query(transactionPath, "Show",
				ui.Field{Name: "name", Label: "Transactional id", Required: true})),
		},
	}
}

// abortEffect is shown beside every Abort button, because most need no confirmation.
const abortEffect = "Abort acts at once: it discards the transaction's records, and its " +
	"producer's commit fails."

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

func transactionLink(id string) g.Node { return ui.Link(ui.URL(transactionPath, "name", id), id) }

func producer(id int64, epoch int16) g.Node {
	return g.Textf("producer\u00a0%d, epoch\u00a0%d", id, epoch)
}

func (p pages) openTable(r *ui.Request, open []survey.Transaction) g.Node {
	type row = survey.Transaction
	return ui.Table[row]{
		Label: "Open transactions",
		Empty: ui.Empty("No transaction is open", h.P(g.Text("One appears here from its first "+
			"write to its commit or abort, which most take within milliseconds."))),
		Columns: []ui.Column[row]{
			{Title: "Transactional id", Sort: "id", Cell: func(t row) g.Node {
				return twoLines(transactionLink(t.ID), producer(t.ProducerID, t.ProducerEpoch))
			}},
			{Title: "Age", Sort: "age", Numeric: true, Cell: func(t row) g.Node {
				return twoLines(ui.Duration(millis(t.AgeMillis)), g.Text("timeout\u00a0"),
					timeout(t))
			}},
			{Title: "Holds back", Sort: "waiting", Numeric: true, Cell: holdsBack},
			{Title: "State", Cell: transactionState},
			{Title: "Owner", Cell: func(t row) g.Node { return p.owner(t.Owner) }},
			{Title: "Partitions", Cell: func(t row) g.Node {
				return upTo(t.Partitions, 2, p.partitionLink)
			}},
			{Cell: func(t row) g.Node { return ui.Row(abortButton(r, t)) }},
		},
	}.Paged(r, ui.Paginate(r, open, ui.Listing[row]{
		Default: "-age",
		Text: searchIfLong(open, func(t row) string {
			owner := cmp.Or(t.Owner, new(survey.Owner))
			return fmt.Sprintln(t.ID, t.ProducerID, owner.ClientID, owner.Host, t.Partitions)
		}),
		Sorts: map[string]func(a, b row) int{
			"id":  func(a, b row) int { return cmp.Compare(a.ID, b.ID) },
			"age": func(a, b row) int { return b.Started.Compare(a.Started) },
			"waiting": func(a, b row) int {
				return cmp.Compare(a.Waiting.Records, b.Waiting.Records)
			},
		},
	}))
}

func holdsBack(t survey.Transaction) g.Node {
	if t.Blocks == 0 {
		return ui.Number(-1)
	}
	return twoLines(records(t.Waiting), g.Text("in "+ui.Count(t.Blocks, "partition")))
}

func timeout(t survey.Transaction) g.Node {
	if !t.HasTimeout() {
		return g.Text("none")
	}
	return ui.Duration(millis(t.TimeoutMillis))
}

func transactionState(t survey.Transaction) g.Node {
	tone := ui.Plain
	if t.AwaitsOwner() {
		return ui.Badge(ui.Info, "waits for its owner")
	}
	if t.IsOpen() && t.AgeMillis > t.TimeoutMillis {
		tone = ui.Warn
	} else if t.IsOpen() {
		tone = ui.Info
	}
	return ui.Badge(tone, t.Phase())
}

func (p pages) owner(o *survey.Owner) g.Node {
	if o == nil {
		return ui.Muted("unknown")
	}
	return twoLines(p.link(o.ClientID, "/ui/clients/view", "key", o.Key), ui.Name(o.Host),
		g.If(!o.Connected, g.Group{g.Text(" "), ui.Badge(ui.Warn, "disconnected")}))
}

func abortButton(r *ui.Request, t survey.Transaction) g.Node {
	if !t.IsOngoing() {
		return nil
	}
	action := ui.URL(abortPath, "name", t.ID, "producer", itoa(t.ProducerID),
		"epoch", itoa(t.ProducerEpoch), "started", itoa(t.Started.UnixMilli()))
	if t.AwaitsOwner() {
		return r.Confirm(action, "Abort", survey.AbortWarning)
	}
	return r.Risky(action, "Abort")
}

// A hold is one transaction in one partition.
type hold struct {
	survey.Holder
	in *survey.BlockedPartition
}

func (p pages) hangingSection(r *ui.Request, blocked []survey.BlockedPartition) g.Node {
	var hanging []hold
	for i := range blocked {
		for _, holder := range blocked[i].Holders {
			if holder.Verdict == survey.Hanging {
				hanging = append(hanging, hold{holder, &blocked[i]})
			}
		}
	}
	if hanging == nil {
		return nil
	}
	table := ui.Table[hold]{Label: "Hanging transactions", Columns: []ui.Column[hold]{
		{Title: "Partition", Cell: func(x hold) g.Node {
			return p.partitionLink(x.in.TopicPartition)
		}},
		{Title: "Producer", Cell: func(x hold) g.Node { return holderName(x.Holder) }},
		{Title: "First offset", Numeric: true, Cell: func(x hold) g.Node {
			return ui.Number(x.FirstOffset)
		}},
		{Title: "Last record", Cell: func(x hold) g.Node { return r.Ago(x.LastTimestamp) }},
		{Title: "Evidence", Cell: func(x hold) g.Node { return ui.Name(ui.Sentence(x.Reason)) }},
		{Cell: func(x hold) g.Node {
			action := ui.URL(abortHangingPath, "topic", x.in.Topic,
				"partition", itoa(x.in.Partition), "offset", itoa(x.FirstOffset))
			return ui.Row(r.Risky(action, "Abort"))
		}},
	}}
	return ui.Section("Hanging transactions",
		ui.Notice(ui.Bad, g.Text("These are open in a partition but unknown to their coordinator, "+
			"so no timeout ends them. They hold consumers back until you abort them.")),
		table.Paged(r, ui.Paginate(r, hanging, ui.Listing[hold]{Prefix: "hanging."})))
}

func holderName(holder survey.Holder) g.Node {
	id := producer(holder.ProducerID, holder.ProducerEpoch)
	if holder.TransactionalID == "" {
		return id
	}
	return twoLines(transactionLink(holder.TransactionalID), id)
}

func (p pages) blockedTable(r *ui.Request, blocked []survey.BlockedPartition) g.Node {
	type row = survey.BlockedPartition
	return ui.Table[row]{Label: "Blocked partitions", Columns: []ui.Column[row]{
		{Title: "Partition", Cell: func(b row) g.Node { return p.partitionLink(b.TopicPartition) }},
		{Title: "Held by", Cell: heldBy},
		{Title: "Records waiting", Numeric: true, Cell: func(b row) g.Node {
			return records(b.Waiting)
		}},
		{Title: "Last stable", Numeric: true, Cell: func(b row) g.Node {
			return ui.Number(b.LastStable)
		}},
		{Title: "End", Numeric: true, Cell: func(b row) g.Node { return ui.Number(b.End) }},
		{Title: "Next in line", Cell: func(b row) g.Node {
			return upTo(b.Holders[min(1, len(b.Holders)):], 2, shortName)
		}},
	}}.Paged(r, ui.Paginate(r, blocked, ui.Listing[row]{
		Prefix: "blocked.", Text: searchIfLong(blocked, row.String),
	}))
}

func shortName(holder survey.Holder) g.Node {
	if holder.TransactionalID == "" {
		return g.Textf("producer\u00a0%d", holder.ProducerID)
	}
	return transactionLink(holder.TransactionalID)
}

func heldBy(b survey.BlockedPartition) g.Node {
	switch {
	case b.Error != "":
		return twoLines(ui.Muted("unknown"), ui.Name(b.Error))
	case len(b.Holders) == 0:
		return ui.Muted("a marker that is not replicated yet")
	case b.Holders[0].Verdict == survey.Hanging:
		return g.Group{shortName(b.Holders[0]), g.Text(" "), ui.Badge(ui.Bad, "hanging")}
	case b.Holders[0].Verdict == survey.Unknown:
		return twoLines(shortName(b.Holders[0]), ui.Name(b.Holders[0].Reason))
	}
	return shortName(b.Holders[0])
}

func (p pages) loadTransaction(r *ui.Request) (survey.TransactionDetail, error) {
	return survey.InspectTransaction(r.Context(), r.Cluster, r.Param("name"), p.counter)
}

func (p pages) transactionView(r *ui.Request, d survey.TransactionDetail) ui.View {
	t := d.Transaction
	age := time.Duration(-1)
	if t.IsOpen() {
		age = millis(t.AgeMillis)
	}
	facts := g.Group{
		ui.Fact("Began", ui.Time(t.Started)),
		g.If(t.IsOngoing() && t.HasTimeout(),
			ui.Fact("Times out", r.Ago(t.Started.Add(millis(t.TimeoutMillis))))),
		ui.Fact("Producer", g.Textf("%d, epoch %d", t.ProducerID, t.ProducerEpoch)),
		ui.Fact("Coordinator", p.nodeLink(t.Coordinator)),
		ui.Fact("Owner", p.owner(t.Owner)),
	}
	if o := t.Owner; o != nil {
		facts = append(facts, ui.Fact("Owner's user", ui.Name(o.Principal)),
			g.If(o.Library != "", ui.Fact("Owner's library", ui.Name(o.Library))),
			ui.Fact("Last request", r.Ago(o.LastUse)))
	}
	type row = survey.TopicPartition
	blocked := map[row]bool{}
	for _, b := range d.Blocked {
		blocked[b.TopicPartition] = true
	}
	others := slices.DeleteFunc(slices.Clone(t.Partitions), func(p row) bool { return blocked[p] })
	lead := "The latest transaction of this transactional id."
	if t.AwaitsOwner() {
		lead += " " + survey.AbortWarning
	} else if t.IsOngoing() {
		lead += " " + abortEffect
	}
	return ui.View{
		Title:   t.ID,
		Lead:    g.Text(lead),
		Actions: g.Group{p.explainButton("transaction", t.ID, "Explain"), abortButton(r, t)},
		Body: g.Group{
			ui.Stats(ui.Stat("State", transactionState(t)), ui.Stat("Age", ui.Duration(age)),
				ui.Stat("Timeout", timeout(t)),
				ui.Stat("Records held back", records(t.Waiting))),
			ui.Facts(facts),
			p.hangingSection(r, d.Blocked),
			g.If(len(d.Blocked) > 0, ui.Section("Partitions where records wait",
				p.blockedTable(r, d.Blocked), estimateNote(t.Waiting.Estimated))),
			g.If(len(others) > 0, ui.Section("Partitions where nothing waits", ui.Table[row]{
				Label: "Partitions", Columns: []ui.Column[row]{
					{Title: "Partition", Cell: p.partitionLink},
				},
			}.Paged(r, ui.Paginate(r, others, ui.Listing[row]{})))),
		},
	}
}

func abort(r *ui.Request) (ui.Done, error) {
	id, idErr := required(r, "producer", math.MaxInt64)
	epoch, epochErr := required(r, "epoch", math.MaxInt16)
	started, startErr := required(r, "started", math.MaxInt64)
	if err := cmp.Or(idErr, epochErr, startErr); err != nil {
		return ui.Done{}, err
	}
	shown := survey.Transaction{
		ID: r.Param("name"), ProducerID: id, ProducerEpoch: int16(epoch),
		Started: time.UnixMilli(started),
	}
	return ui.Done{Message: fmt.Sprintf("The transaction of %.255s is aborted.", shown.ID)},
		survey.AbortTransaction(r.Context(), r.Cluster, shown)
}

func abortHanging(r *ui.Request) (ui.Done, error) {
	index, indexErr := requiredPartition(r)
	offset, offsetErr := required(r, "offset", math.MaxInt64)
	if err := cmp.Or(indexErr, offsetErr); err != nil {
		return ui.Done{}, err
	}
	p := survey.TopicPartition{Topic: r.Param("topic"), Partition: index}
	holder, err := survey.AbortHanging(r.Context(), r.Cluster, p, offset)
	return ui.Done{Data: holder, Message: fmt.Sprintf(
		"The hanging transaction at offset %d of %s is aborted.", offset, p)}, err
}
