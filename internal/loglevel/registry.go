package loglevel

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A Component is a part of the broker with its own log level.
type Component int

// The components of the broker.
const (
	Server Component = iota
	Network
	Requests // one line per request, at DEBUG
	Replicas
	Metadata
	StateChanges // the effects of metadata changes on this node
	Transactions
	Groups
	Authorizer // denied operations, and allowed ones at DEBUG
	Audit      // administrative changes
	componentCount
)

// logLevels maps Kafka's level names to slog levels, in ascending order.
var logLevels = []struct {
	name  string
	level slog.Level
}{
	{"TRACE", slog.LevelDebug - 4}, {"DEBUG", slog.LevelDebug}, {"INFO", slog.LevelInfo},
	{"WARN", slog.LevelWarn}, {"ERROR", slog.LevelError}, {"FATAL", slog.LevelError + 4},
}

// Root is the name of the logger whose level applies by default.
const Root = "root"

// kafkaLoggers lists the Kafka loggers that correspond to each component.
var kafkaLoggers = map[Component][]string{
	Server: {
		"kafka.server.BrokerServer",
		"kafka.server.ConfigAdminManager",
		"kafka.server.KafkaApis",
		"kafka.server.KafkaRequestHandler",
		"org.apache.kafka.server.BrokerLifecycleManager",
		"org.apache.kafka.server.ClientMetricsManager",
		"org.apache.kafka.server.DefaultAutoTopicCreationManager",
	},
	Network: {
		"kafka.network.ConnectionQuotas",
		"kafka.network.DataPlaneAcceptor",
		"kafka.network.Processor",
		"kafka.network.RequestChannel$",
		"kafka.network.SocketServer",
		"org.apache.kafka.common.network.Selector",
	},
	Authorizer: {"kafka.authorizer.logger"},
	Audit:      {"oncelog.audit.logger"}, // Kafka has none
	Requests:   {"kafka.request.logger"},
	Replicas: {
		"kafka.cluster.Partition",
		"kafka.log.LogCleaner",
		"kafka.server.ReplicaManager",
		"kafka.server.ReplicaManager$LogDirFailureHandler",
		"org.apache.kafka.storage.internals.epoch.LeaderEpochFileCache",
		"org.apache.kafka.storage.internals.log.Cleaner",
		"org.apache.kafka.storage.internals.log.LocalLog",
		"org.apache.kafka.storage.internals.log.LogCleaner",
		"org.apache.kafka.storage.internals.log.LogDirFailureChannel",
		"org.apache.kafka.storage.internals.log.LogLoader",
		"org.apache.kafka.storage.internals.log.LogManager",
		"org.apache.kafka.storage.internals.log.LogSegment",
		"org.apache.kafka.storage.internals.log.ProducerStateManager",
		"org.apache.kafka.storage.internals.log.UnifiedLog",
	},
	Metadata: {
		"kafka.server.ControllerApis",
		"kafka.server.ControllerServer",
		"org.apache.kafka.controller.ClientQuotaControlManager",
		"org.apache.kafka.controller.ClusterControlManager",
		"org.apache.kafka.controller.ConfigurationControlManager",
		"org.apache.kafka.controller.FeatureControlManager",
		"org.apache.kafka.controller.ProducerIdControlManager",
		"org.apache.kafka.controller.QuorumController",
		"org.apache.kafka.controller.ReplicationControlManager",
		"org.apache.kafka.controller.ScramControlManager",
		"org.apache.kafka.raft.KafkaRaftClient",
		"org.apache.kafka.raft.QuorumState",
		"org.apache.kafka.snapshot.Snapshots",
	},
	StateChanges: {
		"kafka.server.metadata.BrokerMetadataPublisher",
		"kafka.server.metadata.DynamicConfigPublisher",
		"org.apache.kafka.image.loader.MetadataLoader",
		"state.change.logger",
	},
	Transactions: {
		"kafka.coordinator.transaction.TransactionCoordinator",
		"kafka.coordinator.transaction.TransactionMarkerChannelManager",
		"org.apache.kafka.coordinator.transaction.RPCProducerIdManager",
		"org.apache.kafka.server.transaction.AddPartitionsToTxnManager",
	},
	Groups: {
		"org.apache.kafka.coordinator.common.runtime.CoordinatorLoaderImpl",
		"org.apache.kafka.coordinator.common.runtime.CoordinatorRuntime",
		"org.apache.kafka.coordinator.group.GroupCoordinatorService",
	},
}

// A Registry holds the log levels of all components. It is safe for concurrent use.
type Registry struct {
	handler slog.Handler
	lowest  [componentCount]atomic.Int64 // effective levels; read without mu

	mu        sync.Mutex
	root      slog.Level
	explicit  map[string]slog.Level // explicit levels, except that of the root logger
	component map[string]Component  // all loggers except the root; immutable
}

// New returns a Registry that writes to handler. The root level is the lowest that handler enables.
func New(handler slog.Handler) *Registry {
	r := &Registry{
		handler: handler, root: slog.LevelError + 4, explicit: map[string]slog.Level{},
		component: map[string]Component{},
	}
	for c, names := range kafkaLoggers {
		for _, name := range names {
			r.component[name] = c
		}
	}
	for _, known := range slices.Backward(logLevels) {
		if handler.Enabled(context.Background(), known.level) {
			r.root = known.level
		}
	}
	r.publishLocked()
	return r
}

// publishLocked recomputes the effective levels.
func (r *Registry) publishLocked() {
	for c, names := range kafkaLoggers {
		lowest := r.root
		set := false
		for _, name := range names {
			if level, ok := r.explicit[name]; ok && (!set || level < lowest) {
				lowest = level
				set = true
			}
		}
		r.lowest[c].Store(int64(lowest))
	}
}

// Logger returns the logger of a component.
func (r *Registry) Logger(c Component) *slog.Logger {
	return slog.New(&componentHandler{lowest: &r.lowest[c], Handler: r.handler})
}

// Enabled reports whether a component logs at the given level.
func (r *Registry) Enabled(c Component, level slog.Level) bool {
	return int64(level) >= r.lowest[c].Load()
}

// A componentHandler filters by its component's level instead of the inner handler's.
type componentHandler struct {
	lowest *atomic.Int64
	slog.Handler
}

func (h *componentHandler) Enabled(_ context.Context, level slog.Level) bool {
	return int64(level) >= h.lowest.Load()
}

func (h *componentHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &componentHandler{h.lowest, h.Handler.WithAttrs(attrs)}
}

func (h *componentHandler) WithGroup(name string) slog.Handler {
	return &componentHandler{h.lowest, h.Handler.WithGroup(name)}
}

// Describe returns the sorted names of all loggers and the names of their levels.
func (r *Registry) Describe() (names, levels []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	names = append(slices.Collect(maps.Keys(r.component)), Root)
	slices.Sort(names)
	for _, name := range names {
		level := r.root
		if own, ok := r.explicit[name]; ok {
			level = own
		}
		levels = append(levels, levelName(level))
	}
	return names, levels
}

func levelName(level slog.Level) string {
	name := logLevels[0].name
	for _, known := range logLevels {
		if known.level <= level {
			name = known.name
		}
	}
	return name
}

// Has reports whether a logger with the given name exists.
func (r *Registry) Has(name string) bool {
	_, ok := r.component[name]
	return ok || name == Root
}

// Parse converts one of Kafka's level names.
func Parse(name string) (slog.Level, bool) {
	for _, known := range logLevels {
		if known.name == name {
			return known.level, true
		}
	}
	return 0, false
}

// Alter applies changes that the caller has validated.
func (r *Registry) Alter(configs []kmsg.IncrementalAlterConfigsRequestResourceConfig) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range configs {
		if c.Op == kmsg.IncrementalAlterConfigOpDelete {
			delete(r.explicit, c.Name)
			continue
		}
		level, _ := Parse(*c.Value)
		if c.Name == Root {
			r.root = level
		} else {
			r.explicit[c.Name] = level
		}
	}
	r.publishLocked()
}
