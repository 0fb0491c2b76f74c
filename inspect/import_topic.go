package inspect

import (
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/logdir"
	"oncelog/partition"
)

// planTopic validates the partitions of a topic and adds it to the journal.
func (m *importer) planTopic(image *cluster.Image, name string, candidates []candidate) error {
	slices.SortFunc(candidates, func(a, b candidate) int {
		return int(a.part.index) - int(b.part.index)
	})
	first := candidates[0]
	for i, c := range candidates {
		if c.id != first.id {
			return rejectf("%s and %s have different topic ids", first.path(), c.path())
		}
		if i > 0 && c.part.index == candidates[i-1].part.index {
			return rejectf("partition %d of %s appears twice", c.part.index, name)
		}
	}
	if image != nil && image.Topic(name) != nil {
		if image.Topic(name).ID == first.id && slices.Contains(m.dirs, first.source.dir) {
			return nil // already imported
		}
		return rejectf("topic %s already exists", name)
	}
	kafka := first.kafkaTopic()
	count, err := m.partitionCount(name, kafka, candidates)
	if err != nil {
		return err
	}
	t := plannedTopic{
		Name: name, ID: first.id.String(), Configs: m.configs(name, first.source.kafka),
		Epochs: make([]int32, count),
	}
	for _, c := range candidates {
		i := c.part.index
		t.Epochs[i] = c.nextEpoch(kafka)
		t.Partitions = append(t.Partitions, m.planPartition(c))
		if err := m.checkDestination(&t.Partitions[len(t.Partitions)-1]); err != nil {
			return err
		}
	}
	m.journal.Topics = append(m.journal.Topics, t)
	return nil
}

func (c *candidate) path() string { return filepath.Join(c.source.dir, c.part.name) }

func (c *candidate) kafkaTopic() *kafkaTopic {
	if c.source.kafka == nil {
		return nil
	}
	return c.source.kafka.topics[c.id]
}

// nextEpoch returns a leader epoch above any that the partition has used.
func (c *candidate) nextEpoch(kafka *kafkaTopic) int32 {
	last := c.check.lastEpoch
	for _, e := range c.check.epochs {
		last = max(last, e.Epoch)
	}
	if kafka != nil {
		last = max(last, kafka.epochs[c.part.index])
	}
	return last + 1
}

// partitionSettings maps each internal topic to the setting for its partition count.
var partitionSettings = map[string]string{
	cluster.ConsumerOffsets:  "offsets.topic.num.partitions",
	cluster.TransactionState: "transaction.state.log.num.partitions",
	cluster.ShareGroupState:  "share.coordinator.state.topic.num.partitions",
}

// partitionCount returns the topic's partition count. Unless Partial is set, all partitions must be
// present.
func (m *importer) partitionCount(
	name string, kafka *kafkaTopic, candidates []candidate,
) (int, error) {
	count := int(candidates[len(candidates)-1].part.index) + 1
	configured := partitionSettings[name]
	switch {
	case kafka != nil && len(kafka.epochs) < count:
		return 0, rejectf("Kafka's metadata has %d partitions of %s, but partition %d exists",
			len(kafka.epochs), name, count-1)
	case kafka != nil:
		count = len(kafka.epochs)
	case configured != "":
		// The count determines the partition of each group and transactional ID.
		n := int(m.o.Config.Int(configured))
		if n < count {
			return 0, rejectf(
				"%s has at least %d partitions, but %s is %d: set it to its original value",
				name, count, configured, n)
		}
		count = n
	}
	missing := count - len(candidates)
	if missing > 0 && !m.o.Partial {
		return 0, rejectf("%d of the %d partitions of %s are not among the directories "+
			"(--partial creates them empty)", missing, count, name)
	}
	if missing > 0 {
		m.printf("topic %s: %d of %d partitions are missing and will be empty",
			name, missing, count)
	}
	return count, nil
}

// configs returns the valid topic configs from Kafka's metadata, merged with TopicConfigs.
func (m *importer) configs(name string, kafka *kafkaMetadata) map[string]string {
	configs := map[string]string{}
	if kafka != nil {
		for key, value := range kafka.configs[name] {
			if err := config.CheckTopic(key, value); err != nil {
				m.printf("topic %s: setting %s=%s is not imported: %v", name, key, value, err)
				continue
			}
			configs[key] = value
		}
	} else if !cluster.IsInternal(name) && len(m.o.TopicConfigs) == 0 {
		m.printf("topic %s: no Kafka metadata found, so the broker's defaults apply: records "+
			"older than log.retention.hours are removed (--topic-set retention.ms=-1 "+
			"keeps them)", name)
	}
	if cluster.IsInternal(name) {
		m.internalConfigs(name, configs)
		return configs
	}
	maps.Copy(configs, m.o.TopicConfigs)
	return configs
}

// internalConfigs adds the defaults with which a broker creates an internal topic.
func (m *importer) internalConfigs(name string, configs map[string]string) {
	setting := func(key string) string { return strconv.FormatInt(m.o.Config.Int(key), 10) }
	defaults := map[string]string{"cleanup.policy": "compact"}
	switch name {
	case cluster.ConsumerOffsets:
		defaults["compression.type"] = "producer"
		defaults["segment.bytes"] = setting("offsets.topic.segment.bytes")
	case cluster.TransactionState:
		defaults["compression.type"] = "uncompressed"
		defaults["segment.bytes"] = setting("transaction.state.log.segment.bytes")
	case cluster.ShareGroupState:
		defaults["cleanup.policy"] = "delete"
		defaults["retention.ms"] = "-1"
		defaults["compression.type"] = "producer"
		defaults["segment.bytes"] = setting("share.coordinator.state.topic.segment.bytes")
	}
	for key, value := range defaults {
		if _, set := configs[key]; !set {
			configs[key] = value
		}
	}
}

func (m *importer) planPartition(c candidate) plannedPartition {
	at := func(file string, missing int64) int64 {
		if offset, ok := c.source.checker.checkpoints[file][c.part.name]; ok {
			return offset
		}
		return missing
	}
	p := plannedPartition{
		ImportedPartition: partition.ImportedPartition{
			Topic: c.part.topic, Index: c.part.index,
			RecoveryPoint: min(at(logdir.RecoveryPointFile, 0), c.check.end),
			LogStart:      at(logdir.LogStartFile, 0),
			HighWatermark: at(logdir.HighWatermarkFile, 0), Cleaned: at(logdir.CleanerFile, -1),
		},
		From: c.path(), Dir: m.dirs[0], Records: c.check.counts.records,
	}
	if logdir.IsTruncatedName(c.part.name) && len(c.check.gaps) > 0 {
		p.Cleaned = 0 // It is part of a compacted log.
	}
	if slices.Contains(m.dirs, c.source.dir) {
		p.Dir = c.source.dir
	}
	return p
}

// checkDestination rejects a partition whose destination already exists.
func (m *importer) checkDestination(p *plannedPartition) error {
	if p.From == p.destination() {
		return nil
	}
	present, err := exists(m.fsys, p.destination())
	if err == nil && present {
		err = rejectf("%s already exists", p.destination())
	}
	return err
}

// validateTopics applies the controller's rules for names and configs before anything is changed.
func (m *importer) validateTopics(image *cluster.Image) error {
	names := []string{}
	for _, t := range m.journal.Topics {
		if err := cluster.CheckTopicName(t.Name); err != nil {
			return rejectf("%v", err)
		}
		if err := config.CheckTopicConfigs(t.Configs); err != nil {
			return rejectf("topic %s: %v", t.Name, err)
		}
		names = append(names, t.Name)
	}
	if image != nil {
		for t := range image.Topics() {
			names = append(names, t.Name)
		}
	}
	seen := map[string]string{}
	for _, name := range names {
		normalized := strings.ReplaceAll(name, ".", "_")
		if other := seen[normalized]; other != "" && other != name {
			return rejectf(
				"topics %s and %s collide, because metric names do not distinguish '.' from '_'",
				name, other)
		}
		seen[normalized] = name
	}
	return nil
}
