package testbroker_test

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"go.uber.org/goleak"

	"oncelog/testbroker"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func equal[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func eachMode[T interface{ Run(string, func(T)) bool }](t T, f func(T, testbroker.Option)) {
	t.Run("memory", func(t T) { f(t, testbroker.Settings()) })
	t.Run("disk", func(t T) { f(t, testbroker.OnDisk()) })
}

func connect(t testing.TB, b *testbroker.Broker, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(b.Addr()), kgo.DefaultProduceTopic("t"), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(10 * time.Millisecond), kgo.FetchMaxWait(50 * time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 5 * time.Millisecond }),
		kgo.DisableClientMetrics(), kgo.AlwaysRetryEOF(),
	}, opts...)...)
	must(t, err)
	t.Cleanup(c.Close)
	return c
}

// produce writes records, each given as "value" or "key=value".
func produce(t testing.TB, c *kgo.Client, records ...string) {
	t.Helper()
	for _, text := range records {
		key, _, _ := strings.Cut(text, "=")
		must(t, c.ProduceSync(t.Context(), kgo.KeyStringRecord(key, text)).FirstErr())
	}
}

func begin(t testing.TB, c *kgo.Client, records ...string) {
	t.Helper()
	must(t, c.BeginTransaction())
	produce(t, c, records...)
}

func poll(t testing.TB, c *kgo.Client, n int) (records []*kgo.Record) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for len(records) < n {
		records = append(records, c.PollRecords(ctx, n-len(records)).Records()...)
		must(t, ctx.Err())
	}
	return records
}

// contents returns the committed values of topic t. It appends one to find the end.
func contents(t testing.TB, b *testbroker.Broker) string {
	t.Helper()
	c := connect(t, b, kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	end := kgo.KeyStringRecord("end", "end")
	must(t, c.ProduceSync(t.Context(), end).FirstErr())
	var values []string
	for r := poll(t, c, 1)[0]; r.Offset < end.Offset; r = poll(t, c, 1)[0] {
		if string(r.Value) != "end" {
			values = append(values, string(r.Value))
		}
	}
	c.Close()
	return strings.Join(values, " ")
}

// A recorder is a fake test whose output and cleanup the caller controls.
type recorder struct {
	testing.TB
	output   string
	failed   bool
	cleanups []func()
}

func (r *recorder) Cleanup(f func())                { r.cleanups = append(r.cleanups, f) }
func (r *recorder) Failed() bool                    { return r.failed }
func (r *recorder) Logf(format string, args ...any) { r.output += fmt.Sprintf(format, args...) }

func (r *recorder) Fatalf(format string, args ...any) {
	r.failed = true
	r.Logf(format, args...)
	runtime.Goexit()
}

func (r *recorder) cleanUp() {
	for _, f := range slices.Backward(r.cleanups) {
		f()
	}
}

// outputOf runs f as a test of its own.
func outputOf(t *testing.T, f func(testing.TB)) string {
	r := &recorder{TB: t}
	done := make(chan struct{})
	go func() {
		defer close(done)
		f(r)
	}()
	<-done
	r.cleanUp()
	return r.output
}
