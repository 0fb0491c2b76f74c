//go:build !unix

package schema

import "time"

var processStart = time.Now()

// processorTime returns the age of this process, because this system has no getrusage.
func processorTime() time.Duration { return time.Since(processStart) }
