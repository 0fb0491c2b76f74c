package sim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"oncelog/tests/workload"
)

const (
	keyedTopic   = "keyed"   // is compacted
	trimmedTopic = "trimmed" // loses its oldest records
	cycledTopic  = "cycled"  // is deleted and created again
	rolledTopic  = "rolled"  // is compacted, and has a segment for each batch
	expiredTopic = "expired" // loses all records after a second
	doomedTopic  = "doomed"  // needs only one replica in sync, and has an unclean election
	fillerKey    = "filler"  // of the records that are not in the history

	coordinators = 2        // the partitions of each internal topic
	budget       = 16 << 20 // bytes; the least that is allowed
)

// configure chooses the cluster. Timeouts are short, so that a run has many failovers.
func (s *sim) configure(rng *rand.Rand) {
	s.size = cmp.Or(*nodesFlag, pick(rng, 3, 3, 3, 3, 3, 3, 3, 3, 4, 4, 5, 5, 1))
	s.chooseOptions()
	set := func(key string, value any) {
		s.settings = append(s.settings, fmt.Sprintf("%s=%v", key, value))
	}
	for _, prefix := range []string{
		"offsets.topic", "transaction.state.log", "share.coordinator.state.topic",
	} {
		set(prefix+".num.partitions", coordinators)
		set(prefix+".replication.factor", s.replicas())
	}
	set("min.insync.replicas", min(2, s.size))
	set("transaction.state.log.min.isr", min(2, s.size))
	set("share.coordinator.state.topic.min.isr", min(2, s.size))
	set("share.coordinator.snapshot.update.records.per.snapshot", pick(rng, 3, 500))
	s.settings = append(s.settings, workload.GroupSettings()...)
	set("auto.create.topics.enable", false)
	set("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector")
	set("queued.max.request.bytes", 1<<28)
	set("broker.heartbeat.interval.ms", 500)
	session := 2000
	lag := pick(rng, 1500, 4000)
	if s.on["lasting"] { // the goals must be met before these expire
		session = 9000
		lag = 10000
	}
	set("broker.session.timeout.ms", session)
	set("replica.lag.time.max.ms", lag)
	s.maxLag = time.Duration(lag) * time.Millisecond
	set("replica.fetch.backoff.ms", pick(rng, 100, 1000))
	// The balancer may copy a log several times in a row. At one batch for each slow round trip,
	// that alone would take maxWait.
	batches := 1
	if s.on["balancer"] && s.net.latency > time.Millisecond {
		batches = 4
	}
	set("replica.fetch.max.bytes", pick(rng, 200*batches, 1<<20, 1<<20))
	set("replica.fetch.response.max.bytes", pick(rng, 300*batches, 10<<20, 10<<20))
	if s.on["long-polls"] {
		set("replica.fetch.min.bytes", 2)
	}
	set("replica.socket.timeout.ms", 3000)
	set("replica.high.watermark.checkpoint.interval.ms", pick(rng, 1000, 5000))
	set("log.flush.offset.checkpoint.interval.ms", pick(rng, 3000, 60000))
	set("request.timeout.ms", 3000)
	set("offsets.commit.timeout.ms", 2000)
	set("leader.imbalance.check.interval.seconds", pick(rng, 3, 300))
	set("transaction.abort.timed.out.transaction.cleanup.interval.ms", 1000)
	s.configureCleanup(set)
	if s.on["balancer"] {
		rng := s.namedStream("balancer settings")
		s.history.balanced = true
		set("balancer.enable", true)
		set("balancer.min.replication.factor", pick(rng, 1, 3, 3))
		set("balancer.rebuild.after.ms", pick(rng, 1000, 4000))
		set("balancer.hold.ms", pick(rng, 0, 2000))
	}
	if s.on["database"] {
		set("transaction.two.phase.commit.enable", true)
	}
	if s.on["bucket"] {
		s.configureBucket(set)
	}
	if s.on["undelete"] {
		set("deleted.topic.retention.ms", time.Hour.Milliseconds())
	}
	if s.on["flush"] {
		set("log.flush.interval.messages", 1)
	}
	s.trace.notef("%d nodes, latency %v, %v, %v", s.size, s.net.latency, s.enabled(), s.settings)
}

func (s *sim) configureCleanup(set func(string, any)) {
	set("log.retention.ms", -1)
	set("log.initial.task.delay.ms", 500)
	set("log.retention.check.interval.ms", 1000)
	set("log.segment.delete.delay.ms", 1000)
	set("producer.id.expiration.ms", expiry.Milliseconds())
	if s.on["compaction"] {
		set("log.roll.ms", 1000)
		set("log.cleaner.backoff.ms", 500)
		set("log.cleaner.min.cleanable.ratio", 0.01)
		set("log.cleaner.dedupe.buffer.size", 1<<21)
		if s.on["tombstones"] {
			set("log.cleaner.delete.retention.ms", 1000)
		}
	}
	if s.on["budget"] {
		set("log.disk.budget", budget)
		set("log.disk.budget.min.age.ms", 500)
	}
	if s.on["days"] {
		set("transactional.id.expiration.ms", expiry.Milliseconds())
		set("offsets.retention.minutes", int(expiry.Minutes()))
		set("producer.id.expiration.check.interval.ms", 1000)
		set("transaction.remove.expired.transaction.cleanup.interval.ms", 1000)
		set("offsets.retention.check.interval.ms", 1000)
	}
}

// topicConfigs returns the configs with which a topic of the workloads is created.
func (s *sim) topicConfigs(topic string) []string {
	if s.tiered(topic) {
		return append(s.retentionConfigs(topic), s.tierConfigs()...)
	}
	return s.retentionConfigs(topic)
}

func (s *sim) retentionConfigs(topic string) []string {
	switch {
	case topic == keyedTopic, topic == receiptsTopic:
		return []string{"cleanup.policy=compact"}
	case topic == rolledTopic:
		return []string{"cleanup.policy=compact", "segment.ms=1", "delete.retention.ms=0"}
	case topic == doomedTopic:
		return []string{"min.insync.replicas=1", "disk.budget.exempt=true"}
	case topic == expiredTopic:
		return []string{"retention.ms=1000"}
	case topic != trimmedTopic:
		return []string{"disk.budget.exempt=true"}
	case s.on["retention"]:
		return []string{"segment.ms=1000", "retention.ms=3000"}
	}
	// The budget does not delete from a topic with retention.ms=-1.
	return []string{"segment.ms=2000", "retention.ms=1000000000000"}
}

func internal(tp topicPartition) bool { return strings.HasPrefix(tp.topic, "__") }

// compacted reports whether compaction may have removed records.
func (s *sim) compacted(tp topicPartition) bool {
	return tp.topic == keyedTopic || tp.topic == rolledTopic || tp.topic == receiptsTopic ||
		tp.topic == limitedTopic ||
		internal(tp) && (s.on["compaction"] || s.on["days"] || s.on["budget"])
}

// lossy reports whether records may have been removed in any way.
func (s *sim) lossy(tp topicPartition) bool { return s.compacted(tp) || tp.trimmed() }

// trims reports whether an option keeps removing records from trimmedTopic.
func (s *sim) trims() bool { return s.on["retention"] || s.on["delete-records"] || s.on["budget"] }

func (tp topicPartition) trimmed() bool {
	return tp.topic == trimmedTopic || tp.topic == expiredTopic
}

const secondDir = "/second"

func (s *sim) logDirs() []string {
	if s.on["moves"] || s.on["lost-dir"] {
		return []string{dataDir, secondDir}
	}
	return []string{dataDir}
}

func (s *sim) replicas() int { return min(3, s.size) }
