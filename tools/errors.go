package tools

import (
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/survey"
)

var (
	// errReported ends a tool that has already printed why it failed.
	errReported = errors.New("already reported")
	// errIncomplete is a response that omits something that was requested.
	errIncomplete = errors.New("the broker's response is incomplete")
)

// usageError is a mistake on the command line.
type usageError string

func (e usageError) Error() string { return string(e) }

func usagef(format string, args ...any) error { return usageError(fmt.Sprintf(format, args...)) }

func isUsage(err error) bool { return errors.As(err, new(usageError)) }

// failure is an error in Kafka's wording, which is a whole sentence.
type failure struct {
	message string
	code    error // a *kerr.Error, or nil
}

func (e failure) Error() string { return e.message }
func (e failure) Unwrap() error { return e.code }

func failf(format string, args ...any) error {
	return failure{message: fmt.Sprintf(format, args...)}
}

// codeError returns the error for a response's code and optional message, or nil for code 0.
func codeError(code int16, message *string) error {
	return plainError(survey.CodeError(code, message))
}

// plainError removes the name of the code from a broker's error as survey and franz-go word it.
func plainError(err error) error {
	if code, ok := errors.AsType[*kerr.Error](err); ok {
		if _, text, ok := strings.Cut(err.Error(), code.Message+": "); ok {
			return failure{strings.TrimPrefix(text, code.Description+": "), code}
		}
	}
	return err
}

// withException prefixes a broker's error with the Java exception that scripts search for, or with
// the name of the code if the error is an unusual one.
func withException(err error) string {
	e, ok := errors.AsType[*kerr.Error](err)
	if !ok {
		return err.Error()
	}
	var name string
	switch e {
	case kerr.TopicAlreadyExists:
		name = "TopicExists"
	case kerr.InvalidConfig:
		name = "InvalidConfiguration"
	case kerr.InvalidTopicException:
		name = "InvalidTopic"
	case kerr.NonEmptyGroup:
		name = "GroupNotEmpty"
	case kerr.MessageTooLarge:
		name = "RecordTooLarge"
	case kerr.RequestTimedOut:
		name = "Timeout"
	case kerr.UnknownTopicOrPartition, kerr.GroupIDNotFound, kerr.InvalidPartitions,
		kerr.InvalidRequest, kerr.InvalidReplicationFactor, kerr.InvalidReplicaAssignment,
		kerr.GroupSubscribedToTopic, kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed,
		kerr.ClusterAuthorizationFailed, kerr.DelegationTokenAuthorizationFailed,
		kerr.SaslAuthenticationFailed, kerr.UnsupportedSaslMechanism, kerr.IllegalSaslState,
		kerr.SecurityDisabled, kerr.DelegationTokenNotFound, kerr.DelegationTokenExpired,
		kerr.DelegationTokenOwnerMismatch, kerr.PreferredLeaderNotAvailable,
		kerr.EligibleLeadersNotAvailable, kerr.NotEnoughReplicas, kerr.DuplicateVoter,
		kerr.VoterNotFound, kerr.ControllerIDNotRegistered, kerr.BrokerIDNotRegistered,
		kerr.UnsupportedVersion:
		for word := range strings.SplitSeq(strings.TrimSuffix(e.Message, "_FAILED"), "_") {
			name += word[:1] + strings.ToLower(word[1:])
		}
	default:
		return e.Message + ": " + err.Error()
	}
	return "org.apache.kafka.common.errors." + name + "Exception: " + err.Error()
}

// isAny reports whether err is one of the targets.
func isAny(err error, targets ...error) bool {
	for _, target := range targets {
		if errors.Is(err, target) {
			return true
		}
	}
	return false
}
