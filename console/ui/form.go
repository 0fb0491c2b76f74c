package ui

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

// A Field is one input of a form.
type Field struct {
	Name, Label string
	Hint        string // shown below it
	Placeholder string
	Value       string   // a checkbox is checked if this is not empty, and then sends "true"
	Type        string   // an input's type, or "textarea"; text by default
	Options     []Option // make it a choice
	Required    bool
}

// An Option is one choice of a Field.
type Option struct{ Value, Label string }

func (r *Request) field(f Field) g.Node {
	if f.Type == "hidden" {
		return hidden(f.Name, f.Value)
	}
	id := r.newID()
	common := g.Group{
		h.ID(id), h.Name(f.Name), g.If(f.Required, h.Required()),
		g.If(f.Hint != "", h.Aria("describedby", id+"h")),
	}
	complete := "off"
	if f.Type == "password" {
		complete = "new-password" // or a browser fills in that of its user
	}
	typed := g.Group{
		g.If(f.Placeholder != "", h.Placeholder(f.Placeholder)), h.AutoComplete(complete),
		g.Attr("autocapitalize", "off"), g.Attr("spellcheck", "false"),
	}
	var input g.Node
	switch {
	case f.Options != nil:
		input = h.Select(common, g.Map(f.Options, func(o Option) g.Node {
			return h.Option(h.Value(o.Value), g.If(o.Value == f.Value, h.Selected()),
				g.Text(visible(shorten(cmp.Or(o.Label, o.Value), 80))))
		}))
	case f.Type == "textarea":
		input = h.Textarea(common, typed, h.Rows("4"), g.Text("\n"+f.Value))
	case f.Type == "checkbox":
		input = h.Input(common, h.Type(f.Type), h.Value("true"),
			g.If(isChecked(f.Value), h.Checked()))
	case f.Type == "file":
		input = h.Input(common, h.Type(f.Type))
	default:
		input = h.Input(common, typed, h.Type(cmp.Or(f.Type, "text")), h.Value(f.Value),
			g.If(f.Type == "datetime-local", h.Step("1")))
	}
	return h.Div(h.Class(strings.TrimSpace("field "+f.Type)),
		h.Label(h.For(id), g.Text(f.Label)), input,
		g.If(f.Hint != "", h.Small(h.ID(id+"h"), g.Text(f.Hint))))
}

func hidden(name, value string) g.Node {
	return h.Input(h.Type("hidden"), h.Name(name), h.Value(value))
}

// justFailed reports whether the page is shown again because action failed. A request without the
// token may be forged, so its values are not filled in again.
func (r *Request) justFailed(action string) bool {
	return r.failed != nil && !r.failed.stale && r.failed.With() == action
}

func (r *Request) post(action string, fields []Field, buttons ...g.Node) g.Node {
	var inputs g.Group
	for _, f := range fields {
		if r.justFailed(action) && f.Type != "password" && f.Type != "hidden" {
			f.Value = r.failed.form.Get(f.Name)
		}
		inputs = append(inputs, r.field(f))
	}
	uploads := slices.ContainsFunc(fields, func(f Field) bool { return f.Type == "file" })
	return h.Form(h.Method("post"), h.Action(action),
		g.If(uploads, h.EncType("multipart/form-data")),
		hidden(tokenField, r.site.Token(r.Caller)), hidden(pageField, r.With()),
		inputs, Row(buttons...))
}

// Form posts its fields to an action. Names belong in the action's query, where they arrive
// unchanged. Without fields it is a single button.
func (r *Request) Form(action, button string, fields ...Field) g.Node {
	return r.post(action, fields, h.Button(g.If(len(fields) > 0, h.Class("primary")),
		g.Text(button)))
}

// Risky is a single button for a destructive action. It does not ask; see Confirm.
func (r *Request) Risky(action, button string) g.Node {
	return r.post(action, nil, h.Button(h.Class("risky"), g.Text(button)))
}

// Dialog is a button that opens a Form.
func (r *Request) Dialog(action, button string, fields ...Field) g.Node {
	return r.dialog(action, button, "primary", nil, fields)
}

// Confirm is a button for an action that cannot be undone. It asks a question first.
func (r *Request) Confirm(action, button, question string, fields ...Field) g.Node {
	return r.dialog(action, button, "danger", h.P(g.Text(shorten(visible(question), 600))), fields)
}

func (r *Request) dialog(action, button, class string, question g.Node, fields []Field) g.Node {
	id := r.newID()
	var failure g.Node
	if r.justFailed(action) && len(fields) > 0 {
		failure = g.Group{h.Data("open", ""), Notice(Bad, g.Text(Sentence(r.failedWith.Error())))}
	}
	opens := g.Group{h.Type("button"), g.Attr("popovertarget", id)}
	return g.Group{
		h.Button(opens, g.If(class == "danger", h.Class("risky")), g.Text(button)),
		h.Div(h.ID(id), g.Attr("popover"), h.Role("dialog"), h.Aria("label", button),
			h.P(h.Class("title"), g.Text(button)), failure, question,
			r.post(action, fields,
				h.Button(h.Class(class), g.Text(button)), h.Button(opens, g.Text("Cancel")))),
	}
}

// Query is a form in a row that leads to a page. The page gets the fields and the query of target.
func (r *Request) Query(target, button string, fields ...Field) g.Node {
	path, rawQuery, _ := strings.Cut(target, "?")
	kept, _ := url.ParseQuery(rawQuery)
	for _, f := range fields {
		kept.Del(f.Name)
	}
	return h.Form(h.Class("query"), h.Action(path),
		g.If(len(kept) > 0, hidden(keepParam, kept.Encode())),
		g.Map(fields, r.field), h.Button(g.Text(button)))
}
