package server

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
)

// findCoordinator waits until both partitions of both internal topics are loaded.
func (c *client) findCoordinator() {
	c.t.Helper()
	for kind := range int8(2) {
		for _, key := range []string{"x", "a"} { // hash to partitions 0 and 1
			req := kmsg.NewPtrFindCoordinatorRequest()
			req.Version = 3
			req.CoordinatorType = kind
			req.CoordinatorKey = key
			waitFor(c.t, "a coordinator", func() bool { return do(c, req).ErrorCode == 0 })
		}
	}
}

// startGroups starts a broker with loaded coordinators and a topic t with two partitions.
func startGroups(t *testing.T, settings ...string) (s *Server, c *client, id [16]byte) {
	t.Helper()
	s = startServer(t, settings...)
	c = dial(t, s)
	c.findCoordinator()
	return s, c, c.createTopic("t", 2)
}

func joinRequest(version int16, group, member string) *kmsg.JoinGroupRequest {
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version = version
	req.Group = group
	req.MemberID = member
	req.SessionTimeoutMillis = 6000
	req.RebalanceTimeoutMillis = 6000
	req.ProtocolType = "consumer"
	meta := kmsg.NewConsumerMemberMetadata()
	meta.Topics = []string{"t"}
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: meta.AppendTo(nil)}}
	return req
}

func syncRequest(group, member string, generation int32, assignment string) *kmsg.SyncGroupRequest {
	req := kmsg.NewPtrSyncGroupRequest()
	req.Version = 5
	req.Group = group
	req.MemberID = member
	req.Generation = generation
	req.ProtocolType = kmsg.StringPtr("consumer")
	req.Protocol = kmsg.StringPtr("range")
	if assignment != "" {
		req.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{
			{MemberID: member, MemberAssignment: []byte(assignment)},
		}
	}
	return req
}

// offsetCommit builds a request. targets alternates topics (name or ID) and partitions.
func offsetCommit(
	version int16, group, member string, generation int32, offset int64, targets ...any,
) *kmsg.OffsetCommitRequest {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version = version
	req.Group = group
	req.MemberID = member
	req.Generation = generation
	for i := 0; i < len(targets); i += 2 {
		topic := kmsg.NewOffsetCommitRequestTopic()
		switch named := targets[i].(type) {
		case string:
			topic.Topic = named
		case [16]byte:
			topic.TopicID = named
		}
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Partition = int32(targets[i+1].(int))
		p.Offset = offset
		topic.Partitions = append(topic.Partitions, p)
		req.Topics = append(req.Topics, topic)
	}
	return req
}

func formatCommit(resp *kmsg.OffsetCommitResponse) string {
	var rows []string
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			rows = append(rows,
				fmt.Sprintf("%s/%d=%v", t.Topic, p.Partition, codeName(p.ErrorCode)))
		}
	}
	return strings.Join(rows, " ")
}

func offsetFetchRequest(version int16, group string, topics ...any) *kmsg.OffsetFetchRequest {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Version = version
	req.Group = group
	req.RequireStable = true
	g := kmsg.NewOffsetFetchRequestGroup()
	g.Group = group
	for _, named := range topics {
		t := kmsg.NewOffsetFetchRequestGroupTopic()
		switch named := named.(type) {
		case string:
			t.Topic = named
		case [16]byte:
			t.TopicID = named
		}
		t.Partitions = []int32{0, 1}
		g.Topics = append(g.Topics, t)
		req.Topics = append(req.Topics, kmsg.OffsetFetchRequestTopic{
			Topic: t.Topic, Partitions: t.Partitions,
		})
	}
	req.Groups = append(req.Groups, g)
	return req
}

func formatOffsets(resp *kmsg.OffsetFetchResponse) string {
	var rows []string
	row := func(topic string, partition int32, code int16, offset int64) {
		rows = append(rows, fmt.Sprintf("%s/%d=%v@%d", topic, partition, codeName(code), offset))
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			row(t.Topic, p.Partition, p.ErrorCode, p.Offset)
		}
	}
	for _, g := range resp.Groups {
		rows = append(rows, fmt.Sprintf("%s:%v", g.Group, codeName(g.ErrorCode)))
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				row(t.Topic, p.Partition, p.ErrorCode, p.Offset)
			}
		}
	}
	return strings.Join(rows, " ")
}

func TestGroupLifecycle(t *testing.T) {
	_, c, _ := startGroups(t)
	first := do(c, joinRequest(9, "g", ""))
	if first.ErrorCode != kerr.MemberIDRequired.Code || first.Generation != -1 ||
		!strings.HasPrefix(first.MemberID, "test-") || first.Protocol != nil {
		t.Fatalf("first join: %+v", first)
	}
	joined := do(c, joinRequest(9, "g", first.MemberID))
	if joined.ErrorCode != 0 || joined.Generation != 1 || joined.LeaderID != first.MemberID ||
		len(joined.Members) != 1 {
		t.Fatalf("join: %+v", joined)
	}
	member := joined.MemberID
	untyped := syncRequest("g", member, 1, "x")
	untyped.ProtocolType = nil
	if r := do(c, untyped); r.ErrorCode != kerr.InconsistentGroupProtocol.Code {
		t.Errorf("sync without a protocol type: %d", r.ErrorCode)
	}
	r := do(c, syncRequest("g", member, 1, "mine"))
	if r.ErrorCode != 0 || string(r.MemberAssignment) != "mine" {
		t.Fatalf("sync: %+v", r)
	}
	hb := kmsg.NewPtrHeartbeatRequest()
	hb.Version = 4
	hb.Group = "g"
	hb.MemberID = member
	hb.Generation = 1
	if r := do(c, hb); r.ErrorCode != 0 {
		t.Errorf("heartbeat: %d", r.ErrorCode)
	}
	describe := &kmsg.DescribeGroupsRequest{
		Version: 6, Groups: []string{"g", "h"}, IncludeAuthorizedOperations: true,
	}
	d := do(c, describe)
	g := d.Groups[0]
	h := d.Groups[1]
	if g.State != "Stable" || g.AuthorizedOperations != 3400 ||
		g.Members[0].ClientHost != "/127.0.0.1" || string(g.Members[0].MemberAssignment) != "mine" {
		t.Errorf("described: %+v", g)
	}
	if h.ErrorCode != kerr.GroupIDNotFound.Code || h.State != "Dead" ||
		*h.ErrorMessage != "Group h not found." ||
		h.AuthorizedOperations != math.MinInt32 {
		t.Errorf("absent group described: %+v", h)
	}
	list := do(c, &kmsg.ListGroupsRequest{Version: 5, StatesFilter: []string{"stable"}})
	if len(list.Groups) != 1 || list.Groups[0].Group != "g" ||
		list.Groups[0].GroupType != "classic" {
		t.Errorf("listed: %+v", list.Groups)
	}
	leave := kmsg.NewPtrLeaveGroupRequest()
	leave.Version = 5
	leave.Group = "g"
	leave.Members = []kmsg.LeaveGroupRequestMember{{MemberID: member}}
	if r := do(c, leave); r.ErrorCode != 0 || r.Members[0].ErrorCode != 0 {
		t.Errorf("leave: %+v", r)
	}
	gone := do(c, &kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{"g", "h", "g"}})
	if len(gone.Groups) != 2 || gone.Groups[0].ErrorCode != 0 ||
		gone.Groups[1].ErrorCode != kerr.GroupIDNotFound.Code {
		t.Errorf("deleted: %+v", gone.Groups)
	}
}

// A new member's join waits until the existing member rejoins.
func TestJoinWaitsForTheOthers(t *testing.T) {
	s, a, _ := startGroups(t)
	b := dial(t, s)
	one := do(a, joinRequest(3, "g", ""))
	if r := do(a, syncRequest("g", one.MemberID, 1, "x")); r.ErrorCode != 0 {
		t.Fatalf("sync: %+v", r)
	}
	second := joinRequest(3, "g", "")
	id := b.send(second)
	hb := kmsg.NewPtrHeartbeatRequest()
	hb.Version = 4
	hb.Group = "g"
	hb.MemberID = one.MemberID
	hb.Generation = 1
	waitFor(t, "the rebalance",
		func() bool { return do(a, hb).ErrorCode == kerr.RebalanceInProgress.Code })
	again := do(a, joinRequest(3, "g", one.MemberID))
	two := b.receive(second, id).(*kmsg.JoinGroupResponse)
	if again.Generation != 2 || two.Generation != 2 || len(again.Members) != 2 ||
		len(two.Members) != 0 {
		t.Errorf("leader %+v, follower %+v", again, two)
	}
}

// Unknown topics and partitions fail individually and come first.
func TestOffsetsByNameAndID(t *testing.T) {
	_, c, id := startGroups(t)
	unknown := [16]byte{1}
	equal(t, "commit by name",
		formatCommit(do(c, offsetCommit(9, "g", "", -1, 7, "t", 0, "no", 0, "t", 5))),
		"no/0=UNKNOWN_TOPIC_OR_PARTITION t/5=UNKNOWN_TOPIC_OR_PARTITION t/0=0")
	equal(t, "commit by id",
		formatCommit(do(c, offsetCommit(10, "g", "", -1, 8, id, 1, unknown, 0, id, 9))),
		"/0=UNKNOWN_TOPIC_ID /9=UNKNOWN_TOPIC_OR_PARTITION /1=0")
	equal(t, "commit of nothing", formatCommit(do(c, offsetCommit(9, "g", "x", 4, 8))), "")
	equal(t, "commit by an unknown member",
		formatCommit(do(c, offsetCommit(8, "h", "x", 4, 8, "t", 0))), "t/0=ILLEGAL_GENERATION")
	for version, want := range map[int16]string{
		1: "t/0=0@7 t/1=0@8 no/0=0@-1 no/1=0@-1",
		7: "t/0=0@7 t/1=0@8 no/0=0@-1 no/1=0@-1",
		8: "g:0 t/0=0@7 t/1=0@8 no/0=0@-1 no/1=0@-1",
	} {
		equal(t, fmt.Sprintf("fetch v%d", version),
			formatOffsets(do(c, offsetFetchRequest(version, "g", "t", "no"))), want)
	}
	equal(t, "fetch by id", formatOffsets(do(c, offsetFetchRequest(10, "g", unknown, id))),
		"g:0 /0=0@7 /1=0@8 /0=UNKNOWN_TOPIC_ID@-1 /1=UNKNOWN_TOPIC_ID@-1")
	equal(t, "fetch of all", formatOffsets(do(c, offsetFetchRequest(2, "g"))), "t/0=0@7 t/1=0@8")
	all := do(c, offsetFetchRequest(10, "g"))
	if len(all.Groups[0].Topics) != 1 || all.Groups[0].Topics[0].TopicID != id {
		t.Errorf("fetch of all by id: %+v", all)
	}
	drop := kmsg.NewPtrOffsetDeleteRequest()
	drop.Group = "g"
	for _, name := range []string{"t", "no"} {
		topic := kmsg.NewOffsetDeleteRequestTopic()
		topic.Topic = name
		topic.Partitions = []kmsg.OffsetDeleteRequestTopicPartition{{Partition: 0}}
		drop.Topics = append(drop.Topics, topic)
	}
	r := do(c, drop)
	if r.ErrorCode != 0 || r.Topics[0].Topic != "no" ||
		r.Topics[0].Partitions[0].ErrorCode != kerr.UnknownTopicOrPartition.Code ||
		r.Topics[1].Partitions[0].ErrorCode != 0 {
		t.Errorf("offset delete: %+v", r)
	}
	equal(t, "fetch after", formatOffsets(do(c, offsetFetchRequest(2, "g"))), "t/1=0@8")
	drop.Group = ""
	if r := do(c, drop); r.ErrorCode != kerr.InvalidGroupID.Code || len(r.Topics) != 0 {
		t.Errorf("offset delete without a group: %+v", r)
	}
}

// Deleting a topic deletes its offsets.
func TestOffsetsOfADeletedTopic(t *testing.T) {
	_, c, _ := startGroups(t)
	do(c, offsetCommit(9, "g", "", -1, 7, "t", 0))
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.Version = 6
	req.TimeoutMillis = 10000
	req.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: kmsg.StringPtr("t")}}
	do(c, req)
	waitFor(t, "the offsets to be deleted", func() bool {
		return formatOffsets(do(c, offsetFetchRequest(8, "g", "t"))) == "g:0 t/0=0@-1 t/1=0@-1"
	})
}

func txnOffsetCommit(version int16, p producer, offset int64) *kmsg.TxnOffsetCommitRequest {
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.Version = version
	req.Group = "g"
	req.TransactionalID = p.tid
	req.ProducerID = p.id
	req.ProducerEpoch = p.epoch
	topic := kmsg.NewTxnOffsetCommitRequestTopic()
	topic.Topic = "t"
	topic.TopicID = p.topic
	topic.Partitions = []kmsg.TxnOffsetCommitRequestTopicPartition{
		{Partition: 0, Offset: offset, LeaderEpoch: -1},
	}
	req.Topics = append(req.Topics, topic)
	return req
}

// producer is a transactional producer; topic is the ID of t.
type producer struct {
	tid   string
	id    int64
	epoch int16
	topic [16]byte
}

func (p *producer) end(c *client, commit bool) {
	c.t.Helper()
	req := kmsg.NewPtrEndTxnRequest()
	req.Version = 5
	req.TransactionalID = p.tid
	req.ProducerID = p.id
	req.ProducerEpoch = p.epoch
	req.Commit = commit
	resp := do(c, req)
	if resp.ErrorCode != 0 {
		c.t.Fatalf("end of a transaction: %d", resp.ErrorCode)
	}
	p.id = resp.ProducerID
	p.epoch = resp.ProducerEpoch
}

// Each version verifies or adds the partition, and offsets become visible only on commit.
func TestOffsetsInATransaction(t *testing.T) {
	_, c, id := startGroups(t)
	begin := kmsg.NewPtrInitProducerIDRequest()
	begin.Version = 5
	begin.TransactionalID = kmsg.StringPtr("tid")
	begin.TransactionTimeoutMillis = 60000
	begin.ProducerID = -1
	begin.ProducerEpoch = -1
	r := do(c, begin)
	p := producer{"tid", r.ProducerID, r.ProducerEpoch, id}
	code := func(req *kmsg.TxnOffsetCommitRequest) int16 {
		return do(c, req).Topics[0].Partitions[0].ErrorCode
	}
	offset := func() string { return formatOffsets(do(c, offsetFetchRequest(8, "g", "t"))) }
	var codes []int16
	for version := range int16(5) {
		codes = append(codes, code(txnOffsetCommit(version, p, 7)))
	}
	equal(t, "not in the transaction", codeNames(codes...),
		strings.Repeat("INVALID_TXN_STATE ", 4)+"TRANSACTION_ABORTABLE")
	noGroup := txnOffsetCommit(5, p, 7)
	noGroup.Group = ""
	if got := code(noGroup); got != kerr.InvalidGroupID.Code {
		t.Errorf("no group: %d", got)
	}
	for version := int16(5); version <= 6; version++ {
		if got := code(txnOffsetCommit(version, p, 7)); got != 0 {
			t.Errorf("v%d: %d", version, got)
		}
	}
	equal(t, "pending", offset(), "g:0 t/0=UNSTABLE_OFFSET_COMMIT@-1 t/1=0@-1")
	p.end(c, true)
	equal(t, "committed", offset(), "g:0 t/0=0@7 t/1=0@-1")
	if got := code(txnOffsetCommit(5, p, 70)); got != 0 {
		t.Errorf("second transaction: %d", got)
	}
	p.end(c, false)
	equal(t, "aborted", offset(), "g:0 t/0=0@7 t/1=0@-1")
	for _, wrong := range []struct {
		p    producer
		code int16
	}{
		{producer{"tid", p.id, p.epoch - 1, id}, kerr.InvalidProducerEpoch.Code},
		{producer{"tid", p.id + 9, p.epoch, id}, kerr.InvalidProducerIDMapping.Code},
		{producer{"other", p.id, p.epoch, id}, kerr.InvalidProducerIDMapping.Code},
		{producer{"", p.id, p.epoch, id}, kerr.InvalidRequest.Code},
	} {
		if got := code(txnOffsetCommit(6, wrong.p, 1)); got != wrong.code {
			t.Errorf("%+v: %d, want %d", wrong.p, got, wrong.code)
		}
	}
}

// A broker that is not the coordinator returns the retriable NOT_COORDINATOR.
func TestGroupsWithoutACoordinator(t *testing.T) {
	c := dial(t, startServer(t))
	c.createTopic("t", 1)
	if r := do(c, joinRequest(9, "g", "")); r.ErrorCode != kerr.NotCoordinator.Code ||
		r.Generation != -1 {
		t.Errorf("join: %+v", r)
	}
	if r := do(c, joinRequest(9, "", "")); r.ErrorCode != kerr.InvalidGroupID.Code {
		t.Errorf("join without a group: %+v", r)
	}
	equal(t, "commit", formatCommit(do(c, offsetCommit(9, "g", "", -1, 7, "t", 0))),
		"t/0=NOT_COORDINATOR")
	equal(t, "fetch v8", formatOffsets(do(c, offsetFetchRequest(8, "g", "t"))), "g:NOT_COORDINATOR")
	equal(t, "fetch v1", formatOffsets(do(c, offsetFetchRequest(1, "g", "t"))),
		"t/0=NOT_COORDINATOR@-1 t/1=NOT_COORDINATOR@-1")
	if r := do(c, offsetFetchRequest(5, "g", "t")); r.ErrorCode != kerr.NotCoordinator.Code ||
		len(r.Topics) != 0 {
		t.Errorf("fetch v5: %+v", r)
	}
	if r := do(c, &kmsg.ListGroupsRequest{Version: 5}); r.ErrorCode != 0 || len(r.Groups) != 0 {
		t.Errorf("list: %+v", r)
	}
	r := do(c, &kmsg.DescribeGroupsRequest{Version: 6, Groups: []string{"g"}})
	if r.Groups[0].ErrorCode != kerr.NotCoordinator.Code {
		t.Errorf("describe: %+v", r)
	}
}

// Groups, members and offsets survive a restart without a rebalance.
func TestGroupsSurviveARestart(t *testing.T) {
	cfg := testConfig(t, t.TempDir(), "group.min.session.timeout.ms=1000")
	var member string
	withBroker(t, cfg, func(c *client) {
		c.findCoordinator()
		c.createTopic("t", 2)
		member = do(c, joinRequest(3, "g", "")).MemberID
		if r := do(c, syncRequest("g", member, 1, "mine")); r.ErrorCode != 0 {
			t.Fatalf("sync: %+v", r)
		}
		equal(t, "commit", formatCommit(do(c, offsetCommit(9, "g", member, 1, 7, "t", 0))), "t/0=0")
	})
	withBroker(t, cfg, func(c *client) {
		waitFor(t, "the load", func() bool {
			return formatOffsets(do(c, offsetFetchRequest(8, "g", "t"))) == "g:0 t/0=0@7 t/1=0@-1"
		})
		r := do(c, syncRequest("g", member, 1, ""))
		if r.ErrorCode != 0 || string(r.MemberAssignment) != "mine" {
			t.Errorf("sync after the restart: %+v", r)
		}
		equal(t, "commit", formatCommit(do(c, offsetCommit(9, "g", member, 1, 9, "t", 1))), "t/1=0")
	})
}

// withBroker starts a broker, calls f, and stops the broker.
func withBroker(t *testing.T, cfg *config.Broker, f func(c *client)) {
	t.Helper()
	s, stop := startStoppable(t, Options{Config: cfg})
	c := dial(t, s)
	f(c)
	c.conn.Close()
	stop()
}
