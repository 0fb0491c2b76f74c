package config

import (
	"cmp"
	"fmt"
	"maps"
)

// Supported returns an *Error if the configuration needs a feature that is not implemented and is
// unsafe to ignore, such as a plugin. It also checks the node's part in the quorum.
func (b *Broker) Supported() error { return withOrigin(b.checkSupported(), b.entries) }

func (b *Broker) checkSupported() error {
	const standard = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
	if s := b.String("authorizer.class.name"); s != "" && s != standard {
		return b.reject("authorizer.class.name", "Java classes cannot be loaded", standard)
	}
	if b.CheckCordons() != nil {
		return b.reject(cordonedLogDirs, "not a log directory", "*, or entries of log.dirs")
	}
	return cmp.Or(b.checkBucket(), b.checkSecurity(), b.checkQuorum())
}

// checkQuorum rejects a node that can neither be a member nor run alone.
func (b *Broker) checkQuorum() error {
	voters := b.Voters()
	switch {
	case b.uncapped == nil && b.SeeksCluster():
		return b.checkMember()
	case b.brokerOnly():
		return b.reject("process.roles", "clusters need a controller, and none is listed",
			"broker,controller")
	case len(voters) > 0 && voters[0].ID != b.NodeID():
		return b.reject("controller.quorum.voters", "this node runs alone",
			fmt.Sprintf("only this node, %d@host:port", b.NodeID()))
	}
	return nil
}

// replicaCounts are the keys whose value is a number of brokers.
var replicaCounts = []string{
	"default.replication.factor", "min.insync.replicas", "offsets.topic.replication.factor",
	"transaction.state.log.replication.factor", "transaction.state.log.min.isr",
	"share.coordinator.state.topic.replication.factor", "share.coordinator.state.topic.min.isr",
}

// Standalone returns b's static configuration adapted to a single node: every replica count is 1,
// and this node is the only controller. capped lists the changed settings as key=value, with their
// original values. A clustered configuration is returned unchanged.
func (b *Broker) Standalone() (single *Broker, capped []string) {
	if b.Clustered() || b.ControllerOnly() {
		return b, nil
	}
	static := maps.Clone(b.static)
	entries := maps.Clone(b.entries)
	limit := func(key, value string) {
		capped = append(capped, key+"="+static[key])
		e := entries[key]
		e.origin += ", capped for a single node from " + static[key]
		static[key] = value
		entries[key] = e
	}
	for _, key := range replicaCounts {
		if b.IsSet(key) && b.Int(key) > 1 {
			limit(key, "1")
		}
	}
	if b.brokerOnly() {
		limit("process.roles", "broker,controller")
	}
	if voters := b.Voters(); len(voters) == 1 && voters[0].ID != b.NodeID() {
		limit("controller.quorum.voters", "")
	}
	if len(b.List(bootstrapKey)) > 1 {
		limit(bootstrapKey, "")
	}
	single = newBroker(static, b.extra)
	single.listeners = b.listeners
	single.entries = entries
	single.initialUsers = b.initialUsers
	single.overridden = b.overridden
	single.uncapped = cmp.Or(b.uncapped, b)
	single.quorum = b.quorum
	for _, t := range b.initialTopics {
		if t.Replicas > 1 {
			capped = append(capped,
				fmt.Sprintf("create.topics=%s:%d:%d", t.Name, t.Partitions, t.Replicas))
			t.Replicas = 1
		}
		single.initialTopics = append(single.initialTopics, t)
	}
	return single, capped
}
