//go:build unix

package schema

import (
	"sync"
	"syscall"
	"testing"
	"time"

	"oncelog/internal/testenv"
)

// The decoder runs for a millisecond at a time, as on a busy machine, until both limits have passed
// on the clock.
func TestBusyMachineTakesAnOrdinarySchema(t *testing.T) {
	l := isolated(t, Options{})
	upload(t, l, `"int"`)
	decoder := l.pool.idle[0].cmd.Process
	l.pool.step = stepLimit
	l.pool.page = pageLimit
	if testenv.Race {
		l.pool.step *= 4
		l.pool.page *= 4
	}
	until := time.Now().Add(l.pool.page + 200*time.Millisecond)
	decoder.Signal(syscall.SIGSTOP)
	var scheduler sync.WaitGroup
	t.Cleanup(scheduler.Wait)
	scheduler.Go(func() {
		defer decoder.Signal(syscall.SIGCONT)
		ticks := time.NewTicker(time.Millisecond)
		defer ticks.Stop()
		for i := 0; (<-ticks.C).Before(until); i++ {
			switch i % 400 {
			case 0:
				decoder.Signal(syscall.SIGCONT)
			case 1:
				decoder.Signal(syscall.SIGSTOP)
			}
		}
	})
	if file, err := l.Upload("", "s.proto", protoOf(500)); err != nil || len(file.Types) != 500 {
		t.Errorf("%d types, %v", len(file.Types), err)
	}
}
