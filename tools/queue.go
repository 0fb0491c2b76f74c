package tools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/prose"
	"oncelog/internal/spelling"
	"oncelog/protocol"
	"oncelog/survey"
)

// Queue is the state of a share group's records.
type Queue struct {
	Group           string           `json:"group"`
	State           string           `json:"state"`
	Members         int              `json:"members"`
	DeadLetterTopic string           `json:"deadLetterTopic,omitempty"`
	Partitions      []QueuePartition `json:"partitions"`
	Problems        []string         `json:"problems,omitempty"` // why numbers are unknown
}

// QueuePartition counts the records of one partition. A number is -1 if it is unknown.
type QueuePartition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Start     int64  `json:"startOffset"`
	Waiting   int64  `json:"waiting"` // never delivered
	Locked    int64  `json:"locked"`  // held by a member
	Retried   int64  `json:"retried"` // waiting for another delivery
	Dead      int64  `json:"dead"`    // dead-letter records that have not been put back
}

// Queue returns the state of a share group.
func (a Admin) Queue(ctx context.Context, name string) (*Queue, error) {
	g := a.client.group(name)
	d, err := g.describeQueue(ctx)
	if err != nil {
		return nil, err
	}
	offsets, err := g.offsets(ctx, survey.ShareGroup)
	if err != nil {
		return nil, err
	}
	q := &Queue{Group: name, State: d.State, Members: len(d.Members)}
	dead, err := q.countDead(ctx, a.client)
	if err != nil {
		q.Problems = append(q.Problems, "dead-letter records are not counted: "+err.Error())
	}
	rows := map[partition]QueuePartition{}
	for p := range dead {
		rows[p] = QueuePartition{p.Topic, p.Partition, -1, -1, -1, -1, 0}
	}
	for _, p := range sortedPartitions(offsets) {
		rows[p] = q.count(ctx, g, offsets[p])
	}
	q.Partitions = mapSlice(sortedPartitions(rows), func(p partition) QueuePartition {
		row := rows[p]
		row.Dead = dead[p]
		if dead == nil {
			row.Dead = -1
		}
		return row
	})
	return q, ctx.Err()
}

// describeQueue describes a share group, or explains why the name is not that of one.
func (g *group) describeQueue(ctx context.Context) (survey.Group, error) {
	d, err := g.describe(ctx, survey.ShareGroup)
	switch {
	case errors.Is(err, kerr.UnsupportedVersion):
		return d, errors.New("the cluster has no share groups: its share.version is 0")
	case errors.Is(err, kerr.GroupAuthorizationFailed):
		return d, fmt.Errorf("this user may not describe the group %s", prose.Visible(g.id))
	case !errors.Is(err, kerr.GroupIDNotFound):
		return d, err
	}
	groups, _ := g.client.groups(ctx, nil, nil)
	var names []string
	for _, other := range groups {
		if other.Type == survey.ShareGroup {
			names = append(names, prose.Visible(other.ID))
		} else if other.ID == g.id {
			return d, fmt.Errorf("%s is a %s group, and only a share group is a queue",
				prose.Visible(g.id), prose.Visible(string(other.Type)))
		}
	}
	return d, fmt.Errorf("there is no share group %q%s", g.id, spelling.Hint(g.id, names))
}

// count gets a partition's numbers from its leader. Apache Kafka has none, so its lag counts as
// waiting.
func (q *Queue) count(ctx context.Context, g *group, at survey.GroupPartition) QueuePartition {
	p := at.TopicPartition
	row := QueuePartition{p.Topic, p.Partition, at.Offset, at.Unfinished(), -1, -1, 0}
	req := &kmsg.ShareAcknowledgeRequest{
		GroupID: &g.id,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{
			TopicID:    at.TopicID,
			Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{Partition: p.Partition}},
		}},
	}
	protocol.AskQueueCounts(req)
	err := g.client.atLeader(ctx, p, func(leader endpoint) error {
		resp, err := req.RequestWith(ctx, leader)
		switch {
		case err != nil || resp.ErrorCode == kerr.InvalidRequest.Code:
			return err
		case len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0:
			return cmp.Or(codeError(resp.ErrorCode, resp.ErrorMessage), errIncomplete)
		}
		answer := &resp.Topics[0].Partitions[0]
		if n, ok := protocol.QueueCountsOf(answer); ok {
			row = QueuePartition{p.Topic, p.Partition, n.Start, n.Waiting, n.Locked, n.Retried, 0}
		}
		return codeError(answer.ErrorCode, answer.ErrorMessage)
	})
	if err != nil {
		q.Problems = append(q.Problems, fmt.Sprintf("%s is not counted: %v", p, err))
		row.Waiting = -1
		g.client.retryTimeout = 0 // the other partitions of a lost leader need not wait again
	}
	return row
}

// countDead returns the dead-letter records by source partition, or nil if the group keeps none.
func (q *Queue) countDead(ctx context.Context, c *client) (map[partition]int64, error) {
	if c.pipes != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, sharedCountTimeout)
		defer cancel()
	}
	d, err := c.deadLetters(ctx, q.Group)
	q.DeadLetterTopic = d.topic
	if err != nil || d.topic == "" {
		return nil, err
	}
	// The broker may create the topic with the first dead-letter record.
	err = d.load(ctx, readCommitted)
	if c.pipes != nil && errors.Is(err, context.DeadlineExceeded) {
		return nil, tooMuch("reading them takes too long")
	}
	if err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
		return nil, err
	}
	counts := map[partition]int64{}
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
			fmt.Fprintf(table, "\t%v", orDash(n, n >= 0))
		}
		fmt.Fprintln(table)
	}
	table.Flush()
	for _, problem := range q.Problems {
		fmt.Fprintf(w, "Note: %s\n", prose.Visible(problem))
	}
}
