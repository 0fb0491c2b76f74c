package cluster

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
)

// A managed cluster turns a min.insync.replicas of 1 into 2 once it has three replicas. It does so
// once for the cluster-wide value. An internal topic has its own value and may be created later, so
// it is raised whenever it is found at 1. The exception is a topic with its own minimum replication
// factor, whose redundancy an operator has chosen.

// raisesMinimum reports whether raiseMinimum has anything to do. factor is the cluster's minimum
// replication factor.
func (im *Image) raisesMinimum(factor int64) bool {
	if factor < safeFactor {
		return false
	}
	if im.intentions.Raised {
		return len(im.topicsToRaise()) > 0
	}
	for t := range im.Topics() {
		least := min(im.minFactor(t.Name, factor), safeFactor)
		if !t.takesHigherMinimum(least) {
			return false
		}
	}
	return len(im.brokers) >= safeFactor
}

// takesHigherMinimum reports whether each partition has settled on at least factor replicas, and
// would go on taking writes with a minimum of 2.
func (t *Topic) takesHigherMinimum(factor int) bool {
	return !t.any(func(p *Partition) bool {
		return p.Moving() || len(p.Replicas) < factor || len(p.ISR) < min(len(p.Replicas), 2)
	})
}

// internalTopics returns those that exist.
func (im *Image) internalTopics() (topics []*Topic) {
	for _, name := range []string{ConsumerOffsets, TransactionState, ShareGroupState} {
		if t := im.Topic(name); t != nil {
			topics = append(topics, t)
		}
	}
	return topics
}

// topicsToRaise returns the internal topics whose own minimum becomes 2 now.
func (im *Image) topicsToRaise() []*Topic {
	return slices.DeleteFunc(im.internalTopics(), func(t *Topic) bool {
		own := im.Config(kmsg.ConfigResourceTypeTopic, t.Name)
		chosen := im.intentions.Raised && own[balancerFactor] != ""
		return own[minInsyncReplicas] != "1" || chosen || !t.takesHigherMinimum(safeFactor)
	})
}

func (d *decider) raiseMinimum() (records []record) {
	if !d.managed() || !d.im.raisesMinimum(d.broker().Int(balancerFactor)) {
		return nil
	}
	in := d.im.intentions
	if !in.Raised && d.im.Config(kmsg.ConfigResourceTypeBroker, "")[minInsyncReplicas] == "1" {
		records = append(records, clusterSetting(minInsyncReplicas, "2"))
	}
	for _, t := range d.im.topicsToRaise() {
		records = append(records,
			configRecord{kmsg.ConfigResourceTypeTopic, t.Name, minInsyncReplicas, new("2")})
	}
	in.Raised = true
	return append(d.withElections(records), in)
}

// holdLoweredMinimum keeps the balancer from undoing an operator's minimum of 1 for an internal
// topic. It adds the topic's own minimum replication factor to the changed settings.
func (d *decider) holdLoweredMinimum(a *alteration, changed map[string]*string) {
	value := changed[minInsyncReplicas]
	if a.kind != kmsg.ConfigResourceTypeTopic || !IsInternal(a.name) || value == nil ||
		*value != "1" || !d.managed() || !d.im.intentions.Raised {
		return
	}
	if changed[balancerFactor] == nil {
		factor := d.im.minFactor(a.name, d.broker().Int(balancerFactor))
		changed[balancerFactor] = new(strconv.Itoa(factor))
	}
}

// fragileInternalTopics counts the internal topics that would not survive the loss of a broker.
// Package health has the same rules.
func (im *Image) fragileInternalTopics(cfg *config.Broker) (n int) {
	if len(im.brokers) < 2 {
		return 0
	}
	for _, t := range im.internalTopics() {
		minimum := int(cfg.Topic(im.Config(kmsg.ConfigResourceTypeTopic, t.Name)).MinInsyncReplicas)
		if t.any(func(p *Partition) bool {
			factor := len(p.Replicas) - len(p.Adding)
			return minimum >= factor || minimum == 1 && factor >= safeFactor
		}) {
			n++
		}
	}
	return n
}
