package cluster

import (
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
)

// A configCheck validates the changed keys of a resource, where nil is a removal, and its resulting
// configs.
type configCheck func(
	d *decider, name string, changed map[string]*string, merged map[string]string,
) error

var configChecks = map[kmsg.ConfigResourceType]configCheck{
	kmsg.ConfigResourceTypeTopic:         checkTopicConfigs,
	kmsg.ConfigResourceTypeBroker:        checkBrokerConfigs,
	kmsg.ConfigResourceTypeGroupConfig:   checkGroupConfigs,
	kmsg.ConfigResourceTypeClientMetrics: checkClientMetrics,
}

// defaultList returns the value that APPEND and SUBTRACT start from if the key is unset. It fails
// unless the key is a list of a topic or a broker.
func defaultList(kind kmsg.ConfigResourceType, o configOp) (string, error) {
	if kind == kmsg.ConfigResourceTypeBroker {
		return defaultBrokerList(o.key)
	}
	def, _ := config.TopicDef(o.key)
	if kind == kmsg.ConfigResourceTypeTopic && def.Type == config.List {
		return def.Default, nil
	}
	verb := "APPEND"
	if o.op == kmsg.IncrementalAlterConfigOpSubtract {
		verb = "SUBTRACT"
	}
	return "", reject(kerr.InvalidConfig, "Can't %s to key %s because its type is not LIST.",
		verb, o.key)
}

func invalidConfig(err error) error {
	if err == nil {
		return nil
	}
	return reject(kerr.InvalidConfig, "%s", err.Error())
}

// topicConfigs holds the configs of a new topic, and their keys in request order.
type topicConfigs struct {
	values map[string]string
	order  []string
}

// topicOverrides validates the configs of a topic in a CreateTopics request. As in Kafka, the last
// value of a duplicate key wins.
func (d *decider) topicOverrides(
	configs []kmsg.CreateTopicsRequestTopicConfig,
) (topicConfigs, error) {
	o := topicConfigs{values: make(map[string]string, len(configs))}
	var null []string
	for i := range configs {
		c := &configs[i]
		if c.Value == nil {
			null = append(null, c.Name)
			continue
		}
		if _, ok := o.values[c.Name]; !ok {
			o.order = append(o.order, c.Name)
		}
		o.values[c.Name] = *c.Value
	}
	if len(null) > 0 {
		return o, reject(kerr.InvalidConfig, "Null value not supported for topic configs: %s",
			strings.Join(null, ","))
	}
	return o, d.checkTopicValues(o.order, nil, o.values)
}

// checkTopicValues validates all configs of a topic that had old. keys lists the newly set ones;
// the first unknown key is reported.
func (d *decider) checkTopicValues(keys []string, old, values map[string]string) error {
	for _, key := range keys {
		if _, ok := config.TopicDef(key); !ok {
			return reject(kerr.InvalidConfig, "Unknown topic config name: %s", key)
		}
	}
	if !EnablesTier(old) && !EnablesTier(values) {
		return invalidConfig(config.CheckTopicConfigs(values))
	}
	err := invalidConfig(d.broker().CheckTopicChange(old, values))
	if err == nil && EnablesTier(values) {
		_, err = d.requireBucketLevel() // the first catalog raises it
	}
	return err
}

func intValue(values map[string]string, key string, unset int64) (int64, bool) {
	v, ok := values[key]
	if !ok {
		return unset, true
	}
	n, err := strconv.ParseInt(strings.TrimSpace(v), 10, 64)
	return n, err == nil
}

func checkTopicConfigs(
	d *decider, name string, changed map[string]*string, merged map[string]string,
) error {
	if name == "" {
		return reject(kerr.InvalidRequest, "Default topic resources are not allowed.")
	}
	if err := CheckTopicName(name); err != nil {
		return err
	}
	old := d.im.Config(kmsg.ConfigResourceTypeTopic, name)
	if err := d.checkTopicValues(assignedKeys(changed), old, merged); err != nil {
		return err
	}
	if EnablesTier(merged) && IsInternal(name) {
		return reject(kerr.InvalidConfig, "An internal topic cannot have remote log storage.")
	}
	if d.im.Topic(name) == nil {
		return reject(kerr.UnknownTopicOrPartition, "The topic '%s' does not exist.", name)
	}
	return nil
}

// assignedKeys returns the sorted keys that are set rather than removed.
func assignedKeys(changed map[string]*string) []string {
	var keys []string
	for key, value := range changed {
		if value != nil {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// checkClientMetrics validates a subscription. Like Kafka, it returns INVALID_REQUEST for an
// unknown key or an interval out of range, and INVALID_CONFIG for other invalid values.
func checkClientMetrics(
	_ *decider, name string, changed map[string]*string, merged map[string]string,
) error {
	if name == "" {
		return reject(kerr.InvalidRequest, "Subscription name can't be empty")
	}
	for _, key := range assignedKeys(changed) {
		value := merged[key]
		err := config.CheckClientMetrics(key, value)
		_, isInt := intValue(merged, key, 0)
		switch known := key == "interval.ms" || key == "match" || key == "metrics"; {
		case err != nil && (!known || key == "interval.ms" && isInt):
			return reject(kerr.InvalidRequest, "%s", err.Error())
		case err != nil:
			return invalidConfig(err)
		}
	}
	return nil
}
