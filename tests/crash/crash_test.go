package crash

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

var settings = append(workload.GroupSettings(),
	"group.initial.rebalance.delay.ms=0",
	"group.min.session.timeout.ms=1000",
	"transaction.abort.timed.out.transaction.cleanup.interval.ms=1000",
	"offsets.topic.num.partitions=4",
	"transaction.state.log.num.partitions=4",
	"share.coordinator.state.topic.num.partitions=4",
	"log.segment.bytes=1048576",
	"log.recovery.max.bytes=20000", // advance the recovery points often
)

// envUint returns the value of an environment variable, or fallback if it is unset.
func envUint(t *testing.T, name string, fallback uint64) uint64 {
	t.Helper()
	s := os.Getenv(name)
	if s == "" {
		return fallback
	}
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

// newRand returns the test's random source and logs its seed.
func newRand(t *testing.T) *rand.Rand {
	t.Helper()
	seed := envUint(t, "CRASH_SEED", uint64(time.Now().UnixNano()))
	t.Logf("CRASH_SEED=%d", seed)
	return rand.New(rand.NewPCG(seed, 0))
}

func kills(t *testing.T) int {
	if testing.Short() {
		return 2
	}
	return int(envUint(t, "CRASH_KILLS", testenv.Size[uint64](2, 6)))
}

func newClient(b *brokertest.Broker, opts ...kgo.Opt) *kgo.Client {
	return workload.Brokers{b.Addr()}.NewClient(opts...)
}

// newLoad creates the topics of a load on b.
func newLoad(
	t *testing.T, ctx context.Context, b *brokertest.Broker, random *rand.Rand,
) *workload.Load {
	t.Helper()
	l := workload.New(ctx, workload.Options{
		Brokers: workload.Brokers{b.Addr()}, Seed: random.Uint64(), Timeout: 20 * time.Second,
		SessionTimeout: testenv.Size(time.Second, 3*time.Second),
	})
	createTopics(t, ctx, b, workload.Partitions, l.Topics()...)
	return l
}

func createTopics(
	t *testing.T, ctx context.Context, b *brokertest.Broker, n int32, topics ...string,
) {
	t.Helper()
	cl := newClient(b)
	defer cl.Close()
	resp, err := kadm.NewClient(cl).CreateTopics(ctx, n, 1, nil, topics...)
	if err == nil {
		err = resp.Error()
	}
	if err != nil {
		t.Fatalf("create topics: %v", err)
	}
}

// After repeated kills under mixed load, the topics match the clients' history.
func TestExactlyOnceAcrossKills(t *testing.T) {
	t.Parallel()
	brokertest.NeedOwn(t)
	random := newRand(t)
	n := kills(t)
	b := brokertest.Start(t, settings...)
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second+time.Duration(n)*4*time.Second)
	defer cancel()

	l := newLoad(t, ctx, b, random)
	l.Replicas = 1
	l.Start()
	for i := range n {
		workload.Wait(ctx, time.Duration(50+random.IntN(testenv.Size(300, 700)))*time.Millisecond)
		if random.IntN(8) == 0 {
			b.Stop()
		} else {
			b.Kill()
		}
		b.Restart()
		if ctx.Err() != nil {
			t.Fatalf("out of time after %d kills", i+1)
		}
	}
	workload.Wait(ctx, testenv.Size[time.Duration](100, 500)*time.Millisecond)
	before := l.Finish(t)

	// A clean restart must preserve the contents.
	b.Stop()
	b.Restart()
	if !before.Equal(l.Read(t)) {
		t.Error("a clean restart changed what readers see")
	}
	t.Logf("%d kills, %s", n, l.Summary())
}

// A commit that a crash interrupts is visible in all of its partitions or in none. If it was
// acknowledged, the broker must write the missing markers after the restart.
func TestInterruptedCommitIsAtomic(t *testing.T) {
	t.Parallel()
	brokertest.NeedOwn(t)
	random := newRand(t)
	b := brokertest.Start(t, settings...)
	const numPartitions = 30
	rounds := max(4, kills(t))
	ctx, cancel := context.WithTimeout(t.Context(),
		60*time.Second+time.Duration(rounds)*4*time.Second)
	defer cancel()
	createTopics(t, ctx, b, numPartitions, "wide")
	acked := make([]bool, rounds)
	for round := range rounds {
		acked[round] = commitAndCrash(t, ctx, b, numPartitions, round, random)
		b.Restart()
		// InitProducerId succeeds only after the previous transaction has ended.
		successor := newClient(b, kgo.TransactionalID("wide"))
		if _, _, err := successor.ProducerID(ctx); err != nil {
			t.Fatalf("round %d: the next producer: %v", round, err)
		}
		successor.Close()
	}
	got, err := workload.Brokers{b.Addr()}.ReadTopic(ctx, "wide")
	if err != nil {
		t.Fatal(err)
	}
	seen := make([]int, rounds)
	for _, rs := range got {
		for _, r := range rs {
			var round int
			if _, err := fmt.Sscanf(string(r.Value), "round %d", &round); err != nil {
				t.Fatalf("record %q", r.Value)
			}
			seen[round]++
		}
	}
	for round, n := range seen {
		if n != numPartitions && (n != 0 || acked[round]) {
			t.Errorf("round %d: %d of %d partitions have it, acknowledged: %v",
				round, n, numPartitions, acked[round])
		}
	}
	t.Logf("acknowledged %v, seen %v", acked, seen)
}

// commitAndCrash commits a transaction over all partitions and kills or stops the broker. It does
// so right after the response in even rounds, and during the commit otherwise. It reports whether
// the commit was acknowledged.
func commitAndCrash(
	t *testing.T, ctx context.Context, b *brokertest.Broker, numPartitions, round int,
	random *rand.Rand,
) bool {
	t.Helper()
	cl := newClient(b, kgo.TransactionalID("wide"))
	defer cl.Close()
	if err := cl.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	var rs []*kgo.Record
	for p := range numPartitions {
		rs = append(rs, &kgo.Record{
			Topic: "wide", Partition: int32(p), Value: fmt.Appendf(nil, "round %d", round),
		})
	}
	if err := cl.ProduceSync(ctx, rs...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	ending, cancel := context.WithCancel(ctx)
	defer cancel()
	end := make(chan error, 1)
	go func() { end <- cl.EndTransaction(ending, kgo.TryCommit) }()
	var err error
	responded := false
	if round%2 == 0 {
		err = <-end
		responded = true
	} else {
		workload.Wait(ctx, time.Duration(random.IntN(1500))*time.Microsecond)
	}
	if round%4 < 2 {
		b.Kill()
	} else {
		b.Stop()
	}
	cancel()
	if !responded {
		err = <-end
	}
	return err == nil
}
