package server

import (
	"bytes"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/network"
	"oncelog/protocol"
	"oncelog/security"
	"oncelog/security/access"
)

const withAuthorizer = "authorizer.class.name=" +
	"org.apache.kafka.metadata.authorizer.StandardAuthorizer"

// grant allows a principal an operation on topics, with an in-process request.
func grant(t testing.TB, s *Server, principal string, op kmsg.ACLOperation, topics ...string) {
	t.Helper()
	req := &kmsg.CreateACLsRequest{Version: 3}
	for _, name := range topics {
		req.Creations = append(req.Creations, topicACL(principal, op, name))
	}
	resp, err := s.Request(t.Context(), req)
	if err != nil || resp.(*kmsg.CreateACLsResponse).Results[0].ErrorCode != 0 {
		t.Fatal(resp, err)
	}
}

func topicACL(principal string, op kmsg.ACLOperation, name string) kmsg.CreateACLsRequestCreation {
	return kmsg.CreateACLsRequestCreation{
		ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: name,
		ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: principal, Host: "*",
		Operation: op, PermissionType: kmsg.ACLPermissionTypeAllow,
	}
}

// requestFrom returns req as if a principal had sent it over a connection.
func requestFrom(s *Server, principal string, req kmsg.Request) *network.Request {
	return &network.Request{
		Header: protocol.RequestHeader{Key: req.Key()}, Body: req,
		Session: &network.Session{
			Listener: s.node.Listeners[0], Principal: principal, RemoteAddr: &net.TCPAddr{},
		},
	}
}

// startGuarded is like startLogged, but keeps everything in memory.
func startGuarded(t testing.TB, settings ...string) (*Server, *testenv.LogBuffer) {
	o := memoryStorage(t, settings...)
	lines := new(testenv.LogBuffer)
	o.Logger = slog.New(slog.NewTextHandler(lines, nil))
	o.Listen = listenInMemory
	return startServerWith(t, o), lines
}

func TestEveryAPIHasAnAuthorizationRule(t *testing.T) {
	apis := new(handlers).apiTable()
	new(handlers).addClusterAPIs(apis, true)
	for key := range int16(max(len(apis), kmsg.MaxKey+1)) {
		if served := apis.lookup(key) != nil; served != access.HasRule(key) {
			t.Errorf("%s: served is %t, but its row in security/access disagrees",
				kmsg.NameForKey(key), served)
		}
	}
}

func TestAPIWithoutRuleIsDeniedEvenToSuperUsers(t *testing.T) {
	s, lines := startGuarded(t, withAuthorizer, asSuperUser)
	// The metrics have a series only for served APIs, so the request takes over a served row.
	s.apis[kmsg.Heartbeat].handle = func(*network.Request) network.Pending {
		r := requestFrom(s, security.Anonymous, new(kmsg.LeaderAndISRRequest))
		return s.node.Guard.Handle(r, nil)
	}
	c := dial(t, s)
	c.send(heartbeat("g"))
	c.expectClosed()
	got := lines.Take("level=ERROR")
	if len(got) != 1 || !strings.Contains(got[0], "no authorization") {
		t.Errorf("logged %q", got)
	}
}

func TestAllowedProduceAndFetchAllocateNothingInTheGuard(t *testing.T) {
	s, _ := startGuarded(t, withAuthorizer, "allow.everyone.if.no.acl.found=true")
	id := dial(t, s).createTopic("t", 1)
	grant(t, s, "User:a", kmsg.ACLOperationAll, "t")
	records := batchOf(t, protocol.BatchSpec{ProducerID: 1, Transactional: true}, 1, 1)
	byID := produceRequest(13, "", 0, 1, records)
	byID.Topics[0].TopicID = id
	byID.TransactionID = new("x")
	allowed := false
	next := func(r *network.Request) network.Pending {
		switch req := r.Body.(type) {
		case *kmsg.ProduceRequest:
			allowed = len(req.Topics) == 1
		case *kmsg.FetchRequest:
			f := s.node.Guard.Fetch(r, req)
			allowed = !f.Denies("t")
		}
		return network.Pending{}
	}
	for _, req := range []kmsg.Request{
		produceRequest(9, "t", 0, 1, batch(t, 1, 1)), byID, fetchRequest(12, "t", 0, 0),
	} {
		r := requestFrom(s, "User:a", req)
		allowed = false
		if n := testing.AllocsPerRun(1000, func() { s.node.Guard.Handle(r, next) }); n > 0 ||
			!allowed {
			t.Errorf("%T v%d: %v allocations, allowed %t", req, req.GetVersion(), n, allowed)
		}
	}
}

// The topic could be created between the check and the handler's lookup.
func TestUnknownTopicIDsDoNotReachHandlers(t *testing.T) {
	s, _ := startGuarded(t, withAuthorizer, "allow.everyone.if.no.acl.found=true")
	onCluster := topicACL("User:other", kmsg.ACLOperationAll, security.ClusterName)
	onCluster.ResourceType = kmsg.ACLResourceTypeCluster
	id := [16]byte([]byte("0123456789abcdef"))
	produce := produceRequest(13, "", 0, 1, batch(t, 1, 1))
	produce.Topics[0].TopicID = id
	requests := []kmsg.Request{
		produce,
		&kmsg.OffsetCommitRequest{
			Version: 10, Topics: []kmsg.OffsetCommitRequestTopic{{TopicID: id}},
		},
		&kmsg.TxnOffsetCommitRequest{
			Version: 6, Topics: []kmsg.TxnOffsetCommitRequestTopic{{TopicID: id}},
		},
		&kmsg.OffsetFetchRequest{Version: 10, Groups: []kmsg.OffsetFetchRequestGroup{
			{Topics: []kmsg.OffsetFetchRequestGroupTopic{{TopicID: id}}},
		}},
		&kmsg.DeleteTopicsRequest{
			Version: 6, Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: id}},
		},
	}
	for _, req := range requests {
		handle := s.apis[req.Key()].handle
		s.apis[req.Key()].handle = func(r *network.Request) network.Pending {
			if bytes.Contains(r.Body.AppendTo(nil), id[:]) {
				t.Errorf("the handler of %T got the ID", req)
			}
			return handle(r)
		}
	}
	c := dial(t, s)
	do(c, &kmsg.CreateACLsRequest{
		Version: 3, Creations: []kmsg.CreateACLsRequestCreation{onCluster},
	})
	for _, req := range requests {
		c.receive(req, c.send(req))
	}
}

func TestDeniedMetadataDoesNotRevealWhichTopicsExist(t *testing.T) {
	s, _ := startGuarded(t, withAuthorizer)
	grant(t, s, security.Anonymous, kmsg.ACLOperationCreate, "a", "b")
	c := dial(t, s)
	req := &kmsg.MetadataRequest{
		Version: 13, AllowAutoTopicCreation: true,
		Topics: []kmsg.MetadataRequestTopic{{Topic: new("a")}, {Topic: new("b")}},
	}
	before := do(c, req).AppendTo(nil)
	c.createTopic("b", 1)
	if after := do(c, req).AppendTo(nil); !bytes.Equal(before, after) {
		t.Errorf("before %x, after %x", before, after)
	}
	s.creator.Wait()
	if s.node.Image().Topic("a") != nil {
		t.Error("a hidden topic was created automatically")
	}
}

func TestOnlyReadersGetAFetchSession(t *testing.T) {
	s, _ := startGuarded(t, withAuthorizer)
	grant(t, s, security.Anonymous, kmsg.ACLOperationCreate, "mine", "other")
	grant(t, s, security.Anonymous, kmsg.ACLOperationRead, "mine")
	c := dial(t, s)
	for _, name := range []string{"mine", "other"} {
		id := c.createTopic(name, 1)
		for _, version := range []int16{12, 13} {
			for _, replica := range []int32{consumerID, 2} {
				req := fetchRequest(version, name, 0, 0)
				req.Topics[0].TopicID = id
				req.ReplicaID = replica
				req.SessionEpoch = 0
				want := name == "mine" && replica == consumerID
				if got := do(c, req).SessionID; (got != 0) != want {
					t.Errorf("%s, v%d, replica %d: session %d", name, version, replica, got)
				}
			}
		}
	}
}

// The partition has one record, which its follower has not confirmed.
func TestOnlyBrokersSeeBeyondTheHighWatermark(t *testing.T) {
	for superUsers, visible := range map[string]bool{asSuperUser: true, "super.users=": false} {
		s, _ := startGuarded(t, withAuthorizer, superUsers)
		grant(t, s, security.Anonymous, kmsg.ACLOperationAll, "t")
		c := dial(t, s)
		id := c.createTopic("t", 1)
		_, epoch := s.node.LeaderOf("t", 0)
		if err := s.replicas.Get("t", 0).Lead(epoch, []int32{1, 2}, []int32{1, 2}); err != nil {
			t.Fatal(err)
		}
		do(c, produceRequest(9, "t", 0, 1, batch(t, 1, 1)))
		for _, version := range []int16{12, 15} {
			req := fetchRequest(version, "t", 0, 0)
			req.ReplicaID = movingReplicaID
			if version >= 15 {
				req.ReplicaState.ID = movingReplicaID
			}
			req.Topics[0].TopicID = id
			req.MaxWaitMillis = 0
			p := do(c, req).Topics[0].Partitions[0]
			if p.ErrorCode != 0 || (len(p.RecordBatches) > 0) != visible {
				t.Errorf("%s: Fetch v%d: %+v", superUsers, version, p)
			}
		}
		latest := []kmsg.ListOffsetsRequestTopic{{
			Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: -1}},
		}}
		for _, replica := range []int32{-3, -2, 0} {
			req := &kmsg.ListOffsetsRequest{Version: 2, ReplicaID: replica, Topics: latest}
			p := do(c, req).Topics[0].Partitions[0]
			if p.ErrorCode != 0 || (p.Offset > 0) != visible {
				t.Errorf("%s: ListOffsets of replica %d: %+v", superUsers, replica, p)
			}
		}
	}
}

func TestACLHostIsTheAddressOfTheConnection(t *testing.T) {
	s, lines := startLogged(t, withAuthorizer)
	grant(t, s, security.AnyUser, kmsg.ACLOperationAll, "*")
	c := dial(t, s)
	for i, host := range []string{"192.0.2.0/24", "127.0.0.0/8"} {
		deny := topicACL(security.Anonymous, kmsg.ACLOperationRead, "t")
		deny.Host = host
		deny.PermissionType = kmsg.ACLPermissionTypeDeny
		s.Request(t.Context(),
			&kmsg.CreateACLsRequest{Version: 3, Creations: []kmsg.CreateACLsRequestCreation{deny}})
		do(c, fetchRequest(12, "t", 0, 0))
		const denial = `msg="access denied" principal=User:ANONYMOUS client=127.0.0.1:`
		if n := lines.Count(denial); n != i {
			t.Errorf("%d denials after a rule for %s", n, host)
		}
	}
	const want = `api=Fetch operation=READ type=TOPIC name=t ` +
		`rule="DENY \"User:ANONYMOUS\" from \"127.0.0.0/8\" to READ LITERAL TOPIC \"t\""`
	if lines.Count(want) != 1 {
		t.Errorf("logged %s", lines.Take("level=INFO"))
	}
}

func TestDenialsAreAllCountedAndLoggedAtABoundedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, lines := startGuarded(t, withAuthorizer)
		lines.Take("level=INFO")
		deny := func(user, group string) {
			s.node.Guard.Handle(requestFrom(s, user, heartbeat(group)), nil)
		}
		for _, flood := range []struct{ users, groups, want int }{
			{1, 1, 1}, {1, 1000, 30}, {1000, 1, 300},
		} {
			for i := range 1000 {
				deny(strconv.Itoa(i%flood.users), strconv.Itoa(i%flood.groups))
			}
			if got := len(lines.Take("level=INFO")); got != flood.want {
				t.Errorf("%+v: %d lines", flood, got)
			}
			time.Sleep(time.Minute)
		}
		deny("User:a", strings.Repeat("x\n", 10000))
		got := lines.Take("level=INFO")
		if len(got) != 1 || len(got[0]) > 1200 || !strings.HasSuffix(got[0], " suppressed=700\n") {
			t.Errorf("logged %q", got)
		}
		families, _ := s.opts.Registry.(prometheus.Gatherer).Gather()
		total := 0.0
		for _, f := range families {
			if f.GetName() == "oncelog_authorization_denials_total" {
				total = f.Metric[0].Counter.GetValue()
			}
		}
		equal(t, "denials", fmt.Sprint(total), "3001")
	})
}

// BenchmarkManyACLs has 100,000 ACLs on 10,000 topics, and a client that may use three of them.
func BenchmarkManyACLs(b *testing.B) {
	s, _ := startGuarded(b, withAuthorizer)
	var names []string
	for i := range 10000 {
		names = append(names, fmt.Sprintf("team-%d.topic-%d", i%100, i))
	}
	for chunk := range slices.Chunk(names, 2500) {
		req := &kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: 120000}
		for _, name := range chunk {
			req.Topics = append(req.Topics,
				kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: 1, ReplicationFactor: 1})
		}
		s.Request(b.Context(), req)
		for user := range 10 {
			grant(b, s, fmt.Sprint("User:service-", user), kmsg.ACLOperationAll, chunk...)
		}
	}
	grant(b, s, security.Anonymous, kmsg.ACLOperationAll, names[9997:]...)
	c := dial(b, s)
	all := &kmsg.MetadataRequest{Version: 13}
	if n := len(do(c, all).Topics); n != 3 || s.node.Image().NumTopics() != len(names) {
		b.Fatalf("%d of %d topics are visible", n, s.node.Image().NumTopics())
	}
	b.Run("Metadata", func(b *testing.B) { roundTrips(b, c, all, 1) })
	b.Run("InitProducerID", func(b *testing.B) {
		roundTrips(b, c, new(kmsg.InitProducerIDRequest), 1)
	})
	b.Run("ProduceCheck", func(b *testing.B) {
		r := requestFrom(s, security.Anonymous,
			produceRequest(9, names[9999], 0, 1, batch(b, 1, 1)))
		b.ReportAllocs()
		for b.Loop() {
			s.node.Guard.Handle(r, func(*network.Request) network.Pending {
				return network.Pending{}
			})
		}
	})
}

// BenchmarkAuthorizer compares small requests without an authorizer and with 10,000 ACLs.
func BenchmarkAuthorizer(b *testing.B) {
	for _, settings := range [][]string{nil, {withAuthorizer}} {
		s := startServerWith(b, Options{
			Config: testConfig(b, b.TempDir(), settings...), Logger: slog.New(slog.DiscardHandler),
		})
		if settings != nil {
			var names []string
			for i := range 10000 {
				names = append(names, fmt.Sprint("topic-", i))
			}
			grant(b, s, security.Anonymous, kmsg.ACLOperationAll, names...)
		}
		const topic = "topic-5000"
		c := dial(b, s)
		c.createTopic(topic, 2)
		c.produce(topic, 0, batch(b, 1, 100))
		for _, req := range []kmsg.Request{
			fetchRequest(12, topic, 0, 0), produceRequest(9, topic, 1, -1, batch(b, 1, 100)),
		} {
			name := fmt.Sprintf("%s/on=%t", kmsg.NameForKey(req.Key()), settings != nil)
			b.Run(name, func(b *testing.B) { roundTrips(b, c, req, 1) })
		}
	}
}
