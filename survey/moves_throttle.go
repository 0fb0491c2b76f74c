package survey

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The settings of a throttle (KIP-73): rates of a node, and lists of a topic's replicas.
const (
	leaderRate   = "leader.replication.throttled.rate"
	followerRate = "follower.replication.throttled.rate"
	logDirRate   = "replica.alter.log.dirs.io.max.bytes.per.second"
	leaderList   = "leader.replication.throttled.replicas"
	followerList = "follower.replication.throttled.replicas"

	unthrottled = 1<<63 - 1 // the default rate

	// resourcesPerRequest bounds the topics of a request about settings.
	resourcesPerRequest = 1000
)

// settings holds values by the name of a topic or node, and by key.
type settings map[string]map[string]string

// readSettings returns keys of topics, or of the node that it asks. It leaves out empty values,
// sources that keep rejects unless it is nil, and topics that are gone or forbidden.
func readSettings(
	ctx context.Context, at kmsg.Requestor, kind kmsg.ConfigResourceType, names []string,
	keep func(kmsg.ConfigSource) bool, keys ...string,
) (settings, error) {
	found := settings{}
	for some := range slices.Chunk(names, resourcesPerRequest) {
		req := kmsg.DescribeConfigsRequest{Version: 4}
		for _, name := range some {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
				ResourceType: kind, ResourceName: name, ConfigNames: keys,
			})
		}
		resp, err := req.RequestWith(ctx, at)
		if err != nil {
			return nil, err
		}
		for _, r := range resp.Resources {
			for _, e := range r.Configs {
				if textOf(e.Value) == "" || keep != nil && !keep(e.Source) {
					continue
				}
				if found[r.ResourceName] == nil {
					found[r.ResourceName] = map[string]string{}
				}
				found[r.ResourceName][e.Name] = *e.Value
			}
		}
	}
	return found, nil
}

func topicSettings(
	ctx context.Context, c Cluster, topics []string, keys ...string,
) (settings, error) {
	return readSettings(ctx, At(c, AnyNode), kmsg.ConfigResourceTypeTopic, topics, nil, keys...)
}

// nodeSettings is like readSettings for one node. It ignores errors.
func nodeSettings(
	ctx context.Context, c Cluster, node int32, keep func(kmsg.ConfigSource) bool, keys ...string,
) map[string]string {
	name := fmt.Sprint(node)
	found, _ := readSettings(ctx, At(c, node), kmsg.ConfigResourceTypeBroker, []string{name},
		keep, keys...)
	return found[name]
}

// writeSettings sets the values, and deletes the empty ones. It skips topics that are gone.
func writeSettings(
	ctx context.Context, at kmsg.Requestor, kind kmsg.ConfigResourceType, values settings,
) error {
	for names := range slices.Chunk(slices.Sorted(maps.Keys(values)), resourcesPerRequest) {
		req := kmsg.IncrementalAlterConfigsRequest{Version: 1}
		for _, name := range names {
			r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: name}
			for key, value := range values[name] {
				change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key}
				change.Value = &value
				if value == "" {
					change.Op = kmsg.IncrementalAlterConfigOpDelete
					change.Value = nil
				}
				r.Configs = append(r.Configs, change)
			}
			req.Resources = append(req.Resources, r)
		}
		resp, err := req.RequestWith(ctx, at)
		if err != nil {
			return err
		}
		for _, r := range resp.Resources {
			if r.ErrorCode != 0 && r.ErrorCode != kerr.UnknownTopicOrPartition.Code {
				return CodeError(r.ErrorCode, r.ErrorMessage)
			}
		}
	}
	return nil
}

// writeRates changes settings of nodes, each of which must get the request itself. It returns the
// nodes that are away. A refusal is an error.
func writeRates(
	ctx context.Context, c Cluster, nodes []int32, values map[string]string,
) (away []Silence, err error) {
	work := map[int32]map[string]string{}
	for _, id := range nodes {
		work[id] = values
	}
	return writeEachNode(ctx, c, work)
}

// writeEachNode is like writeRates, with different values for each node.
func writeEachNode(
	ctx context.Context, c Cluster, work map[int32]map[string]string,
) (away []Silence, err error) {
	_, away = Each(ctx, work,
		func(ctx context.Context, id int32, values map[string]string) (any, error) {
			return nil, writeSettings(ctx, At(c, id), kmsg.ConfigResourceTypeBroker,
				settings{fmt.Sprint(id): values})
		})
	for _, s := range away {
		if errors.As(s.Err, new(codeError)) {
			return nil, s.Err
		}
	}
	return away, ctx.Err()
}

// ThrottleMoves limits what each node of the reassignments sends and receives for them. It replaces
// the lists of throttled replicas of their topics, and returns the nodes whose rate could not be
// set.
func ThrottleMoves(
	ctx context.Context, c Cluster, moves map[TopicPartition]Reassignment, bytesPerSecond int64,
) ([]Silence, error) {
	lists, nodes := listsFor(moves)
	if err := writeSettings(ctx, At(c, AnyNode), kmsg.ConfigResourceTypeTopic, lists); err != nil {
		return nil, err
	}
	rate := fmt.Sprint(bytesPerSecond)
	return writeRates(ctx, c, nodes, map[string]string{leaderRate: rate, followerRate: rate})
}

// listsFor returns the lists of throttled replicas for reassignments, and the nodes in them.
func listsFor(moves map[TopicPartition]Reassignment) (lists settings, nodes []int32) {
	senders := map[string][]string{}
	receivers := map[string][]string{}
	for _, p := range sortedPartitions(moves) {
		for _, id := range moves[p].Replicas {
			list := senders
			if slices.Contains(moves[p].Adding, id) {
				list = receivers
			}
			list[p.Topic] = append(list[p.Topic], fmt.Sprint(p.Partition, ":", id))
			nodes = append(nodes, id)
		}
	}
	lists = settings{}
	for topic := range senders {
		lists[topic] = map[string]string{
			leaderList:   strings.Join(slices.Sorted(slices.Values(senders[topic])), ","),
			followerList: strings.Join(slices.Sorted(slices.Values(receivers[topic])), ","),
		}
	}
	return lists, nodes
}

// ThrottleLogDirs is like [ThrottleMoves] for the moves between the directories of each node.
func ThrottleLogDirs(
	ctx context.Context, c Cluster, nodes []int32, bytesPerSecond int64,
) ([]Silence, error) {
	return writeRates(ctx, c, nodes, map[string]string{logDirRate: fmt.Sprint(bytesPerSecond)})
}

// Throttles names topics with a list of throttled replicas, and nodes with a rate. Both are sorted.
type Throttles struct {
	Topics []string
	Nodes  []int32

	LogDirs bool // includes the nodes' rate for moves between their directories
}

// Remove deletes the throttles, and returns the nodes whose rates stay.
func (t Throttles) Remove(ctx context.Context, c Cluster) ([]Silence, error) {
	lists := settings{}
	for _, topic := range t.Topics {
		lists[topic] = map[string]string{leaderList: "", followerList: ""}
	}
	if err := writeSettings(ctx, At(c, AnyNode), kmsg.ConfigResourceTypeTopic, lists); err != nil {
		return nil, err
	}
	rates := map[string]string{leaderRate: "", followerRate: ""}
	if t.LogDirs {
		rates[logDirRate] = ""
	}
	return writeRates(ctx, c, t.Nodes, rates)
}

// FindThrottles returns the throttles that none of the reassignments uses. A list of "*" and a rate
// for all nodes count as permanent settings, and so do the nodes' rates while there is such a list.
// It returns nodes only together with topics; see [RemoveUnlistedRates] for rates without a list.
func FindThrottles(
	ctx context.Context, c Cluster, moves map[TopicPartition]Reassignment,
) (t Throttles, err error) {
	lists, err := allLists(ctx, c)
	if err != nil {
		return t, err
	}
	busyTopics := map[string]bool{}
	busyNodes := map[int32]bool{}
	permanent := false
	for p, m := range moves {
		busyTopics[p.Topic] = true
		for _, id := range m.Replicas {
			busyNodes[id] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(lists)) {
		if list := lists[name]; list[leaderList] == "*" || list[followerList] == "*" {
			permanent = true
		} else if list[leaderList]+list[followerList] != "" && !busyTopics[name] {
			t.Topics = append(t.Topics, name)
		}
	}
	if permanent || t.Topics == nil {
		return t, nil
	}
	own := func(s kmsg.ConfigSource) bool { return s == kmsg.ConfigSourceDynamicBrokerConfig }
	idle, _, err := EachNode(ctx, c, func(ctx context.Context, id int32) (bool, error) {
		return !busyNodes[id] && nodeSettings(ctx, c, id, own, leaderRate, followerRate) != nil, nil
	})
	maps.DeleteFunc(idle, func(_ int32, isIdle bool) bool { return !isIdle })
	t.Nodes = slices.Sorted(maps.Keys(idle))
	return t, err
}

// throttleOf returns the rate that applies to a node's replica of a partition, or unthrottled.
func throttleOf(rate, list string, p TopicPartition, node int32) int64 {
	entry := fmt.Sprintf(",%d:%d,", p.Partition, node)
	list = strings.ReplaceAll(list, " ", "")
	if list != "*" && !strings.Contains(","+list+",", entry) {
		return unthrottled
	}
	return limitOf(rate)
}

// limitOf returns the value of a rate's setting, or unthrottled.
func limitOf(rate string) int64 {
	limit, err := strconv.ParseInt(rate, 10, 64)
	if err != nil {
		return unthrottled
	}
	return limit
}
