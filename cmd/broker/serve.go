package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"oncelog/config"
)

// secondSignalAfter is from when on a second signal means more than the first: shells, supervisors
// and process groups often send the same stop twice.
const secondSignalAfter = time.Second

var serveCommand = command{
	name:    "serve",
	usage:   "[flags] [FILE]",
	summary: "run the broker; the default command",
	details: `SIGINT or SIGTERM stops it cleanly; another, a second later, ends it at once.

Settings have Kafka's names. Later ones win: default, FILE, environment, --set.
KAFKA_FOO_BAR=x and KAFKA_CFG_FOO_BAR=x mean foo.bar=x. These matter most, here
with their values for a broker without a file:

    listeners               where clients connect (PLAINTEXT://127.0.0.1:9092);
                            port 0 takes a free one, the ready line says which
    advertised.listeners    where clients are told to connect, if that differs
    log.dirs                the folders for data, created if missing (./data)
    http.listener           metrics and probes (127.0.0.1:9644); empty for none
    num.partitions          of topics that are created automatically (1)

Examples:
    PROGRAM --set listeners=PLAINTEXT://127.0.0.1:19092 --set log.dirs=/tmp/d
    PROGRAM /etc/kafka/server.properties --log-format json
    KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka.example.org:9092 PROGRAM`,
	setup: func(p *process, fs *flag.FlagSet) func([]string) int {
		var f serveFlags
		f.define(p, fs)
		version := fs.Bool("version", false, "print the version and exit")
		return func(args []string) int {
			if *version {
				fmt.Fprintln(p.stdout, versionLine())
				return 0
			}
			return p.serve(f, args)
		}
	},
}

type serveFlags struct {
	configFlags
	logLevel, logFormat, readyFD string
}

func (f *serveFlags) define(p *process, fs *flag.FlagSet) {
	f.configFlags.define(fs)
	fs.StringVar(&f.logLevel, "log-level", p.getenv("ONCELOG_LOG_LEVEL"),
		"the broker logs from `LEVEL` on: debug, info (default), warn or error; also ONCELOG_LOG_LEVEL")
	fs.StringVar(&f.logFormat, "log-format", cmp.Or(p.getenv("ONCELOG_LOG_FORMAT"), "text"),
		"the broker logs to standard error in `FORMAT`: text (default) or json; also ONCELOG_LOG_FORMAT")
	fs.StringVar(&f.readyFD, "ready-fd", p.getenv("ONCELOG_READY_FD"),
		"when it is ready, the broker writes its node id to descriptor `N` and closes it; also ONCELOG_READY_FD")
}

func (p *process) serve(f serveFlags, args []string) int {
	signal.Ignore(syscall.SIGPIPE) // else a closed log pipe ends the process
	if err := f.takeFile(args); err != nil {
		return p.misuse("%v", err)
	}
	log, err := p.openLog(f.logLevel, f.logFormat)
	if err != nil {
		return p.misuse("%v", err)
	}
	parent, err := newSupervisor(p.getenv("NOTIFY_SOCKET"), f.readyFD)
	if err != nil {
		return p.misuse("%v", err)
	}
	cfg, report, err := p.loadConfig(f.configFlags)
	if err == nil {
		err = cfg.Supported()
	}
	if err != nil {
		return p.fail(1, err)
	}
	slog.SetDefault(log.Logger)
	log.report(report)
	if err := runNode(cfg, log, parent, p.stopSignals()); err != nil {
		return p.fail(1, explainPermission(err, cfg))
	}
	return 0
}

// stopSignals returns the signals that ask for a clean stop. SIGHUP is one if the log goes to a
// terminal, which it says is gone. Elsewhere it comes from log rotation or a reload, and is ignored.
func (p *process) stopSignals() chan os.Signal {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	if isTerminal(p.stderr) && !signal.Ignored(syscall.SIGHUP) {
		signal.Notify(signals, syscall.SIGHUP)
	} else {
		signal.Ignore(syscall.SIGHUP)
	}
	return signals
}

// runNode runs a broker until a signal.
func runNode(cfg *config.Broker, log *brokerLog, parent supervisor, signals chan os.Signal) error {
	began := time.Now()
	defer raiseHeapFloor()()
	defer trimHeap(heapQuiet)()

	n, err := newNode(cfg, log.Logger, log.loading.show)
	if err != nil {
		return err
	}
	started, err := startAll(n.parts(), signals)
	log.loading.clear()
	if err == nil {
		n.logReady(log.ready, time.Since(began))
		if err := parent.notifyReady(cfg.Int("node.id")); err != nil {
			log.Warn("the supervisor was not told that the broker is ready", slog.Any("error", err))
		}
		select {
		case sig := <-signals:
			log.Info("stopping", slog.String("signal", sig.String()))
		case err = <-n.server.Failed():
			log.Error("stopping, the broker can't go on", slog.Any("error", err))
		}
	} else if errors.Is(err, errInterrupted) {
		log.Info("stopping before being ready")
		err = nil
	}
	go exitOnSecondSignal(signals, log.Logger)
	if err = errors.Join(err, stopAll(started)); err == nil {
		log.Info("stopped")
	}
	return err
}

// exitOnSecondSignal runs until the process ends.
func exitOnSecondSignal(signals <-chan os.Signal, log *slog.Logger) {
	first := time.Now()
	for sig := range signals {
		if sig != syscall.SIGHUP && time.Since(first) >= secondSignalAfter {
			log.Error("stopped at once by a second signal", slog.String("signal", sig.String()))
			os.Exit(1)
		}
	}
}
