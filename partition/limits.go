package partition

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/idempotence"
	"oncelog/protocol"
)

const limitLogInterval = time.Minute

// Broker settings that limit what clients append.
const (
	maxProducerIDs       = "max.producer.ids"
	maxDecompressedBytes = "max.decompressed.batch.bytes"
)

// An appendLimit is the current value of one of those settings. Zero means no limit.
type appendLimit struct {
	atomic.Int64
	logged atomic.Pointer[time.Time]
}

// CheckProducerLimit returns an error if a producer is new to the partition and max.producer.ids is
// reached. It is for markers from clients, since [Partition.WriteMarker] has no limit.
func (p *Partition) CheckProducerLimit(producerID int64, now time.Time) (err error) {
	defer p.failOnPanic(&err)
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, err := p.view.checkLeader(-1); err != nil {
		return err
	}
	if err := p.loadProducersLocked(); err != nil {
		return err
	}
	n, _ := p.producers.table.Len()
	limit := p.env.maxProducerIDs.Load()
	if limit == 0 || int64(n) < limit || p.producers.table.Has(producerID) {
		return nil
	}
	return p.explainLimit(idempotence.ErrTooManyProducers, now)
}

// explainLimit replaces the error of an append that exceeded a limit with one that names the
// setting. It also logs the message, because a Produce response has no error message before version
// 8.
func (f *storage) explainLimit(err error, now time.Time) error {
	var limit *appendLimit
	var refusal *RecordErrors
	switch {
	case errors.Is(err, idempotence.ErrTooManyProducers):
		limit = &f.env.maxProducerIDs
		refusal = &RecordErrors{Err: kerr.PolicyViolation, Message: fmt.Sprintf(
			"The partition has too many producer ids; %s is %d.", maxProducerIDs, limit.Load())}
	case errors.Is(err, protocol.ErrDecompressedSize):
		limit = &f.env.maxDecompressedBytes
		refusal = &RecordErrors{Err: kerr.MessageTooLarge, Message: fmt.Sprintf(
			"The decompressed batch is too large; %s is %d.", maxDecompressedBytes, limit.Load())}
	default:
		return err
	}
	if last := limit.logged.Load(); last == nil || now.Sub(*last) >= limitLogInterval {
		limit.logged.Store(new(now))
		f.logger().Warn("batch refused", "reason", refusal.Message)
	}
	return refusal
}
