package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// Supported returns an *Error if the configuration needs a feature that is not implemented and is
// unsafe to ignore: plugins, tiered storage, a controller without a broker, or dynamic voters.
func (b *Broker) Supported() error { return withOrigin(b.checkSupported(), b.entries) }

func (b *Broker) checkSupported() error {
	const standard = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
	if s := b.String("authorizer.class.name"); s != "" && s != standard {
		return b.reject("authorizer.class.name", "Java classes cannot be loaded", standard)
	}
	if key := "remote.log.storage.system.enable"; b.Bool(key) {
		return b.reject(key, "tiered storage is not supported yet", "false")
	}
	if b.CheckCordons() != nil {
		return b.reject(cordonedLogDirs, "not a log directory", "*, or entries of log.dirs")
	}
	return cmp.Or(b.checkSecurity(), b.checkQuorum())
}

// checkQuorum rejects every layout but a single node and a cluster of static voters. A broker that
// is not one of several voters is rejected later, when it tries to join.
func (b *Broker) checkQuorum() error {
	const reason = "clusters need every node to be a broker and a static voter"
	isSelf := func(v Voter) bool { return v.ID == b.NodeID() }
	outsider := b.Clustered() && !slices.ContainsFunc(b.Voters(), isSelf)
	if roles := b.List("process.roles"); len(roles) == 1 && !(outsider && roles[0] == "broker") {
		return b.reject("process.roles", reason, "broker,controller")
	}
	if b.Clustered() {
		return b.checkVoters()
	}
	for _, voter := range b.List("controller.quorum.voters") {
		if id, _, _ := splitVoter(voter); id != b.NodeID() {
			return b.reject("controller.quorum.voters", reason,
				fmt.Sprintf("only this node, %d@host:port", b.NodeID()))
		}
	}
	if key := "controller.quorum.bootstrap.servers"; len(b.List(key)) > 1 {
		return b.reject(key, reason, "only this node, or controller.quorum.voters instead")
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
	if b.Clustered() {
		return b, nil
	}
	static, entries := maps.Clone(b.static), maps.Clone(b.entries)
	limit := func(key, value string) {
		capped = append(capped, key+"="+static[key])
		e := entries[key]
		e.origin += ", capped for a single node from " + static[key]
		static[key], entries[key] = value, e
	}
	for _, key := range replicaCounts {
		if b.IsSet(key) && b.Int(key) > 1 {
			limit(key, "1")
		}
	}
	if b.String("process.roles") == "broker" {
		limit("process.roles", "broker,controller")
	}
	if voters := b.Voters(); len(voters) == 1 && voters[0].ID != b.NodeID() {
		limit("controller.quorum.voters", "")
	}
	if len(b.List("controller.quorum.bootstrap.servers")) > 1 {
		limit("controller.quorum.bootstrap.servers", "")
	}
	single = newBroker(static, b.extra)
	single.listeners, single.entries, single.initialUsers = b.listeners, entries, b.initialUsers
	single.overridden = b.overridden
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
