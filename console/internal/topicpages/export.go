package topicpages

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"slices"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/internal/recordline"
	"oncelog/schema"
	"oncelog/survey"
)

// An export is the selection of a request, with the means to search and decode it.
type export struct {
	query  survey.ExportQuery
	search search
}

func (p pages) parseExport(r *ui.Request) (*export, error) {
	d, err := p.decoder(r, p.formats(r))
	if err != nil {
		return nil, err
	}
	partition, err := number(r, "partition", 0, math.MaxInt32)
	from, fromErr := destination(r, "from", "earliest")
	until, untilErr := destination(r, "until", "latest")
	err = cmp.Or(err, fromErr, untilErr)
	if err != nil {
		return nil, err
	}
	x := new(export)
	x.query = survey.ExportQuery{
		RecordQuery: survey.RecordQuery{
			Topic: r.Param("name"), Partition: int32(partition), From: from,
		},
		Until: until, Uncommitted: r.Checked("uncommitted"),
	}
	x.search, err = parseSearch(r, d)
	return x, err
}

type exportPage struct {
	*survey.Export
	File  string `json:"file"` // the URL of the download
	Error string `json:"error,omitempty"`

	searches bool
}

func (p pages) loadExport(r *ui.Request) (page exportPage, err error) {
	if _, err := survey.FindTopic(r.Context(), r.Cluster, r.Param("name")); err != nil {
		return page, err
	}
	x, err := p.parseExport(r)
	if err == nil {
		page.searches = x.search.active()
		page.Export, err = survey.PlanExport(r.Context(), r.Cluster, x.query)
	}
	if err != nil && !r.WantsJSON() {
		page.Error = err.Error()
		err = nil // so that the form can be corrected
	}
	page.File = topicURL(exportFilePath, r.Param("name"), params(r,
		"from", "until", "partition", "uncommitted", "q", "in", "key", "keys", "values")...)
	return page, err
}

func renderExport(r *ui.Request, page exportPage) ui.View {
	name := r.Param("name")
	form := r.Query(topicURL(exportPath, name, chosenFormats(r)...), "Update", slices.Concat(
		[]ui.Field{
			{Name: "from", Label: "From", Placeholder: "earliest", Value: r.Param("from"),
				Hint: "An offset, -10m, or a UTC time"},
			{Name: "until", Label: "Until", Placeholder: "latest", Value: r.Param("until"),
				Hint: "Not included"},
		},
		searchFields(r),
		[]ui.Field{partitionField(r), {
			Name: "uncommitted", Label: "Also aborted and open", Type: "checkbox",
			Value: r.Param("uncommitted"),
		}})...)
	view := ui.View{
		Title: "Export records",
		Lead:  ui.Link(topicURL(recordsPath, name, chosenFormats(r)...), name),
	}
	body := g.Group{recordAssets(name), h.Div(h.Class("filters"), form)}
	if page.Error != "" {
		view.Body = append(body, notice(ui.Bad, "%s", page.Error))
		return view
	}
	view.Body = append(body,
		g.If(page.HeldBack > 0, ui.Notice(ui.Warn,
			h.A(h.Href("/ui/transactions"), g.Text("An open transaction")),
			g.Text(" holds back "+ui.Count(int(page.HeldBack), "offset")+
				" of this range, which the file leaves out."))),
		h.Div(h.ID("export"), page.summary(r)),
		ui.Section("Import the file",
			h.P(g.Text("Each line is one record as JSON, with its exact key, value and headers."),
				g.If(r.Checked("uncommitted"),
					g.Text(" Once imported, the aborted ones also reach every consumer."))),
			ui.Command("oncelog produce OTHER_TOPIC --json < ./"+name+".jsonl")))
	return view
}

func (page exportPage) summary(r *ui.Request) g.Node {
	if page.Offsets == 0 {
		return ui.Empty("No records in this range")
	}
	extent := ui.Count(int(page.Offsets), "offset") + " in " +
		ui.Count(len(page.Ranges), "partition")
	first := page.Ranges[0]
	if len(page.Ranges) == 1 {
		extent = fmt.Sprintf("Offsets %d to %d of partition %d",
			first.From, first.Until-1, first.Partition)
	}
	which := "Those that a read_committed consumer receives"
	if r.Checked("uncommitted") {
		which = "Also those of aborted and open transactions"
	}
	if page.searches {
		which += ", if they match the search"
	}
	return g.Group{
		ui.Facts(ui.Fact("Range", g.Text(extent)), ui.Fact("Records", g.Text(which))),
		ui.Row(h.A(h.Class("button download"), h.Href(page.File), g.Text("Download"))),
	}
}

func (p pages) exportFile(r *ui.Request) (ui.Stream, error) {
	x, err := p.parseExport(r)
	return ui.Stream{
		Name: r.Param("name") + ".jsonl",
		Write: func(ctx context.Context, w io.Writer) error {
			out := lineWriter{w: w}
			return out.finish(x.run(ctx, r.Cluster, &out))
		},
	}, err
}

func (x *export) run(ctx context.Context, c survey.Cluster, out *lineWriter) error {
	x.search.restrict(ctx, &x.query.RecordQuery)
	plan, err := survey.PlanExport(ctx, c, x.query)
	if err != nil {
		return err
	}
	return plan.Run(ctx, func(records []survey.Record) error {
		if u := x.search.undecoded; u != nil { // the file might lack a match
			return invalid("offset %d cannot be searched in this format: %s", u.Offset, u.Reason)
		}
		return out.write(x.lines(ctx, records))
	})
}

// lines converts records, and adds the JSON of the data that a schema decodes.
func (x *export) lines(ctx context.Context, records []survey.Record) []recordline.Record {
	lines := make([]recordline.Record, len(records))
	var parts []schema.Part
	var places []*[]byte
	for i, rec := range records {
		lines[i] = recordline.Record{
			Topic: x.query.Topic, Partition: rec.Partition, Offset: rec.Offset, Time: rec.Time,
			Transaction: rec.Transaction, Key: rec.Key, Value: rec.Value, Headers: rec.Headers,
		}
		add := func(place *[]byte, role string) {
			if part, format := x.search.decoder.part(rec, role); x.decodes(part, format) {
				places = append(places, place)
				parts = append(parts, part)
			}
		}
		add(&lines[i].DecodedKey, "key")
		add(&lines[i].DecodedValue, "value")
	}
	for i, shown := range schema.ShowAll(ctx, parts) {
		if shown.Structured() && !shown.Cut && (shown.Format != schema.JSON || shown.Schema != "") {
			*places[i] = []byte(shown.Text)
		}
	}
	return lines
}

// decodes reports whether a schema may apply to a part. An export does not guess, which is slow.
func (x *export) decodes(p schema.Part, format string) bool {
	d := x.search.decoder
	switch format {
	case schema.Text, schema.JSON, schema.Hex, schema.Number:
		return false
	case schema.Auto:
		return d.registry && !d.isOwnText(p, format)
	}
	return p.Data != nil
}

// A lineWriter writes a file that ends in the middle of a line until it is complete. So a file that
// is cut short, even by a crash or behind a proxy that hides the broken connection, is not valid.
type lineWriter struct {
	w       io.Writer
	buffer  []byte
	started bool
}

const lineEnd = "}\n"

func (l *lineWriter) write(records []recordline.Record) error {
	if len(records) == 0 {
		return nil
	}
	l.buffer = l.buffer[:0]
	if l.started {
		l.buffer = append(l.buffer, lineEnd...)
	}
	for i := range records {
		l.buffer = recordline.Append(l.buffer, &records[i])
	}
	l.started = true
	_, err := l.w.Write(l.buffer[:len(l.buffer)-len(lineEnd)])
	return err
}

// finish ends the file according to the export's result, which it returns.
func (l *lineWriter) finish(result error) (err error) {
	switch {
	case !l.started:
	case result != nil:
		fmt.Fprintf(l.w, "%sTHIS EXPORT IS INCOMPLETE. %s\n", lineEnd, ui.Sentence(result.Error()))
	default:
		_, err = io.WriteString(l.w, lineEnd)
	}
	return cmp.Or(result, err)
}
