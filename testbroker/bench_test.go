package testbroker_test

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/testbroker"
)

// BenchmarkNew reports the time from New to a ready broker, and from there to the first commit of
// a transaction and to a group's first record.
func BenchmarkNew(b *testing.B) {
	eachMode(b, func(b *testing.B, mode testbroker.Option) {
		var ready, committed, consumed time.Duration
		for b.Loop() {
			t := &recorder{TB: b}
			began := time.Now()
			lap := func(total *time.Duration) {
				*total += time.Since(began)
				began = time.Now()
			}
			broker := testbroker.New(t, mode, testbroker.Topic("t", 1))
			lap(&ready)
			p := connect(t, broker, kgo.TransactionalID("x"))
			begin(t, p, "a")
			must(t, p.EndTransaction(b.Context(), kgo.TryCommit))
			lap(&committed)
			poll(t, connect(t, broker, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t")), 1)
			lap(&consumed)
			t.cleanUp()
		}
		for unit, d := range map[string]time.Duration{
			"ms/ready": ready, "ms/transaction": committed, "ms/join": consumed,
		} {
			b.ReportMetric(d.Seconds()*1000/float64(b.N), unit)
		}
	})
}
