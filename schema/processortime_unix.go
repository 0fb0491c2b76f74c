//go:build unix

package schema

import (
	"syscall"
	"time"
)

// processorTime returns how long the threads of this process have run.
func processorTime() time.Duration {
	var used syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &used) // Only a wrong argument makes it fail.
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
