package sharecoordinator

import (
	"sync"
	"sync/atomic"
)

// maxConcurrent limits the calls of one Each. It leaves connections for the writes of leaders.
const maxConcurrent = 16

// Each returns the results of f for all items. It runs several calls at a time, so that their waits
// for the coordinators overlap.
func Each[T, R any](items []T, f func(T) R) []R {
	results := make([]R, len(items))
	var taken atomic.Int64
	var wg sync.WaitGroup
	for range min(len(items), maxConcurrent) {
		wg.Go(func() {
			for n := taken.Add(1); n <= int64(len(items)); n = taken.Add(1) {
				results[n-1] = f(items[n-1])
			}
		})
	}
	wg.Wait()
	return results
}
