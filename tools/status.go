package tools

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// debuggingReplica is the replica id with which ListOffsets returns the log end of any replica.
const debuggingReplica = -2

// A survey holds what the brokers answered about the cluster. diagnose turns it into a Status.
type survey struct {
	clusterID  string
	brokers    []kmsg.DescribeClusterResponseBroker // including fenced ones
	quorum     quorumState
	quorumErr  error
	topics     int
	partitions map[partition]partitionState
	minISR     map[string]int // of the topics that have a partition in trouble
	probes     map[int32]*probe
}

// A probe holds the answers of one unfenced broker.
type probe struct {
	err        error
	failedDirs []string
	ends       map[partition]int64 // log end offsets of the partitions in trouble
}

// Status examines the cluster. It fails only if the bootstrap servers cannot describe it; any other
// broker that does not answer is part of the result.
func (a Admin) Status(ctx context.Context) (*Status, error) {
	c := a.client
	req := kmsg.NewDescribeClusterRequest()
	req.IncludeFencedBrokers = true
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return nil, err
	}
	if err := codeError(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return nil, err
	}
	s := &survey{clusterID: resp.ClusterID, brokers: resp.Brokers, probes: map[int32]*probe{}}
	if err := s.readPartitions(ctx, c); err != nil {
		return nil, err
	}
	if err := s.readMinISR(ctx, c); err != nil {
		return nil, err
	}
	// All at once, so that silent nodes cost one timeout together.
	limited, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	var probing sync.WaitGroup
	for _, b := range s.brokers {
		if b.IsFenced {
			continue
		}
		p, own := new(probe), c.fork()
		s.probes[b.NodeID] = p
		probing.Go(func() {
			defer own.close()
			p.err = p.ask(limited, own.at(hostPort(b.Host, b.Port)), s.troubledOn(b.NodeID))
			if p.err != nil && limited.Err() != nil {
				p.err = limited.Err()
			}
		})
	}
	s.quorum, _, s.quorumErr = describeQuorum(limited, c)
	probing.Wait()
	if errors.Is(s.quorumErr, kerr.ClusterAuthorizationFailed) {
		return nil, failure{"the user needs the right to describe the cluster", s.quorumErr}
	}
	return s.diagnose(), ctx.Err()
}

// readPartitions describes all partitions, page by page.
func (s *survey) readPartitions(ctx context.Context, c *client) error {
	s.partitions = map[partition]partitionState{}
	topics := map[string]bool{}
	req := kmsg.NewDescribeTopicPartitionsRequest()
	for {
		resp, err := req.RequestWith(ctx, c)
		if err != nil {
			return err
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				topics[orNull(t.Topic)] = true
				s.partitions[partition{orNull(t.Topic), p.Partition}] = p
			}
		}
		if s.topics = len(topics); resp.NextCursor == nil {
			return nil
		}
		next := partition{resp.NextCursor.Topic, resp.NextCursor.Partition}
		if at := req.Cursor; at != nil && next.compare(partition{at.Topic, at.Partition}) <= 0 {
			return errIncomplete
		}
		req.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{
			Topic: next.topic, Partition: next.index,
		}
	}
}

func inTrouble(p partitionState) bool { return p.LeaderID < 0 || len(p.ISR) < len(p.Replicas) }

// readMinISR leaves out the topics whose configs the user may not read.
func (s *survey) readMinISR(ctx context.Context, c *client) error {
	s.minISR = map[string]int{}
	topics := map[string]bool{}
	for p, state := range s.partitions {
		if inTrouble(state) {
			topics[p.topic] = true
		}
	}
	for names := range slices.Chunk(slices.Collect(maps.Keys(topics)), 1000) {
		var req kmsg.DescribeConfigsRequest
		for _, name := range names {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name,
				ConfigNames: []string{"min.insync.replicas"},
			})
		}
		resp, err := req.RequestWith(ctx, c)
		if err != nil {
			return err
		}
		for _, r := range resp.Resources {
			for _, entry := range r.Configs {
				s.minISR[r.ResourceName], _ = strconv.Atoi(orNull(entry.Value))
			}
		}
	}
	return nil
}

// troubledOn returns the partitions in trouble that have a replica on a node.
func (s *survey) troubledOn(node int32) (troubled []partition) {
	for p, state := range s.partitions {
		if inTrouble(state) && slices.Contains(state.Replicas, node) {
			troubled = append(troubled, p)
		}
	}
	return troubled
}

func (p *probe) ask(ctx context.Context, to endpoint, troubled []partition) error {
	// An empty list of topics returns only the directories.
	req := kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{}}
	dirs, err := req.RequestWith(ctx, to)
	if err != nil {
		return err
	}
	for _, d := range dirs.Dirs {
		if d.ErrorCode != 0 {
			p.failedDirs = append(p.failedDirs, d.Dir)
		}
	}
	if len(troubled) == 0 {
		return nil
	}
	ends := offsetsRequest(troubled, latest)
	ends.ReplicaID = debuggingReplica
	resp, err := ends.RequestWith(ctx, to)
	if err != nil {
		return err
	}
	p.ends = map[partition]int64{}
	for _, t := range resp.Topics {
		for _, r := range t.Partitions {
			switch r.ErrorCode {
			case 0:
				p.ends[partition{t.Topic, r.Partition}] = r.Offset
			case kerr.KafkaStorageError.Code:
				p.ends[partition{t.Topic, r.Partition}] = storageFailed
			}
		}
	}
	return nil
}

// storageFailed stands for the log end of a replica that a storage error took offline.
const storageFailed = -1

// Replace removes the registration of a stopped node, so that a node with an empty disk can take
// its id. It reports whether the node was still registered. Unless forced, it refuses if the node
// may have the only complete copy of a partition.
func (a Admin) Replace(ctx context.Context, id int32, o ReplaceOptions) (bool, error) {
	status, err := a.Status(ctx)
	if err == nil {
		err = status.checkReplace(id, o)
	}
	if err != nil {
		return false, err
	}
	resp, err := (&kmsg.UnregisterBrokerRequest{BrokerID: id}).RequestWith(ctx, a.client)
	if err != nil || resp.ErrorCode == kerr.BrokerIDNotRegistered.Code {
		return false, err
	}
	if resp.ErrorCode == kerr.ClusterAuthorizationFailed.Code {
		return false, failure{
			"the user needs the right to alter the cluster", kerr.ClusterAuthorizationFailed,
		}
	}
	return resp.ErrorCode == 0, codeError(resp.ErrorCode, resp.ErrorMessage)
}

// ReplaceOptions configure Admin.Replace.
type ReplaceOptions struct {
	Force bool // accept the loss of records that only this node has
}

func (s *Status) checkReplace(id int32, o ReplaceOptions) error {
	i := slices.IndexFunc(s.Nodes, func(n NodeStatus) bool { return n.ID == id })
	switch {
	case s.Controller < 0:
		return failf("the cluster has no controller: start a majority of the nodes first")
	case i < 0:
		return failf("the cluster has no node %d; its nodes are %s", id,
			joinIDs(mapSlice(s.Nodes, func(n NodeStatus) int32 { return n.ID })))
	case s.Nodes[i].State == nodeUp:
		return failf("node %d is running: stop it first", id)
	case s.Nodes[i].State == nodeUnreachable:
		return failf("node %d is not fenced yet: if it has just stopped, try again in a moment", id)
	}
	var only []string
	for _, p := range s.Troubled {
		// The eligible replicas have every acknowledged record; the last known ones may.
		holders := slices.Concat(p.ISR, p.Eligible)
		if len(holders) == 0 {
			holders = p.LastKnown
		}
		if p.Leader < 0 && (slices.Equal(holders, []int32{id}) ||
			slices.Equal(p.Replicas, []int32{id})) {
			only = append(only, p.name())
		}
	}
	if len(only) > 0 && !o.Force && s.Nodes[i].State != nodeUnregistered {
		return failf("node %d has the only complete copy of %s: bring it back with its disk, "+
			"or add --force to give up those records", id, abridge(only))
	}
	return nil
}
