package topicpages

import (
	"slices"

	"oncelog/console/ui"
	"oncelog/internal/recordline"
	"oncelog/schema"
	"oncelog/survey"
)

// rememberParam marks formats that the user has chosen in a form. Those in a link apply only to its
// page. With the value viewParam, it marks the chosen view instead.
const rememberParam = "remember"

// formats are the choices for the keys and values of a topic.
type formats struct {
	keys, values string
	options      []ui.Option
}

// formats returns the formats that r names, or else those that the browser remembers for the topic.
func (p pages) formats(r *ui.Request) formats {
	options := []ui.Option{
		{Value: schema.Auto, Label: "Automatic"}, {Value: schema.Text, Label: "Text"},
		{Value: schema.JSON, Label: "JSON"}, {Value: schema.Hex, Label: "Hex"},
		{Value: schema.Number, Label: "Number"},
		{Value: schema.Protobuf, Label: "Protobuf without a schema"},
	}
	if p.schemas.HasRegistry() {
		options = append(options, ui.Option{Value: schema.Registry, Label: "Schema registry"})
	}
	options = append(options, p.typeOptions(r)...)
	preference := "formats of " + r.Param("name")
	remembered := append(r.Preference(preference), "", "")
	choose := func(named, remembered string) string {
		switch {
		case named != "":
			return named
		case slices.ContainsFunc(options, func(o ui.Option) bool { return o.Value == remembered }):
			return remembered
		}
		return schema.Auto // also if the remembered schema is gone
	}
	f := formats{
		choose(r.Param("keys"), remembered[0]), choose(r.Param("values"), remembered[1]), options,
	}
	switch {
	case !r.Checked(rememberParam), r.Param(rememberParam) == viewParam:
	case f.keys == schema.Auto && f.values == schema.Auto:
		r.Prefer(preference)
	default:
		r.Prefer(preference, f.keys, f.values)
	}
	return f
}

func (f formats) fields() []ui.Field {
	return []ui.Field{
		{Name: "keys", Label: "Keys as", Options: f.options, Value: f.keys},
		{Name: "values", Label: "Values as", Options: f.options, Value: f.values},
		{Name: rememberParam, Type: "hidden", Value: "true"},
	}
}

// A decoder has the codecs of one request.
type decoder struct {
	keys, values, headers *schema.Codec
	formats               formats
	registry              bool
}

// part returns the "key" or the "value" of a record, to be decoded in full, and its format.
func (d decoder) part(rec survey.Record, role string) (_ schema.Part, format string) {
	p := schema.Part{Codec: d.values, Data: rec.Value, Role: role, Headers: rec.Headers}
	format = d.formats.values
	if role == "key" {
		p.Codec = d.keys
		p.Data = rec.Key
		format = d.formats.keys
	}
	p.Limit = textLimit(p.Data)
	return p, format
}

// textLimit bounds the whole text of some data, which a schema can expand at will.
func textLimit(data []byte) int { return 16<<10 + 32*len(data) }

// isOwnText reports whether a part is shown as it is, which is much faster to tell than to show it.
func (d decoder) isOwnText(p schema.Part, format string) bool {
	mayNameSchema := d.registry && len(p.Headers) > 0
	return (format == schema.Text || format == schema.JSON ||
		format == schema.Auto && !mayNameSchema) && recordline.IsText(p.Data)
}

func (p pages) decoder(r *ui.Request, f formats) (d decoder, err error) {
	d.formats = f
	d.registry = p.schemas.HasRegistry()
	d.keys, err = p.schemas.Codec(r.Caller.Principal, f.keys)
	if err == nil {
		d.values, err = p.schemas.Codec(r.Caller.Principal, f.values)
	}
	if err != nil {
		return d, invalid("%w", err)
	}
	d.headers, err = p.schemas.Codec("", schema.Auto)
	return d, err
}
