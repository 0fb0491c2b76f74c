package txnapi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Bounds of the exponential backoff after a failed block allocation.
const (
	minProducerIDBackoff = 50 * time.Millisecond
	maxProducerIDBackoff = time.Second
)

// producerIDTimeout bounds the wait for a block. A healthy controller needs far less.
const producerIDTimeout = time.Second

// ProducerIDs issues unique producer IDs from blocks that the controller has durably assigned to
// this node. A restart discards the rest of a block.
//
// The next block is prefetched when 90% of the current one is used, so requests rarely wait.
type ProducerIDs struct {
	First func() int64 // see cluster.Image.FirstProducerID; set before the first use

	allocate func(ctx context.Context) (first int64, n int32, err error)
	log      *slog.Logger

	ctx     context.Context
	cancel  context.CancelFunc
	fetches sync.WaitGroup

	mu             sync.Mutex // guards the fields below
	current, spare idBlock
	fetching       bool          // the fetch goroutine is running
	filled         chan struct{} // closed and replaced when a block arrives
	end            int64         // end of the last block received
}

// An idBlock holds the IDs in [next, end).
type idBlock struct{ next, end, size int64 }

func (b idBlock) remaining() int64 { return b.end - b.next }

// NewProducerIDs returns an issuer without IDs. The caller must close it.
func NewProducerIDs(
	allocate func(ctx context.Context) (int64, int32, error), log *slog.Logger,
) *ProducerIDs {
	p := &ProducerIDs{allocate: allocate, log: log, filled: make(chan struct{})}
	p.First = func() int64 { return 0 }
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// TryNext returns an unused ID without blocking. If none is available it returns
// COORDINATOR_LOAD_IN_PROGRESS, because older clients treat other errors as fatal.
func (p *ProducerIDs) TryNext() (int64, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	first := p.First()
	if first == math.MaxInt64 {
		return -1, fmt.Errorf("the cluster is a mirror: %w", kerr.CoordinatorLoadInProgress)
	}
	if p.current.remaining() == 0 || p.current.next < first {
		p.current = p.spare
		p.spare = idBlock{}
	}
	if p.current.remaining() == 0 || p.current.next < first {
		p.current = idBlock{}
		p.fetchLocked()
		return -1, fmt.Errorf("no producer ID available: %w", kerr.CoordinatorLoadInProgress)
	}
	id := p.current.next
	p.current.next++
	if p.spare.remaining() == 0 && p.current.remaining() <= p.current.size/10 {
		p.fetchLocked()
	}
	return id, nil
}

// next blocks until an ID is available, for at most producerIDTimeout.
func (p *ProducerIDs) next(ctx context.Context) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, producerIDTimeout)
	defer cancel()
	for {
		p.mu.Lock()
		filled := p.filled
		p.mu.Unlock()
		id, err := p.TryNext()
		if err == nil {
			return id, nil
		}
		select {
		case <-filled:
		case <-ctx.Done():
			return -1, err
		}
	}
}

// Fill allocates the first block, so that the first producer does not have to retry. If the broker
// has just been unregistered, it leaves that to the first producer: the broker registers again.
func (p *ProducerIDs) Fill(ctx context.Context) error {
	first, n, err := p.allocate(ctx)
	if errors.Is(err, kerr.StaleBrokerEpoch) || errors.Is(err, kerr.BrokerIDNotRegistered) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("first block of producer ids: %w", err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.addLocked(first, n)
}

func (p *ProducerIDs) addLocked(first int64, n int32) error {
	if first < p.end || n <= 0 {
		return fmt.Errorf("invalid block of %d producer IDs at %d: the previous block ends at %d",
			n, first, p.end)
	}
	b := idBlock{first, first + int64(n), int64(n)}
	p.end = b.end
	if p.current.remaining() == 0 {
		p.current = b
	} else {
		p.spare = b
	}
	close(p.filled)
	p.filled = make(chan struct{})
	return nil
}

func (p *ProducerIDs) fetchLocked() {
	if p.fetching || p.ctx.Err() != nil {
		return
	}
	p.fetching = true
	p.fetches.Go(p.fetch)
}

// fetch retries until it has allocated a block or p is closed.
func (p *ProducerIDs) fetch() {
	for backoff := minProducerIDBackoff; ; backoff = min(2*backoff, maxProducerIDBackoff) {
		first, n, err := p.allocate(p.ctx)
		p.mu.Lock()
		if err == nil {
			err = p.addLocked(first, n)
		}
		if err == nil || p.ctx.Err() != nil {
			p.fetching = false
			p.mu.Unlock()
			return
		}
		p.mu.Unlock()
		p.log.Warn("cannot allocate producer IDs",
			slog.Any("error", err), slog.Duration("retry_in", backoff))
		select {
		case <-time.After(backoff):
		case <-p.ctx.Done():
		}
	}
}

// Close stops prefetching.
func (p *ProducerIDs) Close() {
	p.cancel()
	p.fetches.Wait()
}
