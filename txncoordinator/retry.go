package txncoordinator

import (
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/coordinator"
)

// transientErrors indicate that a partition is temporarily unavailable.
var transientErrors = []error{
	kerr.UnknownTopicOrPartition, kerr.NotLeaderForPartition, kerr.RequestTimedOut,
	kerr.NotEnoughReplicas, kerr.NotEnoughReplicasAfterAppend, kerr.KafkaStorageError,
	kerr.NetworkException,
}

// isUnexpected reports whether err is a Kafka error that is not known to be transient.
func isUnexpected(err error) bool {
	kafkaErr, ok := errors.AsType[*kerr.Error](err)
	matches := func(e error) bool { return errors.Is(kafkaErr, e) }
	return ok && !slices.ContainsFunc(transientErrors, matches)
}

// levelOf returns the log level for a rejected marker. In a cluster, a coordinator is routinely
// fenced by its successor's markers before its own metadata shows that it is deposed.
func (s *Sender) levelOf(cause error) slog.Level {
	if s.opts.Barrier != nil && errors.Is(cause, kerr.TransactionCoordinatorFenced) {
		return slog.LevelWarn
	}
	return slog.LevelError
}

// logRejection logs that the partitions of b have rejected their marker.
func (s *Sender) logRejection(level slog.Level, message string, b markerBatch, cause error) {
	s.logger.Log(s.ctx, level, message,
		slog.String("transactionalId", b.markers.TransactionalID),
		slog.Int64("producerId", b.markers.Producer.ID),
		slog.Int("producerEpoch", int(b.markers.Producer.Epoch)),
		slog.Int("coordinatorEpoch", int(b.markers.CoordinatorEpoch)),
		slog.String("topic", b.partitions[0].Name),
		slog.Int("partition", int(b.partitions[0].Partitions[0])), slog.Any("error", cause))
}

// giveUp notifies the machine that the partitions of b have seen a later epoch than their marker's.
// No retry could succeed.
func (s *Sender) giveUp(b markerBatch) {
	s.logRejection(slog.LevelWarn, "partition is ahead of the transaction coordinator", b,
		kerr.InvalidProducerEpoch)
	s.opts.Metrics.failed()
	s.opts.Metrics.pending(-b.partitions.Len())
	b.shard.Tell(func(m *Machine, now time.Time) coordinator.Output {
		return m.outdated(now, b.markers, b.partitions)
	})
}

// scheduleRetry parks the given partitions of b until their next attempt. cause is nil if they have
// no leader.
func (s *Sender) scheduleRetry(b markerBatch, partitions Partitions, cause error) {
	b = b.subset(partitions)
	previous := b.delay
	b.delay = min(max(2*previous, minRetryBackoff), maxRetryBackoff)
	if isUnexpected(cause) {
		b.delay = maxRetryBackoff
		if previous < maxRetryBackoff { // log only once
			s.logRejection(s.levelOf(cause), "transaction marker was rejected; retrying", b, cause)
		}
	}
	b.due = time.Now().Add(b.delay)
	changed := s.opts.Changed()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	s.parked = append(s.parked, b)
	if !s.retrying {
		s.retrying = true
		s.running.Go(func() { s.retryLoop(changed) })
		return
	}
	select {
	case s.wakeRetry <- struct{}{}:
	default:
	}
}

// retryLoop dispatches parked batches when they are due or the cluster metadata changes. It returns
// when none is left.
func (s *Sender) retryLoop(changed <-chan struct{}) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		first, more := s.firstDue()
		if !more {
			return
		}
		timer.Reset(time.Until(first))
		all := false
		select {
		case <-s.ctx.Done():
			return
		case <-s.wakeRetry:
			continue
		case <-changed:
			all = true
			changed = s.opts.Changed()
		case <-timer.C:
		}
		for _, b := range s.takeParked(all) {
			s.dispatch(b)
		}
	}
}

// firstDue returns the earliest retry time. If more is false, retryLoop must return.
func (s *Sender) firstDue() (first time.Time, more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.parked) == 0 || s.closed {
		s.retrying = false
		return first, false
	}
	for i, b := range s.parked {
		if i == 0 || b.due.Before(first) {
			first = b.due
		}
	}
	return first, true
}

// takeParked removes and returns the parked batches that are due, or all of them.
func (s *Sender) takeParked(all bool) []markerBatch {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	var due []markerBatch
	s.parked = slices.DeleteFunc(s.parked, func(b markerBatch) bool {
		if b.due.After(now) {
			if !all {
				return false
			}
			if b.delay < maxRetryBackoff {
				b.delay /= 2 // an early attempt does not raise the backoff
			}
		}
		due = append(due, b)
		return true
	})
	return due
}
