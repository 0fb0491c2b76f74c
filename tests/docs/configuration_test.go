package docs

import (
	"slices"
	"strings"
	"testing"

	"oncelog/config"
	"oncelog/internal/docstest"
)

// The broker keys from Kafka that docs/configuration.md shows.
const (
	commonKeys = `listeners advertised.listeners log.dirs node.id auto.create.topics.enable
		num.partitions log.retention.hours log.retention.bytes log.flush.interval.messages
		transaction.max.timeout.ms transaction.two.phase.commit.enable
		transactional.id.expiration.ms`
	clusterKeys = `controller.quorum.voters controller.listener.names inter.broker.listener.name
		default.replication.factor min.insync.replicas unclean.leader.election.enable
		replica.lag.time.max.ms replica.fetch.min.bytes replica.fetch.max.bytes
		replica.fetch.response.max.bytes replica.fetch.wait.max.ms replica.fetch.backoff.ms
		replica.socket.timeout.ms replica.selector.class broker.rack broker.heartbeat.interval.ms
		broker.session.timeout.ms controller.quorum.fetch.timeout.ms
		controller.quorum.election.timeout.ms controller.quorum.request.timeout.ms
		controlled.shutdown.enable auto.leader.rebalance.enable
		leader.imbalance.check.interval.seconds sasl.mechanism.controller.protocol
		sasl.mechanism.inter.broker.protocol cordoned.log.dirs`
)

func TestConfigurationPage(t *testing.T) {
	named := func(keys string) (defs []config.Def) {
		for key := range strings.FieldsSeq(keys) {
			d, ok := config.BrokerDef(key)
			if !ok || d.Use != config.Used {
				t.Errorf("%s has no effect", key)
			}
			defs = append(defs, d)
		}
		return defs
	}
	common := named(commonKeys)
	for i, d := range common {
		for line := range strings.FieldsSeq(config.OutOfTheBox) {
			if value, ok := strings.CutPrefix(line, d.Name+"="); ok {
				common[i].Default = value
			}
		}
	}
	const page = root + "/docs/configuration.md"
	docstest.Section(t, page, "common settings", brokerTable("Default without a file", common))
	docstest.Section(t, page, "own settings", brokerTable("Default", config.OwnDefs()))
	docstest.Section(t, page, "cluster settings", brokerTable("Default", named(clusterKeys)))

	table := docstest.Header("Key", "Default", "Broker key", "Meaning")
	unused := func(d config.Def) bool { return d.Use != config.Used }
	exempt, _ := config.TopicDef("disk.budget.exempt") // TopicDefs lists only Kafka's keys
	for _, d := range append(slices.DeleteFunc(config.TopicDefs(), unused), exempt) {
		table += docstest.Row(
			docstest.Code(d.Name), shownDefault(d), docstest.Code(d.Broker), d.Doc)
	}
	docstest.Section(t, page, "topic settings", table)
}

func brokerTable(defaults string, defs []config.Def) string {
	table := docstest.Header("Key", defaults, "Dynamic", "Meaning")
	scopes := map[config.Scope]string{config.PerBroker: "per node", config.ClusterWide: "yes"}
	for _, d := range defs {
		dynamic := scopes[d.Scope]
		switch { // the controller is stricter than the table for these
		case d.Name == "listeners":
			dynamic = ""
		case strings.HasPrefix(d.Name, "ssl.keystore."):
			dynamic = "per listener"
		}
		table += docstest.Row(docstest.Code(d.Name), shownDefault(d), dynamic, d.Doc)
	}
	return table
}

func shownDefault(d config.Def) string {
	if d.Default == "9223372036854775807" {
		return "no limit"
	}
	return docstest.Code(d.Default)
}
