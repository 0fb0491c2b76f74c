package sim

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const cycledGroup = "cycled"

// lossInCycled begins the log line of a replica of cycledTopic that drops committed records, after
// an unclean election. They may include a marker.
const lossInCycled = `level=WARN msg="truncated the log to match the leader" topic=` + cycledTopic

// A recreator creates, uses and deletes cycledTopic. A group's offset must not outlive its topic.
type recreator struct {
	probe  *probe
	id     [16]byte           // of the topic, from its creation until a deletion is attempted
	owners map[int64][16]byte // the topic of each acknowledged offset
	offset int64
}

func (w *workloads) newRecreator() *recreator {
	return &recreator{
		probe: &probe{sim: w.sim, stack: w.operator}, owners: map[int64][16]byte{},
	}
}

func (r *recreator) step(a admin, node int) (err error) {
	ctx, cancel := context.WithTimeout(a.ctx, 3*time.Second)
	defer cancel()
	if r.id == [16]byte{} {
		r.id, err = a.create(node, cycledTopic, "unclean.leader.election.enable=true")
		if err == kerr.TopicAlreadyExists {
			return r.delete(a, node)
		}
		return err
	}
	switch a.rng.IntN(6) {
	case 0:
		return r.delete(a, node)
	case 1: // the topic is deleted, or gets more partitions, inside a transaction
		return r.probe.transact(ctx, node, "recreator", func(in *producer) error {
			if err := r.probe.write(ctx, node, topicPartition{cycledTopic, 0}, in); err != nil {
				return err
			}
			if oneIn(a.rng, 2) {
				return r.delete(a, node)
			}
			req := &kmsg.CreatePartitionsRequest{
				Version: 3, TimeoutMillis: 1000,
				Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: cycledTopic, Count: 4}},
			}
			_, err := ask[*kmsg.CreatePartitionsResponse](a.sim, node, req)
			return err
		})
	}
	found, err := ask[*kmsg.FindCoordinatorResponse](a.sim, node,
		&kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: cycledGroup})
	err = failure(found, err)
	if err != nil {
		return err
	}
	if err := r.checkOffset(a, int(found.NodeID)); err != nil {
		return err
	}
	return r.commitOffset(a, int(found.NodeID))
}

// delete names the topic by its id, so that a late request cannot delete its successor.
func (r *recreator) delete(a admin, node int) error {
	r.id = [16]byte{}
	t, err := a.topic(a.ctx, a.operator, node, cycledTopic)
	if err != nil {
		return err
	}
	return failure(ask[*kmsg.DeleteTopicsResponse](a.sim, node, &kmsg.DeleteTopicsRequest{
		Version: 6, TimeoutMillis: 300,
		Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: t.TopicID}},
	}))
}

func (r *recreator) checkOffset(a admin, coordinator int) error {
	resp, err := ask[*kmsg.OffsetFetchResponse](a.sim, coordinator, &kmsg.OffsetFetchRequest{
		Version: 10, Groups: []kmsg.OffsetFetchRequestGroup{{
			Group: cycledGroup, MemberEpoch: -1,
			Topics: []kmsg.OffsetFetchRequestGroupTopic{{TopicID: r.id, Partitions: []int32{0}}},
		}},
	})
	err = failure(resp, err)
	if err != nil {
		return err
	}
	offset := resp.Groups[0].Topics[0].Partitions[0].Offset
	if owner, ok := r.owners[offset]; ok && owner != r.id {
		a.failf("topic %x has the offset %d, which was committed for %x", r.id, offset, owner)
	}
	return nil
}

func (r *recreator) commitOffset(a admin, coordinator int) error {
	r.offset++
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version = pick[int16](a.rng, 9, 10)
	req.Group = cycledGroup
	req.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic: cycledTopic, TopicID: r.id,
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: r.offset, LeaderEpoch: -1}},
	}}
	err := failure(ask[*kmsg.OffsetCommitResponse](a.sim, coordinator, req))
	if err == nil {
		r.owners[r.offset] = r.id
	}
	return err
}
