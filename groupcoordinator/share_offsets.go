package groupcoordinator

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
)

// shareAdminTimeout bounds how long an administrative request waits for the share coordinators.
const shareAdminTimeout = 10 * time.Second

// shareOffsetTopics replies with the initialized partitions of a share group, as a
// []kmsg.DescribeShareGroupOffsetsRequestGroupTopic. Other groups have none.
func (m *Machine) shareOffsetTopics(to coordinator.Token, id string) coordinator.Output {
	var topics []kmsg.DescribeShareGroupOffsetsRequestGroupTopic
	if g, ok := findModern[*shareGroup](m.groups, id); ok {
		v := m.view()
		for _, topic := range sortedTopicIDs(g.topics.initialized) {
			if t, ok := v.TopicByID(topic); ok {
				topics = append(topics, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{
					Topic: t.Name, Partitions: g.topics.initialized[topic].partitions,
				})
			}
		}
	}
	return to.Reply(topics)
}

// emptyShareGroup returns a share group whose offsets may be changed.
func (m *Machine) emptyShareGroup(id string) (*shareGroup, *refusal) {
	switch g, ok := findModern[*shareGroup](m.groups, id); {
	case !ok:
		return nil, m.notFound(id, kindShare)
	case !g.empty():
		return nil, refuse(kerr.NonEmptyGroup, "The group is not empty.")
	default:
		return g, nil
	}
}

// outcome returns the error code and message for the result of a share coordinator.
func outcome(err error) (int16, *string) {
	if err == nil {
		return 0, nil
	}
	known, ok := errors.AsType[*kerr.Error](err)
	if !ok {
		known = kerr.UnknownServerError
	}
	return known.Code, &known.Description
}

// alterShareGroupOffsets restarts partitions of an empty share group at new offsets. It creates a
// group that does not exist, and replies with a *kmsg.AlterShareGroupOffsetsResponse.
func (m *Machine) alterShareGroupOffsets(
	now time.Time, to coordinator.Token, r *kmsg.AlterShareGroupOffsetsRequest,
) coordinator.Output {
	again := func(now time.Time) coordinator.Output { return m.alterShareGroupOffsets(now, to, r) }
	resp := &kmsg.AlterShareGroupOffsetsResponse{}
	g, why := m.emptyShareGroup(r.GroupID)
	if m.groups[r.GroupID] == nil {
		_, why = m.claimID(now, r.GroupID, kindShare)
		if why == nil {
			first := newShareGroup(&m.groupTable, r.GroupID).epochRecord(initialEpoch, 0)
			return writeThen(now, to, []coordinator.KeyValue{first}, again)
		}
	}
	switch {
	case why != nil:
		resp.ErrorCode = why.code.Code
		resp.ErrorMessage = &why.message
		return to.Reply(resp)
	case g.busy:
		return g.await(to, again)
	}
	v := m.view()
	c := &stateChange{to: to, timeout: shareAdminTimeout, starts: requestedStarts(v, r)}
	c.then = func(time.Time) coordinator.Output {
		for _, rt := range r.Topics {
			t, _ := v.Topic(rt.Topic)
			topic := kmsg.AlterShareGroupOffsetsResponseTopic{Topic: rt.Topic, TopicID: t.ID}
			for _, p := range rt.Partitions {
				err, exists := c.initialized[sharePartition{t.ID, p.Partition}]
				if !exists {
					err = kerr.UnknownTopicOrPartition
				}
				row := kmsg.AlterShareGroupOffsetsResponseTopicPartition{Partition: p.Partition}
				row.ErrorCode, row.ErrorMessage = outcome(err)
				topic.Partitions = append(topic.Partitions, row)
			}
			resp.Topics = append(resp.Topics, topic)
		}
		return to.Reply(resp)
	}
	return g.changeState(now, c)
}

// requestedStarts returns the offsets of the partitions that exist. The last duplicate wins.
func requestedStarts(v View, r *kmsg.AlterShareGroupOffsetsRequest) (starts []topicStart) {
	offsets := map[string]map[int32]int64{}
	for _, rt := range r.Topics {
		t, _ := v.Topic(rt.Topic)
		for _, p := range rt.Partitions {
			if p.Partition < 0 || p.Partition >= t.Partitions {
				continue
			}
			if offsets[t.Name] == nil {
				offsets[t.Name] = map[int32]int64{}
				starts = append(starts, topicStart{t, offsets[t.Name]})
			}
			offsets[t.Name][p.Partition] = p.StartOffset
		}
	}
	return starts
}

// deleteShareGroupOffsets deletes the state of topics from an empty share group, and replies with a
// *kmsg.DeleteShareGroupOffsetsResponse.
func (m *Machine) deleteShareGroupOffsets(
	now time.Time, to coordinator.Token, r *kmsg.DeleteShareGroupOffsetsRequest,
) coordinator.Output {
	resp := &kmsg.DeleteShareGroupOffsetsResponse{}
	g, why := m.emptyShareGroup(r.GroupID)
	switch {
	case why != nil:
		resp.ErrorCode = why.code.Code
		resp.ErrorMessage = &why.message
		return to.Reply(resp)
	case g.busy:
		return g.await(to, func(now time.Time) coordinator.Output {
			return m.deleteShareGroupOffsets(now, to, r)
		})
	}
	c := &stateChange{to: to, timeout: shareAdminTimeout}
	v := m.view()
	for _, rt := range r.Topics {
		row := kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: rt.Topic}
		t, exists := v.Topic(rt.Topic)
		if _, listed := g.topics.name(t.ID); exists && listed {
			row.TopicID = t.ID
			c.drop = append(c.drop, t.ID)
		} else {
			row.ErrorCode, row.ErrorMessage = outcome(kerr.UnknownTopicOrPartition)
			if exists {
				row.ErrorMessage = new("There is no offset information to delete.")
			}
		}
		resp.Topics = append(resp.Topics, row)
	}
	c.then = func(time.Time) coordinator.Output {
		for i := range resp.Topics {
			if row := &resp.Topics[i]; row.ErrorCode == 0 {
				row.ErrorCode, row.ErrorMessage = outcome(c.deleted[row.TopicID])
			}
		}
		return to.Reply(resp)
	}
	return g.changeState(now, c)
}

// hasState reports whether the group has state or is changing it.
func (g *shareGroup) hasState() bool { return g.busy || len(g.topics.ids()) > 0 }

// deleteWithState deletes all state of the group, and then runs again.
func (g *shareGroup) deleteWithState(
	to coordinator.Token, again coordinator.Step,
) coordinator.Output {
	if g.busy {
		return g.await(to, again)
	}
	c := &stateChange{to: to, timeout: shareAdminTimeout, drop: g.topics.ids()}
	c.then = func(now time.Time) coordinator.Output {
		for _, id := range c.drop {
			if err := c.deleted[id]; err != nil {
				return to.Fail(err)
			}
		}
		return again(now)
	}
	start := func(now time.Time) coordinator.Output { return g.changeState(now, c) }
	return coordinator.Output{Next: []coordinator.Step{start}}
}
