package txnapi

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// A fakeAllocator allocates blocks of ten IDs.
type fakeAllocator struct {
	mu    sync.Mutex
	next  int64
	calls int
	fail  bool
	delay time.Duration
}

func (b *fakeAllocator) allocate(ctx context.Context) (int64, int32, error) {
	select {
	case <-time.After(b.delay):
	case <-ctx.Done():
		return 0, 0, ctx.Err()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.calls++
	if b.fail {
		return 0, 0, kerr.NotController
	}
	b.next += 10
	return b.next - 10, 10, nil
}

func newTestIDs(b *fakeAllocator) *ProducerIDs {
	return NewProducerIDs(b.allocate, slog.New(slog.DiscardHandler))
}

// The next block is requested at 90% of the current one, so TryNext never fails.
func TestProducerIDsAreFetchedAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &fakeAllocator{}
		p := newTestIDs(b)
		defer p.Close()
		if err := p.Fill(t.Context()); err != nil {
			t.Fatal(err)
		}
		for want := range int64(95) {
			id, err := p.TryNext()
			if err != nil || id != want {
				t.Fatalf("id %d, want %d: %v", id, want, err)
			}
			synctest.Wait()
			if wantCalls := 1 + int(want+1+1)/10; b.calls != wantCalls {
				t.Fatalf("after id %d %d blocks were requested, want %d", id, b.calls, wantCalls)
			}
		}
	})
}

// Without a block, callers get COORDINATOR_LOAD_IN_PROGRESS while one goroutine retries.
func TestNoProducerIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &fakeAllocator{fail: true}
		p := newTestIDs(b)
		defer p.Close()
		for range 5 {
			if id, err := p.TryNext(); !errors.Is(err, kerr.CoordinatorLoadInProgress) {
				t.Fatal(id, err)
			}
		}
		if _, err := p.next(t.Context()); !errors.Is(err, kerr.CoordinatorLoadInProgress) {
			t.Fatal(err)
		}
		b.mu.Lock()
		if b.calls < 3 || b.calls > 6 { // at 0, 50, 150, 350, 750 ms
			t.Errorf("%d attempts within a second", b.calls)
		}
		b.fail = false
		b.mu.Unlock()
		if id, err := p.next(t.Context()); err != nil || id != 0 {
			t.Errorf("id %d: %v", id, err)
		}
	})
}

// Concurrent callers get distinct IDs from a slow controller. An overlapping block is rejected.
func TestProducerIDsAreUnique(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &fakeAllocator{delay: time.Millisecond}
		p := newTestIDs(b)
		defer p.Close()
		var mu sync.Mutex
		seen := map[int64]bool{}
		var callers sync.WaitGroup
		for range 20 {
			callers.Go(func() {
				for range 20 {
					id, err := p.next(t.Context())
					if err != nil {
						t.Error(err)
						return
					}
					mu.Lock()
					if seen[id] {
						t.Errorf("id %d twice", id)
					}
					seen[id] = true
					mu.Unlock()
				}
			})
		}
		callers.Wait()
		p.mu.Lock()
		defer p.mu.Unlock()
		if err := p.addLocked(5, 10); err == nil {
			t.Error("an overlapping block was accepted")
		}
	})
}

func TestBrokerStartsAlthoughItWasUnregistered(t *testing.T) {
	for _, refusal := range []error{kerr.StaleBrokerEpoch, kerr.BrokerIDNotRegistered} {
		p := NewProducerIDs(func(context.Context) (int64, int32, error) {
			return 70, 10, refusal
		}, slog.New(slog.DiscardHandler))
		defer p.Close()
		if err := p.Fill(t.Context()); err != nil {
			t.Fatal(err)
		}
		refusal = nil
		if id, err := p.next(t.Context()); id != 70 || err != nil {
			t.Errorf("got ID %d and %v, want 70", id, err)
		}
	}
}
