package cluster

import (
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/config"
)

// groupRange names a group config and the broker settings that bound it. "" means no bound.
type groupRange struct{ key, low, high string }

var groupRanges = []groupRange{
	minMaxRange("consumer", "heartbeat.interval.ms"),
	minMaxRange("consumer", "session.timeout.ms"),
	minMaxRange("consumer", "assignment.interval.ms"),
	minMaxRange("share", "heartbeat.interval.ms"),
	minMaxRange("share", "session.timeout.ms"),
	minMaxRange("share", "assignment.interval.ms"),
	minMaxRange("share", "record.lock.duration.ms"),
	minMaxRange("share", "delivery.count.limit"),
	minMaxRange("share", "partition.max.record.locks"),
	minMaxRange("streams", "heartbeat.interval.ms"),
	minMaxRange("streams", "session.timeout.ms"),
	minMaxRange("streams", "assignment.interval.ms"),
	{"streams.num.standby.replicas", "", "group.streams.max.standby.replicas"},
	{"streams.task.offset.interval.ms", "group.streams.min.task.offset.interval.ms", ""},
}

// minMaxRange returns the range of a config that has both bounds, under their usual names.
func minMaxRange(groupType, name string) groupRange {
	prefix := "group." + groupType
	return groupRange{groupType + "." + name, prefix + ".min." + name, prefix + ".max." + name}
}

func (r groupRange) check(b *config.Broker, value int64) error {
	low := int64(math.MinInt64)
	high := int64(math.MaxInt64)
	if r.low != "" {
		low = b.Int(r.low)
	}
	if r.high != "" {
		high = b.Int(r.high)
	}
	switch {
	case value >= low && value <= high:
		return nil
	case r.low == "":
		return reject(kerr.InvalidConfig, "%s must be less than or equal to %d", r.key, high)
	case r.high == "":
		return reject(kerr.InvalidConfig, "%s must be greater than or equal to %d", r.key, low)
	}
	return reject(kerr.InvalidConfig, "%s must be in the range %d to %d inclusive.",
		r.key, low, high)
}

func checkGroupConfigs(
	d *decider, name string, changed map[string]*string, merged map[string]string,
) error {
	if name == "" {
		return reject(kerr.InvalidRequest, "Default group resources are not allowed.")
	}
	for _, key := range assignedKeys(changed) {
		if err := config.CheckGroup(key, merged[key]); err != nil {
			return invalidConfig(err)
		}
		if key == "errors.deadletterqueue.topic.name" &&
			strings.HasPrefix(strings.TrimSpace(merged[key]), "__") {
			return reject(kerr.InvalidConfig, "%s: DLQ topic name must not start with '__'", key)
		}
	}
	b := d.broker()
	for _, r := range groupRanges {
		value, ok := intValue(merged, r.key, 0)
		if _, set := merged[r.key]; !set || !ok {
			continue
		}
		if err := r.check(b, value); err != nil {
			return err
		}
	}
	assignor, ok := merged["streams.assignor.name"]
	if ok && !slices.Contains(b.List("group.streams.assignors"), assignor) {
		return reject(kerr.InvalidConfig, "streams.assignor.name '%s' is not a registered task "+
			"assignor. Registered assignors are: [%s].",
			assignor, strings.Join(b.List("group.streams.assignors"), ", "))
	}
	return nil
}
