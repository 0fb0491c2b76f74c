//go:build torture && linux

package torture

import (
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

// broker controls Oncelog, or another broker through the commands in the environment.
type broker struct {
	t    *testing.T
	addr string
	own  *brokertest.Broker // nil for another broker
	log  *os.File

	mu        sync.Mutex    // guards the fields below
	downSince time.Time     // zero while the broker is up
	down      time.Duration // of the outages that have ended
}

func startBroker(t *testing.T, dir string) *broker {
	b := &broker{t: t, addr: brokertest.External(), log: createLog(t, dir, "broker")}
	if b.addr == "" {
		b.own = brokertest.StartIn(t, dir)
		b.addr = b.own.Addr()
	} else {
		for _, name := range []string{"BROKER_START", "BROKER_STOP", "BROKER_KILL"} {
			if os.Getenv(name) == "" {
				t.Fatalf("BOOTSTRAP needs a shell command in %s", name)
			}
		}
		b.do("START")
	}
	t.Cleanup(func() { b.do("STOP") })
	return b
}

func (b *broker) do(action string) {
	switch {
	case b.own == nil:
		cmd := exec.Command("sh", "-c", os.Getenv("BROKER_"+action))
		cmd.Stdout = b.log
		cmd.Stderr = b.log
		if err := cmd.Run(); err != nil {
			violation(b.t, "BROKER_%s: %v", action, err)
		}
	case action == "START":
		b.own.Restart()
	case action == "STOP":
		b.own.Stop()
		b.log.WriteString(b.own.Log())
	default:
		b.own.Kill()
		b.log.WriteString(b.own.Log())
	}
}

func (b *broker) restart(how string, away time.Duration) {
	logf(b.t, "broker: %s", how)
	b.mu.Lock()
	b.downSince = time.Now()
	b.mu.Unlock()
	b.do(how)
	workload.Wait(b.t.Context(), away)
	b.do("START")
	b.mu.Lock()
	b.down += time.Since(b.downSince)
	b.downSince = time.Time{}
	b.mu.Unlock()
	logf(b.t, "broker: ready")
}

// downtime returns the length of all outages so far.
func (b *broker) downtime() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.downSince.IsZero() {
		return b.down
	}
	return b.down + time.Since(b.downSince)
}

// now reads a clock that is stopped while the broker is down.
func (b *broker) now() time.Time { return time.Now().Add(-b.downtime()) }

func newClient(t *testing.T, addr string, options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options,
		kgo.SeedBrokers(strings.Split(addr, ",")...),
		kgo.MetadataMinAge(200*time.Millisecond), kgo.AlwaysRetryEOF(),
		kgo.RetryBackoffFn(func(int) time.Duration { return 200 * time.Millisecond }),
	)...)
	must(t, err)
	t.Cleanup(client.Close)
	return client
}
