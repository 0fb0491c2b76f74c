package health

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
	"oncelog/survey"
)

const (
	// timeout limits the wait for a node, so that a health check fails within its own time limit.
	timeout = 3 * time.Second
	// debuggingReplica is the replica id with which ListOffsets returns the log end of any replica.
	debuggingReplica = -2
	latest           = -1
)

var errIncomplete = errors.New("the broker's response is incomplete")

type partitionState = kmsg.DescribeTopicPartitionsResponseTopicPartition

func key(topic string, index int32) survey.TopicPartition {
	return survey.TopicPartition{Topic: topic, Partition: index}
}

func orEmpty(s *string) string { return *cmp.Or(s, new("")) }

// responses holds the brokers' data about the cluster. diagnose turns it into a Status.
type responses struct {
	clusterID  string
	brokers    []kmsg.DescribeClusterResponseBroker // including fenced ones
	quorum     survey.Quorum
	quorumErr  error
	topics     int
	internal   int
	partitions map[survey.TopicPartition]partitionState
	minISR     map[string]int  // of a single node only for the degraded topics
	throttled  map[string]bool // topics that list replicas to throttle
	probes     map[int32]*probe
	suspects   map[int32]string
	moving     map[survey.TopicPartition]survey.Reassignment // nil if unknown
	moves      survey.Moves                                  // a little later than moving

	management report.Management // zero if unknown
	disputes   []report.Dispute

	internalPartitions int
	internalTopics     map[string]bool
}

// A probe holds the responses of one unfenced broker.
type probe struct {
	err        error
	failedDirs []string
	ends       map[survey.TopicPartition]int64 // log end offsets of the degraded partitions
}

// Examine returns the health of a cluster. It fails only if the first node cannot describe the
// cluster; any other that does not answer is part of the result.
func Examine(ctx context.Context, cluster survey.Cluster) (*Status, error) {
	s, cluster, err := readBrokers(ctx, cluster)
	if err != nil {
		return nil, err
	}
	c := survey.At(cluster, survey.AnyNode)
	if err := s.readPartitions(ctx, c); err != nil {
		return nil, err
	}
	if err := s.readConfigs(ctx, c, len(s.brokers)); err != nil {
		return nil, err
	}
	// All at once, so that unresponsive nodes share one timeout.
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var probing sync.WaitGroup
	s.probeBrokers(limited, cluster, &probing)
	probing.Go(func() {
		s.readMoves(limited, cluster)
		if len(s.moving) > 0 {
			s.moves, _ = survey.DescribeMoves(limited, cluster, nil)
		}
	})
	probing.Go(func() { s.management, _ = survey.DescribeManagement(limited, cluster, "") })
	probing.Go(func() { s.disputes = survey.Disputes(limited, cluster) })
	s.quorum, s.quorumErr = survey.DescribeQuorum(limited, cluster)
	probing.Wait()
	if errors.Is(s.quorumErr, kerr.ClusterAuthorizationFailed) {
		return nil, fmt.Errorf("the user needs the right to describe the cluster: %w", s.quorumErr)
	}
	return s.diagnose(), ctx.Err()
}

// readBrokers lists the brokers. It also returns a Cluster that avoids the suspects among them.
func readBrokers(ctx context.Context, cluster survey.Cluster) (*responses, survey.Cluster, error) {
	req := kmsg.NewDescribeClusterRequest()
	req.Version = 2
	req.IncludeFencedBrokers = true
	resp, err := req.RequestWith(ctx, survey.At(cluster, survey.AnyNode))
	if err != nil {
		return nil, nil, err
	}
	if err := survey.CodeError(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return nil, nil, err
	}
	s := &responses{clusterID: resp.ClusterID, brokers: resp.Brokers, probes: map[int32]*probe{}}
	if len(s.brokers) > 1 {
		cluster, s.suspects = survey.AvoidSuspects(ctx, cluster)
	}
	return s, cluster, nil
}

// probeBrokers starts to ask the unfenced brokers.
func (s *responses) probeBrokers(
	ctx context.Context, cluster survey.Cluster, probing *sync.WaitGroup,
) {
	for _, b := range s.brokers {
		if b.IsFenced {
			continue
		}
		p := new(probe)
		s.probes[b.NodeID] = p
		probing.Go(func() {
			p.err = p.ask(ctx, survey.At(cluster, b.NodeID), s.degradedOn(b.NodeID))
			if p.err != nil && ctx.Err() != nil {
				p.err = ctx.Err()
			}
		})
	}
}

// readPartitions describes all partitions, page by page.
func (s *responses) readPartitions(ctx context.Context, c kmsg.Requestor) error {
	s.partitions = map[survey.TopicPartition]partitionState{}
	s.internalTopics = map[string]bool{}
	topics := map[string]bool{}
	req := kmsg.NewDescribeTopicPartitionsRequest()
	for {
		resp, err := req.RequestWith(ctx, c)
		if err != nil {
			return err
		}
		for _, t := range resp.Topics {
			if t.IsInternal {
				s.internalPartitions += len(t.Partitions)
				s.internalTopics[orEmpty(t.Topic)] = true
			}
			for _, p := range t.Partitions {
				if t.IsInternal && !topics[orEmpty(t.Topic)] {
					s.internal++
				}
				topics[orEmpty(t.Topic)] = true
				s.partitions[key(orEmpty(t.Topic), p.Partition)] = p
			}
		}
		s.topics = len(topics)
		if resp.NextCursor == nil {
			return nil
		}
		next := key(resp.NextCursor.Topic, resp.NextCursor.Partition)
		if at := req.Cursor; at != nil && next.Compare(key(at.Topic, at.Partition)) <= 0 {
			return errIncomplete
		}
		req.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{
			Topic: next.Topic, Partition: next.Partition,
		}
	}
}

// readMoves asks only if a replica is not in sync, as one is in every reassignment.
func (s *responses) readMoves(ctx context.Context, c survey.Cluster) {
	for _, state := range s.partitions {
		if isDegraded(state) {
			s.moving = survey.KnownMoves(ctx, c)
			return
		}
	}
	s.moving = map[survey.TopicPartition]survey.Reassignment{}
}

// factor leaves out the replicas that a reassignment is adding.
func (s *responses) factor(p survey.TopicPartition) int {
	if m, ok := s.moving[p]; ok {
		return len(m.From())
	}
	return len(s.partitions[p].Replicas)
}

func isDegraded(p partitionState) bool { return p.LeaderID < 0 || len(p.ISR) < len(p.Replicas) }

// readConfigs leaves out the topics whose configs the user may not read.
func (s *responses) readConfigs(ctx context.Context, c kmsg.Requestor, brokers int) error {
	const minISR = "min.insync.replicas"
	const saved = "saved.replication.throttled.replicas" // "replicas --throttle" has set it
	keys := []string{
		saved,
		minISR, "leader.replication.throttled.replicas", "follower.replication.throttled.replicas",
	}
	s.minISR = map[string]int{}
	s.throttled = map[string]bool{}
	topics := map[string]bool{}
	for p, state := range s.partitions {
		if isDegraded(state) || brokers > 1 {
			topics[p.Topic] = true
		}
	}
	for names := range slices.Chunk(slices.Collect(maps.Keys(topics)), 1000) {
		req := kmsg.DescribeConfigsRequest{Version: 4}
		for _, name := range names {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name, ConfigNames: keys,
			})
		}
		resp, err := req.RequestWith(ctx, c)
		if err != nil {
			return err
		}
		for _, r := range resp.Resources {
			var lists []string
			for _, entry := range r.Configs {
				value := orEmpty(entry.Value)
				if entry.Name == minISR {
					s.minISR[r.ResourceName], _ = strconv.Atoi(value)
				} else if entry.Name == saved && value != "" {
					s.throttled[r.ResourceName] = true
				} else if value != "" {
					lists = append(lists, value)
				}
			}
			// A throttle for all replicas is meant to stay.
			if lists != nil && !slices.Contains(lists, "*") {
				s.throttled[r.ResourceName] = true
			}
		}
	}
	return nil
}

// degradedOn returns the degraded partitions that have a replica on a node.
func (s *responses) degradedOn(node int32) (degraded []survey.TopicPartition) {
	for p, state := range s.partitions {
		if isDegraded(state) && slices.Contains(state.Replicas, node) {
			degraded = append(degraded, p)
		}
	}
	return degraded
}

func (p *probe) ask(
	ctx context.Context, to kmsg.Requestor, degraded []survey.TopicPartition,
) error {
	// An empty list of topics returns only the directories.
	req := kmsg.DescribeLogDirsRequest{Version: 2, Topics: []kmsg.DescribeLogDirsRequestTopic{}}
	dirs, err := req.RequestWith(ctx, to)
	if err != nil {
		return err
	}
	for _, d := range dirs.Dirs {
		if d.ErrorCode != 0 {
			p.failedDirs = append(p.failedDirs, d.Dir)
		}
	}
	if len(degraded) == 0 {
		return nil
	}
	ends := kmsg.ListOffsetsRequest{Version: 6, ReplicaID: debuggingReplica}
	slices.SortFunc(degraded, survey.TopicPartition.Compare)
	for i, at := range degraded {
		if i == 0 || at.Topic != degraded[i-1].Topic {
			ends.Topics = append(ends.Topics, kmsg.ListOffsetsRequestTopic{Topic: at.Topic})
		}
		t := &ends.Topics[len(ends.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{
			Partition: at.Partition, CurrentLeaderEpoch: -1, Timestamp: latest,
		})
	}
	resp, err := ends.RequestWith(ctx, to)
	if err != nil {
		return err
	}
	p.ends = map[survey.TopicPartition]int64{}
	for _, t := range resp.Topics {
		for _, r := range t.Partitions {
			switch r.ErrorCode {
			case 0:
				p.ends[key(t.Topic, r.Partition)] = r.Offset
			case kerr.KafkaStorageError.Code:
				p.ends[key(t.Topic, r.Partition)] = storageFailed
			}
		}
	}
	return nil
}

// storageFailed stands for the log end of a replica that a storage error took offline.
const storageFailed = -1
