package sysmon

import (
	"math"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The operations of futex(2), with FUTEX_PRIVATE_FLAG.
const (
	futexWait = 128
	futexWake = 129
)

var (
	blocked atomic.Int32 // calls between Block and Unblock; the futex word
	holders atomic.Int32
)

// Block ends and prevents holds until the matching call of Unblock.
func Block() {
	if blocked.Add(1) == 1 && holders.Load() > 0 {
		futex(futexWake, math.MaxInt32, nil)
	}
}

// Unblock undoes one call of Block.
func Unblock() { blocked.Add(-1) }

// Hold sleeps for d without releasing the processor. It reports false if Block has ended or
// prevented that.
func Hold(d time.Duration) bool {
	holders.Add(1)
	defer holders.Add(-1)
	for end := time.Now().Add(d); ; d = max(time.Until(end), 0) {
		// A preemption signal interrupts the wait, and takes effect at the next call of futex.
		timeout := unix.NsecToTimespec(int64(d))
		if err := futex(futexWait, 0, &timeout); err != unix.EINTR {
			return err == unix.ETIMEDOUT
		}
	}
}

// futex is a raw system call, during which the runtime counts the processor as running.
//
//go:noinline
func futex(op, value uintptr, timeout *unix.Timespec) unix.Errno {
	_, _, err := unix.RawSyscall6(unix.SYS_FUTEX, uintptr(unsafe.Pointer(&blocked)), op, value,
		uintptr(unsafe.Pointer(timeout)), 0, 0)
	return err
}
