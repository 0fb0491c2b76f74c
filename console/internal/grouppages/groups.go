package grouppages

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/internal/admin/queue"
	"oncelog/survey"
)

type groupList struct {
	Groups ui.List[survey.Group] `json:"groups"`
	Silent []survey.Silence      `json:"silent,omitempty"`
}

func byLag(a, b survey.Group) int { return cmp.Compare(a.Lag.Records, b.Lag.Records) }

// loadGroups ranks by the difference of offsets, and then orders the one page by its counts.
func (p pages) loadGroups(r *ui.Request) (groupList, error) {
	all, silent, err := survey.ListGroups(r.Context(), r.Cluster)
	key, reversed := strings.CutPrefix(r.Param("sort"), "-")
	if err == nil && key == "lag" {
		err = survey.EstimateLag(r.Context(), r.Cluster, all)
	}
	if err != nil {
		return groupList{}, err
	}
	list := ui.Paginate(r, all, ui.Listing[survey.Group]{
		Text: func(group survey.Group) string { return group.ID }, Default: "name",
		Sorts: map[string]func(a, b survey.Group) int{
			"name":  func(a, b survey.Group) int { return cmp.Compare(a.ID, b.ID) },
			"type":  func(a, b survey.Group) int { return cmp.Compare(a.Type, b.Type) },
			"state": func(a, b survey.Group) int { return cmp.Compare(a.State, b.State) },
			"lag":   byLag,
		},
	})
	err = survey.DescribeGroups(r.Context(), r.Cluster, list.Items, p.counter)
	if err == nil {
		survey.AssessGroups(r.Context(), r.Cluster, list.Items, p.counter)
	}
	if key == "lag" {
		slices.SortStableFunc(list.Items, func(a, b survey.Group) int {
			if reversed {
				return byLag(b, a)
			}
			return byLag(a, b)
		})
	}
	return groupList{list, silent}, err
}

func (p pages) groupsView(r *ui.Request, d groupList) ui.View {
	table := ui.Table[survey.Group]{
		Label: "Groups",
		Empty: ui.Empty("No groups yet",
			h.P(g.Text("A group appears when a consumer joins it or commits an offset:")),
			ui.Command("oncelog consume orders --group billing")),
		Columns: []ui.Column[survey.Group]{
			{Title: "Group", Sort: "name", Cell: func(group survey.Group) g.Node {
				return ui.Link(ui.URL(groupPath, "name", group.ID), group.ID)
			}},
			{Title: "Lag", Sort: "lag", Numeric: true, Cell: groupLag},
			{Title: "Behind by", Numeric: true, Cell: func(group survey.Group) g.Node {
				return age(group.Progress.AgeMillis)
			}},
			{Title: "Trend", Cell: trend},
			{Title: "State", Sort: "state", Cell: groupState},
			{Title: "Members", Numeric: true, Cell: func(group survey.Group) g.Node {
				if group.Members == nil {
					return ui.Number(-1)
				}
				return ui.Number(len(group.Members))
			}},
			{Title: "Type", Sort: "type", Cell: groupType},
			{Title: "Topics", Cell: func(group survey.Group) g.Node {
				return upTo(group.Topics(), 2, p.topicLink)
			}},
		},
	}
	return ui.View{
		Title: "Groups",
		Lead: g.Text("Lag counts the messages that a consumer has yet to get, without " +
			"transaction markers and compacted records. A group is behind by the age of the " +
			"oldest of them."),
		Body: g.Group{
			ui.Silences(d.Silent), table.Paged(r, d.Groups),
			estimateNote(slices.ContainsFunc(d.Groups.Items,
				func(group survey.Group) bool { return group.Lag.Estimated })),
		},
	}
}

// upTo shows the first n items, and the number of the others.
func upTo[T any](items []T, n int, show func(T) g.Node) g.Node {
	if len(items) == 0 {
		return ui.Muted("–")
	}
	var shown g.Group
	for i, item := range items[:min(n, len(items))] {
		shown = append(shown, g.If(i > 0, g.Text(", ")), show(item))
	}
	return append(shown, g.If(len(items) > n, ui.Muted(fmt.Sprintf(" +%d", len(items)-n))))
}

func groupLag(group survey.Group) g.Node {
	switch known, all := group.LagKnown(); {
	case known && all:
		return bothCounts(group.Lag)
	case known:
		return twoLines(records(group.Lag), g.Text("incomplete"))
	case all:
		return ui.Number(-1)
	}
	return ui.Muted("unknown")
}

func groupState(group survey.Group) g.Node {
	switch {
	case group.State == "Stable" && !group.Progress.Troubled():
		return ui.Badge(ui.Good, group.State)
	case group.State == "Empty", group.State == "Dead":
		return ui.Badge(ui.Plain, group.State)
	}
	return ui.Badge(ui.Warn, group.State)
}

func groupType(group survey.Group) g.Node {
	if cmp.Or(group.ProtocolType, "consumer") == "consumer" {
		return g.Text(string(group.Type))
	}
	return g.Group{g.Text(string(group.Type) + ", "), ui.Name(group.ProtocolType)}
}

type groupPage struct {
	survey.Group
	Queue *queue.Queue `json:"queue,omitempty"` // of a share group
}

func (p pages) loadGroup(r *ui.Request) (d groupPage, err error) {
	d.Group, err = survey.DescribeGroup(r.Context(), r.Cluster, r.Param("name"), p.counter)
	if err != nil {
		return d, err
	}
	d.Group = survey.AssessGroup(r.Context(), r.Cluster, d.Group, p.counter)
	if d.Type == survey.ShareGroup {
		d.Queue = loadQueue(r, d.ID)
	}
	return d, nil
}

func (p pages) groupView(r *ui.Request, d groupPage) ui.View {
	group := d.Group
	lead := g.Group{g.Text("A "), groupType(group),
		g.Textf(" group, coordinated by node %d", group.Coordinator)}
	if group.Assignor != "" {
		lead = append(lead, g.Text(", with the assignor "), ui.Name(group.Assignor))
	}
	return ui.View{
		Title: group.ID,
		Lead:  append(lead, g.Text(".")),
		Actions: g.Group{
			p.explainButton("group", group.ID, "Why is it stalled?"),
			ui.Button(ui.URL(previewPath, "name", group.ID), "Reset offsets"),
			r.Confirm(ui.URL(deletePath, "name", group.ID), "Delete group", fmt.Sprintf(
				"Delete the group %.255s and its offsets? A consumer that joins it later starts "+
					"where its reset policy says.", group.ID)),
		},
		Body: g.Group{
			ui.Stats(ui.Stat("State", groupState(group)),
				ui.Stat("Members", ui.Number(len(group.Members))),
				ui.Stat("Partitions", ui.Number(len(group.Partitions))),
				ui.Stat("Lag", groupLag(group)),
				ui.Stat("Behind by", age(group.Progress.AgeMillis)),
				ui.Stat("Trend", trend(group))),
			p.progressNotice(group),
			lagChart(group.Progress.History),
			p.queueSection(r, d.Queue),
			ui.Section("Partitions", p.partitionTable(r, group), estimateNote(group.Lag.Estimated)),
			ui.Section("Members", p.memberTable(r, group)),
			g.If(len(group.Partitions) > 0, ui.Section("Topics", p.topicTable(r, group))),
		},
	}
}

func heldBack(group survey.Group) g.Node {
	n := 0
	for _, p := range group.Partitions {
		if p.LastStable < p.End && p.Offset == p.LastStable {
			n++
		}
	}
	return g.If(n > 0, ui.Notice(ui.Info,
		g.Textf("In %s the group has reached an open transaction, where read_committed "+
			"consumers wait. ", ui.Count(n, "partition")),
		h.A(h.Href(transactionsPath), g.Text("See who holds it back"))))
}

func (p pages) partitionTable(r *ui.Request, group survey.Group) g.Node {
	type row = survey.GroupPartition
	members := map[string]survey.Member{}
	for _, m := range group.Members {
		members[m.ID] = m
	}
	offset := func(title string, of func(row) int64) ui.Column[row] {
		return ui.Column[row]{
			Title: title, Numeric: true, Cell: func(p row) g.Node { return ui.Number(of(p)) },
		}
	}
	position := "Committed"
	if group.Type == survey.ShareGroup {
		position = "First unfinished"
	}
	return ui.Table[row]{
		Label: "Partitions",
		Empty: ui.Empty("No partitions", h.P(g.Text("It has no offset and no subscription."))),
		Columns: []ui.Column[row]{
			{Title: "Partition", Sort: "name", Cell: func(tp row) g.Node {
				return p.partitionLink(tp.TopicPartition)
			}},
			{Title: "Lag", Sort: "lag", Numeric: true, Cell: partitionLag},
			offset(position, func(p row) int64 { return p.Offset }),
			offset("Log start", func(p row) int64 { return p.Start }),
			offset("Last stable", func(p row) int64 { return p.LastStable }),
			offset("End", func(p row) int64 { return p.End }),
			{Title: "Behind by", Numeric: true, Cell: partitionAge},
			{Title: "Assigned to", Cell: func(p row) g.Node {
				return upTo(p.Members, 2, func(id string) g.Node {
					return ui.Name(cmp.Or(members[id].InstanceID, members[id].ClientID, id))
				})
			}},
		},
	}.Paged(r, ui.Paginate(r, group.Partitions, ui.Listing[row]{
		Text: searchIfLong(group.Partitions, row.String), Default: "name",
		Sorts: map[string]func(a, b row) int{
			"name": func(a, b row) int { return a.Compare(b.TopicPartition) },
			"lag":  func(a, b row) int { return cmp.Compare(a.Lag.Records, b.Lag.Records) },
		},
	}))
}

// searchIfLong returns text if a list is long enough to need a search.
func searchIfLong[T any](all []T, text func(T) string) func(T) string {
	if len(all) <= 10 {
		return nil
	}
	return text
}

func partitionLag(p survey.GroupPartition) g.Node {
	switch {
	case p.Error != "":
		return twoLines(ui.Badge(ui.Bad, "unknown"), ui.Name(p.Error))
	case p.Offset < 0:
		return ui.Muted("no offset yet")
	case p.Offset < p.Start:
		return twoLines(records(p.Lag), ui.Badge(ui.Warn, "offset before the log"))
	case p.Offset > p.End:
		return twoLines(records(p.Lag), ui.Badge(ui.Warn, "offset beyond the log"))
	}
	return bothCounts(p.Lag)
}

func (p pages) memberTable(r *ui.Request, group survey.Group) g.Node {
	type row = survey.Member
	return ui.Table[row]{
		Label: "Members",
		Empty: ui.Empty("No members", h.P(g.Text("No consumer has joined the group. "+
			"One that assigns partitions to itself may still commit its offsets."))),
		Columns: []ui.Column[row]{
			{Title: "Client", Cell: func(m row) g.Node {
				return twoLines(p.link(m.ClientID, "/ui/clients", "q", m.ClientID), ui.Name(m.Host))
			}},
			{Title: "Member id", Cell: func(m row) g.Node {
				if m.InstanceID == "" {
					return ui.Name(m.ID)
				}
				return twoLines(ui.Name(m.ID), g.Text("static: "), ui.Name(m.InstanceID))
			}},
			{Title: "Subscription", Cell: func(m row) g.Node {
				if m.Pattern != "" {
					return twoLines(h.Code(ui.Name(m.Pattern)), upTo(m.Topics, 3, p.topicLink))
				}
				return upTo(m.Topics, 3, p.topicLink)
			}},
			{Title: "Assigned", Cell: func(m row) g.Node {
				if slices.Equal(m.Assigned, m.Target) {
					return partitionNames(m.Assigned)
				}
				return twoLines(partitionNames(m.Assigned),
					g.Text("moving to "), partitionNames(m.Target))
			}},
		},
	}.Paged(r, ui.Paginate(r, group.Members, ui.Listing[row]{
		Prefix: "members.", Text: searchIfLong(group.Members, func(m row) string {
			return m.ID + " " + m.InstanceID + " " + m.ClientID + " " + m.Host
		}),
	}))
}

func partitionNames(partitions []survey.TopicPartition) g.Node {
	return upTo(partitions, 4, func(p survey.TopicPartition) g.Node { return ui.Name(p.String()) })
}

func (p pages) topicTable(r *ui.Request, group survey.Group) g.Node {
	parts := map[string]survey.Group{}
	committed := map[string]bool{}
	for _, tp := range group.Partitions {
		part := parts[tp.Topic]
		part.Partitions = append(part.Partitions, tp)
		part.Lag = part.Lag.Plus(tp.Lag)
		parts[tp.Topic] = part
		committed[tp.Topic] = committed[tp.Topic] || tp.Offset >= 0
	}
	return ui.Table[string]{Label: "Topics", Columns: []ui.Column[string]{
		{Title: "Topic", Cell: p.topicLink},
		{Title: "Lag", Numeric: true, Cell: func(t string) g.Node { return groupLag(parts[t]) }},
		{Cell: func(topic string) g.Node {
			return ui.Row(
				ui.Button(ui.URL(previewPath, "name", group.ID, "topic", topic), "Reset offsets"),
				g.If(committed[topic], r.Confirm(
					ui.URL(deleteOffsetsPath, "name", group.ID, "topic", topic), "Delete offsets",
					"Delete the group's offsets in "+topic+"? A consumer that reads it later "+
						"starts where its reset policy says.")))
		}},
	}}.Paged(r, ui.Paginate(r, group.Topics(), ui.Listing[string]{Prefix: "topics."}))
}

func deleteGroup(r *ui.Request) (ui.Done, error) {
	name := r.Param("name")
	return ui.Done{Message: fmt.Sprintf("The group %.255s is deleted.", name), Next: groupsPath},
		survey.DeleteGroup(r.Context(), r.Cluster, name)
}

func deleteOffsets(r *ui.Request) (ui.Done, error) {
	topic := r.Param("topic")
	return ui.Done{Message: "The group's offsets in " + topic + " are deleted."},
		survey.DeleteOffsets(r.Context(), r.Cluster, r.Param("name"), topic)
}
