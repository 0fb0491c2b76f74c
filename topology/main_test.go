package topology

import (
	"flag"
	"fmt"
	"os"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

// maxWait bounds every wait. Only a failing test uses it up.
const maxWait = 30 * time.Second

type suite struct{ *testing.M }

func (s suite) Run() int {
	return brokertest.Main(func() int {
		flag.Set("test.parallel", "16") // the tests mostly wait, also with the race detector
		return max(s.M.Run(), shared.stop())
	})
}

func TestMain(m *testing.M) {
	for _, name := range []string{"TOPOLOGY_BROKERS", "TOPOLOGY_INSTANCE", "TOPOLOGY_DIR"} {
		os.Unsetenv(name)
	}
	// A child process with the race detector otherwise idles for a second when it exits.
	os.Setenv("GORACE", os.Getenv("GORACE")+" atexit_sleep_ms=0")
	// The fuzzing engine leaves its signal handler behind.
	goleak.VerifyTestMain(suite{m}, goleak.IgnoreAnyFunction("os/signal.NotifyContext.func1"))
}

// A broker in BOOTSTRAP needs the same group settings.
var brokerSettings = []string{
	"group.initial.rebalance.delay.ms=0", "group.min.session.timeout.ms=100",
	"offsets.topic.num.partitions=1", "offsets.topic.replication.factor=1",
	"transaction.state.log.num.partitions=1", "transaction.state.log.replication.factor=1",
	"transaction.state.log.min.isr=1",
	"log.retention.ms=-1", // Some tests have records from 1970.
}

func startBroker(t testing.TB, more ...string) *brokertest.Broker {
	return brokertest.Start(t, append(more, brokerSettings...)...)
}

// shared serves all tests that do not kill their broker.
var shared sharedBroker

// A sharedBroker outlives the test that starts it. To brokertest it is a test that ends with stop.
type sharedBroker struct {
	testing.TB
	once     sync.Once
	broker   *brokertest.Broker
	cleanups []func()
	exitCode int
}

func (s *sharedBroker) get(t *testing.T) *brokertest.Broker {
	s.once.Do(func() {
		s.TB = t
		s.broker = startBroker(s)
	})
	if s.broker == nil {
		t.Fatal("the broker did not start")
	}
	return s.broker
}

func (s *sharedBroker) stop() int {
	for _, f := range s.cleanups {
		f()
	}
	return s.exitCode
}

func (s *sharedBroker) Cleanup(f func()) { s.cleanups = append([]func(){f}, s.cleanups...) }

func (s *sharedBroker) Failed() bool { return s.exitCode != 0 }

func (s *sharedBroker) Logf(format string, args ...any) { fmt.Printf(format+"\n", args...) }

func (s *sharedBroker) Errorf(format string, args ...any) {
	s.Logf(format, args...)
	s.exitCode = 1
}

func (s *sharedBroker) TempDir() string {
	dir, err := os.MkdirTemp("", "topology-broker-")
	check(s, err)
	s.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func slow(t *testing.T) {
	if !testenv.Exhaustive() {
		t.Skip("takes seconds; set ONCELOG_EXHAUSTIVE=1")
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func equal[T any](t testing.TB, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("\ngot  %v\nwant %v", got, want)
	}
}

// wantError requires an error of one line that contains all parts.
func wantError(t testing.TB, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if text := fmt.Sprint(err); !strings.Contains(text, part) || strings.Contains(text, "\n") {
			t.Fatalf("error %q, want one line with %q", text, part)
		}
	}
}

// eventually polls state that has no notification, until it equals want.
func eventually[T any](t testing.TB, want T, get func() T) {
	t.Helper()
	var got T
	if !testenv.Poll(maxWait, func() bool {
		got = get()
		return reflect.DeepEqual(got, want)
	}) {
		equal(t, got, want)
	}
}

func await(t testing.TB, event <-chan struct{}) {
	t.Helper()
	select {
	case <-event:
	case <-time.After(maxWait):
		t.Fatal("timed out")
	}
}
