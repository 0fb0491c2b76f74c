package compat

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/testbroker"
	"oncelog/tests/brokertest"
)

// This is a test, because the package needs one. It uses every name of the package.
func TestTestbroker(t *testing.T) {
	options := []testbroker.Option{
		testbroker.OnDisk(), testbroker.Topic("orders", 1, "retention.ms=-1"),
		testbroker.Settings("log.flush.interval.messages=1"),
	}
	var b *testbroker.Broker = testbroker.New(t, options...)
	client := must(kgo.NewClient(kgo.SeedBrokers(b.Addr()), kgo.TransactionalID("x"),
		kgo.ConsumerGroup("g"), kgo.ConsumeTopics("orders"), kgo.DefaultProduceTopic("orders"),
		kgo.MetadataMinAge(10*time.Millisecond), brokertest.ExactCommits()))
	defer client.Close()

	var rule *testbroker.Rule = b.Inject(testbroker.Fault{
		API: "Produce", ClientID: "kgo", Topic: "orders", Group: "", TransactionalID: "x",
		Count: 1, Error: kerr.RequestTimedOut, Delay: time.Millisecond, Cut: false, After: true,
	})
	b.Inject(testbroker.Fault{Cut: true, ClientID: "other", Count: testbroker.Always}).Remove()
	if err := client.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	record := must(client.ProduceSync(ctx, kgo.StringRecord("book")).First())
	rule.Wait()
	client.PollFetches(ctx)

	b.MoveGroupCoordinator("g")
	b.MoveTransactionCoordinator("x")
	b.Crash()
	b.Restart()
	b.TimeOutTransaction("x")
	b.AdvanceTime(time.Hour)
	err := client.EndTransaction(ctx, kgo.TryCommit)
	if err == nil || record.Offset != 0 || rule.Hits() != 1 || b.Dir() == "" ||
		time.Until(b.Now()) < time.Minute {
		t.Errorf("commit: %v, offset %d, %d hits, at %v", err, record.Offset, rule.Hits(), b.Now())
	}
}
