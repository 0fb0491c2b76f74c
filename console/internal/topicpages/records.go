package topicpages

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/protocol"
	"oncelog/schema"
	"oncelog/survey"
)

// Limits on the text shown for one key or value.
const (
	listKeyBytes   = 120
	listValueBytes = 400
	listLines      = 5
	recordBytes    = 256 << 10
)

type recordsPage struct {
	head
	survey.RecordPage
	Records     []record `json:"records"`
	NewestFirst bool     `json:"newestFirst"`
	Older       string   `json:"older,omitempty"` // the URL of the next page in that direction
	Newer       string   `json:"newer,omitempty"`
	Error       string   `json:"error,omitempty"`

	query   survey.RecordQuery
	formats []ui.Option
}

func (p pages) loadRecords(r *ui.Request) (page recordsPage, err error) {
	if page.head, err = loadHead(r); err != nil {
		return page, err
	}
	page.formats = p.readFormats(r)
	if err = p.readPage(r, &page); err != nil && !r.WantsJSON() {
		page.Error, err = err.Error(), nil // so that the form can be corrected
	}
	return page, err
}

func (p pages) readPage(r *ui.Request, page *recordsPage) error {
	d, err := p.decoder(r)
	if err != nil {
		return err
	}
	if err := page.parseQuery(r, d); err != nil {
		return err
	}
	if page.RecordPage, err = survey.ReadRecords(r.Context(), r.Cluster, page.query); err != nil {
		return err
	}
	page.Records = d.show(r, page.RecordPage.Records, listKeyBytes, listValueBytes, 3)
	if page.query.Backward != page.NewestFirst {
		slices.Reverse(page.Records)
	}
	before, after := page.Previous, page.Next
	if page.query.Backward {
		before, after = after, before
	}
	if before != "" {
		page.Older = r.With("before", before, "after", "")
	}
	if after != "" {
		page.Newer = r.With("after", after, "before", "")
	}
	return nil
}

func (page *recordsPage) parseQuery(r *ui.Request, d decoder) error {
	t, q := page.Topic, &page.query
	partition, err := number(r, "partition", 0, math.MaxInt32)
	if err != nil {
		return err
	}
	*q = survey.RecordQuery{
		Topic: t.Name, Partition: int32(partition), Limit: ui.PageSize,
		Markers: r.Param("markers") != "", Cursor: cmp.Or(r.Param("before"), r.Param("after")),
	}
	from := cmp.Or(strings.TrimSpace(r.Param("from")), "latest")
	if n, err := r.Int("from", -1); err == nil && strings.Contains(from, ",") {
		from = fmt.Sprint(n) // as pages show offsets
	}
	if q.From, err = survey.ParseDestination(from); err != nil {
		return invalid("%w", err)
	}
	page.NewestFirst = strings.EqualFold(from, "latest")
	q.Backward = r.Param("before") != "" || page.NewestFirst && q.Cursor == ""
	if key := r.Param("key"); key != "" {
		if q.Key, err = d.keys.Encode(r.Context(), key, t.Name+"-key"); err != nil {
			return invalid("the key to find is not in the format of the keys: %w", err)
		}
	}
	if partition < 0 && t.Partitions > survey.MaxMergedPartitions {
		if q.Partition = 0; q.Key != nil {
			q.Partition = protocol.KeyPartition(q.Key, int32(t.Partitions))
		}
	}
	return nil
}

func renderRecords(r *ui.Request, page recordsPage) ui.View {
	name := page.Topic.Name
	field := func(name, label, placeholder string) ui.Field {
		return ui.Field{Name: name, Label: label, Placeholder: placeholder, Value: r.Param(name)}
	}
	partition, markers := field("partition", "Partition", "all"), field("markers", "Markers", "")
	from := field("from", "From", "latest")
	from.Hint = "earliest, an offset, or a UTC time like 2026-01-31 08:00"
	partition.Type, markers.Type = "number", "checkbox"
	form := r.Query(topicURL(recordsPath, name), "Show", slices.Concat(
		[]ui.Field{from, partition, field("key", "Find key", "any")},
		formatFields(r, page.formats), []ui.Field{markers})...)
	if page.Error != "" {
		return page.view(r, form, notice(ui.Bad, "%s", page.Error))
	}
	notices := g.Group{g.If(page.query.Partition >= 0 && r.Param("partition") == "",
		notice(ui.Info, "this is only partition %d, because the topic has too many to merge",
			page.query.Partition))}
	for _, p := range page.Problems {
		notices = append(notices, notice(ui.Warn, "records of partition %s are missing: %s",
			joinIDs(p.Partitions), p.Reason))
	}
	if slices.ContainsFunc(page.Records, func(rec record) bool { return rec.Unstable }) {
		notices = append(notices, ui.Notice(ui.Info, h.A(h.Href("/ui/transactions"),
			g.Text("An open transaction")),
			g.Text(" holds back some of these records from read_committed consumers.")))
	}
	return page.view(r, form, notices, page.progress(), page.table(r), page.pager(),
		h.P(h.A(h.Href(ui.URL(schemasPath, "topic", name)),
			g.Text("Add an Avro or Protobuf schema"))))
}

// progress describes how far a search has come.
func (page recordsPage) progress() g.Node {
	scanned := ui.Count(int(page.Scanned), "offset")
	next := page.Newer
	if page.query.Backward {
		next = page.Older
	}
	switch {
	case page.Exhausted && page.query.Key != nil:
		return ui.Notice(ui.Info, h.P(g.Textf("The search has paused after %s, with %s to go.",
			scanned, ui.Count(int(page.Remaining), "offset"))),
			ui.Row(ui.Button(next, "Continue the search")))
	case page.Exhausted:
		return notice(ui.Info, "reading has paused at its limit, so the next page may have "+
			"records that belong between these")
	case page.query.Key != nil:
		return h.P(ui.Muted("Searched " + scanned + ", the key's usual partition first."))
	}
	return nil
}

func (page recordsPage) table(r *ui.Request) g.Node {
	t := page.Topic
	link := func(rec record) string { return recordURL(r, recordPath, rec.Record) }
	cell := func(rec record, s schema.Shown) g.Node {
		if lines := strings.SplitN(s.Text, "\n", listLines+1); len(lines) > listLines {
			s.Text, s.Cut = strings.Join(lines[:listLines], "\n"), true
		}
		return g.Group{
			h.Div(h.Class("data"), inline(s)),
			g.If(s.Cut, h.A(h.Href(link(rec)), g.Text("Show all "), ui.Bytes(s.Size))),
			g.If(s.Problem != "", h.Div(h.Class("aside"), ui.Muted(ui.Sentence(s.Problem)))),
		}
	}
	table := ui.Table[record]{Label: "Records", Columns: []ui.Column[record]{
		{Title: "Offset", Numeric: true, Cell: func(rec record) g.Node {
			return h.A(h.Href(link(rec)), ui.Number(rec.Offset))
		}},
		{Title: "Partition", Numeric: true,
			Cell: func(rec record) g.Node { return ui.Number(rec.Partition) }},
		{Title: "Time", Cell: func(rec record) g.Node {
			return g.Group{ui.Time(rec.Time), h.Div(rec.badges())}
		}},
		{Title: "Key", Cell: func(rec record) g.Node {
			return g.If(rec.hasData(), cell(rec, rec.Key))
		}},
		{Title: "Value", Cell: func(rec record) g.Node {
			if !rec.hasData() {
				return ui.Muted(rec.placeholder())
			}
			return g.Group{cell(rec, rec.Value), rec.headerLine()}
		}},
	}}
	switch {
	case page.Exhausted || len(page.Problems) > 0:
		table.Empty = g.Group{}
	case page.query.Key != nil:
		table.Empty = ui.Empty("No record with this key", h.P(g.Text(
			"The whole key must match. For a key that is not text, choose its format.")))
	case t.Records == 0 && !t.Internal:
		table.Empty = ui.Empty("No records yet",
			ui.Row(ui.Button(topicURL(producePath, t.Name), "Produce a record")))
	default:
		table.Empty = ui.Empty("No records here",
			ui.Row(ui.Button(topicURL(recordsPath, t.Name), "Show the latest")))
	}
	return h.Div(h.Class("records"), table.Of(page.Records))
}

func (page recordsPage) pager() g.Node {
	step := func(url, text string) g.Node {
		if url == "" {
			return h.A(h.Class("button"), h.Role("link"), h.Aria("disabled", "true"), g.Text(text))
		}
		return ui.Button(url, text)
	}
	steps := g.Group{step(page.Older, "Older"), step(page.Newer, "Newer")}
	if page.NewestFirst {
		slices.Reverse(steps)
	}
	return g.If(page.Older != "" || page.Newer != "",
		h.Nav(h.Class("pager"), h.Aria("label", "Pages of records"), steps))
}
