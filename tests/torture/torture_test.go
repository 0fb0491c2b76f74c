//go:build torture && linux

package torture

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

var (
	duration = flag.Duration("duration", 2*time.Minute, "how long to inject faults")
	seed     = flag.Uint64("seed", rand.Uint64N(1e9), "seed of the input and the faults")
	keepDir  = flag.String("dir", "", "new `directory` for logs and data, kept after the run")
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

// run is owned by the goroutine of the test.
type run struct {
	t         *testing.T
	random    *rand.Rand
	broker    *broker
	feeder    *feeder
	observer  *observer
	processes [][]*process // by example
	faults    map[string]int
}

func TestExamplesSurviveFaults(t *testing.T) {
	dir := workDir(t)
	logf(t, "seed %d, duration %v, directory %s", *seed, *duration, dir)
	r := &run{t: t, random: rand.New(rand.NewPCG(*seed, 0)), faults: map[string]int{}}
	r.broker = startBroker(t, dir)
	r.feeder = startFeeder(t, r.broker.addr)
	for i := range examples {
		r.processes = append(r.processes, startProcesses(t, dir, r.broker, i))
	}
	r.observer = startObserver(t, dir, r.broker)
	r.awaitLanes()
	views := followTables(t, dir, r.broker)
	r.observer.beginLiveness()
	for round, end := 0, time.Now().Add(*duration); time.Now().Before(end); round++ {
		r.injectRound(round)
		r.awaitLanes()
		workload.Wait(t.Context(), r.between(time.Second, 3*time.Second))
	}
	// The last victims return while input still flows.
	for _, p := range slices.Concat(r.processes...) {
		p.recall()
	}
	r.awaitLanes()
	r.observer.endLiveness()
	r.feeder.stop()
	if !testenv.Poll(time.Minute, r.observer.drained) {
		violation(t, "input is still unprocessed after a minute")
	}
	r.observer.stop()
	logf(t, "faults: %v; broker down for %v", r.faults, r.broker.downtime().Round(time.Second))
	checkViews(t, views, check(t, r.observer.history, r.feeder.sent))
}

// injectRound injects the faults of one round.
func (r *run) injectRound(round int) {
	for i, processes := range r.processes {
		f := r.drawFault()
		pick := r.random.IntN(6)
		burst := r.between(0, 80*time.Millisecond)
		if round == i {
			f = longPause // even a short run has one for each example
		}
		running := slices.DeleteFunc(slices.Clone(processes), (*process).isAway)
		if len(running) > 1 {
			r.feeder.burst(examples[i:i+1], burst)
			running[pick%len(running)].inject(f)
			r.faults[f.name]++
		}
	}
	if round%10 == 2 {
		how := []string{"KILL", "STOP", "KILL"}[round/10%3]
		r.feeder.burst(examples, r.between(0, 80*time.Millisecond))
		r.broker.restart(how, r.between(0, 8*time.Second))
		r.faults["broker "+how]++
	}
}

var longPause = fault{"pause of a minute", syscall.SIGSTOP, time.Minute}

func (r *run) drawFault() fault {
	switch n := r.random.IntN(20); {
	case n < 1:
		return longPause
	case n < 7:
		return fault{"pause", syscall.SIGSTOP, r.between(7*time.Second, 15*time.Second)}
	case n < 9:
		return fault{"terminate", syscall.SIGTERM, r.between(0, 8*time.Second)}
	case n < 15:
		return fault{"kill", syscall.SIGKILL, r.between(0, time.Second)}
	}
	return fault{"kill", syscall.SIGKILL, r.between(time.Second, 15*time.Second)}
}

func (r *run) between(low, high time.Duration) time.Duration {
	return (low + time.Duration(r.random.Int64N(int64(high-low)))).Round(time.Microsecond)
}

// awaitLanes waits until every lane has written and committed a batch. The observer reports those
// that do not.
func (r *run) awaitLanes() {
	since := time.Now()
	testenv.Poll(2*maxIdle, func() bool { return r.observer.allCommittedSince(since) })
}

// background runs f until the returned function is called or the test ends.
func background(t *testing.T, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	t.Cleanup(running.Wait)
	return func() {
		cancel()
		running.Wait()
	}
}

func workDir(t *testing.T) string {
	if *keepDir != "" {
		dir, err := filepath.Abs(*keepDir)
		must(t, cmp.Or(err, os.Mkdir(dir, 0o777)))
		return dir
	}
	dir, err := os.MkdirTemp("", "oncelog-torture-")
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the logs of seed %d are in %s", *seed, dir)
		} else {
			os.RemoveAll(dir)
		}
	})
	return dir
}

func createLog(t *testing.T, dir, name string) *os.File {
	file, err := os.Create(filepath.Join(dir, name+".log"))
	must(t, err)
	t.Cleanup(func() { file.Close() })
	return file
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func stamp() string { return time.Now().Format("15:04:05.000") }

func logf(t *testing.T, format string, args ...any) {
	fmt.Fprintln(t.Output(), stamp(), fmt.Sprintf(format, args...))
}

func violation(t *testing.T, format string, args ...any) {
	logf(t, "VIOLATION: %s", fmt.Sprintf(format, args...))
	t.Fail()
}
