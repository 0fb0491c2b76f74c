package topicpages

import (
	"bytes"
	"cmp"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/schema"
)

// maxTypeOptions bounds a choice of schemas. A URL may still name any other.
const maxTypeOptions = 2000

func (p pages) typeOptions(r *ui.Request) (options []ui.Option) {
	for _, file := range p.schemas.Files(r.Caller.Principal) {
		for _, name := range file.Types[:min(len(file.Types), maxTypeOptions-len(options))] {
			label := name
			if _, message, ok := strings.Cut(name, "#"); ok {
				label = message + " (" + file.Name + ")"
			}
			options = append(options, ui.Option{Value: name, Label: label})
		}
	}
	return options
}

type schemasPage struct {
	Files    ui.List[schema.File] `json:"files"`
	Registry bool                 `json:"registry"`
}

func (p pages) loadSchemas(r *ui.Request) (schemasPage, error) {
	return schemasPage{ui.Paginate(r, p.schemas.Files(r.Caller.Principal), ui.Listing[schema.File]{
		Text: func(f schema.File) string { return f.Name + " " + strings.Join(f.Types, " ") },
	}), p.schemas.HasRegistry()}, nil
}

func renderSchemas(r *ui.Request, page schemasPage) ui.View {
	type file = schema.File
	table := ui.Table[file]{
		Label: "Schemas",
		Empty: ui.Empty("No schema files yet", h.P(g.Text(
			"Add one below, or set http.console.schema.dir to a directory of them."))),
		Columns: []ui.Column[file]{
			{Title: "Name", Cell: func(f file) g.Node { return ui.Name(f.Name) }},
			{Title: "Content", Cell: describeFile},
			{Title: "Source", Cell: func(f file) g.Node {
				return g.Text(map[bool]string{true: "your upload", false: "directory"}[f.Uploaded])
			}},
			{Cell: func(f file) g.Node {
				return g.If(f.Uploaded,
					r.Form(ui.URL(schemasPath+"/remove", "name", f.Name), "Remove"))
			}},
		},
	}
	registry := "To decode records by their schema ids, set http.console.schema.registry.url."
	if page.Registry {
		registry = "Records with a schema id are decoded through the registry, and need no file."
	}
	back := r.Param("topic")
	return ui.View{
		Title:   "Schemas",
		Lead:    g.Text("Avro and Protobuf schemas are offered as formats for keys and values."),
		Actions: g.If(back != "", ui.Button(topicURL(recordsPath, back), "Back to the records")),
		Body: g.Group{
			table.Paged(r, page.Files), h.P(ui.Muted(registry)),
			ui.Section("Add a schema",
				r.Form(ui.URL(schemasPath+"/add", "topic", back), "Add schema",
					ui.Field{Name: "file", Label: "File", Type: "file",
						Hint: "An .avsc, a .proto or a descriptor set. Add its imports first."},
					ui.Field{Name: "text", Label: "Or paste it", Type: "textarea"},
					ui.Field{Name: "name", Label: "Name", Placeholder: "the file's name",
						Hint: "Only you see the schema. This node keeps it until it restarts."})),
		},
	}
}

func describeFile(f schema.File) g.Node {
	switch {
	case f.Problem != "":
		return g.Group{ui.Badge(ui.Bad, "invalid"), h.Div(h.Class("aside"), g.Text(f.Problem))}
	case len(f.Types) == 1 && f.Types[0] == f.Name:
		return g.Text("Avro")
	}
	return g.Text("Protobuf, " + ui.Count(len(f.Types), "message"))
}

func (p pages) addSchema(r *ui.Request) (ui.Done, error) {
	data, err := r.File("file")
	name := strings.TrimSpace(r.Param("name"))
	pasted := bytes.TrimSpace([]byte(r.Param("text")))
	switch {
	case err != nil:
		return ui.Done{}, err
	case (len(data) > 0) == (len(pasted) > 0):
		return ui.Done{}, invalid("either choose a file or paste a schema")
	case len(pasted) > 0:
		data = []byte(r.Param("text"))
	case r.HTTP.MultipartForm != nil && len(r.HTTP.MultipartForm.File["file"]) > 0:
		name = cmp.Or(name, r.HTTP.MultipartForm.File["file"][0].Filename)
	}
	file, err := p.schemas.Upload(r.Caller.Principal, cmp.Or(name, "pasted"), data)
	if err != nil {
		return ui.Done{}, invalid("the schema was not added: %w", err)
	}
	done := ui.Done{Message: "Added the schema " + file.Name + ".", Data: file}
	if topic := r.Param("topic"); topic != "" && len(file.Types) > 0 {
		done.Next = topicURL(recordsPath, topic, "values", file.Types[0], rememberParam, "true")
	}
	return done, nil
}

func (p pages) removeSchema(r *ui.Request) (ui.Done, error) {
	p.schemas.Remove(r.Caller.Principal, r.Param("name"))
	return ui.Done{Message: "Removed the schema " + r.Param("name") + "."}, nil
}
