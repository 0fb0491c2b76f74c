package testbroker

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/faults"
	"oncelog/internal/testenv/memraft"
	"oncelog/internal/vfs"
	"oncelog/server"
)

// waitTimeout bounds every wait. Only a hanging test needs that long.
const waitTimeout = 30 * time.Second

// defaults are the settings that differ from a broker's.
var defaults = []string{
	"node.id=1",
	"test.faults.enable=true",
	"group.initial.rebalance.delay.ms=0",
	"group.min.session.timeout.ms=100",
	"group.consumer.min.heartbeat.interval.ms=1",
	"group.consumer.heartbeat.interval.ms=100",
	"group.consumer.assignment.interval.ms=0",
	"group.share.min.heartbeat.interval.ms=1",
	"group.share.heartbeat.interval.ms=100",
	"group.share.assignment.interval.ms=0",
	"group.streams.min.heartbeat.interval.ms=1",
	"group.streams.heartbeat.interval.ms=100",
	"group.streams.assignment.interval.ms=0",
	"offsets.topic.num.partitions=1",
	"transaction.state.log.num.partitions=1",
	"share.coordinator.state.topic.num.partitions=1",
}

// A Broker is a single node that lives as long as its test.
type Broker struct {
	t      testing.TB
	config *config.Broker
	faults *faults.Injector
	port   *port
	log    *logBuffer
	dir    string // "" in memory
	files  vfs.FS
	stores cluster.StoresFunc

	disk   *disk          // the server's view of files
	server *server.Server // nil unless it runs
}

// An Option configures a broker.
type Option func(*options)

type options struct {
	settings []string
	topics   []topic
	onDisk   bool
}

type topic struct {
	name       string
	partitions int
	configs    []string
}

// Settings sets broker settings, each as "key=value".
func Settings(settings ...string) Option {
	return func(o *options) { o.settings = append(o.settings, settings...) }
}

// Topic creates a topic at the start. Each of its configs is "key=value".
func Topic(name string, partitions int, configs ...string) Option {
	return func(o *options) { o.topics = append(o.topics, topic{name, partitions, configs}) }
}

// OnDisk keeps the data in a temporary directory instead of in memory.
func OnDisk() Option { return func(o *options) { o.onDisk = true } }

// New starts a broker on a free port of 127.0.0.1, and returns when it is ready.
func New(t testing.TB, opts ...Option) *Broker {
	t.Helper()
	var o options
	for _, apply := range opts {
		apply(&o)
	}
	b := &Broker{t: t, faults: faults.New(), log: new(logBuffer)}
	dir := "/data"
	if o.onDisk {
		b.dir = t.TempDir()
		b.files = vfs.OS
		b.stores = cluster.UnsyncedStores
		dir = b.dir
	} else {
		b.files = vfs.NewMem()
		b.stores = memraft.New()
	}
	var err error
	b.port, err = openPort()
	b.check(err)
	t.Cleanup(b.close)
	b.config, err = loadConfig(b.Addr(), dir, o.settings)
	b.check(err)
	b.check(b.start())
	b.check(b.createTopics(o.topics))
	return b
}

func (b *Broker) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatalf("testbroker: %v", err)
	}
}

func loadConfig(addr, dir string, settings []string) (*config.Broker, error) {
	all := append([]string{"listeners=PLAINTEXT://" + addr, "log.dirs=" + dir}, defaults...)
	for _, s := range settings {
		switch key, _, _ := strings.Cut(s, "="); strings.TrimSpace(key) {
		case "listeners", "log.dirs", "log.dir", "metadata.log.dir", "controller.quorum.voters":
			return nil, fmt.Errorf("%s cannot be set: the broker is one node with its own port "+
				"and directory", key)
		}
	}
	cfg, report, err := config.Load(config.LoadOptions{Set: append(all, settings...)})
	if err == nil && len(report.Unknown) > 0 {
		key := report.Unknown[0]
		err = fmt.Errorf("unknown setting %s: %s", key, report.Hints[key])
	}
	return cfg, err
}

func (b *Broker) start() error {
	b.disk = newDisk(b.files)
	s, err := server.New(server.Options{
		Config: b.config, FS: b.disk, RaftStores: b.stores, Listen: b.port.listen,
		Logger: slog.New(slog.NewTextHandler(b.log, nil)), Faults: b.faults,
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	err = s.Start(ctx)
	if err == nil {
		b.server = s
	}
	return err
}

// stop stops the server. Requests in flight may finish until grace has passed.
func (b *Broker) stop(grace time.Duration) error {
	s := b.server
	b.server = nil
	if s == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	return s.Stop(ctx)
}

func (b *Broker) close() {
	b.port.close()
	if err := b.stop(waitTimeout); err != nil {
		b.t.Errorf("testbroker: %v", err)
	}
	if text := b.log.String(); b.t.Failed() && text != "" {
		b.t.Logf("log of the broker at %s:\n%s", b.Addr(), text)
	}
}

func (b *Broker) createTopics(topics []topic) error {
	if len(topics) == 0 {
		return nil
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version = 7
	for _, t := range topics {
		entry := kmsg.CreateTopicsRequestTopic{
			Topic: t.name, NumPartitions: int32(t.partitions), ReplicationFactor: 1,
		}
		for _, c := range t.configs {
			key, value, _ := strings.Cut(c, "=")
			entry.Configs = append(entry.Configs,
				kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
		}
		req.Topics = append(req.Topics, entry)
	}
	resp, err := b.server.Request(context.Background(), req)
	if err != nil {
		return err
	}
	for _, t := range resp.(*kmsg.CreateTopicsResponse).Topics {
		err := kerr.ErrorForCode(t.ErrorCode)
		if err != nil && t.ErrorMessage != nil {
			return fmt.Errorf("topic %q: %s", t.Topic, *t.ErrorMessage)
		}
		if err != nil {
			return fmt.Errorf("topic %q: %w", t.Topic, err)
		}
	}
	return nil
}

// Addr returns the broker's host:port. It stays the same across restarts.
func (b *Broker) Addr() string { return b.port.addr }

// Dir returns the data directory of a broker that is [OnDisk], or "".
func (b *Broker) Dir() string { return b.dir }

// Restart stops the broker cleanly and starts it again. Connections are closed. The data, the rules
// and the clock remain.
func (b *Broker) Restart() {
	b.t.Helper()
	b.check(b.stop(waitTimeout))
	b.check(b.start())
}

// Crash is like [Broker.Restart] after a power loss: whatever has not been synced is gone, even if
// it was acknowledged. With log.flush.interval.messages=1, no acknowledged record is lost.
func (b *Broker) Crash() {
	b.t.Helper()
	b.log.mute(true) // the server logs disk errors
	b.port.cut()
	b.disk.powerOff()
	_ = b.stop(0) // and fails for the same reason
	b.log.mute(false)
	b.check(b.disk.loseUnsynced())
	b.check(b.start())
}
