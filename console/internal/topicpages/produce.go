package topicpages

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"math"
	"slices"
	"strings"

	"oncelog/console/ui"
	"oncelog/protocol"
	"oncelog/schema"
	"oncelog/survey"
)

const null = "null" // as a format

type producePage struct {
	head
	formats []ui.Option
	chosen  formats // on the pages that read the topic
}

func (p pages) loadProduce(r *ui.Request) (producePage, error) {
	hd, err := loadHead(r)
	formats := []ui.Option{
		{Value: schema.Text, Label: "Text"}, {Value: schema.JSON, Label: "JSON"},
		{Value: schema.Hex, Label: "Hex"}, {Value: schema.Number, Label: "Number (8 bytes)"},
		{Value: null, Label: "Null"},
	}
	if p.schemas.HasRegistry() {
		formats = append(formats,
			ui.Option{Value: schema.Registry, Label: "The topic's latest schema in the registry"})
	}
	return producePage{hd, append(formats, p.typeOptions(r)...), p.formats(r)}, err
}

func renderProduce(r *ui.Request, page producePage) ui.View {
	keyFormats := slices.Insert(slices.Clone(page.formats), 0,
		ui.Option{Label: "Text, or null if empty"})
	return page.view(r, r.Form(topicURL(producePath, page.Topic.Name), "Produce",
		ui.Field{Name: "key", Label: "Key"},
		ui.Field{Name: "keys", Label: "Format of the key", Options: keyFormats,
			Value: page.chosen.keys},
		ui.Field{Name: "value", Label: "Value", Type: "textarea"},
		ui.Field{Name: "values", Label: "Format of the value", Options: page.formats,
			Value: page.chosen.values, Hint: "With a schema, write JSON. Null makes a tombstone."},
		ui.Field{Name: "headers", Label: "Headers", Type: "textarea",
			Hint: "Optional, one on each line, as name=value or name: hex 00 ff. " +
				"A name alone has a null value."},
		ui.Field{Name: "partition", Label: "Partition", Type: "number", Placeholder: "by the key"}))
}

func (p pages) produce(r *ui.Request) (ui.Done, error) {
	partition, err := number(r, "partition", 0, math.MaxInt32)
	headers := parseHeaders(r.Param("headers"))
	key, keyErr := p.encode(r, "key", headers)
	value, valueErr := p.encode(r, "value", headers)
	err = cmp.Or(err, keyErr, valueErr)
	if err != nil {
		return ui.Done{}, err
	}
	rec := survey.Record{Partition: int32(partition), Key: key, Value: value, Headers: headers}
	rec, err = survey.Produce(r.Context(), r.Cluster, r.Param("name"), rec)
	if err != nil {
		return ui.Done{}, err
	}
	next := []string{"partition", fmt.Sprint(rec.Partition), "offset", fmt.Sprint(rec.Offset)}
	for _, name := range []string{"keys", "values"} {
		if format := r.Param(name); format != "" && format != null && format != schema.Text {
			next = append(next, name, format)
		}
	}
	return ui.Done{
		Message: fmt.Sprintf("Produced offset %d in partition %d.", rec.Offset, rec.Partition),
		Next:    topicURL(recordPath, r.Param("name"), next...),
		Data:    map[string]int64{"partition": int64(rec.Partition), "offset": rec.Offset},
	}, nil
}

func parseHeaders(text string) (headers []protocol.Header) {
	for _, line := range lines(text) {
		hd := protocol.Header{Key: strings.TrimSpace(line)}
		if i := strings.Index(line, "="); i >= 0 && !strings.Contains(line[:i], ": ") {
			hd = protocol.Header{Key: strings.TrimSpace(line[:i]), Value: []byte(line[i+1:])}
		} else if name, value, ok := strings.Cut(line, ": "); ok { // as pages show headers
			hd = protocol.Header{Key: strings.TrimSpace(name), Value: []byte(value)}
			if digits, ok := strings.CutPrefix(value, schema.Hex+" "); ok {
				if data, err := hex.DecodeString(strings.ReplaceAll(digits, " ", "")); err == nil {
					hd.Value = data
				}
			}
		}
		headers = append(headers, hd)
	}
	return headers
}

// encode returns the bytes of the key or the value in a form.
func (p pages) encode(r *ui.Request, part string, headers []protocol.Header) ([]byte, error) {
	text := r.Param(part)
	format := r.Param(part + "s")
	switch {
	case text == "" && (format == null || format == "" && part == "key"):
		return nil, nil
	case format == null:
		return nil, invalid("the %s has text, but its format is null; clear one of them", part)
	case !r.WantsJSON(): // a browser sends each line end as CRLF
		text = strings.ReplaceAll(text, "\r\n", "\n")
	}
	codec, err := p.schemas.Codec(r.Caller.Principal, format)
	if err != nil {
		return nil, invalid("%w", err)
	}
	data, err := codec.EncodePart(r.Context(), text, r.Param("name")+"-"+part, part, headers)
	if err != nil {
		return nil, invalid("the %s was not produced: %w", part, err)
	}
	return data, nil
}
