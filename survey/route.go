package survey

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A TopicPartition identifies a partition.
type TopicPartition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
}

// String returns Kafka's form, such as "orders-0".
func (p TopicPartition) String() string { return p.Topic + "-" + strconv.Itoa(int(p.Partition)) }

// Compare orders partitions by topic and index.
func (p TopicPartition) Compare(other TopicPartition) int {
	return cmp.Or(cmp.Compare(p.Topic, other.Topic), cmp.Compare(p.Partition, other.Partition))
}

// Routes divides keys among the nodes that serve them. ByNode is the work for [Each].
type Routes[K comparable] struct {
	ByNode map[int32][]K // sorted, without duplicates
	Failed map[K]error   // the keys that no node serves
}

func newRoutes[K comparable]() Routes[K] { return Routes[K]{map[int32][]K{}, map[K]error{}} }

// Metadata describes topics, or all topics if names is nil. It never creates one.
func Metadata(ctx context.Context, c Cluster, names []string) (*kmsg.MetadataResponse, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Version = 12
	req.AllowAutoTopicCreation = false
	if names != nil {
		req.Topics = make([]kmsg.MetadataRequestTopic, len(names))
		for i := range names {
			req.Topics[i].Topic = &names[i]
		}
	}
	resp, err := req.RequestWith(ctx, At(c, AnyNode))
	if err != nil {
		return nil, err
	}
	resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.MetadataResponseTopic) bool {
		return t.Topic == nil
	})
	return resp, nil
}

// ByLeader routes partitions to their leaders, with one request.
func ByLeader(
	ctx context.Context, c Cluster, partitions []TopicPartition,
) (Routes[TopicPartition], error) {
	routes := newRoutes[TopicPartition]()
	if len(partitions) == 0 {
		return routes, nil
	}
	partitions = slices.SortedFunc(slices.Values(partitions), TopicPartition.Compare)
	partitions = slices.Compact(partitions)
	var names []string
	for _, p := range partitions {
		names = append(names, p.Topic)
	}
	resp, err := Metadata(ctx, c, slices.Compact(names))
	if err != nil {
		return routes, err
	}
	leaders := make(map[TopicPartition]int32, len(partitions))
	codes := map[string]int16{}
	for _, t := range resp.Topics {
		codes[*t.Topic] = t.ErrorCode
		for _, p := range t.Partitions {
			leaders[TopicPartition{*t.Topic, p.Partition}] = p.Leader
		}
	}
	for _, p := range partitions {
		switch leader, ok := leaders[p]; {
		case !ok:
			code := cmp.Or(codes[p.Topic], kerr.UnknownTopicOrPartition.Code)
			routes.Failed[p] = CodeError(code, nil)
		case leader < 0:
			routes.Failed[p] = CodeError(kerr.LeaderNotAvailable.Code, nil)
		default:
			routes.ByNode[leader] = append(routes.ByNode[leader], p)
		}
	}
	return routes, nil
}

// A CoordinatorType is the kind of key in FindCoordinator.
type CoordinatorType int8

// The coordinators of groups and of transactional ids.
const (
	GroupCoordinator       CoordinatorType = 0
	TransactionCoordinator CoordinatorType = 1
)

// ByCoordinator routes groups or transactional ids to their coordinators, with one request.
func ByCoordinator(
	ctx context.Context, c Cluster, of CoordinatorType, keys []string,
) (Routes[string], error) {
	routes := newRoutes[string]()
	if len(keys) == 0 {
		return routes, nil
	}
	keys = slices.Compact(slices.Sorted(slices.Values(keys)))
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.Version = 4
	req.CoordinatorType = int8(of)
	req.CoordinatorKeys = slices.Clone(keys)
	resp, err := req.RequestWith(ctx, At(c, AnyNode))
	if err != nil {
		return routes, err
	}
	found := make(map[string]kmsg.FindCoordinatorResponseCoordinator, len(keys))
	for _, row := range resp.Coordinators {
		found[row.Key] = row
	}
	for _, key := range keys {
		switch row, ok := found[key]; {
		case !ok:
			routes.Failed[key] = CodeError(kerr.CoordinatorNotAvailable.Code, nil)
		case row.ErrorCode != 0:
			routes.Failed[key] = CodeError(row.ErrorCode, row.ErrorMessage)
		default:
			routes.ByNode[row.NodeID] = append(routes.ByNode[row.NodeID], key)
		}
	}
	return routes, nil
}

// LeaderOf returns the leader of one partition.
func LeaderOf(ctx context.Context, c Cluster, p TopicPartition) (int32, error) {
	routes, err := ByLeader(ctx, c, []TopicPartition{p})
	return routes.only(), cmp.Or(err, routes.Failed[p])
}

// CoordinatorOf returns the coordinator of one group or transactional id.
func CoordinatorOf(ctx context.Context, c Cluster, of CoordinatorType, key string) (int32, error) {
	routes, err := ByCoordinator(ctx, c, of, []string{key})
	return routes.only(), cmp.Or(err, routes.Failed[key])
}

func (r Routes[K]) only() int32 {
	for node := range r.ByNode {
		return node
	}
	return AnyNode
}
