package survey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/spelling"
	"oncelog/protocol"
)

// A Topic is the summary of a topic.
type Topic struct {
	Name            string `json:"name"`
	Internal        bool   `json:"internal"`
	Partitions      int    `json:"partitions"`
	Replicas        int    `json:"replicas"`
	Offline         int    `json:"offlinePartitions"`
	UnderReplicated int    `json:"underReplicatedPartitions"`
	Moving          int    `json:"movingPartitions,omitempty"` // known once it is measured
	// Records counts the retained offsets, so it includes markers and compacted records. It is -1
	// if it is unknown for any partition, and so is Bytes.
	Records int64 `json:"records"`
	Bytes   int64 `json:"bytes"` // on the leaders; needs DESCRIBE on the cluster
	// Cleanup is set by [AddCleanups].
	Cleanup *Cleanup `json:"cleanup,omitempty"`

	id    [16]byte
	rows  []kmsg.MetadataResponseTopicPartition
	moves map[TopicPartition]Reassignment // set by noteMoves
}

// A PartitionState describes a partition. An unknown number is -1.
type PartitionState struct {
	Partition  int32   `json:"partition"`
	Leader     int32   `json:"leader"`
	Replicas   []int32 `json:"replicas"`
	InSync     []int32 `json:"inSync"`
	Adding     []int32 `json:"adding,omitempty"` // among Replicas, by a reassignment
	Start      int64   `json:"startOffset"`
	LastStable int64   `json:"lastStableOffset"`
	End        int64   `json:"endOffset"` // the high watermark
	Bytes      int64   `json:"bytes"`
	Error      string  `json:"error,omitempty"` // why the offsets are unknown
}

func topicOf(t kmsg.MetadataResponseTopic) Topic {
	topic := Topic{
		Name: *t.Topic, Internal: t.IsInternal, Partitions: len(t.Partitions),
		Records: -1, Bytes: -1, id: t.TopicID, rows: t.Partitions,
	}
	topic.count()
	return topic
}

func (t *Topic) count() {
	t.Replicas = 0
	t.Offline = 0
	t.UnderReplicated = 0
	t.Moving = 0
	for _, p := range t.rows {
		m, moving := t.moves[TopicPartition{t.Name, p.Partition}]
		factor := len(without(p.Replicas, m.Adding))
		t.Replicas = max(t.Replicas, factor)
		if moving {
			t.Moving++
		}
		if p.Leader < 0 {
			t.Offline++
		} else if len(p.ISR) < factor {
			t.UnderReplicated++
		}
	}
}

// ListTopics returns the topics, sorted by name. They have no records and bytes yet.
func ListTopics(ctx context.Context, c Cluster) ([]Topic, error) {
	meta, err := Metadata(ctx, c, nil)
	if err != nil {
		return nil, err
	}
	topics := make([]Topic, len(meta.Topics))
	for i, t := range meta.Topics {
		topics[i] = topicOf(t)
	}
	slices.SortFunc(topics, func(a, b Topic) int { return cmp.Compare(a.Name, b.Name) })
	return topics, nil
}

// FindTopic is like [ListTopics] for one topic. Its error suggests a topic with a similar name.
func FindTopic(ctx context.Context, c Cluster, name string) (Topic, error) {
	missing := func() error {
		return refuse(kerr.UnknownTopicOrPartition, "there is no topic %.300q%s",
			name, topicHint(ctx, c, name))
	}
	if protocol.CheckTopicName(name) != nil {
		return Topic{}, missing()
	}
	meta, err := Metadata(ctx, c, []string{name})
	switch {
	case err != nil:
		return Topic{}, err
	case len(meta.Topics) != 1 || meta.Topics[0].ErrorCode == kerr.UnknownTopicOrPartition.Code:
		return Topic{}, missing()
	case meta.Topics[0].ErrorCode == kerr.TopicAuthorizationFailed.Code:
		// A broker does not reveal whether such a topic exists.
		return Topic{}, CodeError(kerr.TopicAuthorizationFailed.Code, new(fmt.Sprintf(
			"this user may not describe a topic %q%s", name, topicHint(ctx, c, name))))
	}
	return topicOf(meta.Topics[0]), CodeError(meta.Topics[0].ErrorCode, nil)
}

// topicHint returns the end of a sentence that suggests a topic that the caller may see, or "".
func topicHint(ctx context.Context, c Cluster, name string) string {
	topics, _ := ListTopics(ctx, c)
	var names []string
	for _, t := range topics {
		if t.Name != name {
			names = append(names, t.Name)
		}
	}
	return spelling.Hint(name, names)
}

// MeasureTopics adds records and bytes to topics, and returns the partitions of each.
func MeasureTopics(ctx context.Context, c Cluster, topics []Topic) ([][]PartitionState, []Silence) {
	_, states, silent := measureTopics(ctx, c, topics)
	return states, silent
}

func measureTopics(
	ctx context.Context, c Cluster, topics []Topic,
) (offsetRanges, [][]PartitionState, []Silence) {
	noteReassignments(ctx, c, topics)
	x := offsetRanges{known: map[TopicPartition]*offsetRange{}}
	work := map[int32][]TopicPartition{}
	for _, t := range topics {
		for _, row := range t.rows {
			p := TopicPartition{t.Name, row.Partition}
			if row.Leader >= 0 {
				x.known[p] = &offsetRange{topicID: t.id, leader: row.Leader}
				work[row.Leader] = append(work[row.Leader], p)
			}
		}
	}
	sizes, silent := Each(ctx, work,
		func(ctx context.Context, node int32, led []TopicPartition) (LogDirs, error) {
			if err := x.measure(ctx, At(c, node), led); err != nil {
				return LogDirs{}, err
			}
			dirs, err := DescribeLogDirs(ctx, At(c, node), led)
			if errors.Is(err, kerr.ClusterAuthorizationFailed) {
				err = nil // the sizes stay unknown
			}
			return dirs, err
		})
	states := make([][]PartitionState, len(topics))
	for i := range topics {
		t := &topics[i]
		t.Records = 0
		t.Bytes = 0
		for _, row := range t.rows {
			p := TopicPartition{t.Name, row.Partition}
			s := partitionState(row, x.known[p], sizes[row.Leader], p)
			s.Adding = t.moves[p].Adding
			states[i] = append(states[i], s)
			t.Records = addKnown(t.Records, s.End-max(s.Start, 0))
			t.Bytes = addKnown(t.Bytes, s.Bytes)
		}
		slices.SortFunc(states[i], func(a, b PartitionState) int {
			return cmp.Compare(a.Partition, b.Partition)
		})
	}
	return x, states, silent
}

// addKnown adds numbers for which -1 means unknown.
func addKnown(a, b int64) int64 {
	if a < 0 || b < 0 {
		return -1
	}
	return a + b
}

func partitionState(
	row kmsg.MetadataResponseTopicPartition, e *offsetRange, dirs LogDirs, p TopicPartition,
) PartitionState {
	s := PartitionState{
		Partition: row.Partition, Leader: row.Leader, Replicas: row.Replicas, InSync: row.ISR,
		Start: -1, LastStable: -1, End: -1, Bytes: -1,
	}
	if r, ok := dirs.Replicas[p]; ok {
		s.Bytes = r.Bytes
	}
	switch {
	case e == nil:
		s.Error = "it has no leader"
	case dirs.Replicas == nil:
		s.Error = "its leader does not respond"
	case e.err != nil:
		s.Error = e.err.Error()
	default:
		s.Start = e.start
		s.LastStable = e.stable
		s.End = e.end
	}
	return s
}

// GroupsReading returns the listed groups that have an offset in a topic or subscribe to it.
func GroupsReading(ctx context.Context, c Cluster, topic string) ([]Group, []Silence, error) {
	listed, silent, err := ListGroups(ctx, c)
	described := slices.Clone(listed)
	atCoordinators(ctx, c, described, describeMembers, fetchOffsets)
	inTopic := func(p TopicPartition) bool { return p.Topic == topic }
	committed := func(p GroupPartition) bool { return p.Topic == topic }
	readers := []Group{}
	for i, g := range described {
		if slices.ContainsFunc(g.Partitions, committed) ||
			slices.ContainsFunc(g.Members, func(m Member) bool {
				return slices.Contains(m.Topics, topic) || slices.ContainsFunc(m.Assigned, inTopic)
			}) {
			readers = append(readers, listed[i])
		}
	}
	return readers, silent, err
}

// Within returns a described group with only the partitions and the lag of one topic.
func (g Group) Within(topic string) Group {
	g.Partitions = slices.DeleteFunc(slices.Clone(g.Partitions),
		func(p GroupPartition) bool { return p.Topic != topic })
	g.Lag = Count{}
	g.sumLag()
	return g
}

// The sources of a [Setting].
const (
	SetOnTopic   = "topic"
	SetOnBroker  = "broker"
	SetByDefault = "default"
)

// A Setting is one setting of a topic.
type Setting struct {
	Name      string `json:"name"`
	Value     string `json:"value"`
	Source    string `json:"source"`
	Inherited string `json:"inherited,omitempty"` // the broker's setting that a reset falls back to
	Doc       string `json:"doc,omitempty"`
}

// TopicSettings returns the settings of a topic: first its own, and then by name.
func TopicSettings(ctx context.Context, c Cluster, topic string) ([]Setting, error) {
	req := &kmsg.DescribeConfigsRequest{
		Version: 4, IncludeSynonyms: true, IncludeDocumentation: true,
		Resources: []kmsg.DescribeConfigsRequestResource{
			{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic},
		},
	}
	resp, err := req.RequestWith(ctx, At(c, AnyNode))
	if err != nil || len(resp.Resources) != 1 {
		return nil, cmp.Or(err, errIncomplete)
	}
	row := resp.Resources[0]
	var own, others []Setting
	for _, e := range row.Configs {
		s := Setting{Name: e.Name, Value: textOf(e.Value), Doc: textOf(e.Documentation)}
		switch e.Source {
		case kmsg.ConfigSourceDynamicTopicConfig:
			s.Source = SetOnTopic
			if len(e.ConfigSynonyms) > 1 {
				s.Inherited = e.ConfigSynonyms[1].Name + "=" + textOf(e.ConfigSynonyms[1].Value)
			}
			own = append(own, s)
			continue
		case kmsg.ConfigSourceDefaultConfig:
			s.Source = SetByDefault
		default:
			s.Source = SetOnBroker
		}
		others = append(others, s)
	}
	byName := func(a, b Setting) int { return cmp.Compare(a.Name, b.Name) }
	slices.SortFunc(own, byName)
	slices.SortFunc(others, byName)
	return append(own, others...), CodeError(row.ErrorCode, row.ErrorMessage)
}

const changeTimeoutMillis = 15_000

// checkStrings refuses what the protocol's strings cannot hold.
func checkStrings(texts ...string) error {
	for _, text := range texts {
		if len(text) > 1<<15-1 {
			return refuse(kerr.InvalidRequest, "%.40q... is longer than 32,767 bytes", text)
		}
	}
	return nil
}

// CreateTopic creates a topic. A count of -1 selects the broker's default.
func CreateTopic(
	ctx context.Context, c Cluster, name string, partitions int32, replicas int16,
	settings map[string]string,
) error {
	topic := kmsg.CreateTopicsRequestTopic{
		Topic: name, NumPartitions: partitions, ReplicationFactor: replicas,
	}
	err := checkStrings(name)
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		err = cmp.Or(err, checkStrings(key, settings[key]))
		topic.Configs = append(topic.Configs,
			kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: new(settings[key])})
	}
	if err != nil {
		return err
	}
	req := &kmsg.CreateTopicsRequest{
		Version: 7, TimeoutMillis: changeTimeoutMillis,
		Topics: []kmsg.CreateTopicsRequestTopic{topic},
	}
	resp, err := req.RequestWith(ctx, At(c, AnyNode))
	if err != nil || len(resp.Topics) != 1 {
		return cmp.Or(err, errIncomplete)
	}
	return CodeError(resp.Topics[0].ErrorCode, resp.Topics[0].ErrorMessage)
}

// SetTopicSetting changes one setting. A nil value resets it.
func SetTopicSetting(ctx context.Context, c Cluster, topic, name string, value *string) error {
	return SetTopicSettings(ctx, c, topic, map[string]*string{name: value})
}

// SetTopicSettings is like [SetTopicSetting] for several settings. It changes all or none.
func SetTopicSettings(
	ctx context.Context, c Cluster, topic string, values map[string]*string,
) error {
	var changes []kmsg.IncrementalAlterConfigsRequestResourceConfig
	for _, name := range slices.Sorted(maps.Keys(values)) {
		change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: values[name]}
		if err := checkStrings(topic, name, textOf(change.Value)); err != nil {
			return err
		}
		if change.Value == nil {
			change.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		changes = append(changes, change)
	}
	req := &kmsg.IncrementalAlterConfigsRequest{
		Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, Configs: changes,
		}},
	}
	resp, err := req.RequestWith(ctx, At(c, AnyNode))
	if err != nil || len(resp.Resources) != 1 {
		return cmp.Or(err, errIncomplete)
	}
	return CodeError(resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage)
}

// GrowTopic adds partitions until the topic has total.
func GrowTopic(ctx context.Context, c Cluster, topic string, total int32) error {
	req := &kmsg.CreatePartitionsRequest{
		Version: 3, TimeoutMillis: changeTimeoutMillis,
		Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: total}},
	}
	resp, err := req.RequestWith(ctx, At(c, AnyNode))
	if err != nil || len(resp.Topics) != 1 {
		return cmp.Or(err, errIncomplete)
	}
	return CodeError(resp.Topics[0].ErrorCode, resp.Topics[0].ErrorMessage)
}

// DeleteTopic deletes a topic with its records.
func DeleteTopic(ctx context.Context, c Cluster, topic string) error {
	_, err := DeleteTopicUndoably(ctx, c, topic)
	return err
}
