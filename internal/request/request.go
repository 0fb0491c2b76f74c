package request

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Fetch returns a consumer's Fetch without partitions. It has no session, and the broker answers at
// once. Its version is the last that Kafka 2.4 has.
func Fetch(maxBytes int32, readCommitted bool) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version = 11
	req.MaxBytes = maxBytes
	if readCommitted {
		req.IsolationLevel = 1
	}
	return req
}

// AddPartition adds a partition to a Fetch. The broker fills the partitions in this order.
func AddPartition(req *kmsg.FetchRequest, topic string, index int32, offset int64, maxBytes int32) {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = index
	p.FetchOffset = offset
	p.PartitionMaxBytes = maxBytes
	if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != topic {
		req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: topic})
	}
	last := &req.Topics[len(req.Topics)-1]
	last.Partitions = append(last.Partitions, p)
}

// DescribeQuorum returns the request for the state of the metadata quorum.
func DescribeQuorum() *kmsg.DescribeQuorumRequest {
	return &kmsg.DescribeQuorumRequest{
		Version: 2,
		Topics: []kmsg.DescribeQuorumRequestTopic{{
			Topic:      "__cluster_metadata",
			Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{Partition: 0}},
		}},
	}
}

// Quorum returns the quorum in a response, and the index of its leader among the voters. The error
// is retriable during an election.
func Quorum(
	resp *kmsg.DescribeQuorumResponse, codeError func(int16, *string) error,
) (q kmsg.DescribeQuorumResponseTopicPartition, leader int, err error) {
	if resp.ErrorCode != 0 {
		return q, -1, codeError(resp.ErrorCode, resp.ErrorMessage)
	}
	if len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0 {
		return q, -1, errors.New("the broker's response is incomplete")
	}
	q = resp.Topics[0].Partitions[0]
	if q.ErrorCode != 0 {
		return q, -1, codeError(q.ErrorCode, q.ErrorMessage)
	}
	for i, voter := range q.CurrentVoters {
		if voter.ReplicaID == q.LeaderID {
			return q, i, nil
		}
	}
	return q, -1, codeError(kerr.LeaderNotAvailable.Code, new("The quorum has no leader."))
}
