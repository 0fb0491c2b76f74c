package groupapi

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator"
	"oncelog/network"
	"oncelog/server/internal/handler"
	"oncelog/sharecoordinator"
)

// DescribeShareGroupOffsets (90), versions 0 and 1.
//
// Behavior
//   - Returns the start offsets that the share coordinators hold. They trail those of the leaders
//     by one write. A partition without state, or of an unknown topic, has the offset -1.
//   - Null topics select the group's initialized partitions. Only that needs its coordinator.
//
// Version notes: v1 adds the lag: the offsets from the start offset to the high watermark, without
// those that are finished.
//
// Where we differ: a partition that the topic lacks gets UNKNOWN_TOPIC_OR_PARTITION, and named
// topics of the empty group ID get INVALID_GROUP_ID.

type shareOffsetTopics = []kmsg.DescribeShareGroupOffsetsRequestGroupTopic

// A shareOffset is a partition of the response that is still to be filled in.
type shareOffset struct {
	key    sharecoordinator.Key
	topic  string
	result *kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition
}

func (h *Handler) DescribeShareGroupOffsets(
	_ *network.Request, req *kmsg.DescribeShareGroupOffsetsRequest,
) network.Pending {
	listed := map[string]handler.Call[shareOffsetTopics]{}
	for _, g := range req.Groups {
		if _, asked := listed[g.GroupID]; g.Topics == nil && !asked {
			listed[g.GroupID] = handler.Submit(
				h.groupShard, g.GroupID, groupcoordinator.SubmitShareOffsetTopics, g.GroupID)
		}
	}
	return network.Await(func(ctx context.Context) kmsg.Response {
		ctx, cancel := context.WithTimeout(ctx, h.Duration("share.coordinator.write.timeout.ms"))
		defer cancel()
		resp := req.ResponseKind().(*kmsg.DescribeShareGroupOffsetsResponse)
		var offsets []shareOffset
		var budget network.ResponseBudget
		seen := map[string]bool{}
		for _, g := range req.Groups {
			var err error
			switch {
			case !h.servesShareGroups():
				err = kerr.UnsupportedVersion
			case g.Topics == nil:
				g.Topics, err = listed[g.GroupID].Await(ctx)
				if seen[g.GroupID] &&
					(budget.Exhausted() || !budget.Spend(shareOffsetBytes(g.Topics))) {
					err = handler.ErrResponseTooLarge
				}
				seen[g.GroupID] = true
			case g.GroupID == "":
				err = kerr.InvalidGroupID
			}
			result := kmsg.DescribeShareGroupOffsetsResponseGroup{GroupID: g.GroupID}
			result.ErrorCode, result.ErrorMessage = h.shareError(err)
			if err == nil {
				offsets = h.addShareTopics(offsets, &result, g.Topics)
			}
			resp.Groups = append(resp.Groups, result)
		}
		errs := sharecoordinator.Each(offsets, func(o shareOffset) error {
			return h.fillShareOffset(ctx, req.Version, o)
		})
		for i, o := range offsets {
			o.result.ErrorCode, o.result.ErrorMessage = h.shareError(errs[i])
		}
		return resp
	})
}

// shareOffsetBytes estimates the memory that the results for topics take.
func shareOffsetBytes(topics shareOffsetTopics) (n int) {
	for _, t := range topics {
		n += len(t.Topic) + 128*len(t.Partitions)
	}
	return n
}

// addShareTopics adds topics to g, and appends the partitions of those that exist to offsets.
func (h *Handler) addShareTopics(
	offsets []shareOffset, g *kmsg.DescribeShareGroupOffsetsResponseGroup, topics shareOffsetTopics,
) []shareOffset {
	for _, t := range topics {
		id := h.TopicID(t.Topic)
		rows := make([]kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition, len(t.Partitions))
		for i, p := range t.Partitions {
			rows[i].Partition = p
			rows[i].StartOffset = -1
			rows[i].Lag = -1
			if id != [16]byte{} {
				key := sharecoordinator.Key{Group: g.GroupID, TopicID: id, Partition: p}
				offsets = append(offsets, shareOffset{key, t.Topic, &rows[i]})
			}
		}
		g.Topics = append(g.Topics, kmsg.DescribeShareGroupOffsetsResponseGroupTopic{
			Topic: t.Topic, TopicID: id, Partitions: rows,
		})
	}
	return offsets
}

func (h *Handler) fillShareOffset(ctx context.Context, version int16, o shareOffset) error {
	if !handler.HasPartition(h.Image().TopicByID(o.key.TopicID), o.key.Partition) {
		return kerr.UnknownTopicOrPartition
	}
	s, err := h.ShareState.Summary(ctx, o.key)
	if err != nil {
		return err
	}
	o.result.StartOffset = s.StartOffset
	o.result.LeaderEpoch = s.LeaderEpoch
	if version == 0 || s.StartOffset == -1 || s.CompleteCount == -1 {
		return nil
	}
	end, err := h.HighWatermark(ctx, o.topic, o.key.Partition)
	if err == nil {
		o.result.Lag = end - s.StartOffset - int64(s.CompleteCount)
	}
	return err
}
