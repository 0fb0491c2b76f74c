package cluster

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// AlterPartition handles an AlterPartition request of version 2 or 3, in which a leader proposes
// the ISRs of its partitions.
func (c *Controller) AlterPartition(
	ctx context.Context, req *kmsg.AlterPartitionRequest,
) *kmsg.AlterPartitionResponse {
	resp, err := proposeResult(ctx, c, func(d *decider) (*kmsg.AlterPartitionResponse, []record) {
		return d.alterPartition(req)
	})
	if err != nil {
		resp = req.ResponseKind().(*kmsg.AlterPartitionResponse)
		resp.ErrorCode, _ = codeAndMessage(err)
	}
	return resp
}

func (d *decider) alterPartition(
	req *kmsg.AlterPartitionRequest,
) (*kmsg.AlterPartitionResponse, []record) {
	resp := req.ResponseKind().(*kmsg.AlterPartitionResponse)
	if b := d.im.Broker(req.BrokerID); b == nil || b.Epoch != req.BrokerEpoch {
		resp.ErrorCode = kerr.StaleBrokerEpoch.Code
		return resp, nil
	}
	e := d.elector()
	for _, rt := range req.Topics {
		t := d.im.TopicByID(rt.TopicID)
		results := kmsg.AlterPartitionResponseTopic{TopidID: rt.TopicID}
		for i := range rt.Partitions {
			rp := &rt.Partitions[i]
			result := kmsg.AlterPartitionResponseTopicPartition{Partition: rp.Partition}
			if isr, err := e.checkProposal(req, t, rp); err != nil {
				result.ErrorCode = err.Code
			} else if p := e.changeOnce(t, rp.Partition, changeRequest{
				isr: isr, recovering: rp.LeaderRecoveryState == recovering,
			}); !slices.Contains(p.Replicas, req.BrokerID) {
				// The proposal has completed a reassignment.
				result.ErrorCode = kerr.NewLeaderElected.Code
			} else {
				result.LeaderID = p.Leader
				result.LeaderEpoch = p.LeaderEpoch
				result.ISR = p.ISR
				result.PartitionEpoch = p.PartitionEpoch
				result.LeaderRecoveryState = p.recovery()
			}
			results.Partitions = append(results.Partitions, result)
		}
		resp.Topics = append(resp.Topics, results)
	}
	return resp, e.records
}

// checkProposal returns the proposed ISR of a partition of t, which may be nil. The checks are in
// Kafka's order.
func (e *elector) checkProposal(
	req *kmsg.AlterPartitionRequest, t *Topic, rp *kmsg.AlterPartitionRequestTopicPartition,
) ([]int32, *kerr.Error) {
	if t == nil {
		return nil, kerr.UnknownTopicID
	}
	if rp.Partition < 0 || int(rp.Partition) >= len(t.Partitions) {
		return nil, kerr.UnknownTopicOrPartition
	}
	p := &t.Partitions[rp.Partition]
	isr, restarted := e.proposedISR(req.Version, rp)
	switch {
	case rp.LeaderEpoch > p.LeaderEpoch, rp.PartitionEpoch > p.PartitionEpoch:
		return nil, kerr.NotController // the leader has heard from a newer controller
	case rp.LeaderEpoch < p.LeaderEpoch:
		return nil, kerr.FencedLeaderEpoch
	case req.BrokerID != p.Leader:
		return nil, kerr.InvalidRequest
	case rp.PartitionEpoch < p.PartitionEpoch, e.changed[partitionID{t.ID, rp.Partition}]:
		return nil, kerr.InvalidUpdateVersion
	case !p.validISR(isr):
		return nil, kerr.InvalidRequest
	case rp.LeaderRecoveryState != recovered &&
		(rp.LeaderRecoveryState != recovering || len(isr) > 1 || !p.Recovering):
		return nil, kerr.InvalidRequest
	case restarted, slices.ContainsFunc(isr, func(id int32) bool { return !e.available(p, id) }):
		return nil, kerr.IneligibleReplica
	}
	return isr, nil
}

// proposedISR returns a copy of the proposed ISR. restarted reports whether a member has registered
// again since the leader saw it catch up, so that it may have lost those records (KIP-903).
func (e *elector) proposedISR(
	version int16, rp *kmsg.AlterPartitionRequestTopicPartition,
) (isr []int32, restarted bool) {
	if version < 3 {
		return slices.Clone(rp.NewISR), false
	}
	for _, member := range rp.NewEpochISR {
		isr = append(isr, member.BrokerID)
		if b := e.im.Broker(member.BrokerID); b != nil && member.BrokerEpoch != -1 {
			restarted = restarted || member.BrokerEpoch != b.Epoch
		}
	}
	return isr, restarted
}

// validISR reports whether isr consists of distinct replicas and includes the leader.
func (p *Partition) validISR(isr []int32) bool {
	for i, id := range isr {
		if !slices.Contains(p.Replicas, id) || slices.Contains(isr[:i], id) {
			return false
		}
	}
	return slices.Contains(isr, p.Leader)
}
