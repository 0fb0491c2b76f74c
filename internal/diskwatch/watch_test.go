package diskwatch

import (
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/internal/vfs"
)

const (
	ms      = time.Millisecond
	timeout = 1200 * time.Millisecond
	tick    = 100 * time.Millisecond
)

// Each case uses a file in /b without a pause, while one kind of operation is delayed or fails.
func TestFaults(t *testing.T) {
	for _, c := range []struct {
		kind   vfs.Kind
		delay  time.Duration
		err    error
		want   string
		within time.Duration
	}{
		{vfs.OpWrite, time.Minute, nil, "writes in /b hang for more than 1.8s", 2 * time.Second},
		{vfs.OpRead, time.Minute, nil, "reads in /b hang for more than 1.8s", 2 * time.Second},
		{vfs.OpSync, time.Minute, nil, "fsyncs in /b hang for more than 2.4s", 26 * tick},
		{vfs.OpWrite, 333 * ms, nil, "writes in /b take more than 250ms each", 20 * tick},
		{vfs.OpWrite, 7 * ms, syscall.ENOSPC, "writes in /b fail: no space left on device", tick},
		{vfs.OpRead, 7 * ms, syscall.EIO, "reads in /b fail: input/output error", tick},
		{vfs.OpWrite, 151 * ms, nil, "", time.Minute},
		{vfs.OpSync, 2001 * ms, nil, "", time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			var healed atomic.Bool
			fsys, disks := Watch(vfs.Inject(vfs.NewMem(), func(op vfs.Op) error {
				if op.Kind != c.kind || healed.Load() {
					return nil
				}
				time.Sleep(c.delay)
				return c.err
			}), []string{"/", "/b/", "/bb"})
			fsys.MkdirAll("/b", 0o755)
			f, err := fsys.OpenFile("/b/f", os.O_RDWR|os.O_CREATE, 0o644)
			if err != nil {
				t.Fatal(err)
			}
			go func() {
				for b := []byte{1}; !healed.Load(); f.Sync() {
					f.WriteAt(b, 0)
					f.ReadAt(b, 0)
				}
			}()
			sample := func(d time.Duration) (fault string) {
				for end := time.Now().Add(d); time.Now().Before(end); {
					time.Sleep(tick)
					fault = disks[1].Sample(tick, timeout)
					if fault != "" && c.want == "" {
						break
					}
					if other := disks[2].Sample(tick, timeout); other != "" {
						t.Errorf("the other disk: %s", other)
					}
				}
				return fault
			}
			if got := sample(c.within); got != c.want {
				t.Errorf("%v for %v: %q, want %q", c.kind, c.delay, got, c.want)
			}
			healed.Store(true)
			if got := sample(2 * time.Minute); got != "" {
				t.Errorf("%v has healed: %q", c.kind, got)
			}
		})
	}
}

func TestFlushesKeepTwoWindows(t *testing.T) {
	var f Flushes
	for _, c := range []struct{ took, low, high time.Duration }{
		{80 * ms, 0, 80 * ms}, {60 * ms, 60 * ms, 80 * ms}, {0, 0, 60 * ms}, {0, 0, 0},
	} {
		if c.took > 0 {
			f.Observe(c.took - ms)
			f.Sample(tick)
			f.Observe(c.took + ms)
		}
		if low, high := f.Sample(flushWindow); low != c.low || high != c.high {
			t.Errorf("after flushes of %v: %v to %v", c.took, low, high)
		}
	}
}
