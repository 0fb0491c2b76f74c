package mirror

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	offsetsRetention = "offsets.retention.minutes"
	twoPhaseSetting  = "transaction.two.phase.commit.enable"
)

// keepingSwitches has the value that counts as 1 for each boolean among keepingSettings.
var keepingSwitches = map[string]bool{
	twoPhaseSetting: true, "delete.topic.enable": false,
	"unclean.leader.election.enable": false,
}

// isFlush reports whether a setting keeps more with a lower value. The mirror then compares the
// negations, and no value counts as the highest.
func isFlush(name string) bool { return strings.HasPrefix(name, "log.flush.") }

func negatedFlush(text string) int64 {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return -math.MaxInt64
	}
	return -n
}

// keepingSettings are the settings of brokers for which a lower value than the source's would drop
// state or refuse a client. Each has what happens then.
var keepingSettings = map[string]string{
	offsetsRetention:                       "the offsets of idle groups expire sooner",
	"log.flush.interval.messages":          "a power failure may lose more acknowledged records",
	"log.flush.interval.ms":                "a power failure may lose more acknowledged records",
	"producer.id.expiration.ms":            "a late retry of a producer is written twice",
	"transactional.id.expiration.ms":       "idle transactional producers are forgotten sooner",
	"transaction.max.timeout.ms":           "producers with a longer timeout are refused",
	"offset.metadata.max.bytes":            "offsets with longer metadata are refused",
	"group.share.delivery.count.limit":     "share groups give up on a record sooner",
	"group.share.max.delivery.count.limit": "a share group's own higher limit does not count",
	"deleted.topic.retention.ms":           "deletions of topics are final sooner",
	"log.retention.check.interval.ms":      "expired records are deleted sooner",
	"log.initial.task.delay.ms":            "expired records are deleted sooner after a start",
	"log.disk.budget.min.age.ms":           "the disk budget deletes younger records",
	"log.cleaner.backoff.ms":               "logs are compacted sooner",
	"offsets.retention.check.interval.ms":  "expired offsets are deleted sooner",
	"unclean.leader.election.enable":       "an election may lose acknowledged records",
	"delete.topic.enable":                  "topics can be deleted",
	twoPhaseSetting:                        "producers of two-phase transactions are refused",
}

// ownSettings returns this node's values of keepingSettings.
func (l *link) ownSettings() map[string]int64 {
	values := map[string]int64{}
	for name := range keepingSettings {
		switch keeps, isSwitch := keepingSwitches[name]; {
		case isFlush(name):
			values[name] = negatedFlush(l.node.Config().String(name))
		case !isSwitch:
			values[name] = l.node.Limit(name)
		case l.node.Config().Bool(name) == keeps:
			values[name] = 1
		default:
			values[name] = 0
		}
	}
	return values
}

// describeBrokers returns those settings of the source's brokers that keep data, by broker.
// complete is false if a broker has not answered.
func (c *settingsCopy) describeBrokers() (told map[int32]map[string]string, complete bool) {
	ids := slices.Sorted(maps.Keys(c.layout.brokers))
	results := make([]kmsg.DescribeConfigsResponseResource, len(ids))
	err := each(ids, func(id int32) error {
		req := &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(id),
			ConfigNames: slices.Concat(slices.Sorted(maps.Keys(keepingSettings)), defaultSettings,
				namingSettings),
		}}}
		resp, err := ask[*kmsg.DescribeConfigsResponse](c.ctx, c.link.source, c.layout.brokers[id],
			req)
		if err == nil && len(resp.Resources) == 1 {
			results[slices.Index(ids, id)] = resp.Resources[0]
		}
		return err
	})
	told = map[int32]map[string]string{}
	for i, r := range results {
		if r.ErrorCode != 0 {
			c.lacksRight("the settings of brokers, such as "+offsetsRetention, r.ErrorCode,
				"DESCRIBE_CONFIGS on the cluster")
		}
		values := map[string]string{}
		for _, e := range r.Configs {
			if e.Value != nil {
				values[e.Name] = *e.Value
			}
		}
		if len(values) > 0 {
			told[ids[i]] = values
		}
	}
	return told, err == nil
}

// highestSettings returns the highest values of keepingSettings.
func highestSettings(brokers map[int32]map[string]string) map[string]int64 {
	values := map[string]int64{}
	for _, told := range brokers {
		for name, text := range told {
			if keepingSettings[name] != "" {
				n, _ := strconv.ParseInt(text, 10, 64) // Another text counts as 0.
				if keeps, isSwitch := keepingSwitches[name]; isSwitch && text == fmt.Sprint(keeps) {
					n = 1
				}
				if isFlush(name) {
					n = negatedFlush(text)
				}
				if highest, known := values[name]; !known || n > highest {
					values[name] = n
				}
			}
		}
	}
	return values
}

// lowestSetting returns the lowest value of a setting on the nodes that have told it.
func (c *nodeStates) lowestSetting(name string) (lowest int64, known bool) {
	for _, a := range c.nodes {
		if n, told := a.Settings[name]; told && (!known || n < lowest) {
			lowest = n
			known = true
		}
	}
	return lowest, known
}

// lowerSettings names the settings that keep less on a node of the mirror than on the source,
// and the rights that differ from the source's.
func (c *nodeStates) lowerSettings(m *memory) notes {
	list := slices.Concat(c.lowerDefaults(m.Defaults), c.ownBudgets(m.Defaults),
		c.openerSettings(m), c.uncompactedTopics(m), c.plainGaps(), ownRights(c.im),
		m.suspendedRights())
	var lower notes
	source := m.Settings
	for _, name := range slices.Sorted(maps.Keys(source)) {
		if own, known := c.lowestSetting(name); known && own < source[name] {
			values := fmt.Sprintf("%d. It is %d", source[name], own)
			if isFlush(name) {
				values = fmt.Sprintf("%d. It is %d", -source[name], -own)
			} else if keeps, isSwitch := keepingSwitches[name]; isSwitch {
				values = fmt.Sprintf("%t. It is %t", keeps, !keeps)
			}
			lower.add("", -1, fmt.Sprintf("the setting %s=%s here, so %s. Set it on every node",
				name, values, keepingSettings[name]))
		}
	}
	return append(list, lower...)
}
