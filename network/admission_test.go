package network

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestAdmissionSlotOfASlowRequestExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := newMemoryPool(maxAdmittedBytes)
		slow := &admissionSlot{pool: pool}
		quick := &admissionSlot{pool: pool}
		third := &admissionSlot{pool: pool}
		enter := func(p *admissionSlot, size int) <-chan time.Time {
			entered := make(chan time.Time, 1)
			go func() {
				if err := p.acquire(t.Context(), size); err != nil {
					t.Error(err)
				}
				entered <- time.Now()
			}()
			synctest.Wait()
			return entered
		}
		<-enter(slow, maxAdmittedBytes)
		<-enter(third, minLargeRequest-1) // not large
		began := time.Now()
		entered := enter(quick, minLargeRequest)
		if len(entered) > 0 {
			t.Error("admitted beyond the limit")
		}
		if took := (<-entered).Sub(began); took < admissionBase || took > time.Second {
			t.Errorf("the slow request held its slot for %v", took)
		}
		slow.release()
		if got := pool.inUse(); got != minLargeRequest {
			t.Errorf("%d bytes in use, want %d", got, minLargeRequest)
		}
		<-enter(slow, minLargeRequest) // reuses the timer
		quick.release()
		slow.release()
		third.release()
		ctx, cancel := context.WithCancel(t.Context())
		<-enter(quick, maxAdmittedBytes)
		cancel()
		if third.acquire(ctx, minLargeRequest) == nil {
			t.Error("admitted after cancellation")
		}
		quick.release()
		if got := pool.inUse(); got != 0 {
			t.Errorf("%d bytes in use at the end", got)
		}
	})
}
