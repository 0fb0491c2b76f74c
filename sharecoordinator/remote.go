package sharecoordinator

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// wire returns r as a request of its API.
func (r *Request) wire() kmsg.Request {
	switch r.Op {
	case OpInitialize:
		return &kmsg.InitializeShareGroupStateRequest{
			GroupID: r.Group,
			Topics: []kmsg.InitializeShareGroupStateRequestTopic{{
				TopicID: r.TopicID,
				Partitions: []kmsg.InitializeShareGroupStateRequestTopicPartition{
					{Partition: r.Partition, StateEpoch: r.StateEpoch, StartOffset: r.StartOffset},
				},
			}},
		}
	case OpRead:
		return &kmsg.ReadShareGroupStateRequest{
			GroupID: r.Group,
			Topics: []kmsg.ReadShareGroupStateRequestTopic{{
				TopicID: r.TopicID,
				Partitions: []kmsg.ReadShareGroupStateRequestTopicPartition{
					{Partition: r.Partition, LeaderEpoch: r.LeaderEpoch},
				},
			}},
		}
	case OpWrite:
		return r.wireWrite()
	case OpDelete:
		return &kmsg.DeleteShareGroupStateRequest{
			GroupID: r.Group,
			Topics: []kmsg.DeleteShareGroupStateRequestTopic{{
				TopicID: r.TopicID,
				Partitions: []kmsg.DeleteShareGroupStateRequestTopicPartition{
					{Partition: r.Partition},
				},
			}},
		}
	}
	return &kmsg.ReadShareGroupStateSummaryRequest{
		Version: 1, GroupID: r.Group,
		Topics: []kmsg.ReadShareGroupStateSummaryRequestTopic{{
			TopicID: r.TopicID,
			Partitions: []kmsg.ReadShareGroupStateSummaryRequestTopicPartition{
				{Partition: r.Partition},
			},
		}},
	}
}

func (r *Request) wireWrite() kmsg.Request {
	batches := make([]kmsg.WriteShareGroupStateRequestTopicPartitionStateBatch, len(r.Batches))
	for i, b := range r.Batches {
		batches[i].FirstOffset = b.First
		batches[i].LastOffset = b.Last
		batches[i].DeliveryState = b.State
		batches[i].DeliveryCount = b.Count
	}
	return &kmsg.WriteShareGroupStateRequest{
		Version: 1, GroupID: r.Group,
		Topics: []kmsg.WriteShareGroupStateRequestTopic{{
			TopicID: r.TopicID,
			Partitions: []kmsg.WriteShareGroupStateRequestTopicPartition{{
				Partition: r.Partition, StateEpoch: r.StateEpoch, LeaderEpoch: r.LeaderEpoch,
				StartOffset: r.StartOffset, DeliveryCompleteCount: r.CompleteCount,
				StateBatches: batches,
			}},
		}},
	}
}

// result converts the response to r.wire().
func (r *Request) result(resp kmsg.Response) (State, error) {
	switch resp := resp.(type) {
	case *kmsg.InitializeShareGroupStateResponse:
		if len(resp.Topics) == 1 && len(resp.Topics[0].Partitions) == 1 {
			p := &resp.Topics[0].Partitions[0]
			return State{}, remoteError(p.ErrorCode, p.ErrorMessage)
		}
	case *kmsg.ReadShareGroupStateResponse:
		if len(resp.Topics) == 1 && len(resp.Topics[0].Partitions) == 1 {
			p := &resp.Topics[0].Partitions[0]
			s := State{p.StateEpoch, r.LeaderEpoch, p.StartOffset, -1, nil}
			for _, b := range p.StateBatches {
				s.Batches = append(s.Batches,
					StateBatch{b.FirstOffset, b.LastOffset, b.DeliveryState, b.DeliveryCount})
			}
			return s, remoteError(p.ErrorCode, p.ErrorMessage)
		}
	case *kmsg.WriteShareGroupStateResponse:
		if len(resp.Topics) == 1 && len(resp.Topics[0].Partitions) == 1 {
			p := &resp.Topics[0].Partitions[0]
			return State{}, remoteError(p.ErrorCode, p.ErrorMessage)
		}
	case *kmsg.DeleteShareGroupStateResponse:
		if len(resp.Topics) == 1 && len(resp.Topics[0].Partitions) == 1 {
			p := &resp.Topics[0].Partitions[0]
			return State{}, remoteError(p.ErrorCode, p.ErrorMessage)
		}
	case *kmsg.ReadShareGroupStateSummaryResponse:
		if len(resp.Topics) == 1 && len(resp.Topics[0].Partitions) == 1 {
			p := &resp.Topics[0].Partitions[0]
			s := State{p.StateEpoch, p.LeaderEpoch, p.StartOffset, p.DeliveryCompleteCount, nil}
			return s, remoteError(p.ErrorCode, p.ErrorMessage)
		}
	}
	return State{}, fmt.Errorf("no result for share partition %s: %w", r.Key, kerr.InvalidRequest)
}

func remoteError(code int16, message *string) error {
	if code == 0 || message == nil {
		return kerr.ErrorForCode(code)
	}
	return &Error{kerr.TypedErrorForCode(code), *message}
}
