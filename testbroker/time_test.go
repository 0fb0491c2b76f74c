package testbroker_test

import (
	"encoding/base64"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"oncelog/testbroker"
)

const day = 24 * time.Hour

func TestJumpEndsRebalancesAndSessions(t *testing.T) {
	t.Parallel()
	b := testbroker.New(t)
	c := connect(t, b)
	joined, _ := stall(t, b, c)
	b.AdvanceTime(2 * time.Minute)
	equal(t, "state", describeGroup(t, c).State, "PreparingRebalance")
	b.AdvanceTime(2 * time.Minute)
	equal(t, "state", describeGroup(t, c).State, "CompletingRebalance")
	equal(t, "join", (<-joined).ErrorCode, 0)
	b.AdvanceTime(20 * time.Minute)
	equal(t, "members", len(describeGroup(t, c).Members), 0)
}

// The jump leaves 50 ms of the rebalance timeout, so the timer must have been reset.
func TestTimersRunOnAfterAJump(t *testing.T) {
	t.Parallel()
	b := testbroker.New(t)
	joined, _ := stall(t, b, connect(t, b))
	b.AdvanceTime(4*time.Minute - 50*time.Millisecond)
	equal(t, "join", (<-joined).ErrorCode, 0)
}

func TestJumpExpiresOffsetsIDsAndRecords(t *testing.T) {
	t.Parallel()
	b := testbroker.New(t, testbroker.Topic("t", 1))
	p := connect(t, b, kgo.TransactionalID("x"))
	begin(t, p, "a")
	must(t, p.EndTransaction(t.Context(), kgo.TryCommit))
	admin := kadm.NewClient(p)
	offsets := kadm.Offsets{}
	offsets.AddOffset("t", 0, 1, -1)
	must(t, admin.CommitAllOffsets(t.Context(), "g", offsets))
	type left struct{ producers, ids, offsets, start int }
	count := func() left {
		producers, err := admin.DescribeProducers(t.Context(), offsets.TopicsSet())
		must(t, err)
		ids, err := admin.ListTransactions(t.Context(), nil, nil)
		must(t, err)
		committed, _ := admin.FetchOffsets(t.Context(), "g")
		starts, err := admin.ListStartOffsets(t.Context(), "t")
		must(t, err)
		return left{
			len(producers.SortedProducers()), len(ids), len(committed), int(starts["t"][0].Offset),
		}
	}
	b.AdvanceTime(day - time.Hour)
	equal(t, "before a day", count(), left{1, 1, 1, 0})
	b.AdvanceTime(6*day + 59*time.Minute)
	equal(t, "before a week", count(), left{0, 1, 1, 0})
	b.AdvanceTime(time.Minute + time.Second)
	equal(t, "after a week", count(), left{0, 0, 0, 2})
}

func TestJumpCompacts(t *testing.T) {
	t.Parallel()
	b := testbroker.New(t, testbroker.Topic("t", 1, "cleanup.policy=compact",
		"segment.ms=3600000", "min.compaction.lag.ms=86400000"))
	produce(t, connect(t, b), "k=1", "j=1", "k=2")
	b.AdvanceTime(2 * time.Hour)
	equal(t, "within the lag", contents(t, b), "k=1 j=1 k=2")
	b.AdvanceTime(day)
	equal(t, "after the lag", contents(t, b), "j=1 k=2")
}

func TestJumpMovesTheAppendTime(t *testing.T) {
	t.Parallel()
	b := testbroker.New(t, testbroker.Topic("t", 1, "message.timestamp.type=LogAppendTime"))
	b.AdvanceTime(365 * day)
	c := connect(t, b, kgo.ConsumeTopics("t"))
	produce(t, c, "a")
	equal(t, "days ahead", time.Until(poll(t, c, 1)[0].Timestamp).Round(day), 365*day)
}

func TestJumpReleasesShareLocks(t *testing.T) {
	t.Parallel()
	b := testbroker.New(t, testbroker.Topic("t", 1), testbroker.Settings(
		"group.share.record.lock.duration.ms=3000000", "group.share.session.timeout.ms=9000000",
		"group.share.max.record.lock.duration.ms=3000000",
		"group.share.max.session.timeout.ms=9000000"))
	p := connect(t, b)
	readFromStart(t, p, "g")
	produce(t, p, "a")
	first := connect(t, b, kgo.ConsumeTopics("t"), kgo.ShareGroup("g"))
	equal(t, "deliveries", poll(t, first, 1)[0].DeliveryCount(), 1)
	b.AdvanceTime(time.Hour)
	equal(t, "deliveries", poll(t, first, 1)[0].DeliveryCount(), 2)
}

func TestJumpExpiresDelegationTokens(t *testing.T) {
	t.Parallel()
	b := testbroker.New(t, testbroker.Settings(
		"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256", "delegation.token.secret.key=secret",
		"sasl.mechanism.inter.broker.protocol=PLAIN",
		"listener.name.plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain."+
			`PlainLoginModule required user_alice="secret";`))
	admin := kadm.NewClient(connect(t, b,
		kgo.SASL(plain.Auth{User: "alice", Pass: "secret"}.AsMechanism())))
	b.AdvanceTime(30 * day)
	token, err := admin.CreateDelegationToken(t.Context(), kadm.CreateDelegationToken{})
	must(t, err)
	logsIn := func() bool {
		auth := scram.Auth{
			User: token.TokenID, Pass: base64.StdEncoding.EncodeToString(token.HMAC), IsToken: true,
		}
		return connect(t, b, kgo.SASL(auth.AsSha256Mechanism())).Ping(t.Context()) == nil
	}
	b.AdvanceTime(day - time.Hour)
	equal(t, "login before the expiry", logsIn(), true)
	b.AdvanceTime(2 * time.Hour)
	equal(t, "login after the expiry", logsIn(), false)
	tokens, err := admin.DescribeDelegationTokens(t.Context())
	must(t, err)
	equal(t, "tokens", len(tokens), 0)
}
