package lane

import (
	"errors"
	"fmt"
	"runtime/debug"
	"time"
)

// ErrRetry marks a failure that says nothing about the records. It is retried without limit.
var ErrRetry = errors.New("temporary failure")

// fatalError is an error that would recur in a new session.
type fatalError struct{ error }

func (e fatalError) Unwrap() error { return e.error }

// Fatalf returns an error that stops the lane.
func Fatalf(format string, args ...any) error { return fatalError{fmt.Errorf(format, args...)} }

// IsFatal reports whether err stops the lane.
func IsFatal(err error) bool { return errors.As(err, new(fatalError)) }

// A PanicError is a panic of a stage's function.
type PanicError struct {
	Value any
	Stack []byte
}

func (e *PanicError) Error() string { return fmt.Sprint("panic: ", e.Value) }

func catchPanic(err *error) {
	if value := recover(); value != nil {
		*err = &PanicError{value, debug.Stack()}
	}
}

// BadRecords is the error of a batch with records that cannot be processed, in offset order.
type BadRecords []BadRecord

// A BadRecord is a record and the reason why it cannot be processed.
type BadRecord struct {
	Record
	Err error
}

func (b BadRecords) Error() string {
	return fmt.Sprintf("record at offset %d: %v", b[0].Offset, b[0].Err)
}

func (b BadRecords) Unwrap() error { return b[0].Err }

// retries counts the failures of one call of a commit or timer function.
type retries struct {
	failures int
	outages  int // the failures that do not count toward Stage.Attempts
}

// fail notes a failure. It returns an error if the lane must stop.
func (r *retries) fail(stage *Stage, what string, err error) error {
	r.failures++
	switch {
	case IsFatal(err):
		return err
	case errors.Is(err, ErrRetry), stage.Outside && !errors.As(err, new(*PanicError)):
		r.outages++ // the target may come back at any time
	case r.failures-r.outages >= stage.Attempts:
		return fmt.Errorf("%s failed %d times: %w", what, r.failures, err)
	}
	return nil
}

// Backoff returns the delay after the given number of consecutive failures.
func Backoff(failures int) time.Duration {
	return min(50*time.Millisecond<<min(failures, 8), 10*time.Second)
}
