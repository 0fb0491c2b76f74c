package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"oncelog/config"
	"oncelog/console"
	"oncelog/server"
)

const (
	// stopWithin is how long a clean stop may take before what is left is cut off.
	stopWithin = 30 * time.Second
	// resolveWithin bounds the look-up of an advertised name.
	resolveWithin = 5 * time.Second
)

// part is something that runs from start to stop.
type part struct {
	name  string
	start func(context.Context) error
	stop  func(context.Context) error
}

// node is the parts of one broker process and what connects them.
type node struct {
	cfg      *config.Broker
	log      *slog.Logger
	registry *prometheus.Registry
	server   *server.Server
	console  *console.Console // nil if http.listener is empty

	background sync.WaitGroup
	cancel     context.CancelFunc // ends background
}

func newNode(cfg *config.Broker, logger *slog.Logger, progress func(done, total int64)) (*node, error) {
	n := &node{cfg: cfg, log: logger, registry: prometheus.NewRegistry()}
	n.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), buildInfo())
	var err error
	n.server, err = server.New(server.Options{Config: cfg, Logger: logger, Registry: n.registry, Progress: progress})
	if err != nil {
		return nil, err
	}
	if address := cfg.String("http.listener"); address != "" {
		version, _ := describe()
		n.console = console.New(console.Options{
			Address:  address,
			Request:  n.server.Request,
			Gatherer: n.registry,
			Logger:   logger,
			AnyPort:  !cfg.IsGiven("http.listener"),
			Version:  version,
		})
	}
	return n, nil
}

// parts is the order of the start; the stop is its mirror.
func (n *node) parts() []part {
	parts := []part{
		{"server", n.server.Start, n.server.Stop},
		{"background checks", n.startChecks, n.stopChecks},
	}
	if n.console != nil {
		parts = append(parts, part{"http", n.console.Start, n.console.Stop})
	}
	return parts
}

var errInterrupted = errors.New("interrupted by a signal")

// startAll starts the parts in order and gives those that must be stopped. A signal in the meantime ends the start.
func startAll(parts []part, signals chan os.Signal) (started []part, err error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	for _, p := range parts {
		done := make(chan error, 1)
		go func() { done <- p.start(ctx) }()
		select {
		case err = <-done:
		case <-signals:
			cancel()
			if err = <-done; err == nil {
				started = append(started, p)
			}
			return started, errInterrupted
		}
		if err != nil {
			return started, err
		}
		started = append(started, p)
	}
	return started, nil
}

func stopAll(started []part) error {
	ctx, cancel := context.WithTimeout(context.Background(), stopWithin)
	defer cancel()
	var errs []error
	for _, p := range slices.Backward(started) {
		if err := p.stop(ctx); err != nil {
			errs = append(errs, fmt.Errorf("stop %s: %w", p.name, err))
		}
	}
	return errors.Join(errs...)
}

// logReady logs the one line that says where the broker listens and what it has recovered.
func (n *node) logReady(logger *slog.Logger, took time.Duration) {
	var listeners []string
	for name, addr := range n.server.Addrs() {
		listeners = append(listeners, name+"://"+addr.String())
	}
	slices.Sort(listeners)
	facts := []any{slog.String("listeners", strings.Join(listeners, ","))}
	if n.console != nil {
		facts = append(facts, slog.String("http", "http://"+n.console.Addr().String()))
	}
	facts = append(facts, slog.Int64("node", n.cfg.Int("node.id")), slog.String("data", strings.Join(n.cfg.LogDirs(), ",")),
		slog.Int64("tookMs", took.Milliseconds()))
	if addr := n.server.AlternateAddr(); addr != nil {
		facts = append(facts, "alsoOn", addr.String())
	}
	found := n.server.Startup()
	if found.Partitions > 0 {
		facts = append(facts, "partitions", found.Partitions)
	}
	if found.Offline > 0 {
		facts = append(facts, "offline", found.Offline)
	}
	if found.Unclean {
		facts = append(facts, slog.Group("recovery", "bytes", found.RecoveredBytes, "tailsCut", found.TailsCut,
			"indexesRebuilt", found.IndexesRebuilt, "ms", found.Took.Milliseconds()))
	}
	logger.Info("ready", facts...)
}

// startChecks looks at things that need not hold up the start.
func (n *node) startChecks(context.Context) error {
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel = cancel
	if n.cfg.IsSet("advertised.listeners") {
		n.background.Go(func() { n.checkAdvertised(ctx) })
	}
	return nil
}

func (n *node) stopChecks(context.Context) error {
	n.cancel()
	n.background.Wait()
	return nil
}

// checkAdvertised warns of names that clients will be sent to and that mean nothing here. They may still mean something
// where the clients are, so it is no error.
func (n *node) checkAdvertised(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, resolveWithin)
	defer cancel()
	for _, l := range n.cfg.AdvertisedListeners() {
		if l.Host == "" || net.ParseIP(l.Host) != nil {
			continue
		}
		if _, err := net.DefaultResolver.LookupHost(ctx, l.Host); err != nil && !errors.Is(ctx.Err(), context.Canceled) {
			n.log.Warn("advertised name can't be resolved here: clients are sent to it",
				slog.String("listener", l.Name), slog.String("host", l.Host), slog.Any("error", err))
		}
	}
}
