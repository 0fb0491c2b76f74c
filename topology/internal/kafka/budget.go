package kafka

import (
	"context"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
)

const (
	// unbudgetedRecords is the size up to which a transaction never waits for larger ones.
	unbudgetedRecords = 512

	// reservationTimeout keeps lanes that wait for a slow broker from holding up the others.
	reservationTimeout = 200 * time.Millisecond
)

// A Budget bounds the records that several clients hold for sending.
type Budget struct{ records *semaphore.Weighted }

// sharedBudget serves all lanes. Two windows per processor keep all processors busy.
var sharedBudget = NewBudget(2 * windowRecords * runtime.GOMAXPROCS(0))

// NewBudget returns a budget of n records.
func NewBudget(n int) Budget { return Budget{semaphore.NewWeighted(int64(n))} }

// Reserve blocks until there is room for n records or ctx ends. The room is free again after the
// first call of release, or after reservationTimeout.
func (b Budget) Reserve(ctx context.Context, n int) (release func()) {
	if n <= unbudgetedRecords || b.records.Acquire(ctx, int64(n)) != nil {
		return func() {}
	}
	free := sync.OnceFunc(func() { b.records.Release(int64(n)) })
	timer := time.AfterFunc(reservationTimeout, free)
	return func() {
		timer.Stop()
		free()
	}
}
