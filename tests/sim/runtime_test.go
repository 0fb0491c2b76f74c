//go:build !simruntime

package sim

// patched reports whether the Go runtime has runtime.patch.
const patched = false

func seedRuntime(uint64) {}

func pauseWith(func() int64) {}

func collectAfter(uint64) {}
