package coordinatortest

import (
	"time"
	"unsafe"
)

// StepWallClock returns what time.Now would have returned instead of t had the system's clock been
// stepped by d: another date with the same monotonic reading. t must derive from time.Now outside a
// synctest bubble, since times inside one have no monotonic reading.
func StepWallClock(t time.Time, d time.Duration) time.Time {
	// Package time cannot move one reading alone. The check below catches a change of its layout.
	type readings struct {
		_         uint64
		monotonic int64
	}
	stepped := t.Add(d)
	(*readings)(unsafe.Pointer(&stepped)).monotonic -= int64(d)
	if !stepped.Equal(t) || stepped.UnixNano()-t.UnixNano() != int64(d) {
		panic("coordinatortest: cannot step the wall clock of " + t.String())
	}
	return stepped
}
