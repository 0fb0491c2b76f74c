package diskwatch

import (
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"time"
)

// A Class groups operations whose progress is judged together. The page cache may keep serving one
// class while another hangs.
type Class int

// The classes of operations.
const (
	Write Class = iota
	Read
	Sync
	Lookup // opening, creating and renaming
	numClasses
)

var classNames = [numClasses]string{"writes", "reads", "fsyncs", "directory operations"}

// slowWrite is the mean latency from which writes count as slow. Linux pauses a writer for up to
// 200 ms when there are too many dirty pages.
const slowWrite = 250 * time.Millisecond

// A Disk tracks the operations on one directory. Begin and End are safe for concurrent use, and one
// goroutine calls Sample.
type Disk struct {
	Name    string
	classes [numClasses]class
}

type class struct {
	pending, done atomic.Int64
	errno         atomic.Uintptr // of a failure since the last sample

	// Owned by Sample.
	lastDone  int64
	stalled   time.Duration // since an operation completed, while one was pending
	busy      time.Duration // the current window, in which every sample found a pending operation
	waited    time.Duration // by all operations in that window
	completed int64         // in that window
	slow      bool          // the result of the previous window
	failure   syscall.Errno
	failedFor time.Duration // how much longer failure is reported
}

// Begin records the start of an operation.
func (d *Disk) Begin(c Class) { d.classes[c].pending.Add(1) }

// End records the result of an operation and returns err. It tracks only a full disk and failed
// reads; other errors take a replica offline.
func (d *Disk) End(c Class, err error) error {
	k := &d.classes[c]
	k.done.Add(1)
	k.pending.Add(-1)
	if err == nil {
		return nil
	}
	if errno, _ := errors.AsType[syscall.Errno](err); errno == syscall.ENOSPC ||
		errno == syscall.EDQUOT || errno == syscall.EIO && c == Read {
		k.errno.Store(uintptr(errno))
	}
	return err
}

// Sample returns what is wrong with the disk, or "". elapsed is the time for which this process has
// run since the previous call. A class hangs if nothing in it completes for 1.5 times timeout.
// Fsyncs, which a busy disk delays the most, get twice the timeout.
func (d *Disk) Sample(elapsed, timeout time.Duration) (fault string) {
	for c := numClasses - 1; c >= 0; c-- {
		limit := timeout * 3 / 2
		if c == Sync {
			limit = 2 * timeout
		}
		k := &d.classes[c]
		what := ""
		k.sample(elapsed, limit)
		switch {
		case k.stalled >= limit:
			what = fmt.Sprint("hang for more than ", limit)
		case k.failedFor > 0:
			what = fmt.Sprint("fail: ", k.failure)
		case k.slow && c == Write:
			what = fmt.Sprint("take more than ", slowWrite, " each")
		default:
			continue
		}
		fault = fmt.Sprintf("%s in %.200s %s", classNames[c], d.Name, what)
	}
	return fault
}

func (k *class) sample(elapsed, limit time.Duration) {
	pending := k.pending.Load()
	done := k.done.Load()
	completed := done - k.lastDone
	k.lastDone = done
	k.stalled += elapsed
	if pending == 0 || completed > 0 {
		k.stalled = 0
	}
	// By Little's law, the mean latency is the time waited per completed operation.
	k.busy += elapsed
	k.waited += time.Duration(pending) * elapsed
	k.completed += completed
	if pending == 0 || k.busy >= limit {
		k.slow = pending > 0 && k.waited >= time.Duration(k.completed)*slowWrite
		k.busy = 0
		k.waited = 0
		k.completed = 0
	}
	k.failedFor = max(k.failedFor-elapsed, 0)
	if errno := k.errno.Swap(0); errno != 0 {
		k.failure = syscall.Errno(errno)
		k.failedFor = limit
	}
}
