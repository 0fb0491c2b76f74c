package testenv

import (
	"testing"
	"time"
)

// Poll calls done until it returns true, and reports whether it did so within timeout. The pause
// between calls is a tenth of the time waited, from 1 to 100 ms, so a short wait ends promptly and
// a long one uses little CPU.
func Poll(timeout time.Duration, done func() bool) bool {
	began := time.Now()
	pause := time.NewTimer(timeout)
	defer pause.Stop()
	for !done() {
		waited := time.Since(began)
		if waited > timeout {
			return false
		}
		pause.Reset(min(max(waited/10, time.Millisecond), 100*time.Millisecond))
		<-pause.C
	}
	return true
}

// WaitFor ends the test unless done returns true within timeout. what names the awaited event.
func WaitFor(t testing.TB, timeout time.Duration, what string, done func() bool) {
	t.Helper()
	if !Poll(timeout, done) {
		t.Fatalf("timed out after %v waiting for %s", timeout, what)
	}
}

// Eventually ends the test with the last error unless check returns nil within timeout.
func Eventually(t testing.TB, timeout time.Duration, check func() error) {
	t.Helper()
	var err error
	if !Poll(timeout, func() bool {
		err = check()
		return err == nil
	}) {
		t.Fatalf("after %v: %v", timeout, err)
	}
}
