package health

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/survey"
)

// ErrNoSuchNode is wrapped by the error for an id that the cluster does not know.
var ErrNoSuchNode = errors.New("there is no node")

// A NodeDetail is the health of one node.
type NodeDetail struct {
	NodeStatus
	Controller bool     `json:"activeController"`
	OutOfSync  int      `json:"replicasOutOfSync"` // including the offline ones
	Problems   []string `json:"problems"`
}

// A Replica is a node's copy of a partition.
type Replica struct {
	survey.TopicPartition
	Internal  bool   `json:"internal"` // the topic
	State     string `json:"state"`
	Leader    int32  `json:"leader"`    // of the partition; -1 if there is none
	Preferred bool   `json:"preferred"` // the node leads it in a balanced cluster
}

// The states of a Replica, besides Offline.
const (
	Leading   = "leader"
	InSync    = "in sync"
	OutOfSync = "out of sync"
)

// ExamineNode returns the health of one node, and its sorted replicas of the topics that the caller
// may describe. Unlike [Examine], it sends the same few requests for any number of topics.
func ExamineNode(
	ctx context.Context, cluster survey.Cluster, id int32,
) (d NodeDetail, replicas []Replica, err error) {
	s, cluster, err := readBrokers(ctx, cluster)
	if err != nil {
		return d, nil, err
	}
	meta, err := survey.Metadata(ctx, cluster, nil)
	if err != nil {
		return d, nil, err
	}
	replicas = replicasOn(id, meta)
	s.brokers = slices.DeleteFunc(s.brokers,
		func(b kmsg.DescribeClusterResponseBroker) bool { return b.NodeID != id })
	s.readNode(ctx, cluster)
	if errors.Is(s.quorumErr, kerr.ClusterAuthorizationFailed) {
		return d, nil, fmt.Errorf("the user needs the right to describe the cluster: %w",
			s.quorumErr)
	}
	d, err = s.diagnoseNode(id, replicas)
	return d, replicas, err
}

// readNode asks all at once, so that unresponsive nodes share one timeout.
func (s *responses) readNode(ctx context.Context, cluster survey.Cluster) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var asking sync.WaitGroup
	s.probeBrokers(ctx, cluster, &asking)
	asking.Go(func() { s.management, _ = survey.DescribeManagement(ctx, cluster, "") })
	s.quorum, s.quorumErr = survey.DescribeQuorum(ctx, cluster)
	asking.Wait()
}

func replicasOn(id int32, meta *kmsg.MetadataResponse) (replicas []Replica) {
	for _, t := range meta.Topics {
		for _, p := range t.Partitions {
			if !slices.Contains(p.Replicas, id) {
				continue
			}
			r := Replica{
				TopicPartition: key(*t.Topic, p.Partition), Internal: t.IsInternal,
				State: OutOfSync, Leader: p.Leader, Preferred: p.Replicas[0] == id,
			}
			switch {
			case p.Leader == id:
				r.State = Leading
			case p.Leader < 0 || slices.Contains(p.OfflineReplicas, id):
				r.State = Offline
			case slices.Contains(p.ISR, id):
				r.State = InSync
			}
			replicas = append(replicas, r)
		}
	}
	slices.SortFunc(replicas, func(a, b Replica) int { return a.Compare(b.TopicPartition) })
	return replicas
}

func (s *responses) diagnoseNode(id int32, replicas []Replica) (d NodeDetail, _ error) {
	nodes := s.nodes()
	for _, r := range replicas {
		n := nodes.get(id)
		n.Replicas++
		if r.Preferred {
			n.Preferred++
		}
		switch r.State {
		case Leading:
			n.Leaders++
		case OutOfSync, Offline:
			d.OutOfSync++
		}
	}
	s.addQuorum(nodes)
	s.addManagement(new(Status), nodes)
	switch {
	case nodes[id] == nil && s.quorumErr != nil: // Only the quorum lists the pure controllers.
		return d, fmt.Errorf("node %d is not a broker, and the controllers do not answer: %w",
			id, s.quorumErr)
	case nodes[id] == nil:
		return d, fmt.Errorf("%w %d", ErrNoSuchNode, id)
	}
	d.NodeStatus = *nodes[id]
	d.Controller = s.quorumErr == nil && s.quorum.Leader == id
	d.Problems = append([]string{}, s.problemsOf(d.NodeStatus)...)
	if s.quorumErr != nil {
		d.Problems = append(d.Problems, noController)
	}
	return d, nil
}
