package mirror

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
)

// A broker describes a topic with its own defaults, and applies those to its own replicas. So where
// the source's brokers differ, a topic gets the default that keeps most.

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

const cleanerSetting = "log.cleaner.enable"

// defaultSettings are the settings of brokers from which defaultsOf derives its result.
var defaultSettings = []string{
	budgetSetting, cleanerSetting, "log.cleaner.delete.retention.ms",
	"log.cleaner.min.compaction.lag.ms", "log.cleanup.policy", "log.retention.bytes",
	"log.retention.hours", "log.retention.minutes", "log.retention.ms", "log.cleaner.threads",
}

// defaultsOf returns a broker's values of keepingDefaults, cleanerSetting and budgetSetting.
func defaultsOf(told map[string]string) map[string]string {
	values := map[string]string{
		budgetSetting:           told[budgetSetting],
		cleanerSetting:          told[cleanerSetting],
		"delete.retention.ms":   told["log.cleaner.delete.retention.ms"],
		"min.compaction.lag.ms": told["log.cleaner.min.compaction.lag.ms"],
		"retention.bytes":       told["log.retention.bytes"],
	}
	for _, unit := range []struct { // The finest unit has precedence.
		name   string
		millis int64
	}{{"hours", 3_600_000}, {"minutes", 60_000}, {"ms", 1}} {
		if n, err := strconv.ParseInt(told["log.retention."+unit.name], 10, 64); err == nil {
			values["retention.ms"] = fmt.Sprint(max(n*unit.millis, -1))
		}
	}
	if told["log.cleaner.threads"] == "0" {
		values[cleanerSetting] = "false"
	}
	maps.DeleteFunc(values, func(_, value string) bool { return value == "" })
	if policy, has := told["log.cleanup.policy"]; has { // An empty one keeps all records.
		values[policySetting] = policy
	}
	return values
}

// sourceDefaults has the result of defaultsOf for each broker that the source has ever had. A
// broker that is down may be the one that keeps most.
type sourceDefaults map[int32]map[string]string

// anyBroker has the defaults that the source has given its topics, if the login may not read the
// settings of brokers.
const anyBroker = -1

// with returns the defaults after some brokers have told their settings.
func (s sourceDefaults) with(brokers map[int32]map[string]string) sourceDefaults {
	next := sourceDefaults{}
	maps.Copy(next, s)
	for id, told := range brokers {
		next[id] = defaultsOf(told)
		delete(next, anyBroker)
	}
	return next
}

// inferDefaults adds the defaults of the brokers that have not told their settings, as far as the
// topics show them. A source that has only ever had one broker needs no more than anyBroker.
func (c *settingsCopy) inferDefaults(told map[int32]map[string]string) {
	if len(c.layout.brokers) == 1 && (len(c.defaults) == 0 || c.defaults[anyBroker] != nil) {
		return
	}
	for _, id := range slices.Sorted(maps.Keys(c.layout.brokers)) {
		if told[id] != nil {
			continue
		}
		if values := c.defaultsInTopics(c.layout.brokers[id]); len(values) > 0 {
			merged := maps.Collect(maps.All(c.defaults[id]))
			maps.Copy(merged, values)
			c.defaults[id] = merged
			delete(c.defaults, anyBroker)
		}
	}
}

// defaultsInTopics returns those of keepingDefaults with which a broker describes some topic.
func (c *settingsCopy) defaultsInTopics(address string) map[string]string {
	values := map[string]string{}
	for names := range slices.Chunk(slices.Sorted(maps.Keys(c.layout.topics)), maxDescribed) {
		req := new(kmsg.DescribeConfigsRequest)
		for _, name := range names {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name,
				ConfigNames: keepingDefaults,
			})
		}
		resp, err := ask[*kmsg.DescribeConfigsResponse](c.ctx, c.link.source, address, req)
		if err != nil {
			break // The broker keeps the defaults that it has last had.
		}
		for _, r := range resp.Resources {
			for _, e := range r.Configs {
				if e.Source != kmsg.ConfigSourceDynamicTopicConfig && e.Value != nil &&
					slices.Contains(keepingDefaults, e.Name) {
					values[e.Name] = *e.Value
				}
			}
		}
		if len(values) == len(keepingDefaults) {
			break
		}
	}
	return values
}

func (s sourceDefaults) has(name string) bool {
	for _, values := range s {
		if _, told := values[name]; told {
			return true
		}
	}
	return false
}

// keepingMost returns the value of a default that keeps most, and whether the brokers differ.
func (s sourceDefaults) keepingMost(name string) (most string, uneven bool) {
	var values []string
	for _, id := range slices.Sorted(maps.Keys(s)) {
		if value, told := s[id][name]; told {
			values = append(values, value)
		}
	}
	if len(values) == 0 {
		return "", false
	}
	most = values[0]
	for _, value := range values {
		most = keepingMore(name, most, value)
	}
	return most, len(slices.Compact(values)) > 1
}

// lowerDefaults names the defaults that keep less on a node of the mirror than on the source.
func (c *nodeStates) lowerDefaults(source sourceDefaults) (list notes) {
	lost := c.lostDefaults(source)
	for _, name := range slices.Sorted(maps.Keys(lost)) {
		theirs := lost[name]
		for _, id := range slices.Sorted(maps.Keys(c.nodes)) {
			if own, told := c.nodes[id].Defaults[name]; told && keepsLess(name, own, theirs) {
				list.add("", -1, fmt.Sprintf("the default %s=%s. It is %s here, so new topics "+
					"keep less. Set it on every node", name, theirs, own))
			}
		}
	}
	if enabled, _ := source.keepingMost(cleanerSetting); enabled == "false" {
		list.add("", -1, "the setting "+cleanerSetting+"=false, or log.cleaner.threads=0. "+
			"Unless every node has it, the mirror compacts records that the source keeps")
	}
	return list
}

// lostDefaults returns the source's values of the defaults that keep less on a node of the mirror.
func (c *nodeStates) lostDefaults(source sourceDefaults) map[string]string {
	lost := map[string]string{}
	for _, name := range keepingDefaults {
		theirs, _ := source.keepingMost(name)
		for _, a := range c.nodes {
			own, told := a.Defaults[name]
			if told && source.has(name) && keepsLess(name, own, theirs) {
				lost[name] = theirs
			}
		}
	}
	return lost
}

// pinDefaults makes those defaults settings of each topic. It does not need the source, because a
// node may restart without a setting after the source is gone.
func (d *director) pinDefaults(ctx context.Context, polled *nodeStates) error {
	im := d.link.node.Image()
	lost := polled.lostDefaults(d.link.memoryOf(im.Mirror()).Defaults)
	if len(lost) == 0 {
		return nil
	}
	change := cluster.MirrorChange{Next: im.Mirror()}
	for t := range im.Topics() {
		own := im.Config(kmsg.ConfigResourceTypeTopic, t.Name)
		pinned := effective(own, lost)
		if len(pinned) > len(own) && t.Name != cluster.MirrorSamples {
			change.Topics = append(change.Topics,
				cluster.MirroredTopic{Name: t.Name, ID: t.ID, Configs: pinned})
		}
	}
	if change.Topics == nil {
		return nil
	}
	_, err := d.link.change(ctx, change)
	return err
}

// unpinnedDefaults returns the source's defaults that keep more than this node's. They hold for the
// replicas at once, so that a change of the node's own removes nothing before pinDefaults has run.
func (l *link) unpinnedDefaults(im *cluster.Image) map[string]string {
	own := &nodeStates{nodes: map[int32]*answer{l.node.NodeID: {Defaults: l.ownDefaults()}}}
	return own.lostDefaults(l.memoryOf(im.Mirror()).Defaults)
}
