package crash

import (
	"context"
	"math/rand/v2"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

// The check command reports no corruption, neither under load nor after a kill.
func TestCheckFindsNoDamage(t *testing.T) {
	t.Parallel()
	brokertest.NeedOwn(t)
	random := newRand(t)
	// Each check reads all data, and the load goes on meanwhile. So one broker would need far more
	// than twice the time for twice the kills.
	const killsPerBroker = 5
	for left := max(1, kills(t)/2); left > 0 && !t.Failed(); left -= killsPerBroker {
		t.Run("broker", func(t *testing.T) {
			checkAcrossKills(t, random, min(left, killsPerBroker))
		})
	}
}

func checkAcrossKills(t *testing.T, random *rand.Rand, n int) {
	b := brokertest.Start(t, append([]string{
		"log.retention.check.interval.ms=50", "log.initial.task.delay.ms=0",
		"log.cleaner.backoff.ms=20",
		"log.segment.delete.delay.ms=50", "log.cleaner.delete.retention.ms=100",
	}, settings...)...)
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second+time.Duration(n)*10*time.Second)
	defer cancel()
	check := func(args ...string) {
		t.Helper()
		out, err := exec.Command(brokertest.Binary(t),
			append([]string{"check", "--quiet", b.Dir()}, args...)...).CombinedOutput()
		if err != nil {
			t.Errorf("check %v: %v\n%s", args, err, out)
		}
	}

	l := newLoad(t, ctx, b, random)
	l.Start()
	var churning sync.WaitGroup
	for _, policy := range []string{"compact", "delete"} {
		churning.Go(func() {
			for ctx.Err() == nil {
				churn(ctx, b, policy)
			}
		})
	}
	for i := 0; i < n && !t.Failed(); i++ {
		for range testenv.Size(2, 4) {
			workload.Wait(ctx, time.Duration(random.IntN(200))*time.Millisecond)
			check("--live")
		}
		b.Kill()
		check()
		b.Restart()
	}
	if ctx.Err() != nil {
		t.Error("the load ended before the last kill")
	}
	cancel()
	l.Close()
	churning.Wait()
	b.Kill()
	check()
}

// churn creates a topic whose segments are soon compacted or removed, fills it, and deletes it.
// Errors are ignored, as the broker may be down.
func churn(ctx context.Context, b *brokertest.Broker, policy string) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	cl := newClient(b, kgo.DisableIdempotentWrite())
	defer cl.Close()
	admin := kadm.NewClient(cl)
	_, _ = admin.CreateTopic(ctx, 2, 1, map[string]*string{
		"cleanup.policy":            &policy,
		"segment.ms":                new("10"),
		"retention.ms":              new("50"),
		"min.cleanable.dirty.ratio": new("0.01"),
	}, policy)
	for i := range 100 {
		cl.Produce(ctx, &kgo.Record{
			Topic: policy, Key: []byte{byte(i % 3)}, Value: []byte("value"),
		}, nil)
		workload.Wait(ctx, 3*time.Millisecond)
	}
	_, _ = admin.DeleteTopic(ctx, policy)
}
