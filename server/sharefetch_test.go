package server

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
	"oncelog/security"
)

func TestShareSessionEpochs(t *testing.T) {
	queueTest(t, nil, func(q *queue) {
		q.fill(4)
		m := q.member("m")
		q.is(m.ack(""), "error INVALID_SHARE_SESSION_EPOCH")
		q.is(m.ack(""), "error SHARE_SESSION_NOT_FOUND")
		q.is(m.at(0).fetch(), "p0 0-3x1 [0-3]")
		q.is(m.ack(""), "0")
		q.is(m.at(1).ack(""), "error INVALID_SHARE_SESSION_EPOCH")
		q.is(m.at(5).fetch(), "error INVALID_SHARE_SESSION_EPOCH")
		q.is(m.at(0).fetch(withAcks("0-0:1")), "error INVALID_REQUEST")
		q.is(m.at(2).ack("0-0:1"), "0")
		// A session that is opened again keeps its locks.
		q.is(m.at(0).fetch(), "p0")
		q.is(m.ack("1-1:1"), "0")
		q.is(m.at(-1).fetch(withAcks("2-2:1")), "p0")
		q.is(m.at(3).ack(""), "error SHARE_SESSION_NOT_FOUND")
		q.is(m.at(-1).fetch(), "error SHARE_SESSION_NOT_FOUND")
		q.is(q.member("other").fetch(), "p0 3-3x2 [0-3]")
	})
}

func TestShareFetchRejectsMalformedRequests(t *testing.T) {
	queueTest(t, nil, func(q *queue) {
		for _, edit := range []shareEdit{
			func(r *kmsg.ShareFetchRequest) { r.GroupID = nil },
			func(r *kmsg.ShareFetchRequest) { r.MemberID = nil },
			func(r *kmsg.ShareFetchRequest) { r.MemberID = new("") },
			func(r *kmsg.ShareFetchRequest) { r.MemberID = new(strings.Repeat("m", 37)) },
			func(r *kmsg.ShareFetchRequest) { r.IsRenewAck = true },
			func(r *kmsg.ShareFetchRequest) { r.ShareAcquireMode = 2 },
			func(r *kmsg.ShareFetchRequest) {
				for i := range int32(300) { // far more than the cluster has
					withPartition(q.id, i)(r)
				}
			},
		} {
			q.is(q.member("m").fetch(edit), "error INVALID_REQUEST")
		}
		q.is(q.member(strings.Repeat("é", 36)).fetch(), "p0")
	})
}

func TestShareSessionsAreLimitedAndEndWithTheirConnection(t *testing.T) {
	queueTest(t, nil, func(q *queue) {
		q.fill(4)
		a := q.member("a")
		b := q.member("b")
		q.is(a.fetch(), "p0 0-3x1 [0-3]")
		q.is(b.fetch(), "p0")
		q.after(5*time.Second, q.member("c").poll(), "error SHARE_SESSION_LIMIT_REACHED")
		waiting := b.poll()
		a.conn.Close()
		q.after(0, waiting, "p0 0-3x2 [0-3]")
		q.is(q.member("a").at(1).ack("0-3:1"), "error SHARE_SESSION_NOT_FOUND")
		q.is(q.member("c").fetch(), "p0")
	}, "group.share.max.share.sessions=2")
}

func TestShareFetchListsWhatChanged(t *testing.T) {
	queueTest(t, nil, func(q *queue) {
		q.fill(2)
		m := q.member("m")
		stateless := q.createTopic("u", 3)
		q.is(m.fetch(withRecords(0)), "")
		q.is(m.at(0).fetch(withPartition(q.id, 1), withPartition(q.id, 7),
			withPartition([16]byte{9}, 8)), "p0 0-1x1 [0-1], p1, p7 errors "+
			"UNKNOWN_TOPIC_OR_PARTITION/0, p8 errors UNKNOWN_TOPIC_ID/0")
		q.after(5*time.Second, m.poll(withPartition(stateless, 2), func(r *kmsg.ShareFetchRequest) {
			r.ForgottenTopicsData = []kmsg.ShareFetchRequestForgottenTopicsData{
				{TopicID: q.id, Partitions: []int32{0, 7}},
				{TopicID: [16]byte{9}, Partitions: []int32{8}},
			}
		}), "p2 errors INVALID_REQUEST/0")
		q.is(m.ack("0-1:1"), "0")
		q.id = stateless
		q.initialize(2, 1, 0)
		q.fill(1)
		none := func(r *kmsg.ShareFetchRequest) { r.Topics = nil }
		q.is(m.fetch(none), "p2")
		q.is(m.fetch(none), "")
	})
}

func TestShareFetchKeepsItsLimits(t *testing.T) {
	queueTest(t, []string{"share.partition.max.record.locks=100"}, func(q *queue) {
		q.fill(4, 4, 4, 4, 4, 90, 4)
		m := q.member("m")
		small := func(r *kmsg.ShareFetchRequest) {
			r.Version = 1
			r.BatchSize = 3
		}
		q.is(m.fetch(withRecords(5), small), "p0 0-3x1 4-7x1 [0-7]")
		exact := func(r *kmsg.ShareFetchRequest) { r.ShareAcquireMode = 1 }
		q.is(m.fetch(withRecords(3), exact), "p0 8-10x1 [8-11]")
		q.is(m.fetch(withRecords(3), exact), "p0 11-11x1 12-13x1 [8-15]")
		q.is(m.fetch(func(r *kmsg.ShareFetchRequest) { r.MaxBytes = 1 }), "p0 14-15x1 [12-15]")
		q.is(m.fetch(func(r *kmsg.ShareFetchRequest) { r.MaxBytes = 400 }), "p0 16-19x1 [16-19]")
		q.is(m.fetch(), "p0 20-109x1 [20-109]")
		q.is(m.fetch(), "")
		q.is(m.fetch(withAcks("0-19:1")), "p0 110-113x1 [110-113]")
	})
}

func TestSharePartitionsTakeTurns(t *testing.T) {
	queueTest(t, nil, func(q *queue) {
		m := q.member("m")
		q.is(m.fetch(withPartition(q.id, 1)), "p0, p1")
		for i := range int32(4) {
			q.produce("t", i%2, batch(q.t, 1, 10))
		}
		for _, want := range []string{"p1 0-0x1 [0-0]", "p0 0-0x1 [0-0]", "p1 1-1x1 [1-1]"} {
			q.is(m.fetch(withRecords(1)), want)
		}
	})
}

func TestShareFetchWaitsForRecords(t *testing.T) {
	queueTest(t, []string{"share.record.lock.duration.ms=15000"}, func(q *queue) {
		a := q.member("a")
		b := q.member("b")
		q.after(500*time.Millisecond, a.poll(withWait(500)), "p0")
		waiting := a.poll()
		q.fill(2)
		q.after(0, waiting, "p0 0-1x1 [0-1]")

		// A release wakes a fetch although it does not move the start.
		waiting = b.poll()
		q.is(a.ack("1-1:2"), "0")
		q.after(0, waiting, "p0 1-1x2 [0-1]")
		q.is(b.ack("1-1:1"), "0")

		time.Sleep(10 * time.Second)
		q.is(a.ack("0-0:4"), "INVALID_REQUEST")
		q.is(a.ack("0-0:4", func(r *kmsg.ShareAcknowledgeRequest) { r.IsRenewAck = true }), "0")
		q.after(15*time.Second, b.poll(withWait(30000)), "p0 0-0x2 [0-1]")
		q.is(a.ack("0-0:1"), "INVALID_RECORD_STATE")

		withMinBytes := func(r *kmsg.ShareFetchRequest) { r.MinBytes = 1000 }
		q.fill(1)
		q.after(5*time.Second, a.poll(withMinBytes), "p0 2-2x1 [2-2]")
		waiting = a.poll(withMinBytes)
		q.fill(1, 50)
		q.after(0, waiting, "p0 3-53x1 [3-53]")

		waiting = a.poll()
		do(q.client,
			&kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: 1000, TopicNames: []string{"t"}})
		q.after(0, waiting, "p0 errors UNKNOWN_TOPIC_OR_PARTITION/0")
		q.is(a.fetch(), "p0 errors UNKNOWN_TOPIC_ID/0")
	})
}

func TestShareFetchRenewsWithoutFetching(t *testing.T) {
	queueTest(t, nil, func(q *queue) {
		q.fill(2, 2)
		m := q.member("m")
		q.is(m.fetch(withRecords(1)), "p0 0-1x1 [0-1]")
		renew := func(r *kmsg.ShareFetchRequest) {
			r.IsRenewAck = true
			r.MaxWaitMillis = 0
			r.MinBytes = 0
			r.MaxBytes = 0
			r.MaxRecords = 0
		}
		q.is(m.fetch(withAcks("0-1:41"), renew), "p0")
		q.configure("share.renew.acknowledge.enable=false")
		q.is(m.fetch(withAcks("0-0:4"), renew), "p0 errors 0/INVALID_RECORD_STATE")
		q.is(m.fetch(withAcks("1-0:1")), "p0 errors 0/INVALID_REQUEST 2-3x1 [2-3]")
	})
}

func TestShareIsolationLevels(t *testing.T) {
	for level, want := range map[string]string{
		"read_committed": "p0 0-1x1 4-7x1 [0-7]", "read_uncommitted": "p0 0-9x1 [0-9]",
	} {
		queueTest(t, []string{"share.isolation.level=" + level}, func(q *queue) {
			q.fill(2)
			id, epoch := q.initProducer("tid")
			for i := range int32(3) {
				do(q.client, txnProduce(12, "tid", "t", 0, batchOf(q.t, protocol.BatchSpec{
					ProducerID: id, ProducerEpoch: epoch, BaseSequence: 2 * i, Transactional: true,
				}, 2, 10)))
				if i < 2 {
					do(q.client, &kmsg.EndTxnRequest{Version: 4, TransactionalID: "tid",
						ProducerID: id, ProducerEpoch: epoch, Commit: i == 1})
				}
			}
			q.is(q.member("m").fetch(), want)
		})
	}
}

func TestShareStartFollowsTheLogAndTheStoredState(t *testing.T) {
	queueTest(t, nil, func(q *queue) {
		q.fill(4, 4)
		m := q.member("m")
		q.is(m.fetch(withRecords(1)), "p0 0-3x1 [0-3]")
		do(q.client, &kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{{
			Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 6}},
		}}})
		q.is(m.fetch(), "p0 6-7x1 [4-7]")
		q.is(m.ack("0-3:1"), "0")
		// New offsets fence the partition in memory.
		q.initialize(0, 2, 7)
		q.is(m.ack("6-7:1"), "NOT_LEADER_FOR_PARTITION leader 1 at pipe")
		q.is(m.fetch(), "p0 7-7x1 [4-7]")
	})
}

func TestShareResetIsDecidedOnce(t *testing.T) {
	for reset, want := range map[string]string{
		"latest": "p0 2-2x1 [2-2]", "by_duration:PT1M": "p0 1-2x1 [1-2]",
		"by_duration:PT1S": "p0 2-2x1 [2-2]",
	} {
		queueTest(t, []string{"share.auto.offset.reset=" + reset}, func(q *queue) {
			for range 2 {
				q.fill(1)
				time.Sleep(40 * time.Second)
			}
			m := q.member("m")
			m.fetch(withWait(0), func(r *kmsg.ShareFetchRequest) { r.MinBytes = 1 << 20 })
			q.is(m.at(-1).ack(""), "0")
			q.fill(1)
			time.Sleep(5 * time.Minute)
			q.is(m.at(0).fetch(), want)
		})
	}
}

func TestQueueCountsNeedNoSession(t *testing.T) {
	queueTest(t, nil, func(q *queue) {
		q.fill(10, 5)
		q.is(q.counts(), "{Start:0 End:15 Waiting:15 Locked:0 Retried:0 Dying:0 Done:0}")
		m := q.member("m")
		m.fetch(withRecords(1))
		q.is(m.ack("0-0:1 3-4:2 7-7:3"), "0")
		q.is(q.counts(), "{Start:1 End:15 Waiting:5 Locked:6 Retried:2 Dying:0 Done:1}")
		m.conn.Close()
		q.is(q.counts(), "{Start:1 End:15 Waiting:5 Locked:0 Retried:8 Dying:0 Done:1}")
	})
}

const (
	rejected = " message=Offset rejected by client."
	exceeded = " message=Offset delivery count exceeded the threshold."
	optIn    = "errors.deadletterqueue.group.enable=true"
)

func TestDeadLetters(t *testing.T) {
	configs := []string{"errors.deadletterqueue.topic.name=dlq.g", "share.delivery.count.limit=2"}
	queueTest(t, configs, func(q *queue) {
		q.createTopic("dlq.g", 1, optIn, "max.message.bytes=400")
		q.fill(4)
		q.produce("t", 0, batch(q.t, 1, 400))
		m := q.member("m")
		m.fetch()
		q.is(m.ack("0-4:32122"), "0")
		want := "/0 topic=t partition=0 offset=0 group=g delivery.count=1" + rejected
		q.is(deadLetters(q.client, "dlq.g"), want)

		// Each dead-letter record needs a batch of its own, and the last record is too large to
		// copy.
		q.configure("errors.deadletterqueue.copy.record.enable=true")
		q.is(m.fetch(), "p0 1-1x2 3-4x2 [0-4]")
		m.conn.Close()
		q.is(deadLetters(q.client, "dlq.g"), want+
			"\nkey-1/10 topic=t partition=0 offset=1 group=g delivery.count=2"+exceeded+
			"\nkey-3/10 topic=t partition=0 offset=3 group=g delivery.count=2"+exceeded+
			"\n/0 topic=t partition=0 offset=4 group=g delivery.count=2"+exceeded)
		q.is(q.counts(), "{Start:5 End:5 Waiting:0 Locked:0 Retried:0 Dying:0 Done:0}")
	})
}

func TestDeadLetterTopicMustOptIn(t *testing.T) {
	queueTest(t, nil, func(q *queue) {
		q.createTopic("dead", 1, optIn)
		q.createTopic("dlq.plain", 1)
		m := q.member("m")
		reject := func(name, acks string) string {
			q.configure("errors.deadletterqueue.topic.name=" + name)
			q.fill(1)
			m.fetch()
			q.is(m.ack(acks), "0")
			time.Sleep(time.Second)
			return deadLetters(q.client, name)
		}
		q.is(reject("dead", "0-0:3")+reject("dlq.plain", "1-1:3")+reject("dlq.new", "2-2:3"), "")
		q.is(q.counts(), "{Start:3 End:3 Waiting:0 Locked:0 Retried:0 Dying:0 Done:0}")
		q.alter(kmsg.ConfigResourceTypeBroker, "",
			"errors.deadletterqueue.auto.create.topics.enable=true")
		q.is(reject("dlq.new", "3-3:3"),
			"/0 topic=t partition=0 offset=3 group=g delivery.count=1"+rejected)
	})
}

func TestShareVersionSwitchesDeliveryOff(t *testing.T) {
	queueTest(t, []string{"errors.deadletterqueue.topic.name=dlq.g"}, func(q *queue) {
		level := func(n int16, upgradeType int8) {
			do(q.client, &kmsg.UpdateFeaturesRequest{
				Version: 1, TimeoutMillis: 10000,
				FeatureUpdates: []kmsg.UpdateFeaturesRequestFeatureUpdate{
					{Feature: "share.version", MaxVersionLevel: n, UpgradeType: upgradeType},
				},
			})
		}
		q.createTopic("dlq.g", 1, optIn)
		q.fill(2)
		m := q.member("m")
		m.fetch()
		level(1, 2)
		q.is(m.ack("0-0:3")+deadLetters(q.client, "dlq.g"), "0")
		level(0, 2)
		q.is(m.fetch()+", "+m.ack(""), "error UNSUPPORTED_VERSION, error UNSUPPORTED_VERSION")
		level(2, 1)
		q.is(m.at(2).ack(""), "error SHARE_SESSION_NOT_FOUND")
		q.is(m.at(0).fetch(), "p0 1-1x2 [0-1]")
	})
}

// The share partition is on node 1 and then on node 2. Its dead-letter queue is on node 3.
func TestSharePartitionMovesWithItsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, "share.coordinator.state.topic.num.partitions=1")
		id := c.createTopic("t", [][]int32{{1, 2, 3}})
		c.createTopic("dlq.g", [][]int32{{3, 2}}, optIn)
		q := &queue{client: c.client(1), server: c.nodes[1].Server, id: id}
		q.initialize(0, 1, 0)
		q.configure("errors.deadletterqueue.topic.name=dlq.g")
		q.fill(12)
		a := &shareMember{client: c.client(1), id: id, name: "a"}
		b := &shareMember{c.client(2), id, "b", 0}
		q.after(0, b.poll(), "p0 errors NOT_LEADER_FOR_PARTITION/0 leader 1 at 127.0.0.1")
		q.is(b.ack("0-0:1"), "NOT_LEADER_FOR_PARTITION leader 1 at 127.0.0.1")
		q.is(a.fetch(), "p0 0-11x1 [0-11]")
		q.is(a.ack("0-1:1 4-5:2 6-6:3"), "0")
		time.Sleep(time.Second)
		letter := "/0 topic=t partition=0 offset=6 group=g delivery.count=1" + rejected
		q.is(deadLetters(c.client(3), "dlq.g"), letter)

		c.isolate(1)
		c.await("a new leader", func() bool { return c.partition("t", 0).Leader == 2 })
		q.is(b.fetch(withWait(30000)), "p0 2-3x1 4-5x2 7-11x1 [0-11]")
		q.is(a.ack("2-3:1"), "COORDINATOR_NOT_AVAILABLE")
		q.is(deadLetters(c.client(3), "dlq.g"), letter)
		c.heal(1)
	})
}

// The old leader has records that it never delivered, and does not know that it is deposed.
func TestDeposedLeaderDeliversNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, "share.coordinator.state.topic.num.partitions=1")
		id := c.createTopic("t", [][]int32{{1, 2, 3}})
		q := &queue{client: c.client(1), server: c.nodes[1].Server, id: id}
		q.initialize(0, 1, 0)
		q.fill(2, 2, 2)
		a := &shareMember{c.client(1), id, "a", 0}
		b := &shareMember{c.client(2), id, "b", 0}
		q.is(a.fetch(withRecords(2)), "p0 0-1x1 [0-1]")
		time.Sleep(shareLease)
		q.is(a.fetch(withRecords(2), withWait(0)), "p0 2-3x1 [2-3]") // waits for its lease

		c.isolate(1)
		c.await("a new leader", func() bool { return c.partition("t", 0).Leader == 2 })
		q.is(b.fetch(withWait(30000)), "p0 0-5x1 [0-5]")
		q.is(b.ack("0-5:1"), "0")
		q.is(a.fetch(), "")
		c.heal(1)
	})
}

// The records are locked, so they must arrive although they exceed the quota.
func TestShareFetchCountsAgainstTheFetchQuota(t *testing.T) {
	queueTest(t, nil, func(q *queue) {
		q.produce("t", 0, batch(q.t, 1, 20000))
		q.setQuota(1, "client-id=test", "consumer_byte_rate", 1000)
		m := q.member("m")
		began := time.Now()
		q.after(0, m.poll(), "p0 0-0x1 [0-0]")
		q.is(m.ack("0-0:1"), "0")
		if muted := time.Since(began); muted < 5*time.Second {
			t.Errorf("muted for %v", muted)
		}
	})
}

// The right to describe shows the counts, and cannot be used to acknowledge.
func TestQueueCountsNeedTheRightToDescribe(t *testing.T) {
	s, _ := startGuarded(t, withAuthorizer)
	grant(t, s, security.Anonymous, kmsg.ACLOperationCreate, "t")
	m := &shareMember{client: dial(t, s), name: "m"}
	m.id = m.createTopic("t", 1)
	equal(t, "no right", m.ack("", protocol.AskQueueCounts), "error GROUP_AUTHORIZATION_FAILED")
	acl := topicACL(security.Anonymous, kmsg.ACLOperationDescribe, "g")
	acl.ResourceType = kmsg.ACLResourceTypeGroup
	s.Request(t.Context(),
		&kmsg.CreateACLsRequest{Version: 3, Creations: []kmsg.CreateACLsRequestCreation{acl}})
	equal(t, "the group", m.ack("", protocol.AskQueueCounts), "TOPIC_AUTHORIZATION_FAILED")
	grant(t, s, security.Anonymous, kmsg.ACLOperationDescribe, "t")
	equal(t, "both, but no state", m.ack("", protocol.AskQueueCounts), "INVALID_REQUEST")
	equal(t, "no query", m.ack("0-0:1"), "error GROUP_AUTHORIZATION_FAILED")
}

// Members come and go, so the share partition is dropped and loaded while others fetch.
func TestConcurrentMembersAcceptEachRecordOnce(t *testing.T) {
	queueTest(t, []string{"share.delivery.count.limit=10"}, func(q *queue) {
		const records = 300
		q.fill(100, 100, 100)
		var accepted [records]atomic.Int32
		var members sync.WaitGroup
		for i := range 3 {
			m := q.member(fmt.Sprint(i))
			members.Go(func() {
				for {
					req := m.at(0).fetchRequest(withRecords(7))
					req.ShareAcquireMode = 1
					got := do(m.client, req).Topics[0].Partitions[0].AcquiredRecords
					if len(got) == 0 {
						return
					}
					a := got[0] // the end of the session releases the others
					if m.at(-1).ack(fmt.Sprintf("%d-%d:1", a.FirstOffset, a.LastOffset)) == "0" {
						for o := a.FirstOffset; o <= a.LastOffset; o++ {
							accepted[o].Add(1)
						}
					}
				}
			})
		}
		members.Wait()
		for o := range accepted {
			if n := accepted[o].Load(); n != 1 {
				t.Fatalf("offset %d was accepted %d times", o, n)
			}
		}
	})
}
