package explain

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

const (
	classic  = survey.ClassicGroup
	modern   = survey.ConsumerGroup
	withACLs = "authorizer.class.name=" +
		"org.apache.kafka.metadata.authorizer.StandardAuthorizer"
	anonymous = "User:ANONYMOUS"
)

type scene struct {
	name, settings string
	body           func(s *scenario)
}

func perform(t *testing.T, scenes []scene) {
	for _, sc := range scenes {
		t.Run(sc.name, func(t *testing.T) { runScenario(t, strings.Fields(sc.settings), sc.body) })
	}
}

var groupTypes = []survey.GroupType{classic, modern, survey.ShareGroup, survey.StreamsGroup}

func TestHealthyGroupsAreCalledHealthy(t *testing.T) {
	for _, kind := range groupTypes {
		perform(t, []scene{{string(kind), "", func(s *scenario) {
			c := s.member(kind, "app")
			s.pass(3*time.Minute, c.poll)
			s.expect(Group, "g", Healthy, "nobody-produces", "orders has never had a record")
			for range 100 {
				s.write(1) // after a long silence, so the offset has not moved for long
			}
			s.healthy(Group, "g", "100 records behind")
			s.pass(3*time.Minute, c.work)
			s.healthy(Group, "g", "type "+string(kind)+", Stable, 1 member, 40 records behind")
			s.pass(2*time.Minute, c.work)
			s.pass(2*time.Minute, c.poll)
			s.healthy(Group, "g", "no lag")
			s.healthy(Topic, "orders", "1 partition")
		}}})
	}
	perform(t, []scene{{"after a marker", "", func(s *scenario) {
		c := s.member(classic, "app")
		w := surveytest.NewWriter(s, s.connect("shop"), "tx")
		w.Write(orders, 1)
		s.must(w.Commit())
		c.work()
		s.pass(3*time.Minute, c.poll)
		w.Write(orders, 1)
		s.healthy(Transaction, "tx", "Ongoing")
		s.must(w.Commit())
		s.healthy(Group, "g", "1 record behind")
	}}, {"one partition at a time", "", func(s *scenario) {
		s.addPartition()
		s.write(200)
		c := s.member(modern, "app")
		s.pass(2*time.Minute, c.work)
		s.healthy(Group, "g", "advancing")
		s.pass(4*time.Minute, c.work)
		s.expect(Group, "g", Warning, "not-fetching", "orders-1 has no committed offset")
	}}, {"without joining", "", func(s *scenario) {
		s.write(100)
		c := s.consumer(classic, "app")
		c.epoch = -1
		s.pass(2*time.Minute, func() {
			c.offset++
			c.fetch()
			c.commit()
		})
		s.healthy(Group, "g", "0 members, 60 records behind and advancing")
	}}})
}

func TestMembershipStalls(t *testing.T) { perform(t, membershipScenes) }

var membershipScenes = []scene{{"no member", "", func(s *scenario) {
	s.write(5)
	c := s.member(classic, "app")
	c.work()
	c.leave("closing")
	s.stalled("no-member", `"app" at 10.0.0.7 left: "closing"`, "4 records waiting")
	c.start()
	s.healthy(Group, "g", "1 member")
}}, {"only reset", "", func(s *scenario) {
	s.write(5)
	tool := s.consumer(classic, "tool")
	tool.epoch = -1
	tool.commit()
	s.stalled("no-member", "5 records waiting")
}}, {"not rejoined", "", func(s *scenario) {
	a := s.member(classic, "busy")
	b := s.consumer(classic, "new")
	joined := b.joinLater()
	s.pass(6*time.Second, a.beat)
	s.healthy(Group, "g", "PreparingRebalance")
	s.pass(34*time.Second, a.beat)
	s.stalled("not-rejoined", `client "busy"`, "held it up for 40 s", "another 4 min")
	a.leave("")
	joined()
	b.sync()
	s.healthy(Group, "g", "Stable")
}}, {"leader does not sync", "", func(s *scenario) {
	c := s.consumer(classic, "leader")
	c.join()
	s.pass(30*time.Second, c.beat)
	s.stalled("leader-not-synced", `client "leader"`, "for 30 s")
	c.sync()
	s.healthy(Group, "g", "Stable")
}}, {"does not revoke", "", func(s *scenario) {
	surveytest.NewTopics(s, s.admin, 2, "wide")
	a := s.consumer(modern, "greedy")
	b := s.consumer(modern, "new")
	a.topics = []string{"wide"}
	b.topics = []string{"wide"}
	a.start()
	a.clings = true
	b.start()
	s.pass(30*time.Second, a.beat, b.beat)
	s.stalled("not-revoked", `Member "greedy"`)
}}, {"static member is away", "", func(s *scenario) {
	c := s.consumer(modern, "app")
	c.instance = new("pod-1")
	c.start()
	c.epoch = -2
	c.beat()
	s.pass(20 * time.Second)
	s.stalled("static-member-away", "for 20 s")
}}, {"member has crashed", "", func(s *scenario) {
	s.member(survey.ShareGroup, "app").close()
	s.pass(30 * time.Second)
	s.stalled("silent-member", "last heard 30 s ago", "ends in 15 s")
}}, {"polls too late", "", func(s *scenario) {
	s.write(5)
	c := s.member(classic, "slow")
	for range 3 {
		s.pass(5*time.Minute, c.beat)
		c.leave("consumer poll timeout has expired.")
		c.start()
	}
	s.stalled("endless-rebalances", "did not poll in time", "max.poll.interval.ms")
}}, {"crashes again and again", "", func(s *scenario) {
	s.write(5)
	for range 3 {
		s.member(modern, "app").close()
		s.pass(time.Minute)
	}
	s.stalled("endless-rebalances", "its heartbeats stopped")
}}, {"no common assignor", "", func(s *scenario) {
	s.member(classic, "old")
	c := s.consumer(classic, "new")
	req := c.joinRequest()
	req.Protocols[0].Name = "sticky"
	c.send(req)
	s.expect(Group, "g", Warning, "join-refused", "INCONSISTENT_GROUP_PROTOCOL",
		"assignment.strategy")
}}, {"more members than partitions", "", func(s *scenario) {
	a := s.member(modern, "a")
	b := s.member(modern, "b")
	s.pass(30*time.Second, a.beat, b.beat)
	s.expect(Group, "g", Warning, "more-members-than-partitions", "2 members for 1 partition",
		`"b"`, "topic grow orders --partitions 2")
}}, {"partition without owner", "", func(s *scenario) {
	c := s.member(classic, "app")
	s.addPartition()
	s.pass(2*time.Minute, c.poll)
	s.stalled("unowned-partition", "orders-1 has no owner")
}}, {"streams group is not ready", "", func(s *scenario) {
	surveytest.NewTopics(s, s.admin, 2, "wide")
	c := s.consumer(survey.StreamsGroup, "app")
	c.topics = []string{"orders", "wide"}
	c.start()
	s.stalled("not-ready", "same number of partitions", "wide")
}}}

func TestMisspeltTopicIsSuggested(t *testing.T) {
	for _, kind := range groupTypes {
		perform(t, []scene{{string(kind), "", func(s *scenario) {
			c := s.consumer(kind, "app")
			c.topics = []string{"ordres"}
			c.start()
			s.stalled("missing-topic", `There is no topic "ordres". Did you mean "orders"?`)
			s.expect(Group, "G", Standstill, "unknown", `Did you mean "g"?`, "explain group g --")
		}}})
	}
}

func TestStuckMemberIsNamed(t *testing.T) {
	for _, kind := range groupTypes {
		perform(t, []scene{{string(kind), "", func(s *scenario) {
			c := s.member(kind, "app")
			c.poll()
			for range 50 {
				s.write(1)
			}
			c.work()
			s.pass(2*time.Minute, c.beat)
			s.stalled("not-fetching", "49 records waiting",
				`Client "app" at 10.0.0.7 last fetched it 2 min`,
				"groups move g --to 2 --topic orders --partition 0 --execute")
			c.work()
			s.healthy(Group, "g", "48 records behind")
		}}})
	}
}

func TestOffsetStalls(t *testing.T) { perform(t, offsetScenes) }

var offsetScenes = []scene{{"started at the end", "", func(s *scenario) {
	s.write(10)
	c := s.member(classic, "app")
	c.send(&kmsg.ListOffsetsRequest{Version: 1, ReplicaID: -1,
		Topics: []kmsg.ListOffsetsRequestTopic{{
			Topic: "orders", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: -1}},
		}}})
	c.offset = 10
	s.pass(10*time.Second, c.poll)
	s.stalled("started-at-end", "skipped the offsets 0 to 9", "auto.offset.reset=earliest")
	s.write(1)
	c.fetch()
	s.healthy(Group, "g", "1 member")
}}, {"one client id for two groups", "", func(s *scenario) {
	s.write(10)
	c := s.member(classic, "rdkafka")
	other := s.consumer(classic, "rdkafka")
	other.send(&kmsg.HeartbeatRequest{Group: "other"})
	other.fetch()
	c.offset = 10
	s.pass(2*time.Minute, c.beat, c.fetch)
	s.expect(Group, "g", Warning, "shared-client-id", "is used by 2 groups")
	c.commit()
	s.healthy(Group, "g", "1 member")
}}, {"waits for its topic", "", func(s *scenario) {
	c := s.connect("app")
	c.send(&kmsg.FindCoordinatorRequest{CoordinatorKey: "g"})
	c.send(&kmsg.MetadataRequest{
		Version: 4, Topics: []kmsg.MetadataRequestTopic{{Topic: new("odres")}},
	})
	s.stalled("missing-topic", `asked for the topic "odres"`, "oncelog topic create odres")
}}, {"no offset and no policy", "", func(s *scenario) {
	c := s.member(classic, "app")
	c.send(&kmsg.OffsetFetchRequest{Version: 7, Group: "g"})
	s.pass(20*time.Second, c.beat)
	s.stalled("no-offset", "auto.offset.reset=none", "--to earliest --topic orders")
}}, {"expired", "offsets.retention.minutes=60", func(s *scenario) {
	s.write(10)
	surveytest.Commit(s, s.admin, "g", orders, 7)
	s.pass(75 * time.Minute)
	s.stalled("offsets-expired", "Offset 7 of orders-0 expired",
		"--to 7 --topic orders --partition 0")
}}, {"below the start", "", func(s *scenario) {
	s.write(10)
	c := s.member(classic, "app")
	c.work()
	s.do(&kmsg.DeleteRecordsRequest{TimeoutMillis: 9000, Topics: []kmsg.DeleteRecordsRequestTopic{{
		Topic: "orders", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 6}},
	}}})
	c.fetch()
	s.stalled("offset-below-start", "is 1, but the log starts at 6")
	c.offset = 6
	c.work()
	s.healthy(Group, "g", "3 records behind")
}}, {"beyond the end", "", func(s *scenario) {
	surveytest.Commit(s, s.admin, "g", orders, 70)
	s.stalled("offset-beyond-end", "is 70, but the log ends at 0")
}}, {"never commits", "", func(s *scenario) {
	s.write(500)
	c := s.member(modern, "app")
	s.pass(6*time.Minute, func() {
		c.offset++
		c.beat()
		c.fetch()
	})
	s.stalled("not-committing", "no committed offset", "has read up to offset 120")
	c.commit()
	s.healthy(Group, "g", "advancing")
}}, {"fails on one record", "", func(s *scenario) {
	s.write(5)
	c := s.member(classic, "app")
	c.offset = 3
	s.pass(2*time.Minute, c.poll)
	s.stalled("same-record", "fetched offset 3 40 times in a row", "--to 4")
}}, {"too large for the consumer", "", func(s *scenario) {
	s.connect("shop").produce(5000)
	c := s.member(classic, "app")
	c.maxBytes = 1024
	s.pass(30*time.Second, c.poll)
	s.stalled("too-large-to-read", "asks for 1024", "max.partition.fetch.bytes")
	c.work()
	s.healthy(Group, "g", "no lag")
}}, {"share locks", "group.share.partition.max.record.locks=100", func(s *scenario) {
	c := s.member(survey.ShareGroup, "hoarder")
	c.poll()
	s.write(100)
	s.write(100)
	locked := c.acquire(100)
	s.pass(20*time.Second, c.beat)
	s.stalled("locks-exhausted", "100 records locked from offset 0 on, and 100 waiting",
		`"hoarder"`)
	c.accept(locked)
	s.healthy(Group, "g", "100 records behind")
}}}

func TestClientStalls(t *testing.T) { perform(t, clientScenes) }

var clientScenes = []scene{{"ACLs of a consumer", withACLs, func(s *scenario) {
	c := s.consumer(classic, "app")
	c.join()
	s.stalled("denied", `User:ANONYMOUS may not read the group "g"`,
		"oncelog allow ANONYMOUS read group:g --")
	s.allow(anonymous, kmsg.ACLOperationRead, kmsg.ACLResourceTypeGroup, "g")
	s.pass(time.Second)
	c.start()
	c.fetch()
	s.stalled("denied", `may not read the topic "orders"`, "TOPIC_AUTHORIZATION_FAILED")
	s.allow(anonymous, kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic, "orders")
	s.pass(time.Second, c.poll)
	s.healthy(Group, "g", "1 member")
}}, {"ACLs of a producer", withACLs, func(s *scenario) {
	c := s.connect("shop")
	c.produce(1)
	s.expect(Topic, "orders", Standstill, "denied", "oncelog allow ANONYMOUS write orders --")
	c.send(&kmsg.InitProducerIDRequest{TransactionalID: new("tx"), TransactionTimeoutMillis: 9000})
	s.expect(Transaction, "tx", Standstill, "denied", "allow ANONYMOUS write transactional-id:tx")
	s.allow(anonymous, kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic, "orders")
	s.pass(time.Second, func() { c.produce(1) })
	s.healthy(Topic, "orders", "")
}}, {"no right to two-phase commits", withACLs + " transaction.two.phase.commit.enable=true",
	func(s *scenario) {
		s.allow(anonymous, kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTransactionalId, "tx")
		s.connect("shop").send(&kmsg.InitProducerIDRequest{
			TransactionalID: new("tx"), TransactionTimeoutMillis: protocol.NoTransactionTimeout,
		})
		s.expect(Transaction, "tx", Standstill, "denied",
			"allow ANONYMOUS two-phase-commit transactional-id:tx")
	}}, {"one client lacks a right", withACLs, func(s *scenario) {
	s.write(1)
	stranger := s.consumer(classic, "stranger")
	stranger.fetch()
	s.expect(Topic, "orders", Warning, "denied", "allow ANONYMOUS read orders")
	stranger.produce(1)
	s.expect(Topic, "orders", Warning, "denied")
	surveytest.Commit(s, s.admin, "g", orders, 1)
	s.allow(anonymous, kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic, "orders")
	s.allow(anonymous, kmsg.ACLOperationRead, kmsg.ACLResourceTypeGroup, "g")
	s.pass(time.Second, stranger.fetch)
	s.member(classic, "app").poll()
	s.pass(time.Second, func() { stranger.produce(1) })
	s.expect(Group, "g", Warning, "denied", "may not write")
}}, {"the only producer loses its right", withACLs, func(s *scenario) {
	s.allow(anonymous, kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic, "orders")
	c := s.connect("shop")
	c.produce(1)
	s.do(&kmsg.DeleteACLsRequest{Version: 1, Filters: []kmsg.DeleteACLsRequestFilter{
		{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1}, // any
	}})
	s.pass(time.Second, func() { c.produce(1) })
	s.expect(Topic, "orders", Standstill, "denied")
}}, {"one producer of two fails", "", func(s *scenario) {
	s.set(kmsg.ConfigResourceTypeTopic, "orders", "max.message.bytes", "1000")
	good := s.connect("good")
	bad := s.connect("bad")
	good.produce(1)
	s.pass(time.Second, func() { bad.produce(2000) })
	s.expect(Topic, "orders", Warning, "too-large-to-write", `Client "bad"`)
	s.pass(time.Second, func() { good.produce(2000) })
	s.expect(Topic, "orders", Standstill, "too-large-to-write", `Client "good"`)
}}, {"login", "listeners=SASL_PLAINTEXT://10.0.0.1:9092 sasl.enabled.mechanisms=SCRAM-SHA-256 " +
	"inter.broker.listener.name=SASL_PLAINTEXT sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256",
	func(s *scenario) {
		s.connect("app").send(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
		s.pass(time.Second)
		s.stalled("login", "at 10.0.0.7", "PLAIN")
	},
}, {"advertised address", "advertised.listeners=PLAINTEXT://localhost:9092", func(s *scenario) {
	c := s.connect("app")
	s.pass(20*time.Second, func() { c.send(&kmsg.MetadataRequest{Version: 9}) })
	s.stalled("advertised-address", "connected to 10.0.0.1:9092 and was told to use localhost:9092")
}}, {"quota", "", func(s *scenario) {
	s.connect("shop").produce(500_000)
	op := kmsg.AlterClientQuotasRequestEntryOp{Key: "consumer_byte_rate", Value: 1000}
	req := &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id", Name: new("app")}},
		Ops:    []kmsg.AlterClientQuotasRequestEntryOp{op},
	}}}
	s.do(req)
	s.member(classic, "app").fetch()
	s.stalled("quota", "consumer_byte_rate is 1000",
		"--delete-config consumer_byte_rate --entity-type clients --entity-name app")
	req.Entries[0].Ops[0].Remove = true
	s.do(req)
	s.healthy(Group, "g", "1 member")
}}, {"too large for the topic", "", func(s *scenario) {
	c := s.member(classic, "app")
	s.set(kmsg.ConfigResourceTypeTopic, "orders", "max.message.bytes", "1000")
	s.connect("shop").produce(2000)
	s.expect(Topic, "orders", Standstill, "too-large-to-write", "is 1000",
		"max.message.bytes=1048576")
	s.pass(3*time.Second, c.beat)
	s.stalled("too-large-to-write", `Client "shop"`)
}}, {"disk budget", "", func(s *scenario) {
	c := s.connect("shop")
	s.set(kmsg.ConfigResourceTypeTopic, "orders", "retention.ms", "-1")
	for range 20 {
		c.produce(1_000_000)
	}
	s.set(kmsg.ConfigResourceTypeBroker, "", "log.disk.budget", "16777216")
	s.pass(10*time.Second, func() { c.produce(1000) })
	s.expect(Topic, "orders", Standstill, "disk-budget", "Node 1 is refusing writes",
		"oncelog disk")
	s.set(kmsg.ConfigResourceTypeBroker, "", "log.disk.budget", "1GB")
	s.pass(10*time.Second, func() { c.produce(1000) })
	s.healthy(Topic, "orders", "")
}}, {"invalid records", "", func(s *scenario) {
	s.set(kmsg.ConfigResourceTypeTopic, "orders", "cleanup.policy", "compact")
	s.connect("shop").produce(1)
	s.expect(Topic, "orders", Standstill, "errors", "INVALID_RECORD")
}}}

func TestMissingRightsAreNamed(t *testing.T) {
	runScenario(t, []string{withACLs}, func(s *scenario) {
		s.write(3)
		surveytest.Commit(s, s.admin, "g", orders, 1)
		ops := s.admin.Servers[0].As("User:ops", netip.MustParseAddr("10.0.0.8"))
		_, err := Explain(s.Context(), ops, Group, "g", Options{})
		if err == nil || !strings.Contains(err.Error(), `may not describe the group "g"`) {
			s.Error(err)
		}
		s.allow("User:ops", kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup, "g")
		s.allow("User:ops", kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic, "orders")
		e, _ := s.explain(ops, Group, "g")
		if e.Findings[0].Code != "no-member" ||
			strings.Contains(strings.Join(e.InOrder, ""), "ACLs") ||
			!strings.Contains(text("%v", e.NotChecked), "this user lacks DESCRIBE on the cluster") {
			s.Error("want the cause, and ACLs among what is not checked")
		}
	})
}
