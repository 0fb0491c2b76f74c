package cluster

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
)

// maxRecordsPerRequest limits the size of a CreateTopics or CreatePartitions request. As in Kafka,
// each topic, partition and config counts as one record.
const maxRecordsPerRequest = 10000

// CreateTopics handles a CreateTopics request.
func (c *Controller) CreateTopics(
	ctx context.Context, req *kmsg.CreateTopicsRequest,
) *kmsg.CreateTopicsResponse {
	return c.Metered(nil).CreateTopics(ctx, req)
}

// CreateTopics is [Controller.CreateTopics] within the quota.
func (m Metered) CreateTopics(
	ctx context.Context, req *kmsg.CreateTopicsRequest,
) *kmsg.CreateTopicsResponse {
	resp, err := proposeResult(ctx, m.c, func(d *decider) (*kmsg.CreateTopicsResponse, []record) {
		d.mutations = m.take
		return d.createTopics(req)
	})
	if err != nil {
		return failCreateTopics(req, err)
	}
	return resp
}

// createTopics decides a CreateTopics request.
func (d *decider) createTopics(
	req *kmsg.CreateTopicsRequest,
) (*kmsg.CreateTopicsResponse, []record) {
	resp := req.ResponseKind().(*kmsg.CreateTopicsResponse)
	counts := map[string]int{}
	for i := range req.Topics {
		counts[req.Topics[i].Topic]++
	}
	if err := d.checkPartitionTotal(req, counts); err != nil && req.TimeoutMillis > 0 {
		return failCreateTopics(req, err), nil
	}
	var all []record
	var duplicates, forbidden []kmsg.CreateTopicsResponseTopic // listed last, as in Kafka
	size := 0
	growth := d.newGrowth()
	for i := range req.Topics {
		t := &req.Topics[i]
		switch n := counts[t.Topic]; {
		case n == 0: // a duplicate that already has its result
			continue
		case n > 1:
			counts[t.Topic] = 0
			duplicates = append(duplicates,
				createTopicFailure(t.Topic, reject(kerr.InvalidRequest, "Duplicate topic name.")))
			continue
		case t.Topic == clusterMetadata:
			forbidden = append(forbidden, createTopicFailure(t.Topic,
				reject(kerr.InvalidRequest, "Creation of internal topic %s is prohibited.",
					clusterMetadata)))
			continue
		case d.im.Mirroring() && d.im.Topic(t.Topic) == nil:
			forbidden = append(forbidden, createTopicFailure(t.Topic, d.checkNotMirror()))
			continue
		case req.TimeoutMillis <= 0:
			return failCreateTopics(req, kerr.RequestTimedOut), nil
		}
		result := kmsg.NewCreateTopicsResponseTopic()
		records, err := d.createTopic(t, &result, req.Version, growth)
		if err != nil {
			result = createTopicFailure(t.Topic, err)
		} else {
			size += len(records) + len(records[0].(topicRecord).partitions)
		}
		if size > maxRecordsPerRequest {
			err := reject(kerr.PolicyViolation,
				"Unable to perform excessively large batch operation.")
			return failCreateTopics(req, err), nil
		}
		resp.Topics = append(resp.Topics, result)
		all = append(all, records...)
	}
	resp.Topics = slices.Concat(resp.Topics, duplicates, forbidden)
	if req.ValidateOnly {
		return resp, nil
	}
	return resp, all
}

// checkPartitionTotal limits the number of requested partitions before any is allocated. Duplicate
// topics do not count.
func (d *decider) checkPartitionTotal(req *kmsg.CreateTopicsRequest, counts map[string]int) error {
	total := int64(0)
	for i := range req.Topics {
		t := &req.Topics[i]
		switch n := len(t.ReplicaAssignment); {
		case counts[t.Topic] > 1:
		case n > 0:
			total += int64(n)
		case t.NumPartitions == -1:
			total += int64(d.numPartitions())
		case t.NumPartitions > 0:
			total += int64(t.NumPartitions)
		}
	}
	if total > maxRecordsPerRequest {
		return reject(kerr.PolicyViolation, "Excessively large number of partitions per request.")
	}
	return nil
}

func (d *decider) createTopic(
	t *kmsg.CreateTopicsRequestTopic, result *kmsg.CreateTopicsResponseTopic, version int16,
	growth *growth,
) ([]record, error) {
	if err := CheckTopicName(t.Topic); err != nil {
		return nil, err
	}
	if d.im.Topic(t.Topic) != nil {
		return nil, reject(kerr.TopicAlreadyExists, "Topic '%s' already exists.", t.Topic)
	}
	if other := d.im.collision(t.Topic); other != "" {
		return nil, reject(kerr.InvalidTopicException,
			"Topic '%s' collides with existing topic: %s", t.Topic, other)
	}
	overrides, err := d.topicOverrides(t.Configs)
	if err != nil {
		return nil, err
	}
	id := d.newID()
	partitions, err := d.place(t, id)
	if err == nil {
		err = growth.addTopic(t.Topic, len(partitions))
	}
	if err != nil {
		return nil, err
	}
	if _, set := overrides.values[minInsyncReplicas]; !set && d.needsSafeMinimum(t) {
		overrides.order = append(overrides.order, minInsyncReplicas)
		overrides.values[minInsyncReplicas] = "2"
	}
	records := []record{topicRecord{t.Topic, id, partitions}}
	for _, key := range overrides.order {
		value := overrides.values[key]
		records = append(records, configRecord{kmsg.ConfigResourceTypeTopic, t.Topic, key, &value})
	}
	result.Topic = t.Topic
	result.TopicID = id
	if version >= 5 {
		result.NumPartitions = int32(len(partitions))
		result.ReplicationFactor = int16(len(partitions[0].Replicas))
		result.Configs = d.describeTopic(overrides.values)
	}
	return records, nil
}

// needsSafeMinimum reports whether t gets three replicas by default, and no broker setting chooses
// its min.insync.replicas. Every cluster is formatted with a cluster-wide value, so a value of 1
// counts as unset. The minimum is a topic override, so that other topics keep theirs.
func (d *decider) needsSafeMinimum(t *kmsg.CreateTopicsRequestTopic) bool {
	byDefault := t.ReplicationFactor == -1 && len(t.ReplicaAssignment) == 0 ||
		t.Topic == ConsumerOffsets && t.ReplicationFactor == d.replicationFactor() &&
			!d.static.IsSet("offsets.topic.replication.factor")
	return byDefault && d.replicationFactor() >= safeFactor &&
		!d.static.IsSet("default.replication.factor") && !d.static.IsSet(minInsyncReplicas) &&
		d.broker().Int(minInsyncReplicas) == 1
}

// describeTopic returns all settings of a topic for a CreateTopics response. Overrides appear
// verbatim. Topics without overrides share one slice.
func (d *decider) describeTopic(
	overrides map[string]string,
) []kmsg.CreateTopicsResponseTopicConfig {
	if d.defaults == nil {
		d.defaults = d.topicDefaults()
	}
	if len(overrides) == 0 {
		return d.defaults
	}
	configs := slices.Clone(d.defaults)
	for key, value := range overrides {
		i, ok := slices.BinarySearchFunc(configs, key,
			func(c kmsg.CreateTopicsResponseTopicConfig, key string) int {
				return strings.Compare(c.Name, key)
			})
		if !ok { // an internal setting, shown only if it is set
			configs = slices.Insert(configs, i, kmsg.NewCreateTopicsResponseTopicConfig())
		}
		configs[i].Name = key
		configs[i].Value = &value
		configs[i].Source = int8(config.DynamicTopic)
	}
	return configs
}

// topicDefaults returns the settings of a topic without overrides, sorted by name.
func (d *decider) topicDefaults() []kmsg.CreateTopicsResponseTopicConfig {
	broker := d.broker()
	var defaults []kmsg.CreateTopicsResponseTopicConfig
	for _, def := range config.TopicDefs() {
		e, _ := broker.DescribeTopic(def.Name, nil)
		c := kmsg.NewCreateTopicsResponseTopicConfig()
		c.Name = def.Name
		c.Source = int8(e.Source)
		if !e.Null {
			c.Value = &e.Value
		}
		defaults = append(defaults, c)
	}
	return defaults
}

func createTopicFailure(name string, err error) kmsg.CreateTopicsResponseTopic {
	t := kmsg.NewCreateTopicsResponseTopic()
	t.Topic = name
	t.ErrorCode, t.ErrorMessage = codeAndMessage(err)
	t.Configs = []kmsg.CreateTopicsResponseTopicConfig{}
	return t
}

func failCreateTopics(req *kmsg.CreateTopicsRequest, err error) *kmsg.CreateTopicsResponse {
	resp := req.ResponseKind().(*kmsg.CreateTopicsResponse)
	for i := range req.Topics {
		resp.Topics = append(resp.Topics, createTopicFailure(req.Topics[i].Topic, err))
	}
	return resp
}
