//lint:file-ignore ST1005 Clients see these messages, which match Kafka's.

package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// CheckBroker validates a broker setting, with Kafka's error messages. An unknown key accepts any
// value.
func CheckBroker(name, value string) error {
	d := brokerKeys().find(baseKey(name))
	if d == nil {
		return nil
	}
	_, err := d.parse(value)
	return err
}

// CheckTopic validates a topic setting, with Kafka's error messages.
func CheckTopic(name, value string) error {
	if err := topicKeys().check(name, value, "Unknown topic config name"); err != nil {
		return err
	}
	if name == "remote.storage.enable" && strings.EqualFold(strings.TrimSpace(value), "true") {
		return errors.New("Tiered Storage functionality is disabled in the broker. Topic cannot " +
			"be configured with remote log storage.")
	}
	return nil
}

// CheckTopicConfigs validates all settings of a topic in Kafka's order: the names, each value, and
// then conflicts between values. Like CheckTopic, it rejects tiered storage.
func CheckTopicConfigs(overrides map[string]string) error {
	err := checkTopicValues(overrides)
	if s, ok := overrides["remote.storage.enable"]; ok && err == nil {
		return CheckTopic("remote.storage.enable", s)
	}
	return err
}

func checkTopicValues(overrides map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(overrides)) {
		if topicKeys().find(name) == nil {
			return fmt.Errorf("Unknown topic config name: %s", name)
		}
	}
	numbers := map[string]int64{}
	for i := range topicKeys().defs {
		d := &topicKeys().defs[i]
		s, ok := overrides[d.Name]
		if !ok {
			s = d.Default
		}
		if ok || d.Default != "" {
			v, err := d.parse(s)
			if err != nil {
				return err
			}
			numbers[d.Name] = v.i
		}
	}
	if low, high := numbers["min.compaction.lag.ms"], numbers["max.compaction.lag.ms"]; low > high {
		return fmt.Errorf("conflict topic config setting min.compaction.lag.ms (%d) > "+
			"max.compaction.lag.ms (%d)", low, high)
	}
	return nil
}

// CheckGroup validates a group setting, with Kafka's error messages.
func CheckGroup(name, value string) error {
	return groupKeys().check(name, value, "Unknown group config name")
}

// CheckClientMetrics validates a setting of a client metrics subscription, with Kafka's error
// messages.
func CheckClientMetrics(name, value string) error {
	return metricsKeys().check(name, value, "Unknown client metrics configuration")
}

// check validates a setting. unknown is the message for a key that t lacks.
func (t *table) check(name, value, unknown string) error {
	d := t.find(name)
	if d == nil {
		return fmt.Errorf("%s: %s", unknown, name)
	}
	_, err := d.parse(value)
	return err
}
