package topicpages

import (
	"context"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"oncelog/console/ui"
	"oncelog/schema"
	"oncelog/survey"
)

// The values of the parameter "in". Without it, a search covers all parts of a record.
const (
	inKeys    = "keys"
	inValues  = "values"
	inHeaders = "headers"
	wholeKey  = "key" // compares bytes, so nothing is decoded
)

var scopes = []ui.Option{
	{Label: "Everything"}, {Value: inKeys, Label: "Keys"}, {Value: inValues, Label: "Values"},
	{Value: inHeaders, Label: "Headers"}, {Value: wholeKey, Label: "The exact key"},
}

const excerptBytes = 60 // on each side of a match

// A search selects records by their text, as the pages show it. The zero search selects all.
type search struct {
	decoder decoder
	needle  needle
	scope   string
	key     []byte

	// The first record that did not match, but may have if it could be decoded in full.
	undecoded *undecoded
}

type undecoded struct {
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Reason    string `json:"-"`
}

// A finding is the place of one match in a record.
type finding struct {
	In      string `json:"in"` // key, value or header
	Excerpt string `json:"excerpt"`
}

// searchFields returns the inputs of a search. The parameter "key" is short for an exact key.
func searchFields(r *ui.Request) []ui.Field {
	text := r.Param("q")
	scope := r.Param("in")
	if text == "" && r.Param("key") != "" {
		text = r.Param("key")
		scope = wholeKey
	}
	return []ui.Field{
		{Name: "q", Label: "Search", Type: "search", Placeholder: "any text", Value: text},
		{Name: "in", Label: "In", Options: scopes, Value: scope},
	}
}

func parseSearch(r *ui.Request, d decoder) (s search, err error) {
	s.decoder = d
	s.scope = r.Param("in")
	key := r.Param("key")
	text := r.Param("q")
	switch {
	case !slices.ContainsFunc(scopes, func(o ui.Option) bool { return o.Value == s.scope }):
		return s, invalid("in must be keys, values, headers or key, not %.40q", s.scope)
	case s.scope != wholeKey:
		s.needle = newNeedle(text)
	case text != "":
		key = text
	}
	if key != "" {
		s.key, err = d.keys.Encode(r.Context(), key, r.Param("name")+"-key")
		if err != nil {
			return s, invalid("the key to find is not in the format of the keys: %w", err)
		}
	}
	return s, nil
}

func (s *search) active() bool { return s.key != nil || s.needle.exact != "" }

func (s *search) covers(scope string) bool { return s.scope == "" || s.scope == scope }

// within returns the needle for one part of a record.
func (s *search) within(scope string) needle {
	if !s.covers(scope) {
		return needle{}
	}
	return s.needle
}

// restrict makes q return only what the search selects. ctx must last as long as the query.
func (s *search) restrict(ctx context.Context, q *survey.RecordQuery) {
	q.Key = s.key
	if s.needle.exact == "" {
		return
	}
	q.Match = func(records []survey.Record) []survey.Record {
		kept := records[:0]
		for i, found := range s.find(ctx, records) {
			if found != nil || records[i].Error != "" {
				kept = append(kept, records[i])
			}
		}
		return kept
	}
}

// find returns a finding, or nil, for each record.
func (s *search) find(ctx context.Context, records []survey.Record) []*finding {
	findings := make([]*finding, len(records))
	if s.needle.exact == "" || ctx.Err() != nil {
		return findings
	}
	type source struct {
		record int
		prefix string
	}
	var parts []schema.Part
	var sources []source
	for i, rec := range records {
		add := func(prefix string, part schema.Part, format string) {
			switch {
			case findings[i] != nil:
			case s.decoder.isOwnText(part, format):
				findings[i] = s.findIn(part.Role, prefix+string(part.Data))
			default:
				parts = append(parts, part)
				sources = append(sources, source{i, prefix})
			}
		}
		for _, role := range []string{"key", "value"} {
			if part, format := s.decoder.part(rec, role); s.covers(role+"s") && part.Data != nil {
				add("", part, format)
			}
		}
		for _, hd := range rec.Headers {
			if s.covers(inHeaders) {
				add(hd.Key+": ", schema.Part{
					Codec: s.decoder.headers, Data: hd.Value, Limit: textLimit(hd.Value),
					Role: "header",
				}, schema.Auto)
			}
		}
	}
	all := schema.ShowAll(ctx, parts)
	for j, shown := range all {
		from := sources[j]
		if findings[from.record] != nil {
			continue
		}
		found := s.findIn(parts[j].Role, from.prefix+shown.Text)
		// Data without its schema still has its strings.
		if found == nil && shown.Schema == "" &&
			(shown.Format == schema.Hex || shown.Format == schema.Protobuf) {
			found = s.findIn(parts[j].Role, string(parts[j].Data))
		}
		findings[from.record] = found
	}
	for j, shown := range all {
		if shown.Cut && shown.Problem == "" {
			shown.Problem = "its decoded text is too long"
		}
		if i := sources[j].record; s.undecoded == nil && findings[i] == nil && shown.Problem != "" {
			s.undecoded = &undecoded{records[i].Partition, records[i].Offset, shown.Problem}
		}
	}
	return findings
}

func (s *search) findIn(role, text string) *finding {
	matches := s.needle.find(text, 1)
	if matches == nil {
		return nil
	}
	start := max(matches[0].start-excerptBytes, 0)
	end := min(min(matches[0].end, start+listValueBytes)+excerptBytes, len(text))
	for start > 0 && start < matches[0].start && !utf8.RuneStart(text[start]) {
		start++
	}
	for end < len(text) && end > matches[0].end && !utf8.RuneStart(text[end]) {
		end--
	}
	excerpt := strings.Map(func(r rune) rune {
		switch {
		case unicode.IsSpace(r):
			return ' '
		case !unicode.IsGraphic(r) || r == utf8.RuneError:
			return '·'
		}
		return r
	}, text[start:end])
	if start > 0 {
		excerpt = "…" + excerpt
	}
	if end < len(text) {
		excerpt += "…"
	}
	return &finding{role, excerpt}
}
