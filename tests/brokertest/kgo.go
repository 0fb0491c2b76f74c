package brokertest

import "github.com/twmb/franz-go/pkg/kgo"

// ExactCommits returns an option without effect.
//
// Deprecated: Since v1.22.4, franz-go needs no help with its first commit to a topic.
func ExactCommits() kgo.Opt { return kgo.WithHooks() }
