package mirror

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const offsetsRetention = "offsets.retention.minutes"

// keepingSettings are the settings of brokers for which a lower value than the source's would drop
// state or refuse a client. Each has what happens then.
var keepingSettings = map[string]string{
	offsetsRetention:                 "the offsets of idle groups expire sooner",
	"producer.id.expiration.ms":      "a late retry of a producer is written twice",
	"transactional.id.expiration.ms": "idle transactional producers are forgotten sooner",
	"transaction.max.timeout.ms":     "producers with a longer timeout are refused",
	"offset.metadata.max.bytes":      "offsets with longer metadata are refused",
}

// ownSettings returns this node's values of keepingSettings.
func (l *link) ownSettings() map[string]int64 {
	values := map[string]int64{}
	for name := range keepingSettings {
		values[name] = l.node.Limit(name)
	}
	return values
}

// brokerSettings returns the source's highest values of keepingSettings. If no broker tells them,
// it returns the known ones.
func (c *settingsCopy) brokerSettings(known map[string]int64) map[string]int64 {
	ids := slices.Sorted(maps.Keys(c.layout.brokers))
	results := make([]kmsg.DescribeConfigsResponseResource, len(ids))
	err := each(ids, func(id int32) error {
		req := &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(id),
			ConfigNames: slices.Sorted(maps.Keys(keepingSettings)),
		}}}
		resp, err := ask[*kmsg.DescribeConfigsResponse](c.ctx, c.link.source, c.layout.brokers[id],
			req)
		if err == nil && len(resp.Resources) == 1 {
			results[slices.Index(ids, id)] = resp.Resources[0]
		}
		return err
	})
	values := map[string]int64{}
	for _, r := range results {
		if r.ErrorCode != 0 {
			c.lacksRight("the settings of brokers, such as "+offsetsRetention, r.ErrorCode,
				"DESCRIBE_CONFIGS on the cluster")
		}
		for _, e := range r.Configs {
			if keepingSettings[e.Name] != "" && e.Value != nil {
				n, _ := strconv.ParseInt(*e.Value, 10, 64) // Another text counts as 0.
				values[e.Name] = max(values[e.Name], n)
			}
		}
	}
	if len(values) == 0 || err != nil && known != nil {
		return known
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

// lowerSettings names the settings that keep less on a node of the mirror than on the source.
func (c *nodeStates) lowerSettings(source map[string]int64) (list notes) {
	for _, name := range slices.Sorted(maps.Keys(source)) {
		if own, known := c.lowestSetting(name); known && own < source[name] {
			list.add("", -1, fmt.Sprintf("the setting %s=%d. It is %d here, so %s. Set it on "+
				"every node", name, source[name], own, keepingSettings[name]))
		}
	}
	return list
}

// keepingDefaults are the settings of topics by which a node's default can delete records.
var keepingDefaults = []string{
	"cleanup.policy", "delete.retention.ms", "min.compaction.lag.ms", "retention.bytes",
	"retention.ms",
}

// ownDefaults returns this node's values of keepingDefaults.
func (l *link) ownDefaults() map[string]string {
	values := map[string]string{}
	for _, name := range keepingDefaults {
		own, _ := l.node.Config().DescribeTopic(name, nil)
		values[name] = own.Value
	}
	return values
}

// unevenDefaults returns those of keepingDefaults that differ between the nodes.
func (c *nodeStates) unevenDefaults() map[string]bool {
	seen := map[string]string{}
	uneven := map[string]bool{}
	for _, a := range c.nodes {
		for name, value := range a.Defaults {
			if other, has := seen[name]; has && other != value {
				uneven[name] = true
			}
			seen[name] = value
		}
	}
	return uneven
}
