package topicpages

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/schema"
	"oncelog/survey"
)

const (
	listPath       = "/ui/topics"
	recordsPath    = "/ui/topics/view"
	recordPath     = "/ui/topics/record"
	downloadPath   = "/ui/topics/download"
	statesPath     = "/ui/topics/states"
	resendPath     = "/ui/topics/resend"
	exportPath     = "/ui/topics/export"
	exportFilePath = "/ui/topics/export/file"
	partitionsPath = "/ui/topics/partitions"
	groupsPath     = "/ui/topics/groups"
	settingsPath   = "/ui/topics/settings"
	producePath    = "/ui/topics/produce"
	deletedPath    = "/ui/topics/deleted"
	schemasPath    = "/ui/topics/schemas"
)

type pages struct {
	schemas *schema.Library
	counter *survey.Counter
}

// Register adds the pages to s.
func Register(s *ui.Site, schemas *schema.Library) {
	p := pages{schemas, survey.NewCounter()}
	ui.Get(s, listPath, loadList, renderList)
	ui.Get(s, recordsPath, p.loadRecords, renderRecords)
	ui.Get(s, recordPath, p.loadRecord, renderRecord)
	ui.Download(s, downloadPath, download)
	ui.Get(s, statesPath, loadStates, nil)
	ui.Get(s, exportPath, p.loadExport, renderExport)
	ui.Get(s, exportFilePath, p.exportFile, nil)
	ui.Get(s, partitionsPath, loadPartitions, renderPartitions)
	ui.Get(s, groupsPath, p.loadGroups, renderGroups)
	ui.Get(s, settingsPath, loadSettings, renderSettings)
	ui.Get(s, producePath, p.loadProduce, renderProduce)
	ui.Get(s, schemasPath, p.loadSchemas, renderSchemas)
	ui.Get(s, deletedPath, loadDeleted, renderDeleted)
	ui.Post(s, listPath+"/create", create)
	ui.Post(s, listPath+"/delete", deleteTopic)
	ui.Post(s, deletedPath+"/undelete", undelete)
	ui.Post(s, deletedPath+"/purge", purge)
	ui.Post(s, partitionsPath+"/add", addPartitions)
	ui.Post(s, settingsPath+"/set", setSetting)
	ui.Post(s, settingsPath+"/reset", resetSetting)
	ui.Post(s, producePath, p.produce)
	ui.Post(s, resendPath, resend)
	ui.Post(s, schemasPath+"/add", p.addSchema)
	ui.Post(s, schemasPath+"/remove", p.removeSchema)
}

type listPage struct {
	Topics   ui.List[survey.Topic] `json:"topics"`
	Internal int                   `json:"internalTopics"` // listed only on request
	Silent   []survey.Silence      `json:"silent,omitempty"`
}

func by[T any, K cmp.Ordered](key func(T) K) func(a, b T) int {
	return func(a, b T) int { return cmp.Compare(key(a), key(b)) }
}

func loadList(r *ui.Request) (page listPage, err error) {
	topics, err := survey.ListTopics(r.Context(), r.Cluster)
	if err != nil {
		return page, err
	}
	topics = slices.DeleteFunc(topics, func(t survey.Topic) bool {
		if t.Internal {
			page.Internal++
		}
		return t.Internal && !r.Checked("internal")
	})
	sort := strings.TrimPrefix(r.Param("sort"), "-")
	measureAll := sort == "records" || sort == "size"
	if measureAll {
		_, page.Silent = survey.MeasureTopics(r.Context(), r.Cluster, topics)
	}
	page.Topics = ui.Paginate(r, topics, ui.Listing[survey.Topic]{
		Text: func(t survey.Topic) string { return t.Name }, Default: "name",
		Sorts: map[string]func(a, b survey.Topic) int{
			"name":       by(func(t survey.Topic) string { return t.Name }),
			"partitions": by(func(t survey.Topic) int { return t.Partitions }),
			"records":    by(func(t survey.Topic) int64 { return t.Records }),
			"size":       by(func(t survey.Topic) int64 { return t.Bytes }),
		},
	})
	if !measureAll {
		_, page.Silent = survey.MeasureTopics(r.Context(), r.Cluster, page.Topics.Items)
	}
	return page, survey.AddCleanups(r.Context(), r.Cluster, page.Topics.Items)
}

const recordsNote = "Records counts offsets, so it includes transaction markers and what " +
	"compaction has removed. Size is that of one replica. A size under Retention applies to " +
	"each partition. Tier is the size in the bucket."

func renderList(r *ui.Request, page listPage) ui.View {
	type topic = survey.Topic
	table := ui.Table[topic]{
		Label: "Topics",
		Empty: ui.Empty("No topics yet", h.P(g.Text("Create one with the button above."))),
		Columns: []ui.Column[topic]{
			{Title: "Name", Sort: "name", Cell: func(t topic) g.Node {
				return g.Group{ui.Link(topicURL(recordsPath, t.Name), t.Name), badges(t)}
			}},
			{Title: "Partitions", Sort: "partitions", Numeric: true,
				Cell: func(t topic) g.Node { return ui.Number(t.Partitions) }},
			{Title: "Replicas", Numeric: true,
				Cell: func(t topic) g.Node { return ui.Number(t.Replicas) }},
			{Title: "Records", Sort: "records", Numeric: true,
				Cell: func(t topic) g.Node { return ui.Number(t.Records) }},
			{Title: "Size", Sort: "size", Numeric: true,
				Cell: func(t topic) g.Node { return ui.Bytes(t.Bytes) }},
			cleanupColumn("Retention", retention),
			cleanupColumn("Compaction", compaction),
			cleanupColumn("Tier", tier),
		},
	}
	internal := h.A(h.Href(r.With("internal", "true", "page", "")),
		g.Text("Show "+ui.Count(page.Internal, "internal topic")))
	if r.Checked("internal") {
		internal = h.A(h.Href(r.With("internal", "", "page", "")), g.Text("Hide internal topics"))
	}
	const brokers = "the broker's default"
	return ui.View{
		Title: "Topics",
		Actions: g.Group{
			ui.Button(deletedPath, "Deleted topics"), ui.Button(schemasPath, "Schemas"),
			r.Dialog(listPath+"/create", "Create topic",
				ui.Field{Name: "name", Label: "Name", Required: true,
					Hint: "Letters, digits, dots, dashes and underscores."},
				ui.Field{Name: "partitions", Label: "Partitions", Type: "number",
					Placeholder: brokers},
				ui.Field{Name: "replicas", Label: "Replicas", Type: "number", Placeholder: brokers},
				ui.Field{Name: "settings", Label: "Settings", Type: "textarea",
					Hint: "Optional, one on each line, such as cleanup.policy=compact."}),
		},
		Body: g.Group{
			ui.Silences(page.Silent), table.Paged(r, page.Topics),
			g.If(page.Internal > 0, h.P(internal)),
			g.If(page.Topics.Total > 0, h.P(ui.Muted(recordsNote))),
		},
	}
}

func badges(t survey.Topic) g.Node {
	return g.Group{
		g.If(t.Internal, badge(ui.Plain, "internal")),
		g.If(t.Offline > 0, badge(ui.Bad, fmt.Sprint(t.Offline, " offline"))),
		g.If(t.UnderReplicated > 0,
			badge(ui.Warn, fmt.Sprint(t.UnderReplicated, " under-replicated"))),
		g.If(t.Moving > 0, badge(ui.Info, fmt.Sprint(t.Moving, " moving"))),
	}
}

// badge is a badge that follows other content.
func badge(tone ui.Tone, text string) g.Node { return g.Group{g.Text(" "), ui.Badge(tone, text)} }

func notice(tone ui.Tone, format string, args ...any) g.Node {
	return ui.Notice(tone, g.Text(ui.Sentence(fmt.Sprintf(format, args...))))
}

func topicURL(path, topic string, pairs ...string) string {
	return ui.URL(path, append([]string{"name", topic}, pairs...)...)
}

func invalid(format string, args ...any) error {
	return ui.Errorf(http.StatusBadRequest, format, args...)
}

// number returns a parameter within a range, or -1 if it is empty.
func number(r *ui.Request, name string, low, high int64) (int64, error) {
	n, err := r.Int(name, -1)
	if err == nil && strings.TrimSpace(r.Param(name)) != "" && (n < low || n > high) {
		err = invalid("%s must be from %d to %d", name, low, high)
	}
	return n, err
}

// lines returns the lines of a text area that are not blank.
func lines(text string) []string {
	all := strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '\r' })
	return slices.DeleteFunc(all, func(line string) bool { return strings.TrimSpace(line) == "" })
}

func create(r *ui.Request) (ui.Done, error) {
	name := strings.TrimSpace(r.Param("name"))
	settings := map[string]string{}
	partitions, err1 := number(r, "partitions", 1, math.MaxInt32)
	replicas, err2 := number(r, "replicas", 1, math.MaxInt16)
	if err := cmp.Or(err1, err2); err != nil {
		return ui.Done{}, err
	}
	for _, line := range lines(r.Param("settings")) {
		key, value, ok := strings.Cut(line, "=")
		if !ok {
			return ui.Done{}, invalid("write the setting %.60q as name=value", line)
		}
		settings[strings.TrimSpace(key)] = strings.TrimSpace(value)
	}
	err := survey.CreateTopic(r.Context(), r.Cluster, name, int32(partitions), int16(replicas),
		settings)
	return ui.Done{
		Message: "Created the topic " + name + ".", Next: topicURL(recordsPath, name),
	}, err
}
