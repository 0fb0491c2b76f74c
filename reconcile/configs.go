package reconcile

import (
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
)

// Reconfigure makes the reconciler ask Hooks.TopicConfig again for every topic.
func (r *Reconciler) Reconfigure() {
	select {
	case r.reconfigure <- struct{}{}:
	default:
	}
}

// allConfigs returns the resources to reapply when no delta is available.
func allConfigs(im *cluster.Image) []cluster.Resource {
	all := []cluster.Resource{{Kind: kmsg.ConfigResourceTypeBroker}}
	for t := range im.Topics() {
		all = append(all, cluster.Resource{Kind: kmsg.ConfigResourceTypeTopic, Name: t.Name})
	}
	return all
}

// applyConfigs applies the configs of resources that may have changed.
func (r *Reconciler) applyConfigs(old, im *cluster.Image, changed []cluster.Resource) {
	broker := false
	topics := []string(nil)
	for _, c := range changed {
		switch c.Kind {
		case kmsg.ConfigResourceTypeBroker:
			broker = true
		case kmsg.ConfigResourceTypeTopic:
			topics = append(topics, c.Name)
		}
	}
	if broker && r.brokerChanged(old, im) {
		cfg := r.hooks.SetConfig(im.Config(kmsg.ConfigResourceTypeBroker, ""),
			im.Config(kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(r.nodeID))))
		r.replicas.SetBrokerConfig(cfg)
		topics = topicNames(im) // topics inherit the broker's defaults
	}
	slices.Sort(topics)
	for _, name := range slices.Compact(topics) {
		if im.Topic(name) != nil {
			r.replicas.SetConfig(name, r.hooks.TopicConfig(name))
		}
	}
	if len(changed) > 0 {
		r.roles.reconfigure()
	}
}

// brokerChanged reports whether this node's dynamic configs differ between two images.
func (r *Reconciler) brokerChanged(old, im *cluster.Image) bool {
	for _, name := range []string{"", strconv.Itoa(int(r.nodeID))} {
		var before map[string]string
		if old != nil {
			before = old.Config(kmsg.ConfigResourceTypeBroker, name)
		}
		if !maps.Equal(before, im.Config(kmsg.ConfigResourceTypeBroker, name)) {
			return true
		}
	}
	return false
}
