package topicpages

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/schema"
	"oncelog/survey"
)

// records.js continues a search or a live tail by loading the next page, and takes from it the rows
// and the elements that have an id.
func renderRecords(r *ui.Request, page recordsPage) ui.View {
	name := page.Topic.Name
	form := g.Group{recordAssets(name), h.Div(h.Class("filters"), page.form(r))}
	if page.Error != "" {
		return page.view(r, form, notice(ui.Bad, "%s", page.Error))
	}
	toolbar := page.toolbar(r)
	pager := page.pager()
	if page.live {
		toolbar = page.tailToolbar(r)
		pager = nil
	}
	return page.view(r, form, toolbar, page.notices(r), page.table(r), pager,
		h.P(h.A(h.Href(ui.URL(schemasPath, "topic", name)),
			g.Text("Add an Avro or Protobuf schema"))))
}

func partitionField(r *ui.Request) ui.Field {
	return ui.Field{
		Name: "partition", Label: "Partition", Type: "number", Placeholder: "all",
		Value: r.Param("partition"),
	}
}

func (page recordsPage) form(r *ui.Request) g.Node {
	fields := searchFields(r)
	if !page.live {
		fields = append(fields, ui.Field{
			Name: "from", Label: "From", Placeholder: "latest", Value: r.Param("from"),
			Hint: "earliest, an offset, -10m, or a UTC time like 2026-01-31 08:00",
		})
	}
	fields = append(append(fields, partitionField(r)), page.formats.fields()...)
	target := topicURL(recordsPath, page.Topic.Name, params(r, "live", viewParam)...)
	return r.Query(target, "Show", append(fields,
		ui.Field{Name: "markers", Label: "Markers", Type: "checkbox", Value: r.Param("markers")},
	)...)
}

func (page recordsPage) notices(r *ui.Request) g.Node {
	notices := g.Group{g.If(page.query.Partition >= 0 && r.Param("partition") == "",
		notice(ui.Info, "this is only partition %d, because the topic has too many to merge",
			page.query.Partition))}
	for _, p := range page.Problems {
		notices = append(notices, notice(ui.Warn, "records of partition %s are missing: %s",
			joinIDs(p.Partitions), p.Reason))
	}
	if page.Exhausted && !page.live && !page.search.active() {
		notices = append(notices, notice(ui.Info, "reading has paused at its limit, so the next "+
			"page may have records that belong between these"))
	}
	var undecoded g.Node
	if page.Search != nil && page.Search.Undecoded != nil {
		u := page.Search.Undecoded
		url := recordURL(r, recordPath, survey.Record{Partition: u.Partition, Offset: u.Offset})
		undecoded = ui.Notice(ui.Warn, h.ID("undecoded"),
			g.Text("Some records could not be decoded, so only their bytes were searched. "),
			h.A(h.Href(url), g.Text("See the first, and why")), g.Text("."))
	}
	held := slices.ContainsFunc(page.Records, record.Pending)
	return g.Group{
		h.Div(h.ID("notices"), notices), undecoded,
		g.If(page.Hidden, ui.Notice(ui.Info,
			g.Text("These are the changes to a topology's table, without its "),
			h.A(h.Href(r.With("markers", "true", "since", "")), g.Text("bookkeeping")),
			g.Text(". "), h.Code(g.Text("oncelog consume "+page.Topic.Name)),
			g.Text(" prints the latest value of each key."))),
		// In a live tail it would come and go with each transaction.
		g.If(!page.live, ui.Notice(ui.Info, h.ID("held"), g.If(!held, g.Attr("hidden")),
			h.A(h.Href("/ui/transactions"), g.Text("An open transaction")),
			g.Text(" holds back some of these records from read_committed consumers."))),
	}
}

// onward returns the URL of the next page in the direction of the query.
func (page recordsPage) onward() string {
	if page.query.Backward {
		return page.Older
	}
	return page.Newer
}

func (page recordsPage) toolbar(r *ui.Request) g.Node {
	var resume g.Node
	if page.Search != nil && page.Exhausted {
		// The script continues by itself, unless that would hide a problem or reverse the order.
		auto := len(page.Problems) == 0 && page.query.Backward == page.NewestFirst
		resume = h.A(h.ID("continue"), h.Class("button"), h.Href(page.onward()),
			g.If(auto, h.Data("fill", strconv.Itoa(ui.PageSize))), g.Text("Continue the search"))
	}
	return h.Div(h.Class("toolbar"),
		h.Div(h.ID("progress"), h.Role("status"), page.progress()),
		ui.Row(resume, page.viewButton(r),
			ui.Button(moved(r, "live", "true", "from", ""), "Live tail"),
			ui.Button(page.exportURL(r), "Export")))
}

// exportURL keeps the selection of the page.
func (page recordsPage) exportURL(r *ui.Request) string {
	pairs := params(r, "q", "in", "key", "partition", "keys", "values")
	if !page.NewestFirst {
		pairs = append(pairs, params(r, "from")...)
	}
	return topicURL(exportPath, page.Topic.Name, pairs...)
}

// progress describes how far a search has come, or else the order of the records.
func (page recordsPage) progress() g.Node {
	s := page.Search
	switch {
	case s == nil && page.NewestFirst:
		return ui.Muted("Newest first")
	case s == nil:
		return ui.Muted("Oldest first")
	}
	found := " and found " + ui.Count(int(s.Found), "record")
	if page.query.Key != nil && page.query.Partition < 0 && page.Topic.Partitions > 1 {
		found += ", the key's usual partition first"
	}
	total := s.Searched + page.Remaining
	if page.Remaining == 0 {
		return h.Span(g.Text("Searched " + ui.Count(int(total), "offset") + found + "."))
	}
	return g.Group{
		h.Progress(h.Aria("label", "Offsets searched"),
			h.Value(fmt.Sprint(s.Searched)), h.Max(fmt.Sprint(total))),
		h.Span(g.Text("Searched "), ui.Number(s.Searched),
			g.Text(" of "+ui.Count(int(total), "offset")+found+".")),
	}
}

func (page recordsPage) tailToolbar(r *ui.Request) g.Node {
	// The address is not in a link, because a long one would expire with a restart.
	return h.Div(h.ID("tail"), h.Class("toolbar"), h.Data("next", page.Newer),
		g.If(page.Recreated, h.Data("recreated", "")),
		h.Div(h.ID("progress"), h.Role("status"), ui.Badge(ui.Good, "live"),
			h.NoScript(ui.Muted("Without JavaScript, this page reloads every five seconds."),
				h.Meta(g.Attr("http-equiv", "refresh"), h.Content("5")))),
		ui.Row(h.Button(h.ID("pause"), h.Type("button"), h.Class("scripted"), g.Text("Pause")),
			page.viewButton(r), ui.Button(moved(r, "live", ""), "End the tail")),
		g.If(page.Skipped > 0, h.Template(h.ID("skipped"),
			g.Text("The tail skipped "+ui.Count(int(page.Skipped), "offset")+" here. "),
			h.A(h.Href(page.Older), g.Text("Show them")))))
}

func (page recordsPage) table(r *ui.Request) g.Node {
	var sought []string
	if page.search.needle.exact != "" {
		sought = params(r, "q", "in")
	}
	link := func(rec record) string { return recordURL(r, recordPath, rec.Record, sought...) }
	cell := func(rec record, s schema.Shown, scope string) g.Node {
		s = firstLines(s)
		return g.Group{
			h.Div(h.Class("data"), inline(s, page.search.within(scope))),
			g.If(s.Cut, h.A(h.Href(link(rec)), g.Text("Show all "), ui.Bytes(s.Size))),
			g.If(s.Problem != "", h.Div(h.Class("aside"), ui.Muted(ui.Sentence(s.Problem)))),
		}
	}
	table := ui.Table[record]{Label: "Records", Empty: page.empty(), Columns: []ui.Column[record]{
		{Title: "Offset", Numeric: true, Cell: func(rec record) g.Node {
			return g.Group{
				g.If(rec.hasData(), h.Button(h.Type("button"), h.Class("expand scripted"),
					h.Aria("expanded", "false"), h.Aria("label", "Show the whole record"))),
				h.A(h.Href(link(rec)), h.Data("place", fmt.Sprint(rec.Partition, ":", rec.Offset)),
					ui.Number(rec.Offset)),
			}
		}},
		{Title: "Partition", Numeric: true,
			Cell: func(rec record) g.Node { return ui.Number(rec.Partition) }},
		{Title: "Time", Cell: func(rec record) g.Node {
			return g.Group{ui.Time(rec.Time), h.Div(rec.badges())}
		}},
		{Title: "Key", Cell: func(rec record) g.Node {
			return g.If(rec.hasData(), cell(rec, rec.Key, inKeys))
		}},
		{Title: "Value", Cell: func(rec record) g.Node {
			if !rec.hasData() {
				return ui.Muted(rec.placeholder())
			}
			return g.Group{cell(rec, rec.Value, inValues), page.headers(rec), page.excerpt(rec)}
		}},
	}}
	return h.Div(h.Class("records"), g.If(page.compact, h.Data("compact", "")),
		table.Of(page.Records))
}

func firstLines(s schema.Shown) schema.Shown {
	if lines := strings.SplitN(s.Text, "\n", listLines+1); len(lines) > listLines {
		s.Text = strings.Join(lines[:listLines], "\n")
		s.Cut = true
	}
	return s
}

func (page recordsPage) headers(rec record) g.Node {
	return g.If(len(rec.Headers) > 0, h.Div(h.Class("headers"),
		g.Map(rec.Headers, func(hd header) g.Node {
			return h.Span(ui.Name(hd.Name), g.Text(": "),
				inline(hd.Value, page.search.within(inHeaders)))
		}),
		g.If(rec.MoreHeaders > 0, h.Span(g.Textf("and %d more", rec.MoreHeaders)))))
}

// excerpt shows why a search has found a record, unless its row has a mark. The compact view
// may cut a mark off, so it shows the excerpt in place of the value.
func (page recordsPage) excerpt(rec record) g.Node {
	marked := func(s schema.Shown, scope string) bool {
		return page.search.within(scope).find(s.Text, 1) != nil
	}
	if rec.Found == nil || marked(firstLines(rec.Key), inKeys) {
		return nil
	}
	if !page.compact && (marked(firstLines(rec.Value), inValues) || slices.ContainsFunc(rec.Headers,
		func(hd header) bool { return marked(hd.Value, inHeaders) })) {
		return nil
	}
	text := rec.Found.Excerpt
	if page.compact {
		text = startNearMatch(text, page.search.needle)
	}
	return h.Div(h.Class("data excerpt"), ui.Muted("Found in the "+rec.Found.In+": "),
		h.Code(paint(schema.Shown{Text: text}, page.search.needle)))
}

// empty returns what stands in for a table without records.
func (page recordsPage) empty() g.Node {
	switch t := page.Topic; {
	case page.live:
		return ui.Empty("Waiting for records")
	case page.Exhausted && page.Search != nil && page.Search.Found == 0:
		return ui.Empty("No match so far")
	case page.Exhausted || len(page.Problems) > 0:
		return g.Group{}
	case page.Search != nil && page.Search.Found > 0:
		return ui.Empty("No further record matches")
	case page.query.Key != nil:
		return ui.Empty("No record with this key", h.P(g.Text(
			"The whole key must match. For a key that is not text, choose its format.")))
	case page.Search != nil:
		return ui.Empty("No record matches", h.P(g.Text(
			"The search covers the text that this page shows, in the formats chosen above.")))
	case t.Records == 0 && !t.Internal:
		return ui.Empty("No records yet",
			ui.Row(ui.Button(topicURL(producePath, t.Name), "Produce a record")))
	default:
		return ui.Empty("No records here",
			ui.Row(ui.Button(topicURL(recordsPath, t.Name), "Show the latest")))
	}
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
