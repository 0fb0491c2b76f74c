package grouppages

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/internal/admin"
	"oncelog/internal/admin/queue"
	"oncelog/survey"
)

// redriveTimeout leaves time to finish the last round and to show the page.
const redriveTimeout = 20 * time.Second

// loadQueue counts the records of a share group. What it cannot count is among the Problems.
func loadQueue(r *ui.Request, group string) *queue.Queue {
	client := admin.Over(r.Cluster)
	defer client.Close()
	ctx, cancel := context.WithTimeout(r.Context(), 2*survey.NodeTimeout)
	defer cancel()
	q, err := client.Queue(ctx, group)
	if err != nil {
		return &queue.Queue{Group: group, Problems: []string{err.Error()}}
	}
	return q
}

func (p pages) queueSection(r *ui.Request, q *queue.Queue) g.Node {
	if q == nil {
		return nil
	}
	type row = queue.Partition
	columns := []ui.Column[row]{{Title: "Partition", Cell: func(n row) g.Node {
		return p.partitionLink(survey.TopicPartition{Topic: n.Topic, Partition: n.Partition})
	}}}
	var stats g.Group
	var sum int64 // in the end, of the dead records
	for i, title := range []string{"Waiting", "Locked", "Retried", "Dead"} {
		of := func(n row) int64 { return [...]int64{n.Waiting, n.Locked, n.Retried, n.Dead}[i] }
		sum = -1
		for _, n := range q.Partitions {
			if of(n) >= 0 {
				sum = max(sum, 0) + of(n)
			}
		}
		stats = append(stats, ui.Stat(title, ui.Number(sum)))
		columns = append(columns, ui.Column[row]{
			Title: title, Numeric: true, Cell: func(n row) g.Node { return ui.Number(of(n)) },
		})
	}
	return ui.Section("Queue",
		h.P(ui.Muted("Waiting records have not been delivered, locked ones are with a member, "+
			"and retried ones await another delivery. Dead ones are in the dead-letter topic.")),
		ui.Stats(stats),
		g.Map(q.Problems[:min(len(q.Problems), 5)], func(problem string) g.Node {
			return ui.Notice(ui.Warn, g.Text(ui.Sentence(problem)))
		}),
		p.deadLetterRow(r, q, sum),
		g.If(len(q.Partitions) > 1, ui.Table[row]{Label: "Queues", Columns: columns}.Paged(r,
			ui.Paginate(r, q.Partitions, ui.Listing[row]{Prefix: "queue."}))))
}

// deadLetterRow names the dead-letter topic, and offers to redrive unless it is known to be empty.
func (p pages) deadLetterRow(r *ui.Request, q *queue.Queue, dead int64) g.Node {
	if q.DeadLetterTopic == "" {
		return g.If(q.Problems == nil, h.P(g.Text("The group has no dead-letter topic, so a "+
			"record that fails too often is dropped. Its setting "),
			h.Code(g.Text("errors.deadletterqueue.topic.name")), g.Text(" names one.")))
	}
	return ui.Row(
		h.Span(g.Text("Its dead-letter topic is "), p.topicLink(q.DeadLetterTopic), g.Text(".")),
		g.If(dead != 0, r.Confirm(ui.URL(redrivePath, "name", q.Group), "Redrive",
			"Append the dead records to the partitions that they came from? Every group that "+
				"reads those topics receives them again. No record goes back twice.",
			ui.Field{Name: "dryRun", Type: "checkbox", Label: "Only show what would happen"},
			ui.Field{Name: "force", Type: "checkbox", Label: "Force, like --force",
				Hint: "Also write to compacted topics, and to those that the group does not read.",
			})))
}

func redrive(r *ui.Request) (ui.Done, error) {
	client := admin.Over(r.Cluster)
	defer client.Close()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer time.AfterFunc(redriveTimeout, cancel).Stop()
	var out strings.Builder
	o := queue.RedriveOptions{DryRun: r.Checked("dryRun"), Force: r.Checked("force")}
	if err := client.Redrive(ctx, r.Param("name"), o, &out); err != nil {
		if out.Len() > 0 { // The redrive has taken effect in part.
			err = fmt.Errorf("%w. %s", err, strings.Join(strings.Fields(out.String()), " "))
		}
		return ui.Done{}, ui.OrStatus(http.StatusConflict, err)
	}
	if o.DryRun {
		return ui.Done{Message: "Nothing has changed.", Output: out.String()}, nil
	}
	return ui.Done{Message: "The redrive is done.", Output: out.String()}, nil
}
