package cluster

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// DeleteTopics handles a DeleteTopics request.
func (c *Controller) DeleteTopics(
	ctx context.Context, req *kmsg.DeleteTopicsRequest,
) *kmsg.DeleteTopicsResponse {
	return c.Metered(nil).DeleteTopics(ctx, req)
}

// DeleteTopics is [Controller.DeleteTopics] within the quota.
func (m Metered) DeleteTopics(
	ctx context.Context, req *kmsg.DeleteTopicsRequest,
) *kmsg.DeleteTopicsResponse {
	switch {
	case !m.c.options.Config.Bool("delete.topic.enable") && req.Version < 3:
		return failDeleteTopics(req, kerr.InvalidRequest)
	case !m.c.options.Config.Bool("delete.topic.enable"):
		return failDeleteTopics(req, kerr.TopicDeletionDisabled)
	}
	resp, err := proposeResult(ctx, m.c, func(d *decider) (*kmsg.DeleteTopicsResponse, []record) {
		d.mutations = m.take
		return d.deleteTopics(req)
	})
	if err != nil {
		return failDeleteTopics(req, err)
	}
	return resp
}

// deletion counts the names and ids in a DeleteTopics request, and tracks which already have a
// result.
type deletion struct {
	names, doneNames map[string]int
	ids, doneIDs     map[[16]byte]int
}

// listedOnce reports whether e is a valid entry without a duplicate.
func (del *deletion) listedOnce(e kmsg.DeleteTopicsRequestTopic) bool {
	if e.Topic == nil {
		return hasNameOrID(e) && del.ids[e.TopicID] == 1
	}
	return hasNameOrID(e) && del.names[*e.Topic] == 1
}

// hasResult reports whether e is a valid entry whose name or id is already in the response.
func (del *deletion) hasResult(e kmsg.DeleteTopicsRequestTopic) bool {
	if e.Topic == nil {
		return hasNameOrID(e) && del.doneIDs[e.TopicID] > 0
	}
	return hasNameOrID(e) && del.doneNames[*e.Topic] > 0
}

// deleteTopics decides a DeleteTopics request. A duplicate name or id gets one result.
func (d *decider) deleteTopics(
	req *kmsg.DeleteTopicsRequest,
) (*kmsg.DeleteTopicsResponse, []record) {
	resp := req.ResponseKind().(*kmsg.DeleteTopicsResponse)
	del := deletion{map[string]int{}, map[string]int{}, map[[16]byte]int{}, map[[16]byte]int{}}
	entries := deleteEntries(req)
	for i := range entries {
		switch e := &entries[i]; {
		case e.Topic == nil:
			del.ids[e.TopicID]++
		case e.TopicID == [16]byte{}:
			del.names[*e.Topic]++
		}
	}
	if req.TimeoutMillis <= 0 && slices.ContainsFunc(entries, del.listedOnce) {
		return failDeleteTopics(req, kerr.RequestTimedOut), nil
	}
	var records []record
	for i := range entries {
		e := &entries[i]
		if del.hasResult(*e) {
			continue
		}
		t, err := d.resolveDeletion(e, &del)
		if t == nil && err == nil {
			continue
		}
		result := kmsg.NewDeleteTopicsResponseTopic()
		result.Topic, result.TopicID = e.Topic, e.TopicID
		if t != nil {
			result.Topic, result.TopicID = kmsg.StringPtr(t.Name), t.ID
		}
		if err == nil {
			err = d.takeMutations(len(t.Partitions))
		}
		if err == nil {
			records = append(records, removeTopicRecord{t.ID})
		}
		result.ErrorCode, result.ErrorMessage = codeAndMessage(err)
		resp.Topics = append(resp.Topics, result)
		if e.Topic == nil {
			del.doneIDs[e.TopicID] = 1
		} else {
			del.doneNames[*e.Topic] = 1
		}
	}
	return resp, records
}

// resolveDeletion returns the topic that e refers to. It returns both a topic and an error if the
// result must include the name and the id. It returns neither for an id whose topic is also listed
// by name, because that entry carries the result.
func (d *decider) resolveDeletion(e *kmsg.DeleteTopicsRequestTopic, del *deletion) (*Topic, error) {
	zero := [16]byte{}
	switch {
	case e.Topic != nil && e.TopicID != zero:
		return nil, reject(kerr.InvalidRequest, "You may not specify both topic name and topic id.")
	case e.Topic == nil && e.TopicID == zero:
		return nil, reject(kerr.InvalidRequest, "Neither topic name nor id were specified.")
	case e.Topic != nil && del.names[*e.Topic] > 1:
		return nil, reject(kerr.InvalidRequest, "Duplicate topic name.")
	case e.Topic == nil && del.ids[e.TopicID] > 1:
		return nil, reject(kerr.InvalidRequest, "Duplicate topic id.")
	case e.Topic != nil:
		t := d.im.Topic(*e.Topic)
		if t == nil {
			return nil, reject(kerr.UnknownTopicOrPartition,
				"This server does not host this topic-partition.")
		}
		if del.ids[t.ID] > 0 {
			return t, reject(kerr.InvalidRequest,
				"The provided topic name maps to an ID that was already supplied.")
		}
		return t, nil
	}
	t := d.im.TopicByID(e.TopicID)
	if t == nil {
		return nil, reject(kerr.UnknownTopicID, "This server does not host this topic ID.")
	}
	if del.names[t.Name] == 1 {
		return nil, nil
	}
	return t, nil
}

// hasNameOrID reports whether e has exactly one of a name and an id.
func hasNameOrID(e kmsg.DeleteTopicsRequestTopic) bool {
	return (e.Topic != nil) != (e.TopicID != [16]byte{})
}

// deleteEntries returns the topics of req in the form of version 6.
func deleteEntries(req *kmsg.DeleteTopicsRequest) []kmsg.DeleteTopicsRequestTopic {
	if req.Version >= 6 {
		return req.Topics
	}
	entries := make([]kmsg.DeleteTopicsRequestTopic, len(req.TopicNames))
	for i := range entries {
		entries[i].Topic = &req.TopicNames[i]
	}
	return entries
}

func failDeleteTopics(req *kmsg.DeleteTopicsRequest, err error) *kmsg.DeleteTopicsResponse {
	resp := req.ResponseKind().(*kmsg.DeleteTopicsResponse)
	for _, e := range deleteEntries(req) {
		t := kmsg.NewDeleteTopicsResponseTopic()
		t.Topic, t.TopicID = e.Topic, e.TopicID
		t.ErrorCode, t.ErrorMessage = codeAndMessage(err)
		resp.Topics = append(resp.Topics, t)
	}
	return resp
}
