package adminapi

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/network"
)

// DescribeTopicPartitions (75), version 0 (KIP-966).
//
// Behavior
//   - Returns topics sorted by name, without duplicates. An empty list selects all topics.
//   - A page holds up to ResponsePartitionLimit partitions, clamped between 1 and
//     max.request.partition.size.limit. The next cursor is the first partition that did not fit, or
//     partition 0 of the next name, which need not exist.
//   - A cursor skips the names before its topic. Its topic must be in a non-empty list, and its
//     partition must not be negative. Otherwise every topic gets INVALID_REQUEST, in request order.
//   - An unknown topic gets UNKNOWN_TOPIC_OR_PARTITION, and an invalid name
//     INVALID_TOPIC_EXCEPTION. Neither counts against the limit.
//   - A partition without a reachable leader has leader -1 and no error.
//   - The lists of eligible leader replicas are never null. As in Kafka, the last known ELR is the
//     last known leader of a partition without a leader.
//
// Where we differ: an empty name gets INVALID_TOPIC_EXCEPTION. Kafka fails the whole request with
// UNKNOWN_SERVER_ERROR.

// topicOperations is the bit set of the ACL operations on a topic. Without an authorizer, all are
// allowed.
const topicOperations = 1<<kmsg.ACLOperationRead | 1<<kmsg.ACLOperationWrite |
	1<<kmsg.ACLOperationCreate | 1<<kmsg.ACLOperationDelete |
	1<<kmsg.ACLOperationAlter | 1<<kmsg.ACLOperationDescribe |
	1<<kmsg.ACLOperationDescribeConfigs | 1<<kmsg.ACLOperationAlterConfigs

func (h *Discovery) DescribeTopicPartitions(
	r *network.Request, req *kmsg.DescribeTopicPartitionsRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.DescribeTopicPartitionsResponse)
	if !validCursor(req) {
		for _, t := range req.Topics {
			result := kmsg.NewDescribeTopicPartitionsResponseTopic()
			result.Topic = &t.Topic
			result.ErrorCode = kerr.InvalidRequest.Code
			resp.Topics = append(resp.Topics, result)
		}
		return network.Respond(resp)
	}
	im := h.Image()
	limit := int(h.Config().Int("max.request.partition.size.limit"))
	d := topicDescriber{
		im: im, reachable: h.Reachable(r, im), resp: resp,
		remaining: max(min(limit, int(req.ResponsePartitionLimit)), 1),
	}
	if c := req.Cursor; c != nil {
		d.from = c.Topic
		d.fromPartition = c.Partition
	}
	for _, name := range selectTopicNames(im, req, d.from) {
		if !h.Guard.Hides(r, name) && !d.add(name) {
			break
		}
	}
	return network.Respond(resp)
}

// validCursor reports whether the cursor could come from an earlier page of the same request.
func validCursor(req *kmsg.DescribeTopicPartitionsRequest) bool {
	if req.Cursor == nil {
		return true
	}
	if req.Cursor.Partition < 0 {
		return false
	}
	return len(req.Topics) == 0 ||
		slices.ContainsFunc(req.Topics, func(t kmsg.DescribeTopicPartitionsRequestTopic) bool {
			return t.Topic == req.Cursor.Topic
		})
}

// selectTopicNames returns the requested names from the cursor onward, sorted and without
// duplicates.
func selectTopicNames(
	im *cluster.Image, req *kmsg.DescribeTopicPartitionsRequest, from string,
) []string {
	var names []string
	if len(req.Topics) == 0 {
		for t := range im.Topics() {
			names = append(names, t.Name)
		}
	}
	for _, t := range req.Topics {
		names = append(names, t.Topic)
	}
	slices.Sort(names)
	first, _ := slices.BinarySearch(names, from)
	return slices.Compact(names[first:])
}

// topicDescriber fills a response up to its limit.
type topicDescriber struct {
	im            *cluster.Image
	reachable     map[int32]bool // brokers that the client can connect to
	resp          *kmsg.DescribeTopicPartitionsResponse
	remaining     int // partitions that still fit
	from          string
	fromPartition int32 // applies only to the topic from
}

// add describes one topic and reports whether the page may have room for another.
func (d *topicDescriber) add(name string) bool {
	if d.remaining == 0 {
		d.stopAt(name, 0)
		return false
	}
	result := kmsg.NewDescribeTopicPartitionsResponseTopic()
	result.Topic = &name
	result.IsInternal = cluster.IsInternal(name)
	result.AuthorizedOperations = topicOperations
	t := d.im.Topic(name)
	if t == nil {
		result.ErrorCode = kerr.UnknownTopicOrPartition.Code
		if cluster.CheckTopicName(name) != nil {
			result.ErrorCode = kerr.InvalidTopicException.Code
		}
		d.resp.Topics = append(d.resp.Topics, result)
		return true
	}
	result.TopicID = t.ID
	first := int32(0)
	if name == d.from {
		first = min(d.fromPartition, int32(len(t.Partitions)))
	}
	next := min(int(first)+d.remaining, len(t.Partitions))
	for i := int(first); i < next; i++ {
		result.Partitions = append(result.Partitions, d.partition(int32(i), &t.Partitions[i]))
	}
	d.remaining -= next - int(first)
	d.resp.Topics = append(d.resp.Topics, result)
	if next < len(t.Partitions) {
		d.stopAt(name, int32(next))
		return false
	}
	return true
}

func (d *topicDescriber) stopAt(topic string, partition int32) {
	c := kmsg.NewDescribeTopicPartitionsResponseNextCursor()
	c.Topic = strings.Clone(topic)
	c.Partition = partition
	d.resp.NextCursor = &c
}

func (d *topicDescriber) partition(
	index int32, p *cluster.Partition,
) kmsg.DescribeTopicPartitionsResponseTopicPartition {
	result := kmsg.NewDescribeTopicPartitionsResponseTopicPartition()
	result.Partition = index
	result.LeaderID = -1
	result.LeaderEpoch = p.LeaderEpoch
	if d.reachable[p.Leader] {
		result.LeaderID = p.Leader
	}
	result.Replicas = p.Replicas
	result.ISR = p.ISR
	result.EligibleLeaderReplicas = append([]int32{}, p.ELR...)
	result.LastKnownELR = []int32{}
	if p.Leader < 0 && len(p.LastKnownELR) > 0 {
		result.LastKnownELR = p.LastKnownELR
	}
	for _, id := range p.Replicas {
		// The replica may yet be elected.
		contested := p.Directory(id) == cluster.ContestedDirectory
		if !d.reachable[id] || d.im.Offline(p, id) && !contested {
			result.OfflineReplicas = append(result.OfflineReplicas, id)
		}
	}
	return result
}
