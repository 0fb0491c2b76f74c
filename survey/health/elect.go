package health

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/survey"
)

// An Election ends the wait of offline partitions for nodes that are down.
type Election struct {
	Partitions []survey.TopicPartition `json:"partitions"` // each has a running replica
	Awaited    []int32                 `json:"awaitedNodes"`
	Stranded   []string                `json:"partitionsWithoutReplica"`
	Done       bool                    `json:"done"`
}

// PlanElection returns the election for the offline partitions of some topics, or of all.
func (s *Status) PlanElection(topics []string) (*Election, error) {
	if s.Controller < 0 {
		return nil, errNoController
	}
	for _, topic := range topics {
		offline := func(p PartitionStatus) bool { return p.Topic == topic && p.State == Offline }
		if !slices.ContainsFunc(s.Troubled, offline) {
			return nil, fmt.Errorf("there is no offline partition of a topic %q", topic)
		}
	}
	e := &Election{Partitions: []survey.TopicPartition{}, Awaited: []int32{}, Stranded: []string{}}
	for _, p := range s.Troubled {
		switch {
		case p.State != Offline, len(topics) > 0 && !slices.Contains(topics, p.Topic):
		case p.hasRunningReplica():
			e.Partitions = append(e.Partitions, key(p.Topic, p.Partition))
			e.Awaited = append(e.Awaited, p.Awaited...)
		default:
			e.Stranded = append(e.Stranded, p.name())
		}
	}
	slices.Sort(e.Awaited)
	e.Awaited = slices.Compact(e.Awaited)
	return e, nil
}

var errNoController = errors.New(
	"the cluster has no controller: start a majority of the voters first")

func (p PartitionStatus) hasRunningReplica() bool {
	return slices.ContainsFunc(p.Causes, func(c Cause) bool { return c.Reason == reasonNoLeader })
}

// unreadableSources returns the nodes whose replica has failed, and may have the longest log.
func (p PartitionStatus) unreadableSources() (ids []int32) {
	for _, c := range p.Causes {
		source := len(p.LastKnown) == 0 || slices.Contains(p.LastKnown, c.Node)
		if source && c.Reason == reasonStorage {
			ids = append(ids, c.Node)
		}
	}
	return ids
}

// Names returns those of the partitions.
func (e *Election) Names() []string {
	return mapSlice(e.Partitions,
		func(p survey.TopicPartition) string { return fmt.Sprint(p.Topic, "-", p.Partition) })
}

// Run holds an unclean election for each partition that still has no leader.
func (e *Election) Run(ctx context.Context, c survey.Cluster) error {
	const unclean = 1
	req := kmsg.NewPtrElectLeadersRequest()
	req.Version = 2
	req.ElectionType = unclean
	for i, p := range e.Partitions {
		if i == 0 || p.Topic != e.Partitions[i-1].Topic {
			req.Topics = append(req.Topics, kmsg.ElectLeadersRequestTopic{Topic: p.Topic})
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, p.Partition)
	}
	resp, err := req.RequestWith(ctx, survey.At(c, survey.AnyNode))
	if err == nil {
		err = survey.CodeError(resp.ErrorCode, nil)
	}
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 && p.ErrorCode != kerr.ElectionNotNeeded.Code {
				return fmt.Errorf("%s-%d has no leader yet, so run this again: %w", t.Topic,
					p.Partition, survey.CodeError(p.ErrorCode, p.ErrorMessage))
			}
		}
	}
	e.Done = true
	return nil
}
