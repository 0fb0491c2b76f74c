package cluster

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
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

// A topicRef is how an entry of a DeleteTopics request refers to a topic.
type topicRef struct {
	byName bool
	name   string
	id     [16]byte
}

func refOf(e kmsg.DeleteTopicsRequestTopic) topicRef {
	if e.Topic != nil {
		return topicRef{byName: true, name: *e.Topic}
	}
	return topicRef{id: e.TopicID}
}

// deleteTopics decides a DeleteTopics request. A duplicate name or id gets one result.
func (d *decider) deleteTopics(
	req *kmsg.DeleteTopicsRequest,
) (*kmsg.DeleteTopicsResponse, []record) {
	resp := req.ResponseKind().(*kmsg.DeleteTopicsResponse)
	entries := deleteEntries(req)
	counts := map[topicRef]int{}
	for _, e := range entries {
		if hasNameOrID(e) {
			counts[refOf(e)]++
		}
	}
	listedOnce := func(e kmsg.DeleteTopicsRequestTopic) bool {
		return hasNameOrID(e) && counts[refOf(e)] == 1
	}
	if req.TimeoutMillis <= 0 && slices.ContainsFunc(entries, listedOnce) {
		return failDeleteTopics(req, kerr.RequestTimedOut), nil
	}
	deleter := deleter{d: d}
	done := map[topicRef]bool{} // has a result
	for _, e := range entries {
		if hasNameOrID(e) && done[refOf(e)] {
			continue
		}
		t, err := d.resolveDeletion(e, counts)
		if t == nil && err == nil {
			continue
		}
		result := kmsg.DeleteTopicsResponseTopic{Topic: e.Topic, TopicID: e.TopicID}
		if t != nil {
			result.Topic = kmsg.StringPtr(t.Name)
			result.TopicID = t.ID
		}
		err = cmp.Or(err, d.checkNotMirror())
		if err == nil && t.Name == MirrorSamples && d.im.mirror.Cuts != nil {
			err = reject(kerr.InvalidRequest, "The promotion of the mirror still needs this "+
				"topic, and then removes it.")
		}
		if err == nil {
			err = d.takeMutations(len(t.Partitions))
		}
		if err == nil {
			deletion := deleter.remove(t)
			if report.AsksForDeletions(req) {
				report.PutDeletion(&result, deletion)
			}
		}
		result.ErrorCode, result.ErrorMessage = codeAndMessage(err)
		resp.Topics = append(resp.Topics, result)
		done[refOf(e)] = true
	}
	return resp, deleter.records
}

// resolveDeletion returns the topic that e refers to. It returns both a topic and an error if the
// result must include the name and the id. It returns neither for an id whose topic is also listed
// by name, because that entry carries the result.
func (d *decider) resolveDeletion(
	e kmsg.DeleteTopicsRequestTopic, counts map[topicRef]int,
) (*Topic, error) {
	zero := [16]byte{}
	switch {
	case e.Topic != nil && e.TopicID != zero:
		return nil, reject(kerr.InvalidRequest, "You may not specify both topic name and topic id.")
	case e.Topic == nil && e.TopicID == zero:
		return nil, reject(kerr.InvalidRequest, "Neither topic name nor id were specified.")
	case e.Topic != nil && counts[refOf(e)] > 1:
		return nil, reject(kerr.InvalidRequest, "Duplicate topic name.")
	case e.Topic == nil && counts[refOf(e)] > 1:
		return nil, reject(kerr.InvalidRequest, "Duplicate topic id.")
	case e.Topic != nil:
		t := d.im.Topic(*e.Topic)
		if t == nil {
			return nil, reject(kerr.UnknownTopicOrPartition,
				"This server does not host this topic-partition.")
		}
		if counts[topicRef{id: t.ID}] > 0 {
			return t, reject(kerr.InvalidRequest,
				"The provided topic name maps to an ID that was already supplied.")
		}
		return t, nil
	}
	t := d.im.TopicByID(e.TopicID)
	if t == nil {
		return nil, reject(kerr.UnknownTopicID, "This server does not host this topic ID.")
	}
	if counts[topicRef{byName: true, name: t.Name}] == 1 {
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
		t := kmsg.DeleteTopicsResponseTopic{Topic: e.Topic, TopicID: e.TopicID}
		t.ErrorCode, t.ErrorMessage = codeAndMessage(err)
		resp.Topics = append(resp.Topics, t)
	}
	return resp
}
