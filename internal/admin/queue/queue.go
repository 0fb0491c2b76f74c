package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
	"oncelog/internal/prose"
	"oncelog/internal/spelling"
	"oncelog/protocol"
	"oncelog/survey"
)

// Queue is the state of a share group's records.
type Queue struct {
	Group           string      `json:"group"`
	State           string      `json:"state"`
	Members         int         `json:"members"`
	DeadLetterTopic string      `json:"deadLetterTopic,omitempty"`
	Partitions      []Partition `json:"partitions"`
	Problems        []string    `json:"problems,omitempty"` // why numbers are unknown
}

// Partition counts the records of one partition. A number is -1 if it is unknown.
type Partition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Start     int64  `json:"startOffset"`
	Waiting   int64  `json:"waiting"` // never delivered
	Locked    int64  `json:"locked"`  // held by a member
	Retried   int64  `json:"retried"` // waiting for another delivery
	Dead      int64  `json:"dead"`    // dead-letter records that have not been put back
}

// Inspect returns the state of a share group.
func Inspect(ctx context.Context, c *kclient.Client, name string) (*Queue, error) {
	g := c.Group(name)
	d, err := describeQueue(ctx, g)
	if err != nil {
		return nil, err
	}
	offsets, err := g.Offsets(ctx, survey.ShareGroup)
	if err != nil {
		return nil, err
	}
	q := &Queue{Group: name, State: d.State, Members: len(d.Members)}
	dead, err := q.countDead(ctx, c)
	if err != nil {
		q.Problems = append(q.Problems, "dead-letter records are not counted: "+err.Error())
	}
	rows := map[survey.TopicPartition]Partition{}
	for p := range dead {
		rows[p] = Partition{p.Topic, p.Partition, -1, -1, -1, -1, 0}
	}
	for _, p := range kclient.SortedPartitions(offsets) {
		rows[p] = q.count(ctx, g, offsets[p])
	}
	q.Partitions = []Partition{}
	for _, p := range kclient.SortedPartitions(rows) {
		row := rows[p]
		row.Dead = dead[p]
		if dead == nil {
			row.Dead = -1
		}
		q.Partitions = append(q.Partitions, row)
	}
	return q, ctx.Err()
}

// describeQueue describes a share group, or explains why the name is not that of one.
func describeQueue(ctx context.Context, g *kclient.Group) (survey.Group, error) {
	d, err := g.Describe(ctx, survey.ShareGroup)
	switch {
	case errors.Is(err, kerr.UnsupportedVersion):
		return d, errors.New("the cluster has no share groups: its share.version is 0")
	case errors.Is(err, kerr.GroupAuthorizationFailed):
		return d, fmt.Errorf("this user may not describe the group %s", prose.Visible(g.ID))
	case !errors.Is(err, kerr.GroupIDNotFound):
		return d, err
	}
	groups, _ := g.Client.ListGroups(ctx, nil, nil)
	var names []string
	for _, other := range groups {
		if other.Type == survey.ShareGroup {
			names = append(names, prose.Visible(other.ID))
		} else if other.ID == g.ID {
			return d, fmt.Errorf("%s is a %s group, and only a share group is a queue",
				prose.Visible(g.ID), prose.Visible(string(other.Type)))
		}
	}
	return d, fmt.Errorf("there is no share group %q%s", g.ID, spelling.Hint(g.ID, names))
}

// count gets a partition's numbers from its leader. Apache Kafka has none, so its lag counts as
// waiting.
func (q *Queue) count(ctx context.Context, g *kclient.Group, at survey.GroupPartition) Partition {
	p := at.TopicPartition
	row := Partition{p.Topic, p.Partition, at.Offset, at.Unfinished(), -1, -1, 0}
	req := &kmsg.ShareAcknowledgeRequest{
		GroupID: &g.ID,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{
			TopicID:    at.TopicID,
			Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{Partition: p.Partition}},
		}},
	}
	protocol.AskQueueCounts(req)
	err := g.Client.AtLeader(ctx, p, func(leader kclient.Endpoint) error {
		resp, err := req.RequestWith(ctx, leader)
		switch {
		case err != nil || resp.ErrorCode == kerr.InvalidRequest.Code:
			return err
		case len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0:
			return cmp.Or(kclient.CodeError(resp.ErrorCode, resp.ErrorMessage),
				kclient.ErrIncomplete)
		}
		answer := &resp.Topics[0].Partitions[0]
		if n, ok := protocol.QueueCountsOf(answer); ok {
			row = Partition{p.Topic, p.Partition, n.Start, n.Waiting, n.Locked, n.Retried, 0}
		}
		return kclient.CodeError(answer.ErrorCode, answer.ErrorMessage)
	})
	if err != nil {
		q.Problems = append(q.Problems, fmt.Sprintf("%s is not counted: %v", p, err))
		row.Waiting = -1
		g.Client.RetryTimeout = 0 // the other partitions of a lost leader need not wait again
	}
	return row
}

// countDead returns the dead-letter records by source partition, or nil if the group keeps none.
func (q *Queue) countDead(
	ctx context.Context, c *kclient.Client,
) (map[survey.TopicPartition]int64, error) {
	if c.InProcess() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, kclient.SharedCountTimeout)
		defer cancel()
	}
	d, err := openDeadLetters(ctx, c, q.Group)
	q.DeadLetterTopic = d.topic
	if err != nil || d.topic == "" {
		return nil, err
	}
	// The broker may create the topic with the first dead-letter record.
	err = d.load(ctx, kclient.ReadCommitted)
	if c.InProcess() && errors.Is(err, context.DeadlineExceeded) {
		return nil, kclient.TooMuch("reading them takes too long")
	}
	if err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
		return nil, err
	}
	counts := map[survey.TopicPartition]int64{}
	for _, part := range d.partitions {
		for _, l := range part.pending {
			counts[l.source]++
		}
	}
	return counts, nil
}

// Print writes the queue for a person.
func (q *Queue) Print(w io.Writer) {
	pending := ""
	if q.DeadLetterTopic != "" {
		pending = " Its dead-letter topic is " + prose.Visible(q.DeadLetterTopic) + "."
	} else if q.Problems == nil {
		pending = " It has no dead-letter topic."
	}
	fmt.Fprintf(w, "Share group %s has %s.%s\n\n",
		prose.Visible(q.Group), prose.Count(q.Members, "member"), pending)
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if len(q.Partitions) == 0 {
		fmt.Fprintln(w, "It has not read any topic yet.")
	} else {
		fmt.Fprintln(table, "TOPIC\tPARTITION\tSTART\tWAITING\tLOCKED\tRETRIED\tDEAD")
	}
	for _, p := range q.Partitions {
		fmt.Fprintf(table, "%s\t%d", prose.Visible(p.Topic), p.Partition)
		for _, n := range []int64{p.Start, p.Waiting, p.Locked, p.Retried, p.Dead} {
			if n < 0 {
				fmt.Fprint(table, "\t-")
			} else {
				fmt.Fprintf(table, "\t%d", n)
			}
		}
		fmt.Fprintln(table)
	}
	table.Flush()
	for _, problem := range q.Problems {
		fmt.Fprintf(w, "Note: %s\n", prose.Visible(problem))
	}
}
