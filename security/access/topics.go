package access

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

var (
	duplicateName = refuse(kerr.InvalidRequest, "Duplicate topic name.")
	duplicateID   = refuse(kerr.InvalidRequest, "Duplicate topic id.")
)

// metadata requires DESCRIBE on each topic. To create a missing one, it also requires CREATE on the
// cluster or the topic. It checks the response, in which topic IDs are resolved; the handler's only
// effect goes through [Guard.AdmitAutoCreation].
func metadata(c check, req *kmsg.MetadataRequest) network.Pending {
	type result = kmsg.MetadataResponseTopic
	return amend(c, func(resp *kmsg.MetadataResponse) {
		switch {
		case resp.ErrorCode != 0:
			return // the response only echoes the request
		case len(req.Topics) == 0:
			resp.Topics = filter(resp.Topics, func(t result) bool {
				return c.allows(opDescribe, topic(*t.Topic))
			})
		default:
			denyMetadata(c, req, resp)
		}
		c.restrict(&resp.AuthorizedOperations, Cluster)
		for i, t := range resp.Topics {
			c.restrict(&resp.Topics[i].AuthorizedOperations, topic(orEmpty(t.Topic)))
		}
	})
}

// denyMetadata reduces each denied topic to the name or the ID that the client sent.
func denyMetadata(c check, req *kmsg.MetadataRequest, resp *kmsg.MetadataResponse) {
	type result = kmsg.MetadataResponseTopic
	creates := c.g.autoCreate && (req.Version < 4 || req.AllowAutoTopicCreation)
	removed := split(&resp.Topics, func(t result) *refusal {
		if t.Topic == nil {
			return nil // an unknown ID
		}
		why := c.require(opDescribe, topic(*t.Topic))
		if why == nil && creates && t.ErrorCode != 0 {
			return c.requireCreate(*t.Topic)
		}
		return why
	})
	byID := slices.ContainsFunc(req.Topics, func(t kmsg.MetadataRequestTopic) bool {
		return t.TopicID != [16]byte{}
	})
	denied := results(removed, func(t result, why *refusal) result {
		out := kmsg.NewMetadataResponseTopic()
		out.ErrorCode = why.code
		if byID {
			out.TopicID = t.TopicID
		} else {
			out.Topic = t.Topic
		}
		return out
	})
	// The handler's order would reveal which topics exist.
	slices.SortFunc(denied, func(a, b result) int {
		return strings.Compare(orEmpty(a.Topic), orEmpty(b.Topic))
	})
	resp.Topics = append(resp.Topics, denied...)
}

func (c check) requireCreate(name string) *refusal {
	if c.holds(opCreate, Cluster) {
		return nil
	}
	return c.require(opCreate, topic(name))
}

// describeTopicPartitions requires DESCRIBE on each topic. The handler skips the others with
// [Guard.Hides], so that they neither fill a page nor become its cursor.
func describeTopicPartitions(c check, req *kmsg.DescribeTopicPartitionsRequest) network.Pending {
	type entry = kmsg.DescribeTopicPartitionsRequestTopic
	return amend(c, func(resp *kmsg.DescribeTopicPartitionsResponse) {
		for i, t := range resp.Topics {
			if t.ErrorCode == kerr.InvalidRequest.Code {
				return // the cursor is invalid, so the response only echoes the request
			}
			c.restrict(&resp.Topics[i].AuthorizedOperations, topic(*t.Topic))
		}
		for _, t := range merge(req.Topics, func(t entry) string { return t.Topic }, nil) {
			if req.Cursor != nil && t.Topic < req.Cursor.Topic {
				continue
			}
			if why := c.require(opDescribe, topic(t.Topic)); why != nil {
				out := kmsg.NewDescribeTopicPartitionsResponseTopic()
				out.Topic = &t.Topic
				out.ErrorCode = why.code
				resp.Topics = append(resp.Topics, out)
			}
		}
	})
}

// failDuplicates returns one INVALID_REQUEST for a repeated topic, even if denied, as Kafka does.
func failDuplicates[T any](removed []refused[T], key func(T) topicKey) []refused[T] {
	return merge(removed, func(r refused[T]) topicKey { return key(r.entry) },
		func(first *refused[T], _ refused[T]) {
			first.why = duplicateName
			if key(first.entry).id != [16]byte{} {
				first.why = duplicateID
			}
		})
}

// createTopics requires CREATE on the cluster or on each topic. The response includes a topic's
// settings only with DESCRIBE_CONFIGS on it.
func createTopics(c check, req *kmsg.CreateTopicsRequest) network.Pending {
	type entry = kmsg.CreateTopicsRequestTopic
	removed := split(&req.Topics, func(t entry) *refusal {
		if c.requireCreate(t.Topic) != nil {
			return refuse(kerr.TopicAuthorizationFailed, "Authorization failed.")
		}
		return nil
	})
	removed = failDuplicates(removed, func(t entry) topicKey { return topicKey{name: t.Topic} })
	bare := func(name string) kmsg.CreateTopicsResponseTopic {
		out := kmsg.NewCreateTopicsResponseTopic()
		out.Topic = name
		out.Configs = []kmsg.CreateTopicsResponseTopicConfig{}
		return out
	}
	return amend(c, func(resp *kmsg.CreateTopicsResponse) {
		for i, t := range resp.Topics {
			if t.ErrorCode == 0 && !c.allows(opDescribeConfigs, topic(t.Topic)) {
				out := bare(t.Topic)
				out.TopicID = t.TopicID
				out.ConfigErrorCode = topicDenied.code
				resp.Topics[i] = out
			}
		}
		for _, r := range removed {
			out := bare(r.entry.Topic)
			out.ErrorCode = r.why.code
			out.ErrorMessage = r.why.message
			resp.Topics = append(resp.Topics, out)
		}
	})
}

// createPartitions requires ALTER on each topic.
func createPartitions(c check, req *kmsg.CreatePartitionsRequest) network.Pending {
	type entry = kmsg.CreatePartitionsRequestTopic
	removed := split(&req.Topics, func(t entry) *refusal {
		if why := c.require(opAlter, topic(t.Topic)); why != nil {
			return &refusal{code: why.code}
		}
		return nil
	})
	removed = failDuplicates(removed, func(t entry) topicKey { return topicKey{name: t.Topic} })
	return amend(c, func(resp *kmsg.CreatePartitionsResponse) {
		for _, r := range removed {
			resp.Topics = append(resp.Topics, kmsg.CreatePartitionsResponseTopic{
				Topic: r.entry.Topic, ErrorCode: r.why.code, ErrorMessage: r.why.message,
			})
		}
	})
}

// deleteTopics requires DELETE on the cluster or on each topic. In the second case, a name also
// requires DESCRIBE.
func deleteTopics(c check, req *kmsg.DeleteTopicsRequest) network.Pending {
	type entry = kmsg.DeleteTopicsRequestTopic
	if c.holds(opDelete, Cluster) {
		return c.pass()
	}
	removed := split(&req.Topics, func(t entry) *refusal {
		switch hasID := t.TopicID != [16]byte{}; {
		case hasID == (t.Topic != nil):
			return nil // the handler rejects an entry with both or neither
		case hasID:
			return c.requireTopic(opDelete, true, "", t.TopicID)
		}
		return c.requireDelete(*t.Topic)
	})
	for _, r := range split(&req.TopicNames, c.requireDelete) {
		removed = append(removed, refused[entry]{entry{Topic: &r.entry}, r.why})
	}
	key := func(t entry) topicKey { return topicKey{orEmpty(t.Topic), t.TopicID} }
	return amend(c, func(resp *kmsg.DeleteTopicsResponse) {
		for _, r := range failDuplicates(removed, key) {
			name := r.entry.Topic
			t := c.im.TopicByID(r.entry.TopicID)
			if t != nil && r.why == topicDenied && c.allows(opDescribe, topic(t.Name)) {
				name = &t.Name
			}
			resp.Topics = append(resp.Topics, kmsg.DeleteTopicsResponseTopic{
				Topic: name, TopicID: r.entry.TopicID,
				ErrorCode: r.why.code, ErrorMessage: r.why.message,
			})
		}
	})
}

// requireDelete authorizes a deletion by name. A client that may describe the topic learns that it
// is missing.
func (c check) requireDelete(name string) *refusal {
	switch why := c.require(opDelete, topic(name)); {
	case why == nil:
		return c.require(opDescribe, topic(name))
	case c.allows(opDescribe, topic(name)) && c.im.Topic(name) == nil:
		return unknownTopic
	}
	return topicDenied
}
