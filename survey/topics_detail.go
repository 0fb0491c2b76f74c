package survey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/sleep"
)

// A TopicDetail is all that is known about one topic.
type TopicDetail struct {
	Topic        Topic             `json:"topic"`
	Count        Count             `json:"count"` // of the partitions whose offsets are known
	Partitions   []PartitionDetail `json:"partitions"`
	Settings     []Setting         `json:"settings"` // needs DESCRIBE_CONFIGS
	Transactions Transactions      `json:"transactions"`
	Groups       []Group           `json:"groups"` // with only this topic's partitions and lag
	TieredBytes  int64             `json:"tieredBytes,omitempty"`
	// Problems explain the parts that are missing.
	Problems []string `json:"problems,omitempty"`
}

// A PartitionDetail is a partition with the number of its records.
type PartitionDetail struct {
	PartitionState
	Count Count `json:"count"`
}

// DescribeTopic returns a topic with its partitions, settings, open transactions and readers. Only
// a missing topic is an error.
func DescribeTopic(ctx context.Context, c Cluster, name string) (d TopicDetail, err error) {
	d.Topic, err = FindTopic(ctx, c, name)
	if err != nil {
		return d, err
	}
	note := func(part string, silent []Silence, err error) {
		if err == nil && len(silent) > 0 {
			err = fmt.Errorf("node %d: %s", silent[0].Node, silent[0].Reason)
		}
		if err != nil {
			d.Problems = append(d.Problems, fmt.Sprintf("%s: %v", part, err))
		}
	}
	unstable, err := d.measure(ctx, c)
	note("partitions", nil, err)
	d.TieredBytes = TieredBytes(ctx, c, name)
	d.Settings, err = TopicSettings(ctx, c, name)
	if !errors.Is(err, kerr.TopicAuthorizationFailed) {
		note("settings", nil, err)
	}
	if len(unstable) > 0 {
		d.Transactions, err = ListTransactions(ctx, c, nil, unstable...)
		note("transactions", d.Transactions.Silent, err)
	}
	var silent []Silence
	d.Groups, silent, err = GroupsReading(ctx, c, name)
	note("groups", silent, cmp.Or(err, DescribeGroups(ctx, c, d.Groups, nil)))
	for i, g := range d.Groups {
		d.Groups[i] = g.Within(name)
	}
	d.Settings = append([]Setting{}, d.Settings...)
	d.Transactions.Open = append([]Transaction{}, d.Transactions.Open...)
	d.Transactions.Blocked = append([]BlockedPartition{}, d.Transactions.Blocked...)
	return d, nil
}

// measure sets the partitions and counts. It returns those that a transaction blocks.
func (d *TopicDetail) measure(ctx context.Context, c Cluster) (unstable []TopicPartition, _ error) {
	topics := []Topic{d.Topic}
	x, states, _ := measureTopics(ctx, c, topics)
	d.Topic = topics[0]
	d.Partitions = make([]PartitionDetail, len(states[0]))
	var queries []countQuery
	var err error
	for i, s := range states[0] {
		p := TopicPartition{d.Topic.Name, s.Partition}
		d.Partitions[i].PartitionState = s
		if s.Error != "" {
			err = cmp.Or(err, fmt.Errorf("%s: %s", p, s.Error))
			continue
		}
		if s.LastStable < s.End {
			unstable = append(unstable, p)
		}
		queries = append(queries, countQuery{p, s.Start, s.End, &d.Partitions[i].Count})
	}
	(*Counter)(nil).count(ctx, c, x, queries)
	for _, p := range d.Partitions {
		d.Count = d.Count.Plus(p.Count)
	}
	return unstable, err
}

// AwaitTopic blocks until every node has a topic with at least that many partitions, all with
// leaders, or lacks the topic if partitions is 0. A broker may confirm a change before the other
// nodes have applied it. AwaitTopic gives up after [NodeTimeout].
func AwaitTopic(ctx context.Context, c Cluster, name string, partitions int) {
	const backoff = 20 * time.Millisecond
	_, _, _ = EachNode(ctx, c, func(ctx context.Context, node int32) (none struct{}, _ error) {
		atNode := ClusterFunc(
			func(ctx context.Context, _ int32, req kmsg.Request) (kmsg.Response, error) {
				return c.Request(ctx, node, req)
			})
		for ; ctx.Err() == nil; sleep.For(ctx, backoff) {
			meta, err := Metadata(ctx, atNode, []string{name})
			if err != nil || len(meta.Topics) != 1 {
				return none, err
			}
			t := topicOf(meta.Topics[0])
			denied := meta.Topics[0].ErrorCode == kerr.TopicAuthorizationFailed.Code
			if denied || t.Partitions == 0 && partitions == 0 ||
				partitions > 0 && t.Partitions >= partitions && t.Offline == 0 {
				return none, nil
			}
		}
		return none, ctx.Err()
	})
}
