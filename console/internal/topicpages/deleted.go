package topicpages

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/protocol/report"
	"oncelog/survey"
)

type deletedPage struct {
	RetentionMillis int64                        `json:"retentionMs"`
	Topics          ui.List[report.DeletedTopic] `json:"topics"`
}

func loadDeleted(r *ui.Request) (deletedPage, error) {
	list, err := survey.ListDeletedTopics(r.Context(), r.Cluster)
	name := func(t report.DeletedTopic) string { return t.Name }
	return deletedPage{list.RetentionMillis, ui.Paginate(r, list.Topics,
		ui.Listing[report.DeletedTopic]{
			Text: name, Default: "-deleted",
			Sorts: map[string]func(a, b report.DeletedTopic) int{
				"name":    by(name),
				"deleted": by(func(t report.DeletedTopic) int64 { return t.Deleted.UnixMilli() }),
			},
		})}, err
}

func renderDeleted(r *ui.Request, page deletedPage) ui.View {
	type topic = report.DeletedTopic
	empty := "A topic that you delete stays here until it expires."
	if page.RetentionMillis == 0 {
		empty = "Deletions are final, because deleted.topic.retention.ms is 0."
	}
	table := ui.Table[topic]{
		Label: "Deleted topics", Empty: ui.Empty("No deleted topics", h.P(g.Text(empty))),
		Columns: []ui.Column[topic]{
			{Title: "Name", Sort: "name", Cell: func(t topic) g.Node {
				return g.Group{ui.Name(t.Name), g.If(len(t.Gaps) > 0, badge(ui.Warn, "incomplete"))}
			}},
			{Title: "Partitions", Numeric: true,
				Cell: func(t topic) g.Node { return ui.Number(t.Partitions) }},
			{Title: "Size", Numeric: true, Cell: func(t topic) g.Node { return ui.Bytes(t.Bytes) }},
			{Title: "Deleted", Sort: "deleted",
				Cell: func(t topic) g.Node { return ui.Time(t.Deleted) }},
			{Title: "Expires", Cell: func(t topic) g.Node { return ui.Time(t.Expires) }},
			{Title: "Actions", Cell: func(t topic) g.Node { return deletedActions(r, t) }},
		},
	}
	return ui.View{Title: "Deleted topics", Body: table.Paged(r, page.Topics)}
}

func deletedActions(r *ui.Request, t report.DeletedTopic) g.Node {
	query := "?id=" + url.QueryEscape(t.ID)
	return g.Group{
		r.Dialog(deletedPath+"/undelete"+query, "Undelete",
			ui.Field{Name: "as", Label: "Name", Value: t.Name, Required: true,
				Hint: "The topic returns with its records, settings and group offsets."}),
		g.Text(" "),
		r.Confirm(deletedPath+"/purge"+query, "Purge",
			"This erases the records of the deleted topic "+t.Name+" for good."),
	}
}

// undelete accepts no gaps. Only the command does, after it has listed them.
func undelete(r *ui.Request) (ui.Done, error) {
	u, err := survey.UndeleteTopic(r.Context(), r.Cluster,
		report.UndeleteRequest{ID: r.Param("id"), As: strings.TrimSpace(r.Param("as"))})
	switch {
	case err != nil:
		return ui.Done{}, ui.OrStatus(http.StatusConflict, err)
	case u.Applied:
		survey.AwaitTopic(r.Context(), r.Cluster, u.Topic, u.Partitions)
		return ui.Done{
			Message: "Undeleted the topic " + u.Topic + ".", Next: topicURL(recordsPath, u.Topic),
		}, nil
	case len(u.Gaps) > 0:
		return ui.Done{}, ui.Errorf(http.StatusConflict, "nothing has changed, because in "+
			`partition %d %s: start the nodes that are down, or use "oncelog topic undelete"`,
			u.Gaps[0].Partition, u.Gaps[0].Text)
	}
	return ui.Done{}, ui.Errorf(http.StatusConflict,
		"nothing has changed, because a transaction is open in the topic: try again after its end")
}

func purge(r *ui.Request) (ui.Done, error) {
	p, err := survey.PurgeTopic(r.Context(), r.Cluster, report.PurgeRequest{ID: r.Param("id")})
	message := "Purged the topic."
	if len(p.Remaining) > 0 {
		message += fmt.Sprintf(" Nodes that may still have files: %v.", p.Remaining)
	}
	return ui.Done{Message: message, Next: deletedPath}, ui.OrStatus(http.StatusConflict, err)
}
