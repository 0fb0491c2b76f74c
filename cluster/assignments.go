package cluster

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type (
	reassignedTopic     = kmsg.AlterPartitionAssignmentsRequestTopic
	reassignedPartition = kmsg.AlterPartitionAssignmentsRequestTopicPartition
)

// AlterAssignments handles an AlterPartitionReassignments request.
func (c *Controller) AlterAssignments(
	ctx context.Context, req *kmsg.AlterPartitionAssignmentsRequest,
) *kmsg.AlterPartitionAssignmentsResponse {
	if req.TimeoutMillis <= 0 && len(req.Topics) > 0 {
		return failAssignments(req, kerr.RequestTimedOut)
	}
	decide := func(d *decider) (*kmsg.AlterPartitionAssignmentsResponse, []record) {
		return d.alterAssignments(req), nil
	}
	resp, err := proposeResult(ctx, c, decide)
	if err != nil {
		return failAssignments(req, err)
	}
	return resp
}

func failAssignments(
	req *kmsg.AlterPartitionAssignmentsRequest, err error,
) *kmsg.AlterPartitionAssignmentsResponse {
	resp := req.ResponseKind().(*kmsg.AlterPartitionAssignmentsResponse)
	resp.AllowReplicationFactorChange = true // the default, regardless of the request
	resp.ErrorCode, resp.ErrorMessage = codeAndMessage(err)
	addAssignmentResults(req, resp, func(*reassignedTopic, *reassignedPartition) error {
		return err
	})
	return resp
}

// addAssignmentResults adds the result of decide to resp for each partition of req.
func addAssignmentResults(
	req *kmsg.AlterPartitionAssignmentsRequest, resp *kmsg.AlterPartitionAssignmentsResponse,
	decide func(*reassignedTopic, *reassignedPartition) error,
) {
	for i := range req.Topics {
		t := &req.Topics[i]
		rt := kmsg.AlterPartitionAssignmentsResponseTopic{Topic: t.Topic}
		for j := range t.Partitions {
			p := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
			p.Partition = t.Partitions[j].Partition
			p.ErrorCode, p.ErrorMessage = codeAndMessage(decide(t, &t.Partitions[j]))
			rt.Partitions = append(rt.Partitions, p)
		}
		resp.Topics = append(resp.Topics, rt)
	}
}

// alterAssignments only validates the request, because replicas cannot move between brokers.
func (d *decider) alterAssignments(
	req *kmsg.AlterPartitionAssignmentsRequest,
) *kmsg.AlterPartitionAssignmentsResponse {
	resp := req.ResponseKind().(*kmsg.AlterPartitionAssignmentsResponse)
	resp.AllowReplicationFactorChange = req.AllowReplicationFactorChange
	if len(req.Topics) == 0 {
		// Kafka's broker sends these values without consulting the controller.
		resp.AllowReplicationFactorChange, resp.ErrorMessage = true, new("")
	}
	addAssignmentResults(req, resp, d.alterAssignment)
	return resp
}

func (d *decider) alterAssignment(rt *reassignedTopic, rp *reassignedPartition) error {
	t := d.im.Topic(rt.Topic)
	if t == nil {
		return reject(kerr.UnknownTopicOrPartition, "Unable to find a topic named %s.", rt.Topic)
	}
	if rp.Partition < 0 || int(rp.Partition) >= len(t.Partitions) {
		return reject(kerr.UnknownTopicOrPartition, "Unable to find partition %s:%d.",
			rt.Topic, rp.Partition)
	}
	if rp.Replicas == nil {
		return kerr.NoReassignmentInProgress
	}
	if err := d.checkReplicas(rp.Replicas, 0); err != nil {
		return err
	}
	if !slices.Equal(rp.Replicas, t.Partitions[rp.Partition].Replicas) {
		return reject(kerr.InvalidReplicaAssignment,
			"Replicas cannot be moved between brokers.")
	}
	return nil
}
