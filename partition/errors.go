package partition

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/idempotence"
	"oncelog/protocol"
)

// batchError adds the protocol error code to a batch validation error. Kafka 4.4 returns
// UNKNOWN_SERVER_ERROR for an undecodable payload or an unknown codec. We return INVALID_RECORD, so
// that clients do not retry.
func batchError(err error) error {
	switch {
	case errors.Is(err, protocol.ErrTooLarge):
		return fmt.Errorf("%w: %w", kerr.MessageTooLarge, err)
	case errors.Is(err, protocol.ErrDecompress), errors.Is(err, protocol.ErrInvalid),
		errors.Is(err, protocol.ErrMagic):
		return fmt.Errorf("%w: %w", kerr.InvalidRecord, err)
	default:
		return fmt.Errorf("%w: %w", kerr.CorruptMessage, err)
	}
}

// producerError adds the protocol error code to an error from the producer table.
func producerError(err error) error {
	switch {
	case errors.Is(err, idempotence.ErrSequence):
		return fmt.Errorf("%w: %w", kerr.OutOfOrderSequenceNumber, err)
	case errors.Is(err, idempotence.ErrEpoch):
		return fmt.Errorf("%w: %w", kerr.InvalidProducerEpoch, err)
	case errors.Is(err, idempotence.ErrTransaction):
		return fmt.Errorf("%w: %w", kerr.InvalidTxnState, err)
	case errors.Is(err, idempotence.ErrProvisional): // as for an unreachable coordinator
		return fmt.Errorf("%w: %w", kerr.NotEnoughReplicas, err)
	case errors.Is(err, idempotence.ErrCoordinatorEpoch):
		return fmt.Errorf("%w: %w", kerr.TransactionCoordinatorFenced, err)
	}
	return err
}

// showsLogStart reports whether the response to a failed append carries the log start offset. It
// does for errors in the batch's content or the producer state. Kafka detects the others before it
// accesses the log.
func showsLogStart(err error) bool {
	known, ok := errors.AsType[*kerr.Error](err)
	if !ok {
		return false
	}
	switch known {
	case kerr.InvalidRecord, kerr.InvalidTimestamp, kerr.OutOfOrderSequenceNumber,
		kerr.InvalidProducerEpoch, kerr.InvalidTxnState:
		return true
	}
	return false
}

// isNoSpace reports whether err means a full disk or quota, which an operator can fix without a
// restart.
func isNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

func isNotExist(err error) bool { return errors.Is(err, fs.ErrNotExist) }
