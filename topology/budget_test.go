package topology

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/topology/internal/kafka"
)

func TestBudgetDelaysOnlyLargeTransactionsAndNotForLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		budget := kafka.NewBudget(2000)
		reserve := func(ctx context.Context, records int, wait time.Duration) func() {
			t.Helper()
			began := time.Now()
			release := budget.Reserve(ctx, records)
			equal(t, time.Since(began), wait)
			return release
		}
		ctx := t.Context()
		reserve(ctx, 1000, 0)()
		time.AfterFunc(time.Millisecond, reserve(ctx, 2000, 0))
		reserve(ctx, 500, 0)
		stuck := reserve(ctx, 2000, time.Millisecond)
		reserve(ctx, 2000, 200*time.Millisecond)
		stuck() // must not free its room again
		stopping, cancel := context.WithTimeout(ctx, time.Millisecond)
		defer cancel()
		reserve(stopping, 1000, time.Millisecond)()
	})
}
