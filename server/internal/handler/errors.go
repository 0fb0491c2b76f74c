package handler

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
)

// MalformedRequest is Kafka's default message for INVALID_REQUEST.
const MalformedRequest = "This most likely occurs because of a request being malformed by the " +
	"client library or the message was sent to an incompatible broker. " +
	"See the broker logs for more details."

// ErrorCode returns the protocol code for err: 0 for nil, the code of a wrapped kerr sentinel,
// REQUEST_TIMED_OUT for an expired deadline, and UNKNOWN_SERVER_ERROR otherwise.
func ErrorCode(err error) int16 {
	if err == nil {
		return 0
	}
	if known, ok := errors.AsType[*kerr.Error](err); ok {
		return known.Code
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return kerr.RequestTimedOut.Code
	}
	return kerr.UnknownServerError.Code
}

// ErrorMessage returns the text to send with err's code. It returns nil if err is nil or a bare
// sentinel, and for unexpected errors, whose text is only logged.
func ErrorMessage(err error) *string {
	known, ok := errors.AsType[*kerr.Error](err)
	if !ok || err == error(known) {
		return nil
	}
	if m, ok := errors.AsType[*MessageError](err); ok {
		return &m.Message
	}
	return new(err.Error())
}

// A MessageError is an error code with the exact message for the client.
type MessageError struct {
	Code    *kerr.Error
	Message string
}

func (e *MessageError) Error() string { return e.Code.Message + ": " + e.Message }
func (e *MessageError) Unwrap() error { return e.Code }

// WithMessage returns an error whose formatted message is sent to the client verbatim.
func WithMessage(code *kerr.Error, format string, args ...any) error {
	return &MessageError{code, fmt.Sprintf(format, args...)}
}
