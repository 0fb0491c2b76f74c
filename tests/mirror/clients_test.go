package mirror

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"oncelog/internal/testenv"
	"oncelog/tests/workload"
)

// A client starts its programs on the source. It returns the topic of their transactions, and the
// function that waits for them and checks their output.
type client func(t *testing.T, source *site, id string) (output string, finish func())

func loadOf(start func(*workload.Load, *testing.T)) client {
	return func(t *testing.T, source *site, id string) (string, func()) {
		l := newLoad(t, source, id)
		start(l, t)
		awaitProgress(t, l)
		return id + "out", func() {
			awaitProgress(t, l)
			l.Finish(t)
		}
	}
}

// programOf runs the modes prepare, app and check of the command in an environment variable.
func programOf(variable, suffix, mode string) client {
	return func(t *testing.T, source *site, id string) (string, func()) {
		start := func(what string, args ...string) *program {
			return startProgram(t, slices.Concat(strings.Fields(os.Getenv(variable)),
				[]string{what, strings.Join(source.clients(), ","), id}, args)...)
		}
		if p := start("prepare"); p.wait() != nil {
			t.Fatal(&p.output)
		}
		app := start("app", t.TempDir(), mode)
		admin := kadm.NewClient(source.client())
		testenv.Eventually(t, 2*timeout, func() error { // it may start more slowly than check feeds
			workload.Wait(t.Context(), time.Second/2)
			listed, err := admin.ListTransactions(t.Context(), nil, nil)
			if !strings.Contains(fmt.Sprint(listed.TransactionalIDs()), id) {
				return fmt.Errorf("the program has no producer: %v\n%s", err, &app.output)
			}
			return nil
		})
		check := start("check", "30", "120")
		t.Cleanup(func() {
			if t.Failed() {
				t.Logf("the program's output:\n%s\n%s", &app.output, &check.output)
			}
		})
		return id + suffix, func() {
			err := check.wait()
			if strings.Contains(app.output.String(), "restarting:") {
				t.Log("the program has restarted itself")
			}
			if out := check.output.String(); err != nil || strings.Contains(out, "FAIL ") ||
				!strings.Contains(out, "PASS ") {
				t.Errorf("the check has failed: %v", err)
			}
		}
	}
}

// watchCommits returns a function that stops it, and returns the longest time for which the last
// stable offsets of a topic have stood still.
func watchCommits(s *site, topic string) (stop func() time.Duration) {
	ctx, cancel := context.WithCancel(s.t.Context())
	admin := kadm.NewClient(s.client())
	result := make(chan time.Duration, 1)
	go func() {
		var longest time.Duration
		last := int64(0)
		since := time.Now()
		for ctx.Err() == nil {
			sum := stableSum(ctx, admin, topic)
			longest = max(longest, time.Since(since))
			if sum > last {
				last = sum
				since = time.Now()
			}
			workload.Wait(ctx, 50*time.Millisecond)
		}
		result <- longest
	}()
	return func() time.Duration {
		cancel()
		return <-result
	}
}

// Each client goes through a move of its own, which it must not notice in its results.
func TestClients(t *testing.T) {
	if os.Getenv("STREAMS") == "" {
		t.Skip("tests/suites/run move supplies the programs")
	}
	source := startSource(t, 3)
	for i, c := range []struct {
		name  string
		start client
	}{
		{"franz-go", loadOf(func(l *workload.Load, _ *testing.T) { l.Start() })},
		{"java", loadOf((*workload.Load).StartJava)},
		{"librdkafka", programOf("LIBRDKAFKA", "-out", "")},
		{"streams", programOf("STREAMS", "-counts", "classic")},
		{"flink", programOf("FLINK", "-out", "pooling")},
	} {
		for _, kill := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/kill=%t", c.name, kill), func(t *testing.T) {
				source.t = t
				source.pointAt(source)
				mirror := startOncelog(t, 3, mirrorOf(t, source.direct))
				output, finish := c.start(t, source, fmt.Sprintf("move-%d-%t", i, kill))
				awaitCommits(mirror, output)
				stop := watchCommits(mirror, output)
				dirs := move(source, mirror, kill)
				awaitCommits(mirror, output)
				t.Logf("the longest pause is %.1f s", stop().Seconds())
				finish()
				wantSameBytes(t, source, dirs...)
				mirror.cluster.Kill()
			})
		}
	}
}

// awaitCommits blocks until the last stable offsets of a topic have advanced three times.
func awaitCommits(s *site, topic string) {
	admin := kadm.NewClient(s.client())
	last := int64(0)
	advances := -1
	testenv.Eventually(s.t, 2*timeout, func() error {
		workload.Wait(s.t.Context(), 200*time.Millisecond)
		if sum := stableSum(s.t.Context(), admin, topic); sum > last {
			last = sum
			advances++
		}
		if advances < 3 {
			return fmt.Errorf("%s stands at %d", topic, last)
		}
		return nil
	})
}

// stableSum returns the sum of the last stable offsets that a topic's leaders report promptly.
func stableSum(ctx context.Context, admin *kadm.Client, topic string) (sum int64) {
	ctx, cancel := context.WithTimeout(ctx, time.Second/2)
	defer cancel()
	ends, _ := admin.ListCommittedOffsets(ctx, topic)
	ends.Each(func(o kadm.ListedOffset) { sum += o.Offset })
	return sum
}
