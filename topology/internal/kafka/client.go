package kafka

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/topology/internal/lane"
)

// Config holds the user's client options.
type Config []kgo.Opt

// NewClient returns a client with the library's defaults, overridden by c, overridden by required.
func (c Config) NewClient(required ...kgo.Opt) (*kgo.Client, error) {
	defaults := []kgo.Opt{
		kgo.RetryBackoffFn(func(failures int) time.Duration {
			return min(5*time.Millisecond<<min(failures, 8), time.Second)
		}),
		kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.ConnIdleTimeout(10 * time.Second),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.FetchMaxPartitionBytes(256 << 10),
		kgo.DisableClientMetrics(),
	}
	client, err := kgo.NewClient(slices.Concat(defaults, c, required)...)
	if err != nil {
		return nil, lane.Fatalf("invalid Options.Brokers or Options.Client: %w", err)
	}
	return client, nil
}

const (
	adviceACL   = "grant access to the topology's topics, its group and its transactional ids"
	adviceLogin = "check the SASL settings in Options.Client"
	adviceSize  = "send smaller values, or raise max.message.bytes and kgo.ProducerBatchMaxBytes"
	adviceTopic = "check the topic's name and settings"
)

// advice lists the non-retriable errors, each with its fix.
var advice = map[*kerr.Error]string{
	kerr.TopicAuthorizationFailed:           adviceACL,
	kerr.GroupAuthorizationFailed:           adviceACL,
	kerr.ClusterAuthorizationFailed:         adviceACL,
	kerr.TransactionalIDAuthorizationFailed: adviceACL,
	kerr.SaslAuthenticationFailed:           adviceLogin,
	kerr.UnsupportedSaslMechanism:           adviceLogin,
	kerr.MessageTooLarge:                    adviceSize,
	kerr.RecordListTooLarge:                 adviceSize,
	kerr.InvalidTopicException:              adviceTopic,
	kerr.InvalidRecord:                      adviceTopic,
	kerr.InvalidTimestamp:                   adviceTopic,
	kerr.InvalidConfig:                      adviceTopic,
	kerr.PolicyViolation:                    adviceTopic,
	kerr.FencedInstanceID:                   "give each process its own Options.Instance",
	kerr.InvalidSessionTimeout:              "keep Options.SessionTimeout in the allowed range",
	kerr.InconsistentGroupProtocol:          "another program uses this name as its group id",
	kerr.InvalidTransactionTimeout:          "raise transaction.max.timeout.ms to 20000",
}

// Classify returns err, marked as fatal if it is not retriable.
func Classify(err error) error {
	if code, ok := errors.AsType[*kerr.Error](err); ok && advice[code] != "" && !lane.IsFatal(err) {
		return lane.Fatalf("%w (%s)", err, advice[code])
	}
	return err
}
