//go:build simruntime

package sim

import "runtime"

const patched = true

var (
	seedRuntime  = runtime.SimSeed
	pauseWith    = runtime.SimPause
	collectAfter = runtime.SimCollectAfter
)
