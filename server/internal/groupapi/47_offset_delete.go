package groupapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/groupcoordinator"
	"oncelog/network"
	"oncelog/server/internal/handler"
)

// OffsetDelete (47), version 0.
//
// Behavior
//   - Deletes committed and pending transactional offsets. A missing offset is not an error.
//   - Group errors take precedence over topic errors.
//   - A subscribed topic gets GROUP_SUBSCRIBED_TO_TOPIC, and an unknown one
//     UNKNOWN_TOPIC_OR_PARTITION. A group whose members are not consumers gets NON_EMPTY_GROUP.

func (h *Handler) OffsetDelete(
	_ *network.Request, req *kmsg.OffsetDeleteRequest,
) network.Pending {
	merge := filterOffsetDelete(h.Image(), req)
	finish := func(resp *kmsg.OffsetDeleteResponse, err error) kmsg.Response {
		if err != nil {
			return &kmsg.OffsetDeleteResponse{Version: req.Version, ErrorCode: h.CodeOf(err)}
		}
		if resp.ErrorCode != 0 {
			return resp
		}
		return merge(resp)
	}
	call := handler.Submit(h.namedGroupShard, req.Group, groupcoordinator.SubmitOffsetDelete, req)
	return respondAfterWrite(h, call, finish)
}

// filterOffsetDelete removes unknown partitions from req. It returns a function that adds their
// errors to the coordinator's response.
func filterOffsetDelete(
	im *cluster.Image, req *kmsg.OffsetDeleteRequest,
) func(*kmsg.OffsetDeleteResponse) kmsg.Response {
	type entry = kmsg.OffsetDeleteRequestTopicPartition
	type result = kmsg.OffsetDeleteResponseTopicPartition
	f := offsetFilter[entry, result]{
		partition: func(p entry) int32 { return p.Partition },
		reject:    func(p int32, c int16) result { return result{Partition: p, ErrorCode: c} },
	}
	kept := req.Topics[:0]
	for _, t := range req.Topics {
		_, _, t.Partitions = f.keep(im, t.Topic, [16]byte{}, t.Partitions)
		if len(t.Partitions) > 0 {
			kept = append(kept, t)
		}
	}
	req.Topics = kept
	if len(f.topics) == 0 {
		return func(resp *kmsg.OffsetDeleteResponse) kmsg.Response { return resp }
	}
	return func(resp *kmsg.OffsetDeleteResponse) kmsg.Response {
		for _, t := range resp.Topics {
			f.add(t.Topic, [16]byte{}, t.Partitions...)
		}
		merged := &kmsg.OffsetDeleteResponse{Version: req.Version}
		for _, t := range f.topics {
			merged.Topics = append(merged.Topics, kmsg.OffsetDeleteResponseTopic{
				Topic: t.Name, Partitions: t.partitions,
			})
		}
		return merged
	}
}
