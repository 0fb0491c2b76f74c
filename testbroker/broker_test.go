package testbroker_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/testbroker"
)

func TestRestartKeepsDataRulesAndClock(t *testing.T) {
	t.Parallel()
	eachMode(t, func(t *testing.T, mode testbroker.Option) {
		b := testbroker.New(t, mode, testbroker.Topic("t", 1))
		c := connect(t, b)
		produce(t, c, "a")
		b.AdvanceTime(time.Hour)
		rule := b.Inject(testbroker.Fault{API: "Produce", Error: kerr.NotEnoughReplicas})
		b.Restart()
		produce(t, c, "b")
		equal(t, "hits", rule.Hits(), 1)
		equal(t, "records", contents(t, b), "a b")
		equal(t, "the clock is ahead", time.Until(b.Now()) > 50*time.Minute, true)
		_, err := os.Stat(filepath.Join(b.Dir(), "t-0"))
		equal(t, "files on disk", err == nil, b.Dir() != "")
	})
}

func TestCrashLosesOnlyUnsyncedRecords(t *testing.T) {
	t.Parallel()
	eachMode(t, func(t *testing.T, mode testbroker.Option) {
		for setting, want := range map[string]string{
			"num.partitions=1": "synced", "log.flush.interval.messages=1": "synced written",
		} {
			b := testbroker.New(t, mode, testbroker.Topic("t", 1), testbroker.Settings(setting))
			produce(t, connect(t, b), "synced")
			b.Restart()
			produce(t, connect(t, b), "written")
			b.Crash()
			equal(t, setting, contents(t, b), want)
			b.Crash()
			b.Crash()
			equal(t, setting, contents(t, b), want)
		}
	})
}

func TestClientsCarryOnAfterACrash(t *testing.T) {
	t.Parallel()
	eachMode(t, func(t *testing.T, mode testbroker.Option) {
		b := testbroker.New(t, mode, testbroker.Topic("t", 1),
			testbroker.Settings("log.flush.interval.messages=1"))
		p := connect(t, b, kgo.TransactionalID("x"))
		c := connect(t, b, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"),
			kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		for _, value := range []string{"a", "b", "c"} {
			begin(t, p, value)
			b.Crash()
			must(t, p.EndTransaction(t.Context(), kgo.TryCommit))
			equal(t, "value", string(poll(t, c, 1)[0].Value), value)
		}
	})
}

func TestMistakesFailTheTestWithOneLine(t *testing.T) {
	t.Parallel()
	with := func(o testbroker.Option) func(testing.TB) {
		return func(t testing.TB) { testbroker.New(t, o) }
	}
	inject := func(f testbroker.Fault) func(testing.TB) {
		return func(t testing.TB) { testbroker.New(t).Inject(f) }
	}
	for want, f := range map[string]func(testing.TB){
		"num.partitions":          with(testbroker.Settings("num.partition=1")),
		"listeners cannot be set": with(testbroker.Settings("listeners=PLAINTEXT://:1")),
		"retention.ms":            with(testbroker.Topic("t", 1, "retention.ms=soon")),
		"did you mean Produce?":   inject(testbroker.Fault{API: "Prodce", Cut: true}),
		"needs an error":          inject(testbroker.Fault{API: "Produce"}),
		"no coordinator yet": func(t testing.TB) {
			testbroker.New(t).MoveGroupCoordinator("g")
		},
		"only forward": func(t testing.TB) { testbroker.New(t).AdvanceTime(-1) },
		"has 0 of 1 hits": func(t testing.TB) {
			rule := testbroker.New(t).Inject(testbroker.Fault{Cut: true})
			rule.Remove()
			rule.Wait()
		},
	} {
		if got, _, _ := strings.Cut(outputOf(t, f), "\n"); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestOnlyAFailedTestShowsTheLog(t *testing.T) {
	t.Parallel()
	equal(t, "output", outputOf(t, func(t testing.TB) { testbroker.New(t) }), "")
	got := outputOf(t, func(t testing.TB) {
		testbroker.New(t)
		t.Fatalf("failed")
	})
	if !strings.Contains(got, `level=WARN msg="test.faults.enable is set`) {
		t.Errorf("got %q", got)
	}
}
