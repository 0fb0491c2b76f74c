package dataapi

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/protocol"
	"oncelog/server/internal/handler"
)

// DescribeProducers (61), version 0.
//
// Behavior
//   - Lists a partition's producers with their epoch, last sequence, last timestamp, and the first
//     offset of their open transaction (KIP-664). Any replica can respond.
//   - Topic errors have a message, and partition errors do not.

func (h *Handler) DescribeProducers(
	_ *network.Request, req *kmsg.DescribeProducersRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.DescribeProducersResponse)
	budget := new(network.ResponseBudget)
	seen := make(map[handler.PartitionKey]bool)
	for i := range req.Topics {
		t := &req.Topics[i]
		rt := kmsg.DescribeProducersResponseTopic{Topic: t.Topic}
		for _, index := range t.Partitions {
			result := kmsg.DescribeProducersResponseTopicPartition{Partition: index}
			first := !seen[handler.KeyOf(t.Topic, index)]
			seen[handler.KeyOf(t.Topic, index)] = true
			err := handler.ErrResponseTooLarge
			if first || !budget.Exhausted() {
				err = h.describeProducers(&result, t.Topic, index)
			}
			if !first && !budget.Spend(sizeOfProducer*len(result.ActiveProducers)) {
				result.ActiveProducers = nil
				err = handler.ErrResponseTooLarge
			}
			if err != nil {
				result.ErrorCode = h.CodeOf(err, "topic", t.Topic, "partition", index)
				result.ErrorMessage = handler.ErrorMessage(err)
			}
			rt.Partitions = append(rt.Partitions, result)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return network.Respond(resp)
}

// sizeOfProducer is the encoded size of one producer.
const sizeOfProducer = 41

func (h *Handler) describeProducers(
	result *kmsg.DescribeProducersResponseTopicPartition, topic string, index int32,
) error {
	replica := h.Replicas.Get(topic, index)
	switch {
	case replica != nil:
	case protocol.CheckTopicName(topic) != nil:
		return handler.WithMessage(kerr.InvalidTopicException, "%s", protocol.CheckTopicName(topic))
	case h.Image().Topic(topic) == nil:
		return handler.WithMessage(kerr.UnknownTopicOrPartition,
			"This server does not host this topic-partition.")
	default:
		return h.NoReplicaError(topic, index)
	}
	producers, err := replica.Producers()
	if err != nil {
		return err
	}
	for _, p := range producers {
		active := kmsg.NewDescribeProducersResponseTopicPartitionActiveProducer()
		active.ProducerID = p.ProducerID
		active.ProducerEpoch = int32(p.Epoch)
		active.LastSequence = p.LastSequence
		active.LastTimestamp = p.LastTimestamp
		active.CoordinatorEpoch = p.CoordinatorEpoch
		active.CurrentTxnStartOffset = p.TxnStartOffset
		result.ActiveProducers = append(result.ActiveProducers, active)
	}
	return nil
}
