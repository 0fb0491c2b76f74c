package orders

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/testbroker"
)

func newBroker(t *testing.T) *testbroker.Broker {
	t.Parallel()
	return testbroker.New(t, testbroker.Topic("orders", 1), testbroker.Topic("payments", 1))
}

// The broker writes the record or the commit, and the connection breaks before the response.
func TestLostResponseGivesNoDuplicate(t *testing.T) {
	for _, api := range []string{"Produce", "EndTxn"} {
		t.Run(api, func(t *testing.T) {
			b := newBroker(t)
			cut := b.Inject(testbroker.Fault{API: api, Cut: true, After: true})
			if err := Place(t.Context(), b.Addr(), "book", func() {}); err != nil {
				t.Fatal(err)
			}
			cut.Wait()
			expect(t, b, "book")
		})
	}
}

func TestTimedOutTransactionIsRetried(t *testing.T) {
	b := newBroker(t)
	charges := 0
	err := Place(t.Context(), b.Addr(), "book", func() {
		charges++
		if charges == 1 {
			b.TimeOutTransaction("orders")
		}
	})
	if err != nil || charges != 2 {
		t.Fatalf("%d attempts, error %v", charges, err)
	}
	expect(t, b, "book")
}

func TestNoOrderWithoutItsPayment(t *testing.T) {
	b := newBroker(t)
	refusal := b.Inject(testbroker.Fault{
		API: "Produce", Topic: "payments", Error: kerr.InvalidRecord, Count: testbroker.Always,
	})
	if err := Place(t.Context(), b.Addr(), "book", func() {}); err == nil {
		t.Fatal("the order was placed")
	}
	refusal.Remove()
	expect(t, b)
}

// expect checks the committed orders and payments. It places one more, to know where they end.
func expect(t *testing.T, b *testbroker.Broker, want ...string) {
	t.Helper()
	if err := Place(t.Context(), b.Addr(), "end", func() {}); err != nil {
		t.Fatal(err)
	}
	for _, topic := range []string{"orders", "payments"} {
		client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()), kgo.ConsumeTopics(topic),
			kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		var got []string
		for !slices.Contains(got, "end") {
			for _, r := range client.PollFetches(t.Context()).Records() {
				got = append(got, string(r.Value))
			}
		}
		got = got[:len(got)-1]
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", topic, got, want)
		}
	}
}
