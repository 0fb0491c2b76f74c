package survey

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// movesPerRequest stays below the number of records that Kafka's controller writes at once.
	movesPerRequest = 2000
	// addingTimeout is short, because there may be no controller to list the reassignments.
	addingTimeout = time.Second
)

// A Reassignment is a change of replicas in progress (KIP-455).
type Reassignment struct {
	TopicPartition
	Replicas []int32 `json:"replicas"` // the new ones, and then those that are removed
	Adding   []int32 `json:"adding"`
	Removing []int32 `json:"removing"`
}

// NewReassignment returns the reassignment that takes a partition from one list of replicas to
// another.
func NewReassignment(p TopicPartition, from, to []int32) Reassignment {
	removing := without(from, to)
	return Reassignment{p, slices.Concat(to, removing), without(to, from), removing}
}

// From returns the replicas that the partition has if the reassignment is cancelled.
func (m Reassignment) From() []int32 { return without(m.Replicas, m.Adding) }

// To returns the replicas that the partition has once the reassignment is complete.
func (m Reassignment) To() []int32 { return without(m.Replicas, m.Removing) }

// without returns a copy of ids, which is not nil, without the others.
func without(ids, others []int32) []int32 {
	return slices.DeleteFunc(append([]int32{}, ids...),
		func(id int32) bool { return slices.Contains(others, id) })
}

func sortedPartitions[V any](m map[TopicPartition]V) []TopicPartition {
	return slices.SortedFunc(maps.Keys(m), TopicPartition.Compare)
}

// ListMoves returns the reassignments in progress. It needs a controller, and DESCRIBE on the
// cluster.
func ListMoves(ctx context.Context, c Cluster) (map[TopicPartition]Reassignment, error) {
	req := kmsg.ListPartitionReassignmentsRequest{TimeoutMillis: changeTimeoutMillis}
	resp, err := req.RequestWith(ctx, At(c, AnyNode))
	if err != nil {
		return nil, err
	}
	if err := CodeError(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return nil, err
	}
	moves := map[TopicPartition]Reassignment{}
	for _, t := range resp.Topics {
		for _, row := range t.Partitions {
			p := TopicPartition{t.Topic, row.Partition}
			adding := without(row.AddingReplicas, nil)
			removing := without(row.RemovingReplicas, nil)
			moves[p] = Reassignment{p, row.Replicas, adding, removing}
		}
	}
	return moves, nil
}

// KnownMoves is like [ListMoves] for a caller that can do without them. It soon gives up, and
// then returns nil.
func KnownMoves(ctx context.Context, c Cluster) map[TopicPartition]Reassignment {
	ctx, cancel := context.WithTimeout(ctx, addingTimeout)
	defer cancel()
	moves, _ := ListMoves(ctx, c)
	return moves
}

// ReassignOptions configure [Reassign].
type ReassignOptions struct {
	KeepFactor bool // refuse a change of the replication factor (KIP-860)
}

// Reassign starts to move each partition to its list of replicas. A nil list cancels the
// reassignment. It returns the partitions that the controller has refused.
func Reassign(
	ctx context.Context, c Cluster, targets map[TopicPartition][]int32, o ReassignOptions,
) (map[TopicPartition]error, error) {
	refused := map[TopicPartition]error{}
	for some := range slices.Chunk(sortedPartitions(targets), movesPerRequest) {
		req := kmsg.AlterPartitionAssignmentsRequest{
			TimeoutMillis: changeTimeoutMillis, AllowReplicationFactorChange: !o.KeepFactor,
		}
		if o.KeepFactor {
			req.Version = 1
		}
		for topic, indexes := range topicRuns(some) {
			t := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: topic}
			for _, i := range indexes {
				t.Partitions = append(t.Partitions,
					kmsg.AlterPartitionAssignmentsRequestTopicPartition{
						Partition: i, Replicas: targets[TopicPartition{topic, i}],
					})
			}
			req.Topics = append(req.Topics, t)
		}
		resp, err := req.RequestWith(ctx, At(c, AnyNode))
		if err != nil {
			return refused, err
		}
		if err := CodeError(resp.ErrorCode, resp.ErrorMessage); err != nil {
			return refused, err
		}
		for _, t := range resp.Topics {
			for _, row := range t.Partitions {
				if err := CodeError(row.ErrorCode, row.ErrorMessage); err != nil {
					refused[TopicPartition{t.Topic, row.Partition}] = err
				}
			}
		}
	}
	return refused, nil
}

// Assignments returns the replicas of the partitions of some topics. It leaves out unknown topics.
func Assignments(
	ctx context.Context, c Cluster, topics []string,
) (map[TopicPartition][]int32, error) {
	meta, err := Metadata(ctx, c, append([]string{}, topics...))
	if err != nil {
		return nil, err
	}
	replicas := map[TopicPartition][]int32{}
	for _, t := range meta.Topics {
		if t.ErrorCode == kerr.TopicAuthorizationFailed.Code {
			return nil, CodeError(t.ErrorCode, nil)
		}
		for _, row := range t.Partitions {
			replicas[TopicPartition{*t.Topic, row.Partition}] = row.Replicas
		}
	}
	return replicas, nil
}

// noteReassignments corrects the counts of topics: a replica that is being added is neither part of
// the factor nor missing from the ISR.
func noteReassignments(ctx context.Context, c Cluster, topics []Topic) {
	if !slices.ContainsFunc(topics, func(t Topic) bool { return t.UnderReplicated > 0 }) {
		return
	}
	moves := KnownMoves(ctx, c)
	for i := range topics {
		topics[i].moves = moves
		topics[i].count()
	}
}
