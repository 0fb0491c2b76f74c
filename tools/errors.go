package tools

import (
	"errors"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/kclient"
)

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

// errReported ends a tool that has already printed why it failed.
var errReported = errors.New("already reported")

// usagef returns an error for a mistake on the command line.
func usagef(format string, args ...any) error { return kclient.Usagef(format, args...) }

// failf returns an error in Kafka's wording.
func failf(format string, args ...any) error { return kclient.Failf(format, args...) }
