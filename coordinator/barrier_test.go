package coordinator_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"oncelog/coordinator"
)

// Callers that arrive during a round need a later one, and one that succeeds serves them all.
func TestSharedBarrierBeginsAfterItsCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rounds := make(chan error)
		results := make(chan error, 10)
		barrier := coordinator.ShareBarrier(func(context.Context) error { return <-rounds })
		for range 10 {
			go func() { results <- barrier(t.Context()) }()
			synctest.Wait()
		}
		for _, round := range []struct {
			err     error
			callers int
		}{{nil, 1}, {errors.New("no controller"), 1}, {nil, 8}} {
			rounds <- round.err
			synctest.Wait()
			if len(results) != round.callers {
				t.Fatalf("%d callers have returned, want %d", len(results), round.callers)
			}
			for range round.callers {
				if err := <-results; err != round.err {
					t.Errorf("got %v, want %v", err, round.err)
				}
			}
		}
	})
}
