package testbroker_test

import (
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/testbroker"
)

// A producer without idempotence repeats a record exactly if the fault came after the effect.
func TestFaultsComeBeforeOrAfterTheEffect(t *testing.T) {
	t.Parallel()
	for fault, want := range map[testbroker.Fault]string{
		{Cut: true}:                     "a b",
		{Cut: true, After: true}:        "a b b",
		{Error: kerr.NotEnoughReplicas}: "a b",
		{Error: kerr.RequestTimedOut, After: true, Count: 2, Topic: "t"}: "a b b b",
	} {
		for _, flush := range []string{"flush.messages=1", "flush.messages=100"} {
			b := testbroker.New(t, testbroker.Topic("t", 1, flush))
			c := connect(t, b, kgo.DisableIdempotentWrite())
			produce(t, c, "a")
			fault.API = "Produce"
			rule := b.Inject(fault)
			produce(t, c, "b")
			rule.Wait()
			equal(t, "records", contents(t, b), want)
		}
	}
}

func TestDelayHoldsARequestUntilItsRuleIsRemoved(t *testing.T) {
	t.Parallel()
	for after, want := range map[bool]string{false: "", true: "a"} {
		b := testbroker.New(t, testbroker.Topic("t", 1))
		rule := b.Inject(testbroker.Fault{API: "Produce", Delay: time.Hour, After: after})
		done := make(chan error, 1)
		connect(t, b).Produce(t.Context(), kgo.StringRecord("a"),
			func(_ *kgo.Record, err error) { done <- err })
		rule.Wait()
		equal(t, "records during the delay", contents(t, b), want)
		equal(t, "responses during the delay", len(done), 0)
		rule.Remove()
		must(t, <-done)
		equal(t, "records", contents(t, b), "a")
	}
}

// The consumers are in a session, so their requests no longer name the topic.
func TestTopicFaultsReachFetchSessions(t *testing.T) {
	t.Parallel()
	for api, opt := range map[string]kgo.Opt{
		"Fetch": kgo.ClientID("c"), "ShareFetch": kgo.ShareGroup("g"),
	} {
		b := testbroker.New(t, testbroker.Topic("t", 1), testbroker.Topic("u", 1))
		readFromStart(t, connect(t, b), "g")
		c := connect(t, b, kgo.ConsumeTopics("t", "u"), opt)
		produce(t, c, "a")
		poll(t, c, 1)
		rule := b.Inject(testbroker.Fault{API: api, Topic: "u", Error: kerr.InvalidRecord})
		var failed []kgo.FetchError
		for len(failed) == 0 {
			failed = c.PollFetches(t.Context()).Errors()
		}
		equal(t, api+" topic", failed[0].Topic, "u")
		equal(t, api+" error", failed[0].Err, error(kerr.InvalidRecord))
		equal(t, api+" hits", rule.Hits(), 1)
		produce(t, c, "b")
		equal(t, api+" value", string(poll(t, c, 1)[0].Value), "b")
	}
}

func readFromStart(t *testing.T, c *kgo.Client, group string) {
	req := &kmsg.IncrementalAlterConfigsRequest{}
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: new("earliest")},
		},
	}}
	_, err := req.RequestWith(t.Context(), c)
	must(t, err)
}

// join adds a member that sends no heartbeats to group g. It waits for the other members.
func join(t *testing.T, b *testbroker.Broker, instance string) func() *kmsg.JoinGroupResponse {
	c := connect(t, b)
	must(t, kadm.NewClient(c).FindGroupCoordinators(t.Context(), "g").Error())
	return func() *kmsg.JoinGroupResponse {
		resp, _ := (&kmsg.JoinGroupRequest{
			Group: "g", InstanceID: &instance, ProtocolType: "test",
			SessionTimeoutMillis: 1_200_000, RebalanceTimeoutMillis: 240_000,
			Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "p"}},
		}).RequestWith(t.Context(), c.Broker(1))
		return resp
	}
}

func describeGroup(t *testing.T, c *kgo.Client) kmsg.DescribeGroupsResponseGroup {
	resp, err := (&kmsg.DescribeGroupsRequest{Groups: []string{"g"}}).RequestWith(t.Context(), c)
	must(t, err)
	return resp.Groups[0]
}

// stall returns the response to a join that waits for a silent member, and that member's heartbeat.
func stall(
	t *testing.T, b *testbroker.Broker, c *kgo.Client,
) (<-chan *kmsg.JoinGroupResponse, func() error) {
	first := join(t, b, "silent")()
	_, err := (&kmsg.SyncGroupRequest{
		Group: "g", Generation: first.Generation, MemberID: first.MemberID,
		ProtocolType: new("test"), Protocol: new("p"),
	}).RequestWith(t.Context(), c.Broker(1))
	must(t, err)
	second := join(t, b, "waiting")
	joined := make(chan *kmsg.JoinGroupResponse, 1)
	go func() { joined <- second() }()
	for len(describeGroup(t, c).Members) < 2 {
	}
	return joined, func() error {
		resp, err := (&kmsg.HeartbeatRequest{
			Group: "g", Generation: first.Generation, MemberID: first.MemberID,
		}).RequestWith(t.Context(), c.Broker(1))
		must(t, err)
		return kerr.ErrorForCode(resp.ErrorCode)
	}
}

func TestMovedGroupCoordinatorRejectsAndReloads(t *testing.T) {
	t.Parallel()
	b := testbroker.New(t)
	joined, heartbeat := stall(t, b, connect(t, b))
	equal(t, "heartbeat", heartbeat(), error(kerr.RebalanceInProgress))
	b.MoveGroupCoordinator("g")
	equal(t, "waiting join", (<-joined).ErrorCode, kerr.NotCoordinator.Code)
	equal(t, "next heartbeat", heartbeat(), error(kerr.NotCoordinator))
	equal(t, "heartbeat to the stored generation", heartbeat(), nil)
}

func TestTransactionOutlivesItsCoordinator(t *testing.T) {
	t.Parallel()
	b := testbroker.New(t, testbroker.Topic("t", 1))
	p := connect(t, b, kgo.TransactionalID("x"))
	begin(t, p, "a")
	b.MoveTransactionCoordinator("x")
	must(t, p.EndTransaction(t.Context(), kgo.TryCommit))
	equal(t, "records", contents(t, b), "a")
}

func TestTimedOutTransactionIsAborted(t *testing.T) {
	t.Parallel()
	for name, timeOut := range map[string]func(*testbroker.Broker){
		"at once":   func(b *testbroker.Broker) { b.TimeOutTransaction("x") },
		"by a jump": func(b *testbroker.Broker) { b.AdvanceTime(5*time.Minute + time.Second) },
	} {
		b := testbroker.New(t, testbroker.Topic("t", 1))
		p := connect(t, b, kgo.TransactionalID("x"), kgo.TransactionTimeout(10*time.Minute))
		begin(t, p, "a")
		b.AdvanceTime(5 * time.Minute)
		equal(t, name, transactionState(t, p), "Ongoing")
		timeOut(b)
		equal(t, name, transactionState(t, p), "CompleteAbort")
		err := p.EndTransaction(t.Context(), kgo.TryCommit)
		if !errors.Is(err, kerr.ProducerFenced) && !errors.Is(err, kerr.InvalidTxnState) {
			t.Errorf("%s: the commit returned %v", name, err)
		}
		equal(t, name, contents(t, b), "")
	}
}

func transactionState(t *testing.T, c *kgo.Client) string {
	described, err := kadm.NewClient(c).DescribeTransactions(t.Context(), "x")
	must(t, err)
	return described["x"].State
}
