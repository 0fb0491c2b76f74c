package topicpages

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"math"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/schema"
	"oncelog/survey"
)

// record is a record as text.
type record struct {
	survey.Record
	Key     schema.Shown `json:"key,omitzero"`
	Value   schema.Shown `json:"value,omitzero"`
	Headers []header     `json:"headers,omitempty"`
	Found   *finding     `json:"found,omitempty"` // by a search
}

type header struct {
	Name  string       `json:"name"`
	Value schema.Shown `json:"value"`
}

// show decodes the records of a page together.
func (d decoder) show(
	r *ui.Request, raw []survey.Record, keyBytes, valueBytes, maxHeaders int,
) []record {
	records := make([]record, len(raw))
	var parts []schema.Part
	var places []*schema.Shown
	add := func(place *schema.Shown, part schema.Part) {
		places = append(places, place)
		parts = append(parts, part)
	}
	for i, from := range raw {
		rec := &records[i]
		rec.Record = from
		if !rec.hasData() {
			continue
		}
		add(&rec.Key, schema.Part{
			Codec: d.keys, Data: from.Key, Limit: keyBytes, Role: "key", Headers: from.Headers,
		})
		add(&rec.Value, schema.Part{
			Codec: d.values, Data: from.Value, Limit: valueBytes, Role: "value",
			Headers: from.Headers,
		})
		rec.Headers = make([]header, min(maxHeaders, len(from.Headers)))
		rec.MoreHeaders += len(from.Headers) - len(rec.Headers)
		for j, hd := range from.Headers[:len(rec.Headers)] {
			rec.Headers[j].Name = hd.Key[:min(len(hd.Key), 1000)]
			add(&rec.Headers[j].Value, schema.Part{
				Codec: d.headers, Data: hd.Value, Limit: max(keyBytes/len(rec.Headers), 40),
				Role: "header",
			})
		}
	}
	for i, shown := range schema.ShowAll(r.Context(), parts) {
		*places[i] = shown
	}
	return records
}

func (rec record) hasData() bool { return !rec.Marker && rec.Error == "" }

// placeholder returns the text for a record without data: a marker, or an unreadable batch.
func (rec record) placeholder() string {
	if rec.Error != "" {
		return ui.Sentence("the rest of this batch cannot be shown: " + rec.Error)
	}
	return fmt.Sprintf("Ends a transaction of producer %d.", rec.ProducerID)
}

func (rec record) badges() g.Node {
	return g.Group{
		stateOf(rec.Record).render(),
		g.If(rec.Value.Null && !rec.Key.Null, badge(ui.Plain, "tombstone")),
	}
}

// inline shows data within a line, and marks null and empty so that they differ from text.
func inline(s schema.Shown, sought needle) g.Node {
	switch {
	case s.Null:
		return ui.Badge(ui.Plain, "null")
	case s.Text == "":
		return ui.Badge(ui.Plain, "empty")
	}
	return g.Group{
		g.If(s.Format != schema.Text && s.Format != schema.JSON, ui.Muted(s.Format+" ")),
		h.Code(paint(s, sought)), g.If(s.Cut, ui.Muted("…")),
	}
}

// recordURL keeps the formats of the request.
func recordURL(r *ui.Request, path string, rec survey.Record, pairs ...string) string {
	pairs = append(pairs, "partition", fmt.Sprint(rec.Partition), "offset", fmt.Sprint(rec.Offset))
	return topicURL(path, r.Param("name"), append(pairs, chosenFormats(r)...)...)
}

func chosenFormats(r *ui.Request) []string { return params(r, "keys", "values") }

// params returns the names and values of those of some parameters that are set.
func params(r *ui.Request, names ...string) (pairs []string) {
	for _, name := range names {
		if r.Param(name) != "" {
			pairs = append(pairs, name, r.Param(name))
		}
	}
	return pairs
}

// recordAssets are the style and the script of the pages that show records.
func recordAssets(topic string) g.Node {
	return g.Group{
		ui.Style("records.css"), ui.Script("records.js"),
		h.Span(h.ID("states"), h.Data("source", topicURL(statesPath, topic)), g.Attr("hidden")),
	}
}

// placeOf returns the place of the record that r names.
func placeOf(r *ui.Request) (p survey.TopicPartition, offset int64, err error) {
	partition, err1 := number(r, "partition", 0, math.MaxInt32)
	offset, err2 := number(r, "offset", 0, math.MaxInt64)
	err = cmp.Or(err1, err2)
	if err == nil && (partition < 0 || offset < 0) {
		err = invalid("a record needs a partition and an offset")
	}
	return survey.TopicPartition{Topic: r.Param("name"), Partition: int32(partition)}, offset, err
}

func readRecord(r *ui.Request) (survey.Record, error) {
	p, offset, err := placeOf(r)
	if err != nil {
		return survey.Record{}, err
	}
	return survey.ReadRecord(r.Context(), r.Cluster, p, offset)
}

type recordPage struct {
	record
	formats formats
	search  search
}

func (p pages) loadRecord(r *ui.Request) (page recordPage, err error) {
	page.formats = p.formats(r) // first, because a wait for the files counts against the decoding
	d, err := p.decoder(r, page.formats)
	if err != nil {
		return page, err
	}
	page.search, err = parseSearch(r, d)
	if err != nil {
		return page, err
	}
	raw, err := readRecord(r)
	if err != nil {
		return page, err
	}
	page.record = d.show(r, []survey.Record{raw}, recordBytes, recordBytes, math.MaxInt)[0]
	return page, nil
}

func renderRecord(r *ui.Request, page recordPage) ui.View {
	rec := page.record
	name := r.Param("name")
	records := func(pairs ...string) string {
		return topicURL(recordsPath, name, append(pairs, chosenFormats(r)...)...)
	}
	var sameKey g.Node
	switch key := rec.Record.Key; {
	case !rec.hasData() || len(key) == 0 || len(key) > 1000:
	case rec.Key.Format == schema.Text && rec.Key.Text == string(key):
		sameKey = ui.Button(records("key", string(key)), "Records with this key")
	default:
		sameKey = ui.Button(topicURL(recordsPath, name, "key", hex.EncodeToString(key),
			"keys", schema.Hex, "values", r.Param("values")), "Records with this key")
	}
	setBy := " set by the producer"
	if rec.AppendTime || rec.Marker {
		setBy = " set by the broker"
	}
	body := g.Group{recordAssets(name), ui.Facts(
		ui.Fact("Time", ui.Time(rec.Time), ui.Muted(setBy)),
		ui.Fact("Compression", g.Text(rec.Compression)),
		g.If(rec.ProducerID >= 0, ui.Fact("Producer id", g.Textf("%d", rec.ProducerID))),
	)}
	if rec.hasData() {
		headers := ui.Table[header]{Label: "Headers", Columns: []ui.Column[header]{
			{Title: "Name", Cell: func(hd header) g.Node { return ui.Name(hd.Name) }},
			{Title: "Value", Cell: func(hd header) g.Node {
				return h.Div(h.Class("data"), inline(hd.Value, page.search.within(inHeaders)))
			}},
		}}
		body = append(body, r.Query(r.With(), "Show", page.formats.fields()...),
			part(r, rec, "Key", rec.Key, page.search.within(inKeys)),
			part(r, rec, "Value", rec.Value, page.search.within(inValues)),
			g.If(len(rec.Headers) > 0, ui.Section("Headers", headers.Of(rec.Headers),
				g.If(rec.MoreHeaders > 0, h.P(g.Textf("%d more are left out.", rec.MoreHeaders))))))
	} else {
		body = append(body, h.P(g.Text(rec.placeholder())))
	}
	return ui.View{
		Title: fmt.Sprintf("Offset %d in partition %d", rec.Offset, rec.Partition),
		Lead:  g.Group{ui.Link(records(), name), rec.badges()},
		Actions: g.Group{sameKey, ui.Button(
			records("partition", fmt.Sprint(rec.Partition), "from", fmt.Sprint(rec.Offset)),
			"Records from here"), g.If(rec.hasData(), resendDialog(r, rec))},
		Body: body,
	}
}

func part(r *ui.Request, rec record, title string, s schema.Shown, sought needle) g.Node {
	if s.Size == 0 {
		return ui.Section(title, h.P(inline(s, sought)))
	}
	name := strings.ToLower(title)
	return ui.Section(title,
		h.P(ui.Bytes(s.Size), g.Text(" · "+s.Format+" · "),
			g.If(s.Schema != "", g.Group{g.Text("schema "), ui.Name(s.Schema), g.Text(" · ")}),
			h.A(h.Href(recordURL(r, downloadPath, rec.Record, "part", name)),
				g.Attr("download"), g.Text("Download the "+name))),
		g.If(s.Problem != "", notice(ui.Warn, "%s", s.Problem)),
		g.If(s.Cut, notice(ui.Info, "this is only the beginning; the download has all bytes")),
		document(s, sought))
}

func download(r *ui.Request) (name string, data []byte, err error) {
	rec, err := readRecord(r)
	switch part := r.Param("part"); {
	case err != nil:
		return "", nil, err
	case rec.Error != "":
		return "", nil, invalid("the record cannot be read: %s", rec.Error)
	case part == "key":
		data = rec.Key
	case part == "value":
		data = rec.Value
	default:
		return "", nil, invalid("part must be key or value")
	}
	return fmt.Sprintf("%s-%d-%d-%s.bin", r.Param("name"), rec.Partition, rec.Offset,
		r.Param("part")), data, nil
}
