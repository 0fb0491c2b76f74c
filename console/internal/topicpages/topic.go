package topicpages

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/survey"
)

// head is what every tab of a topic shows.
type head struct {
	Topic survey.Topic `json:"topic"`

	partitions []survey.PartitionState
	tiered     int64 // bytes
}

func loadHead(r *ui.Request) (head, error) {
	topic, err := survey.FindTopic(r.Context(), r.Cluster, r.Param("name"))
	if err != nil {
		return head{}, err
	}
	topics := []survey.Topic{topic}
	partitions, _ := survey.MeasureTopics(r.Context(), r.Cluster, topics)
	tiered := survey.TieredBytes(r.Context(), r.Cluster, topic.Name)
	return head{topics[0], partitions[0], tiered}, nil
}

func (hd head) view(r *ui.Request, body ...g.Node) ui.View {
	t := hd.Topic
	tab := func(label, path string) ui.Tab {
		return ui.Tab{Label: label, URL: topicURL(path, t.Name)}
	}
	tabs := []ui.Tab{
		tab("Records", recordsPath), tab("Partitions", partitionsPath), tab("Groups", groupsPath),
		tab("Settings", settingsPath),
	}
	actions := g.Group{ui.Button(ui.URL("/ui/explain", "topic", t.Name), "Explain")}
	if !t.Internal {
		tabs = append(tabs, tab("Produce", producePath))
		actions = append(actions, r.Confirm(topicURL(listPath+"/delete", t.Name), "Delete topic",
			"This deletes "+t.Name+" and all its records. That may be final.",
			ui.Field{Name: "confirm", Label: "Type the topic's name", Required: true}))
	}
	return ui.View{
		Title: t.Name, Actions: actions,
		Lead: g.Group{
			g.Text(ui.Count(t.Partitions, "partition") + " · " + ui.Count(t.Replicas, "replica")),
			g.If(t.Records >= 0, g.Text(" · "+ui.Count(int(t.Records), "offset"))),
			g.If(t.Bytes >= 0, g.Group{g.Text(" · "), ui.Bytes(t.Bytes)}),
			g.If(hd.tiered > 0, g.Group{g.Text(" · "), ui.Bytes(hd.tiered), g.Text(" tiered")}),
			badges(t),
		},
		Body: g.Group{r.Tabs(tabs...), g.Group(body)},
	}
}

// changeableTopic returns the topic that r names, or an error if it is internal.
func changeableTopic(r *ui.Request) (survey.Topic, error) {
	t, err := survey.FindTopic(r.Context(), r.Cluster, r.Param("name"))
	return t, cmp.Or(err, checkChangeable(t))
}

func checkChangeable(t survey.Topic) error {
	if t.Internal {
		return invalid("%s holds the broker's own state, and the console does not change it",
			t.Name)
	}
	return nil
}

func deleteTopic(r *ui.Request) (ui.Done, error) {
	t, err := changeableTopic(r)
	if err != nil {
		return ui.Done{}, err
	}
	if strings.TrimSpace(r.Param("confirm")) != t.Name {
		return ui.Done{}, invalid("nothing was deleted; to confirm, type %s", t.Name)
	}
	deletion, err := survey.DeleteTopicUndoably(r.Context(), r.Cluster, t.Name)
	message := "Deleted the topic " + t.Name + "."
	if deletion.Final == "" {
		message += ` You can undelete it under "Deleted topics".`
	}
	return ui.Done{Message: message, Next: listPath}, err
}

type partition = survey.PartitionState

type partitionsPage struct {
	head
	Partitions ui.List[partition] `json:"partitions"`
}

func loadPartitions(r *ui.Request) (partitionsPage, error) {
	hd, err := loadHead(r)
	return partitionsPage{hd, ui.Paginate(r, hd.partitions, ui.Listing[partition]{
		Default: "partition",
		Sorts: map[string]func(a, b partition) int{
			"partition": by(func(p partition) int32 { return p.Partition }),
			"leader":    by(func(p partition) int32 { return p.Leader }),
			"end":       by(func(p partition) int64 { return p.End }),
			"size":      by(func(p partition) int64 { return p.Bytes }),
		},
	})}, err
}

func renderPartitions(r *ui.Request, page partitionsPage) ui.View {
	t := page.Topic
	table := ui.Table[partition]{Label: "Partitions", Columns: []ui.Column[partition]{
		{Title: "Partition", Sort: "partition", Cell: func(p partition) g.Node {
			index := fmt.Sprint(p.Partition)
			return ui.Link(topicURL(recordsPath, t.Name, "partition", index), index)
		}},
		{Title: "State", Cell: partitionState},
		{Title: "Leader", Sort: "leader",
			Cell: func(p partition) g.Node { return ui.Number(p.Leader) }},
		{Title: "Replicas", Cell: func(p partition) g.Node { return g.Text(joinIDs(p.Replicas)) }},
		{Title: "In sync", Cell: func(p partition) g.Node { return g.Text(joinIDs(p.InSync)) }},
		{Title: "Start", Numeric: true,
			Cell: func(p partition) g.Node { return ui.Number(p.Start) }},
		{Title: "Last stable", Numeric: true,
			Cell: func(p partition) g.Node { return ui.Number(p.LastStable) }},
		{Title: "End", Sort: "end", Numeric: true,
			Cell: func(p partition) g.Node { return ui.Number(p.End) }},
		{Title: "Size", Sort: "size", Numeric: true,
			Cell: func(p partition) g.Node { return ui.Bytes(p.Bytes) }},
	}}
	return page.view(r, table.Paged(r, page.Partitions),
		g.If(!t.Internal, ui.Row(r.Dialog(topicURL(partitionsPath+"/add", t.Name), "Add partitions",
			ui.Field{
				Name: "total", Label: "Partitions in all", Type: "number", Required: true,
				Value: strconv.Itoa(t.Partitions + 1),
				Hint: "Partitions cannot be removed. New records of a key may go to another " +
					"partition than its old ones.",
			}))))
}

func partitionState(p partition) g.Node {
	switch {
	case p.Leader < 0:
		return ui.Badge(ui.Bad, "offline")
	case p.Error != "":
		return g.Group{ui.Badge(ui.Warn, "unknown"), g.Text(" "), ui.Name(p.Error)}
	case len(p.InSync) < len(p.Replicas)-len(p.Adding):
		return ui.Badge(ui.Warn, "under-replicated")
	case len(p.Adding) > 0:
		return ui.Badge(ui.Info, "copying to "+joinIDs(p.Adding))
	case p.LastStable < p.End:
		return ui.Badge(ui.Info, "open transaction")
	}
	return ui.Badge(ui.Good, "ok")
}

func joinIDs(ids []int32) string {
	const most = 12
	var texts []string
	for _, id := range ids[:min(len(ids), most)] {
		texts = append(texts, fmt.Sprint(id))
	}
	if len(ids) > most {
		texts = append(texts, fmt.Sprintf("and %d more", len(ids)-most))
	}
	return strings.Join(texts, ",\u00a0")
}

func addPartitions(r *ui.Request) (ui.Done, error) {
	t, err := changeableTopic(r)
	total, totalErr := number(r, "total", 1, math.MaxInt32)
	err = cmp.Or(err, totalErr)
	if err != nil {
		return ui.Done{}, err
	}
	if total <= int64(t.Partitions) {
		return ui.Done{}, invalid("the new total must be more than %d", t.Partitions)
	}
	return ui.Done{Message: "The topic now has " + ui.Count(int(total), "partition") + "."},
		survey.GrowTopic(r.Context(), r.Cluster, t.Name, int32(total))
}

type groupsPage struct {
	head
	Groups ui.List[survey.Group] `json:"groups"`
	Silent []survey.Silence      `json:"silent,omitempty"`
}

func (p pages) loadGroups(r *ui.Request) (page groupsPage, err error) {
	page.head, err = loadHead(r)
	if err != nil {
		return page, err
	}
	groups, silent, err := survey.GroupsReading(r.Context(), r.Cluster, page.Topic.Name)
	if err != nil {
		return page, err
	}
	page.Silent = silent
	page.Groups = ui.Paginate(r, groups,
		ui.Listing[survey.Group]{Text: func(g survey.Group) string { return g.ID }})
	err = survey.DescribeGroups(r.Context(), r.Cluster, page.Groups.Items, p.counter)
	for i, group := range page.Groups.Items {
		page.Groups.Items[i] = group.Within(page.Topic.Name)
	}
	return page, err
}

func renderGroups(r *ui.Request, page groupsPage) ui.View {
	type group = survey.Group
	table := ui.Table[group]{
		Label: "Groups",
		Empty: ui.Empty("No group reads this topic",
			h.P(g.Text("A group appears here once it subscribes or commits an offset."))),
		Columns: []ui.Column[group]{
			{Title: "Group", Cell: func(gr group) g.Node {
				return ui.Link(ui.URL("/ui/groups/view", "name", gr.ID), gr.ID)
			}},
			{Title: "Type", Cell: func(gr group) g.Node { return g.Text(string(gr.Type)) }},
			{Title: "State", Cell: func(gr group) g.Node { return g.Text(gr.State) }},
			{Title: "Members", Numeric: true,
				Cell: func(gr group) g.Node { return ui.Number(len(gr.Members)) }},
			{Title: "Lag in this topic", Numeric: true, Cell: func(gr group) g.Node {
				some, all := gr.LagKnown()
				if !some {
					return ui.Number(-1)
				}
				return g.Group{
					g.If(gr.Lag.Estimated || !all, ui.Muted("about ")), ui.Number(gr.Lag.Records),
				}
			}},
			{Cell: func(gr group) g.Node {
				return ui.Button(ui.URL("/ui/explain", "group", gr.ID), "Explain")
			}},
		},
	}
	return page.view(r, ui.Silences(page.Silent), table.Paged(r, page.Groups))
}

type settingsPage struct {
	head
	Settings ui.List[survey.Setting] `json:"settings"`
}

func loadSettings(r *ui.Request) (page settingsPage, err error) {
	page.head, err = loadHead(r)
	if err != nil {
		return page, err
	}
	settings, err := survey.TopicSettings(r.Context(), r.Cluster, page.Topic.Name)
	page.Settings = ui.Paginate(r, settings,
		ui.Listing[survey.Setting]{Text: func(s survey.Setting) string { return s.Name }})
	return page, err
}

func renderSettings(r *ui.Request, page settingsPage) ui.View {
	type setting = survey.Setting
	action := func(verb string, s setting) string {
		return topicURL(settingsPath+"/"+verb, page.Topic.Name, "setting", s.Name)
	}
	table := ui.Table[setting]{Label: "Settings", Columns: []ui.Column[setting]{
		{Title: "Setting", Cell: func(s setting) g.Node {
			return g.Group{ui.Name(s.Name), h.Div(h.Class("aside"), ui.Muted(s.Doc))}
		}},
		{Title: "Value", Cell: func(s setting) g.Node {
			return g.Group{ui.Name(s.Value), h.Div(h.Class("muted"), ui.InWords(s.Name, s.Value))}
		}},
		{Title: "Source", Cell: func(s setting) g.Node {
			if s.Source != survey.SetOnTopic {
				return ui.Muted(s.Source)
			}
			return g.Group{
				ui.Badge(ui.Info, "this topic"),
				g.If(s.Inherited != "", h.Div(ui.Muted("overrides "+s.Inherited))),
			}
		}},
		{Cell: func(s setting) g.Node {
			return ui.Row(
				g.If(s.Source == survey.SetOnTopic, r.Form(action("reset", s), "Reset")),
				r.Dialog(action("set", s), "Change",
					ui.Field{Name: "value", Label: s.Name, Value: s.Value, Hint: s.Doc}))
		}},
	}}
	if page.Topic.Internal {
		table.Columns = slices.Delete(table.Columns, 3, 4)
	}
	return page.view(r, table.Paged(r, page.Settings))
}

func setSetting(r *ui.Request) (ui.Done, error) {
	value := strings.TrimSpace(r.Param("value"))
	return changeSetting(r, &value, "Set %s to "+strings.ReplaceAll(value, "%", "%%")+".")
}

func resetSetting(r *ui.Request) (ui.Done, error) { return changeSetting(r, nil, "Reset %s.") }

func changeSetting(r *ui.Request, value *string, message string) (ui.Done, error) {
	t, err := changeableTopic(r)
	if err == nil {
		err = survey.SetTopicSetting(r.Context(), r.Cluster, t.Name, r.Param("setting"), value)
	}
	return ui.Done{Message: fmt.Sprintf(message, r.Param("setting"))}, err
}
