package cluster

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
	"github.com/twmb/franz-go/pkg/kerr"
)

// rejection is an error code with a message for the client.
type rejection struct {
	code    *kerr.Error
	message string
}

func (r *rejection) Error() string { return r.message }

func (r *rejection) Unwrap() error { return r.code }

func reject(code *kerr.Error, format string, args ...any) *rejection {
	return &rejection{code, fmt.Sprintf(format, args...)}
}

// codeAndMessage returns the ErrorCode and ErrorMessage fields for err. Only a rejection has a
// message.
func codeAndMessage(err error) (int16, *string) {
	if err == nil {
		return 0, nil
	}
	code := kerr.UnknownServerError.Code
	if known, ok := errors.AsType[*kerr.Error](err); ok {
		code = known.Code
	}
	if r, ok := errors.AsType[*rejection](err); ok {
		return code, &r.message
	}
	return code, nil
}

// storageError maps a failed write to a retriable Kafka error.
func storageError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, errStaleTerm), errors.Is(err, raft.ErrLeadershipLost),
		errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrRaftShutdown),
		errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return fmt.Errorf("%w: %w", err, kerr.NotController)
	}
	return fmt.Errorf("%w: %w", err, kerr.KafkaStorageError)
}
