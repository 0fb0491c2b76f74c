package tools

import (
	"context"
	"strconv"
	"time"

	"oncelog/internal/kclient"
	"oncelog/internal/sleep"
)

const readyHelp = `Usage: cub|ub kafka-ready BROKERS SECONDS -b HOST:PORT
       cub|ub zk-ready HOST:PORT SECONDS

kafka-ready waits up to SECONDS until the cluster has at least BROKERS brokers.
zk-ready succeeds without connecting, because Oncelog does not use ZooKeeper.

Options:
  -b, --bootstrap_broker_list, --bootstrap-servers, --bootstrap-server LIST
                                 the brokers to connect to, comma-separated
  -c, --config FILE              client properties
  -s, --security, --security-protocol NAME
                                 overrides security.protocol
  -h, --help                     print this help
`

func runReady(ctx context.Context, c *command) error {
	switch {
	case len(c.args) > 0 && c.args[0] != "kafka-ready" && c.args[0] != "zk-ready":
		return usagef("invalid choice: '%s' (choose from 'kafka-ready', 'zk-ready')",
			c.args[0])
	case len(c.args) != 3:
		return usagef("expected kafka-ready BROKERS SECONDS or zk-ready HOST:PORT SECONDS")
	case c.args[0] == "zk-ready":
		c.notef("Oncelog does not use ZooKeeper; not waiting for %s.", c.args[1])
		return nil
	}
	brokers, brokersErr := strconv.ParseUint(c.args[1], 10, 31)
	seconds, secondsErr := strconv.ParseUint(c.args[2], 10, 31)
	if brokersErr != nil || secondsErr != nil {
		return usagef("BROKERS and SECONDS must be numbers, not '%s' and '%s'",
			c.args[1], c.args[2])
	}
	p := c.properties("config", "")
	c.override(p, "security.protocol", "security-protocol")
	if err := c.connectWith(p, "adminclient-1", 0); err != nil {
		return err
	}
	deadline := time.Now().Add(time.Duration(seconds) * time.Second)
	for {
		c.RetryTimeout = time.Until(deadline)
		meta, err := c.Metadata(ctx, kclient.NamedTopics())
		if err != nil || len(meta.Brokers) >= int(brokers) {
			return err
		}
		if c.RetryTimeout <= 0 {
			return failf("Expected %d brokers but found only %d.", brokers,
				len(meta.Brokers))
		}
		if !sleep.For(ctx, c.Backoff) {
			return ctx.Err()
		}
	}
}
