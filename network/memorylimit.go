package network

import (
	"fmt"
	"io/fs"
	"os"
	"runtime/debug"

	"oncelog/internal/cgroup"
)

// assumedMemory is the size of a machine that does not report one, in bytes.
const assumedMemory = 4 << 30

// requestMemory returns the limit for all requests: configured if it is positive, otherwise a
// quarter of the memory available to the process. The largest request always fits.
func requestMemory(configured, largest int64) int64 {
	if configured > 0 {
		return max(configured, largest)
	}
	root := os.DirFS("/")
	available := min(machineMemory(root), cgroup.MemoryLimit(root), debug.SetMemoryLimit(-1))
	return max(available/4, largest)
}

func machineMemory(root fs.FS) int64 {
	var kib int64
	if _, err := fmt.Sscanf(cgroup.Read(root, "/proc/meminfo"), "MemTotal: %d kB",
		&kib); err != nil {
		return assumedMemory
	}
	return kib << 10
}
