package mirror

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/prose"
)

// changedTopics returns the topics that the mirror lacks or has with other settings.
func (c *settingsCopy) changedTopics() (changed []cluster.MirroredTopic, err error) {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(c.layout.topics)),
		func(name string) bool { return c.found.hidden[name] })
	im := c.link.node.Image()
	added := 0
	described := map[[16]byte]bool{}
	err = c.describeConfigs(kmsg.ConfigResourceTypeTopic, names,
		func(r *kmsg.DescribeConfigsResponseResource) {
			name := r.ResourceName
			from, listed := c.layout.topics[name]
			if r.ErrorCode == kerr.TopicAuthorizationFailed.Code {
				c.found.problems.add(name, -1, "the login lacks DESCRIBE_CONFIGS on it")
				c.found.unread[from.id.String()] = true
			}
			if !listed || r.ErrorCode != 0 || added >= maxChangePartitions {
				return
			}
			if local := im.TopicByID(from.id); local != nil && local.Name != name {
				return // The copy is renamed first.
			}
			described[from.id] = true
			t := cluster.MirroredTopic{
				Name: name, ID: from.id, Epochs: from.epochs, Replicas: -1,
				Configs: c.topicConfigs(r),
			}
			switch old := im.Topic(name); {
			case old == nil:
				added += len(from.epochs)
				c.link.placeInternal(&t)
				changed = append(changed, t)
			case old.ID == from.id:
				if next, differs := c.follow(old, t); differs {
					changed = append(changed, next)
				}
			}
		})
	if c.fragile > 0 {
		c.found.notCopied.add("", -1, fmt.Sprintf("the %s of %s. Fewer replicas acknowledge a "+
			"record here, so raise that setting, or add nodes", minISRSetting,
			prose.Count(c.fragile, "topic")))
	}
	return append(changed, c.freezeUndescribed(described)...), err
}

// follow returns what a copied topic becomes, given the source's topic.
func (c *settingsCopy) follow(
	old *cluster.Topic, source cluster.MirroredTopic,
) (next cluster.MirroredTopic, differs bool) {
	change := c.limitChangeOf(old)
	plan := change.follow(source.Configs)
	c.note(old, plan)
	if plan.waits {
		c.found.postponed[source.Name] = source.Configs
	}
	next = source
	next.Configs = plan.settings
	return next, len(old.Partitions) < len(next.Epochs) || old.NeedsHigherEpochs(next.Epochs) ||
		!maps.Equal(change.own, next.Configs)
}

// freezeUndescribed returns the changes of the topics that the source has not described.
func (c *settingsCopy) freezeUndescribed(
	described map[[16]byte]bool,
) (changes []cluster.MirroredTopic) {
	im := c.link.node.Image()
	defaults := effective(c.link.unpinnedDefaults(im), c.ownDefaults)
	for t := range im.Topics() {
		if described[t.ID] || t.Name == cluster.MirrorSamples {
			continue
		}
		change := c.limitChangeOf(t)
		change.defaults = defaults
		plan := change.freeze()
		// The source may undelete a topic with any settings, and a promotion may serve to undo that
		// deletion.
		id := keyOf(t.ID, 0).Topic
		if (c.found.unread[id] || c.link.memory().keeps(id)) && !t.Internal {
			plan = change.keepAll()
		}
		c.note(t, plan)
		if !maps.Equal(plan.settings, change.own) {
			changes = append(changes,
				cluster.MirroredTopic{Name: t.Name, ID: t.ID, Configs: plan.settings})
		}
	}
	return changes
}

func (c *settingsCopy) limitChangeOf(t *cluster.Topic) limitChange {
	own := maps.Clone(c.link.node.Image().Config(kmsg.ConfigResourceTypeTopic, t.Name))
	maps.DeleteFunc(own, func(name, _ string) bool { return cluster.IsLocalSetting(name) })
	return limitChange{
		own: own, defaults: c.ownDefaults, now: c.found.time.UTC(), expiry: c.expiry,
		postponed: c.link.memory().Postponed[keyOf(t.ID, 0).Topic],
		noGrace:   c.link.grace() == 0,
	}
}

// note keeps those parts of a plan that later steps of the pass need.
func (c *settingsCopy) note(t *cluster.Topic, plan limitPlan) {
	if plan.postponed != nil {
		c.postponed[keyOf(t.ID, 0).Topic] = plan.postponed
	}
	if plan.cautious != nil {
		c.cautious[t.Name] = plan.cautious
	}
	if plan.thins {
		c.thinning = append(c.thinning, t.Name)
	}
}

// topicConfigs returns the overrides that give a topic its settings on the source. A default that
// differs on any node becomes one too, unless it concerns only this cluster's disks and elections.
func (c *settingsCopy) topicConfigs(r *kmsg.DescribeConfigsResponseResource) map[string]string {
	values := map[string]string{}
	copied := c.link.node.Image().Config(kmsg.ConfigResourceTypeTopic, r.ResourceName)
	for _, e := range r.Configs {
		// The node whose default has made the override necessary may be down.
		_, wasCopied := copied[e.Name]
		pinned := c.uneven[e.Name] || wasCopied && slices.Contains(keepingDefaults, e.Name)
		own, known := c.link.node.Config().DescribeTopic(e.Name, nil)
		family, _, _ := strings.Cut(e.Name, ".")
		explicit := e.Source == kmsg.ConfigSourceDynamicTopicConfig
		if !explicit && e.Value != nil && slices.Contains(keepingDefaults, e.Name) {
			c.topicDefaults[e.Name] = *e.Value
		}
		if most, uneven := c.defaults.keepingMost(e.Name); uneven && !explicit {
			// What is remembered of the brokers may be outdated.
			e.Value = new(keepingMore(e.Name, most, *cmp.Or(e.Value, &most)))
		}
		switch {
		case e.Value == nil:
		case e.Name == minISRSetting:
			c.compareMinISR(r.ResourceName, *e.Value)
		case cluster.IsLocalSetting(e.Name):
		case e.Name == "remote.storage.enable" && *e.Value == "true":
			c.tiered[r.ResourceName] = true
			c.found.notCopied.add(r.ResourceName, -1, "its tiered storage, so all its records "+
				"need room on this cluster's disks. Turn that on after the promotion")
		case family == "remote", family == "local":
		case !explicit && (!known || own.Value == *e.Value && !pinned ||
			slices.Contains([]string{"flush", "file", "preallocate", "unclean"}, family)):
		case !known || config.CheckTopic(e.Name, *e.Value) != nil:
			c.found.notCopied.add(r.ResourceName, -1,
				fmt.Sprintf("the setting %.100s, which Oncelog does not support as it is", e.Name))
		default:
			values[e.Name] = *e.Value
		}
	}
	return values
}

const minISRSetting = "min.insync.replicas"

// compareMinISR notes a topic that acknowledges a record with fewer replicas than on the source.
func (c *settingsCopy) compareMinISR(topic, onSource string) {
	t := c.link.node.Image().Topic(topic)
	wanted, _ := strconv.Atoi(onSource) // Another text counts as 0.
	if t == nil || wanted <= 1 {
		return
	}
	own := int(c.link.node.TopicConfig(topic).MinInsyncReplicas)
	if min(own, len(t.Partitions[0].Replicas)) < wanted {
		c.fragile++
	}
}

// placeInternal gives an internal topic the replicas and the minimum of this cluster.
func (l *link) placeInternal(t *cluster.MirroredTopic) {
	if !cluster.IsInternal(t.Name) {
		return
	}
	own := l.node.InternalTopic(t.Name)
	for _, c := range own.Configs {
		if _, set := t.Configs[c.Name]; !set &&
			(cluster.IsLocalSetting(c.Name) || t.ID == [16]byte{}) {
			t.Configs[c.Name] = *c.Value
		}
	}
	t.Replicas = own.ReplicationFactor
}
