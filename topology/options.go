package topology

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/topology/internal/kafka"
)

// Options configure a topology. The zero value works with a broker on localhost.
type Options struct {
	// Brokers are the bootstrap addresses. The default is the comma-separated list in
	// $TOPOLOGY_BROKERS, or else localhost:9092.
	Brokers []string

	// Client holds further franz-go options, such as TLS, SASL or compression.
	Client []kgo.Opt

	// Instance is a name for this process that is unique and survives a restart. With one, a
	// restarted process gets its lanes back at once. The default is $TOPOLOGY_INSTANCE.
	Instance string

	// Dir is a directory for this process alone. With one, a restart loads tables from snapshots
	// instead of reading their whole logs. The default is $TOPOLOGY_DIR.
	Dir string

	// OnDisk keeps tables in files below Dir, so that they may be larger than memory.
	OnDisk bool

	// Depth is the number of batches that a lane has in flight: 1 to 1,000, by default 4.
	Depth int

	// Records is the largest number of records in a batch: 1 to 100,000, by default 5,000.
	Records int

	// Timeout bounds one call of a process function, and [Tx.Context]. The default is 30 seconds.
	Timeout time.Duration

	// Attempts is how often a failing process or commit function is called for a batch. The
	// default is 5. It does not limit the errors that the commit function of [Outside] returns.
	Attempts int

	// DeadLetters sends records that cannot be decoded or processed to the topic
	// TOPOLOGY-STAGE-dead. Otherwise such a record stops the topology.
	DeadLetters bool

	// SkipDeleted lets a lane continue after input that is gone, with a warning and a metric.
	// Otherwise such a gap stops the topology. TOPOLOGY_SKIP_DELETED=true sets it too.
	SkipDeleted bool

	// SkipIDs lets an [Outside] stage continue with higher batch ids after its log has gone back,
	// as in a restore. Otherwise that stops the topology. TOPOLOGY_SKIP_IDS=true sets it too.
	SkipIDs bool

	// RestoredInput lets a lane continue at its offset in an input that has another topic id, as
	// after the restore of that topic. TOPOLOGY_RESTORED_INPUT=true sets it too.
	RestoredInput bool

	// Idle is how long an input partition that is read to its end must be quiet before it holds no
	// watermark back, and before its event time goes on with the clock. The default is 30 seconds.
	// A negative value waits forever.
	Idle time.Duration

	// SessionTimeout is how long the lanes of a dead process wait before they move. The default is
	// 6 seconds, the minimum that brokers allow by default.
	SessionTimeout time.Duration

	// Logger defaults to slog.Default().
	Logger *slog.Logger

	// Registerer, if not nil, holds the metrics while Run runs.
	Registerer prometheus.Registerer
}

// These limits keep a progress record below a broker's default message.max.bytes.
const (
	maxDepth   = 1000
	maxRecords = 100_000
)

func (o Options) withDefaults() Options {
	if len(o.Brokers) == 0 {
		list := cmp.Or(os.Getenv("TOPOLOGY_BROKERS"), "localhost:9092")
		o.Brokers = strings.Fields(strings.ReplaceAll(list, ",", " "))
	}
	o.Instance = cmp.Or(o.Instance, os.Getenv("TOPOLOGY_INSTANCE"))
	o.Dir = cmp.Or(o.Dir, os.Getenv("TOPOLOGY_DIR"))
	o.SkipDeleted = o.SkipDeleted || isTrue("TOPOLOGY_SKIP_DELETED")
	o.SkipIDs = o.SkipIDs || isTrue("TOPOLOGY_SKIP_IDS")
	o.RestoredInput = o.RestoredInput || isTrue("TOPOLOGY_RESTORED_INPUT")
	o.Idle = cmp.Or(o.Idle, 30*time.Second)
	o.Depth = cmp.Or(o.Depth, 4)
	o.Records = cmp.Or(o.Records, 5000)
	o.Timeout = cmp.Or(o.Timeout, 30*time.Second)
	o.Attempts = cmp.Or(o.Attempts, 5)
	o.SessionTimeout = cmp.Or(o.SessionTimeout, 6*time.Second)
	o.Logger = cmp.Or(o.Logger, slog.Default())
	return o
}

func isTrue(variable string) bool {
	on, _ := strconv.ParseBool(strings.TrimSpace(os.Getenv(variable)))
	return on
}

func (o *Options) validate() error {
	switch {
	case o.Depth < 1 || o.Depth > maxDepth:
		return fmt.Errorf("Options.Depth is %d; use 1 to %d", o.Depth, maxDepth)
	case o.Records < 1 || o.Records > maxRecords:
		return fmt.Errorf("Options.Records is %d; use 1 to %d", o.Records, maxRecords)
	case o.Attempts < 1:
		return fmt.Errorf("Options.Attempts is %d; use at least 1", o.Attempts)
	case o.Timeout < time.Millisecond:
		return fmt.Errorf("Options.Timeout is %v; use at least 1ms", o.Timeout)
	case o.SessionTimeout < 100*time.Millisecond:
		return fmt.Errorf("Options.SessionTimeout is %v; use at least 100ms", o.SessionTimeout)
	case o.Idle > 0 && o.Idle < time.Millisecond:
		return fmt.Errorf("Options.Idle is %v; use at least 1ms", o.Idle)
	case o.OnDisk && o.Dir == "":
		return errors.New("Options.OnDisk needs Options.Dir")
	}
	return nil
}

func (o *Options) clientConfig() kafka.Config {
	return append(kafka.Config{kgo.SeedBrokers(o.Brokers...)}, o.Client...)
}
