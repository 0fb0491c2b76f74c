package background

import (
	"context"
	"sync"
	"testing"
)

// The pool respects its limit, and close waits for running tasks and rejects new ones.
func TestWorkerPool(t *testing.T) {
	c := Pool{Limit: 2}
	var mu sync.Mutex
	var done []int
	busy := 0
	maxBusy := 0
	turn := make(chan struct{})
	for i := range 6 {
		c.Add(func() {
			mu.Lock()
			busy++
			maxBusy = max(maxBusy, busy)
			mu.Unlock()
			<-turn
			mu.Lock()
			busy--
			done = append(done, i)
			mu.Unlock()
		})
	}
	for range 3 {
		turn <- struct{}{}
	}
	closed := make(chan struct{})
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer close(closed)
		c.Close()
	}()
	go func() {
		for {
			select {
			case turn <- struct{}{}:
			case <-ctx.Done():
				return
			}
		}
	}()
	<-closed
	cancel()
	c.Add(func() { t.Error("a task ran after close") })
	if maxBusy > 2 || len(done) < 3 || busy != 0 {
		t.Errorf("%d at once, done %v, %d busy", maxBusy, done, busy)
	}
}
