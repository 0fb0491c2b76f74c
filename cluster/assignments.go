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
		return d.alterAssignments(req)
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

// alterAssignments starts, replaces and cancels reassignments. Each partition is decided
// independently.
func (d *decider) alterAssignments(
	req *kmsg.AlterPartitionAssignmentsRequest,
) (*kmsg.AlterPartitionAssignmentsResponse, []record) {
	resp := req.ResponseKind().(*kmsg.AlterPartitionAssignmentsResponse)
	resp.AllowReplicationFactorChange = req.AllowReplicationFactorChange
	if len(req.Topics) == 0 {
		// Kafka's broker sends these values without consulting the controller.
		resp.AllowReplicationFactorChange = true
		resp.ErrorMessage = new("")
	}
	e := d.elector()
	level, tooEarly := d.requireLevel()
	addAssignmentResults(req, resp, func(rt *reassignedTopic, rp *reassignedPartition) error {
		t := d.im.Topic(rt.Topic)
		if t == nil {
			return reject(kerr.UnknownTopicOrPartition, "Unable to find a topic named %s.",
				rt.Topic)
		}
		a, err := e.requestedAssignment(req, t, rp)
		if a == nil {
			return err
		}
		if tooEarly == nil {
			e.changeOnce(t, rp.Partition, changeRequest{assignment: a})
		}
		return tooEarly
	})
	if len(e.records) == 0 {
		return resp, nil
	}
	return resp, slices.Concat(level, e.records, d.holdAfterReassign(e.records))
}

// requestedAssignment returns the next assignment of a partition, or nil if it stays as it is.
func (e *elector) requestedAssignment(
	req *kmsg.AlterPartitionAssignmentsRequest, t *Topic, rp *reassignedPartition,
) (*assignment, error) {
	switch {
	case rp.Partition < 0 || int(rp.Partition) >= len(t.Partitions):
		return nil, reject(kerr.UnknownTopicOrPartition, "Unable to find partition %s:%d.",
			t.Name, rp.Partition)
	case e.changed[partitionID{t.ID, rp.Partition}]:
		return nil, reject(kerr.InvalidRequest, "Partition %s:%d is listed more than once.",
			t.Name, rp.Partition)
	case rp.Replicas == nil:
		return e.cancelReassignment(t, rp.Partition)
	}
	if err := e.d.checkReplicas(rp.Replicas, 0); err != nil {
		return nil, err
	}
	p := &t.Partitions[rp.Partition]
	switch target := p.target(); {
	case slices.Equal(rp.Replicas, target):
		return nil, nil
	case req.Version >= 1 && !req.AllowReplicationFactorChange && len(rp.Replicas) != len(target):
		return nil, reject(kerr.InvalidReplicationFactor,
			"The replication factor is changed from %d to %d", len(target), len(rp.Replicas))
	}
	return e.d.reassignTo(p, rp.Replicas), nil
}

// ListReassignments answers a ListPartitionReassignments request.
func (im *Image) ListReassignments(
	req *kmsg.ListPartitionReassignmentsRequest,
) *kmsg.ListPartitionReassignmentsResponse {
	resp := req.ResponseKind().(*kmsg.ListPartitionReassignmentsResponse)
	list := func(t *Topic, index int32) {
		if t == nil || index < 0 || int(index) >= len(t.Partitions) ||
			!t.Partitions[index].Moving() {
			return
		}
		if n := len(resp.Topics); n == 0 || resp.Topics[n-1].Topic != t.Name {
			resp.Topics = append(resp.Topics,
				kmsg.ListPartitionReassignmentsResponseTopic{Topic: t.Name})
		}
		p := &t.Partitions[index]
		rt := &resp.Topics[len(resp.Topics)-1]
		rt.Partitions = append(rt.Partitions, kmsg.ListPartitionReassignmentsResponseTopicPartition{
			Partition: index, Replicas: p.Replicas,
			AddingReplicas: p.Adding, RemovingReplicas: p.Removing,
		})
	}
	for _, rt := range req.Topics {
		t := im.Topic(rt.Topic)
		for _, index := range rt.Partitions {
			list(t, index)
		}
	}
	if req.Topics == nil {
		for t := range im.Topics() {
			for i := range t.Partitions {
				list(t, int32(i))
			}
		}
	}
	return resp
}
