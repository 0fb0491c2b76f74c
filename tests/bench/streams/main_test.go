//go:build bench && linux

package streams

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"testing"
	"time"

	"oncelog/tests/brokertest"
)

var (
	sentenceCount = flag.Int("sentences", 3_000_000, "input size of TestThroughput")
	sweepCount    = flag.Int("sweep", 200_000, "input size of TestPartitions")
	timedCount    = flag.Int("timed", 3_000_000, "input size of TestWindowsAndJoins")
	repeat        = flag.Duration("repeat", 6*time.Second, "how long TestThroughput repeats a load")
	window        = flag.Duration("window", 10*time.Second,
		"length of TestLatency, and of its warm-up")
	profiles = flag.String("profiles", "", "directory for the library's CPU and heap profiles")
)

// jobVariable holds a job in JSON. If it is set, the test binary runs that job instead of tests.
const jobVariable = "BENCH_JOB"

func TestMain(m *testing.M) {
	text := os.Getenv(jobVariable)
	if text == "" {
		brokertest.UseRelease()
		os.Exit(brokertest.Main(m.Run))
	}
	var j job
	err := json.Unmarshal([]byte(text), &j)
	if err == nil {
		err = j.run()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// poll blocks until done reports true, and reports whether it did so within timeout.
func poll(interval, timeout time.Duration, done func() bool) bool {
	deadline := time.Now().Add(timeout)
	for tick := time.Tick(interval); !done(); {
		if now := <-tick; now.After(deadline) {
			return false
		}
	}
	return true
}

// A goal bounds a figure. Zero means no bound.
type goal struct{ min, max float64 }

func (g goal) judge(value float64) string {
	switch {
	case value < g.min || g.max > 0 && value > g.max:
		return fmt.Sprintf("goal %g MISSED", cmp.Or(g.min, g.max))
	case g != goal{}:
		return fmt.Sprintf("goal %g met", cmp.Or(g.min, g.max))
	}
	return ""
}

func report(what string, value float64, g goal) {
	fmt.Printf("  %-40s %9.2f  %s\n", what, value, g.judge(value))
}

// compare prints a figure of both sides and their ratio. theirs is zero if Streams did not run.
func compare(what string, ours, theirs float64, g goal) {
	if theirs == 0 {
		report(what, ours, goal{})
		return
	}
	fmt.Printf("  %-40s %9.2f  Streams %8.2f  ratio %7.3f  %s\n",
		what, ours, theirs, ours/theirs, g.judge(ours/theirs))
}
