package kclient

import (
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/survey"
)

// ErrIncomplete is a response that omits something that was requested.
var ErrIncomplete = errors.New("the broker's response is incomplete")

// UsageError is a mistake on the command line.
type UsageError string

func (e UsageError) Error() string { return string(e) }

// Usagef returns an error for a mistake on the command line.
func Usagef(format string, args ...any) error { return UsageError(fmt.Sprintf(format, args...)) }

// IsUsage reports whether err is a mistake on the command line.
func IsUsage(err error) bool { return errors.As(err, new(UsageError)) }

// Failure is an error in Kafka's wording, which is a whole sentence.
type Failure struct {
	message string
	code    error // a *kerr.Error, or nil
}

func (e Failure) Error() string { return e.message }
func (e Failure) Unwrap() error { return e.code }

// Coded returns an error that prints only message, and wraps the error code.
func Coded(message string, code error) error { return Failure{message, code} }

// Failf returns an error in Kafka's wording that has no error code.
func Failf(format string, args ...any) error {
	return Failure{message: fmt.Sprintf(format, args...)}
}

// CodeError returns the error for a response's code and optional message, or nil for code 0.
func CodeError(code int16, message *string) error {
	return PlainError(survey.CodeError(code, message))
}

// PlainError removes the name of the code from a broker's error as survey and franz-go word it.
func PlainError(err error) error {
	if code, ok := errors.AsType[*kerr.Error](err); ok {
		if _, text, ok := strings.Cut(err.Error(), code.Message+": "); ok {
			return Coded(strings.TrimPrefix(text, code.Description+": "), code)
		}
	}
	return err
}

// IsAny reports whether err is one of the targets.
func IsAny(err error, targets ...error) bool {
	for _, target := range targets {
		if errors.Is(err, target) {
			return true
		}
	}
	return false
}

// IsBrokerError reports whether err carries an error code from a broker's response.
func IsBrokerError(err error) bool { return errors.As(err, new(*kerr.Error)) }
