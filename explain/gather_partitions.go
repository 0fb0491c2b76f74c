package explain

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
	"oncelog/survey"
)

// atLeaders calls ask concurrently for each leader with its partitions.
func (g gatherer) atLeaders(
	ask func(context.Context, kmsg.Requestor, map[survey.TopicPartition]*partitionFacts) error,
) error {
	work := map[int32]map[survey.TopicPartition]*partitionFacts{}
	for i := range g.partitions {
		if p := &g.partitions[i]; p.leader >= 0 {
			if work[p.leader] == nil {
				work[p.leader] = map[survey.TopicPartition]*partitionFacts{}
			}
			work[p.leader][p.TopicPartition] = p
		}
	}
	_, silent := survey.Each(g.ctx, work, func(
		ctx context.Context, node int32, led map[survey.TopicPartition]*partitionFacts,
	) (any, error) {
		return nil, ask(ctx, survey.At(g.cluster, node), led)
	})
	return g.silence(silent)
}

// findReassignments asks only if a replica is not in sync, as one is in every reassignment. It
// ignores errors, because a reassignment does not stall clients.
func (g gatherer) findReassignments() {
	if !slices.ContainsFunc(g.partitions,
		func(p partitionFacts) bool { return len(p.isr) < len(p.replicas) }) {
		return
	}
	var topics []string
	moves := survey.KnownMoves(g.ctx, g.cluster)
	for i, p := range g.partitions {
		if m, ok := moves[p.TopicPartition]; ok {
			g.partitions[i].adding = len(m.Adding)
			topics = append(topics, p.Topic)
		}
	}
	if topics != nil {
		ctx, cancel := context.WithTimeout(g.ctx, survey.NodeTimeout)
		defer cancel()
		g.moves, _ = survey.DescribeMoves(ctx, g.cluster, topics)
	}
}

// findAwaited asks only about the topics that have a partition without a leader. It ignores errors,
// because the finding stands without the nodes.
func (g gatherer) findAwaited() {
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	offline := map[survey.TopicPartition]*partitionFacts{}
	for i, p := range g.partitions {
		if p.leader >= 0 {
			continue
		}
		offline[p.TopicPartition] = &g.partitions[i]
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != p.Topic {
			req.Topics = append(req.Topics,
				kmsg.DescribeTopicPartitionsRequestTopic{Topic: p.Topic})
		}
	}
	if len(offline) == 0 {
		return
	}
	resp, err := req.RequestWith(g.ctx, survey.At(g.cluster, survey.AnyNode))
	if err != nil {
		return
	}
	for _, t := range resp.Topics {
		for _, row := range t.Partitions {
			key := survey.TopicPartition{Topic: *cmp.Or(t.Topic, new("")), Partition: row.Partition}
			if p := offline[key]; p != nil {
				p.awaited = survey.Awaited(&row)
			}
		}
	}
}

// findOffsets sets firstRecent, and the offsets of the partitions that the group's description
// lacks.
func (g gatherer) findOffsets() {
	const (
		earliest = -2
		latest   = -1
	)
	threshold := cmp.Or(g.history.Now, g.now).Add(-g.Patience).UnixMilli() + 1
	err := g.atLeaders(func(
		ctx context.Context, at kmsg.Requestor, led map[survey.TopicPartition]*partitionFacts,
	) error {
		unknown := maps.Clone(led)
		maps.DeleteFunc(unknown, func(_ survey.TopicPartition, p *partitionFacts) bool {
			return p.End >= 0
		})
		searchable := maps.Clone(led)
		maps.DeleteFunc(searchable, func(_ survey.TopicPartition, p *partitionFacts) bool {
			return g.tierMayFail(p)
		})
		return cmp.Or(
			lookUp(ctx, at, unknown, earliest, func(p *partitionFacts, o int64) { p.Start = o }),
			lookUp(ctx, at, unknown, latest, func(p *partitionFacts, o int64) {
				p.End = o
				p.LastStable = o
			}),
			lookUp(ctx, at, searchable, threshold, func(p *partitionFacts, o int64) {
				p.firstRecent = o
				if o < 0 {
					p.firstRecent = p.End
				}
			}),
			g.searchFailingTiers(ctx, at, led, threshold))
	})
	g.note(fromTopics, "DESCRIBE on a topic", err)
	if len(g.partitions) > 0 &&
		!slices.ContainsFunc(g.partitions, func(p partitionFacts) bool { return p.End > 0 }) {
		g.findTopicNames()
	}
}

// lookUp passes each partition's offset at a timestamp to set, or else sets its Error.
func lookUp(
	ctx context.Context, at kmsg.Requestor, led map[survey.TopicPartition]*partitionFacts,
	timestamp int64, set func(*partitionFacts, int64),
) error {
	if len(led) == 0 {
		return nil
	}
	partitions := slices.Collect(maps.Keys(led))
	offsets, failed, err := survey.ListOffsets(ctx, at, partitions, timestamp, 0)
	for key, p := range led {
		if offset, found := offsets[key]; found {
			set(p, offset)
		} else if failed[key] != nil {
			p.Error = failed[key].Error()
		} else if err == nil {
			set(p, -1)
		}
	}
	return err
}

func (g gatherer) findSettings() {
	req := &kmsg.DescribeConfigsRequest{Version: 4}
	for _, t := range g.topics {
		if !t.missing {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.name,
				ConfigNames: []string{"min.insync.replicas", "max.message.bytes"},
			})
		}
	}
	err := g.readSettings(req, func(topic, key string, value int64) {
		if t := g.topic(topic); t != nil && key == "max.message.bytes" {
			t.maxBytes = value
		} else if t != nil {
			t.minISR = value
		}
	})
	g.note(fromSettings, "DESCRIBE_CONFIGS on a topic", err)
}

// readSettings passes numeric settings to set.
func (g gatherer) readSettings(
	req *kmsg.DescribeConfigsRequest, set func(resource, key string, value int64),
) error {
	if len(req.Resources) == 0 {
		return nil
	}
	resp, err := req.RequestWith(g.ctx, survey.At(g.cluster, survey.AnyNode))
	if err != nil {
		return err
	}
	for _, r := range resp.Resources {
		err = cmp.Or(err, survey.CodeError(r.ErrorCode, r.ErrorMessage))
		for _, c := range r.Configs {
			if c.Value != nil {
				value, _ := strconv.ParseInt(*c.Value, 10, 64)
				set(r.ResourceName, c.Name, value)
			}
		}
	}
	return err
}

func (g gatherer) findOpenTransactions() {
	var partitions []survey.TopicPartition
	for _, p := range g.partitions {
		partitions = append(partitions, p.TopicPartition)
	}
	if len(g.history.Pending) > 0 {
		partitions = nil // their transaction may have none of the group's partitions
	} else if len(partitions) == 0 {
		return
	}
	var err error
	g.txns, err = survey.ListTransactions(g.ctx, g.cluster, nil, partitions...)
	g.note(fromTransactions, "DESCRIBE on a topic", cmp.Or(err, g.silence(g.txns.Silent)))
	g.txns.Blocked = slices.DeleteFunc(g.txns.Blocked, func(b survey.BlockedPartition) bool {
		return g.topic(b.Topic) == nil
	})
}

// findQueues sets the counts and the limit of a share group.
func (g gatherer) findQueues() {
	if g.group.Type != survey.ShareGroup || len(g.partitions) == 0 {
		return
	}
	err := g.readSettings(&kmsg.DescribeConfigsRequest{
		Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: g.name,
			ConfigNames: []string{"share.partition.max.record.locks"},
		}},
	}, func(_, _ string, value int64) { g.lockLimit = value })
	g.note(fromQueues, "DESCRIBE_CONFIGS on the group", err)
	err = g.atLeaders(func(
		ctx context.Context, at kmsg.Requestor, led map[survey.TopicPartition]*partitionFacts,
	) error {
		req := &kmsg.ShareAcknowledgeRequest{Version: 1, GroupID: &g.name}
		topics := map[[16]byte]string{}
		index := map[string]int{}
		for _, p := range led {
			if p.Offset < 0 {
				continue
			}
			if _, ok := index[p.Topic]; !ok {
				id := g.topic(p.Topic).id
				topics[id] = p.Topic
				index[p.Topic] = len(req.Topics)
				req.Topics = append(req.Topics, kmsg.ShareAcknowledgeRequestTopic{TopicID: id})
			}
			t := &req.Topics[index[p.Topic]]
			t.Partitions = append(t.Partitions,
				kmsg.ShareAcknowledgeRequestTopicPartition{Partition: p.Partition})
		}
		protocol.AskQueueCounts(req)
		resp, err := req.RequestWith(ctx, at)
		if err != nil {
			return err
		}
		err = survey.CodeError(resp.ErrorCode, resp.ErrorMessage)
		for _, t := range resp.Topics {
			for _, row := range t.Partitions {
				err = cmp.Or(err, survey.CodeError(row.ErrorCode, row.ErrorMessage))
				tp := survey.TopicPartition{Topic: topics[t.TopicID], Partition: row.Partition}
				if p := led[tp]; p != nil {
					p.queue, _ = protocol.QueueCountsOf(&row)
					p.Offset = max(p.Offset, p.queue.Start) // the stored one may be behind
				}
			}
		}
		return err
	})
	g.note(fromQueues, "READ on the group and its topics", err)
}
