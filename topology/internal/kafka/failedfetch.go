package kafka

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// OnFailedFetch returns an option with which a client reports each fetch that its connection has
// failed. The client retries those silently.
func OnFailedFetch(report func(error)) kgo.Opt { return kgo.WithHooks(fetchHook(report)) }

type fetchHook func(error)

func (report fetchHook) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, e kgo.BrokerE2E) {
	err := e.Err()
	if key == kmsg.Fetch.Int16() && err != nil && !errors.Is(err, context.Canceled) {
		report(fmt.Errorf("fetch: %w", err))
	}
}
