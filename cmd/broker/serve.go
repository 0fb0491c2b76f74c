package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"oncelog/internal/prose"
	"oncelog/security/setup"
	"oncelog/server"
)

// secondSignalDelay is how long further signals are ignored after the first. Shells, supervisors
// and process groups often deliver the same signal twice.
const secondSignalDelay = time.Second

var serveCommand = command{
	name:    "serve",
	usage:   "[flags] [FILE]",
	summary: "run the broker; the default command",
	details: `SIGINT or SIGTERM stops it cleanly. Another, after one second, forces an exit.

Settings have Kafka's names. --set overrides the environment, which overrides
FILE. KAFKA_FOO_BAR=x and KAFKA_CFG_FOO_BAR=x mean foo.bar=x. The main settings,
with their defaults when there is no FILE:

    listeners               where clients connect (PLAINTEXT://127.0.0.1:9092);
                            port 0 selects a free port, shown in the ready line
    advertised.listeners    the addresses sent to clients, if different
    log.dirs                data directories, created if missing (./data)
    http.listener           metrics and probes (127.0.0.1:9644); empty for none
    num.partitions          partitions per automatically created topic (1)

Examples:
    oncelog --set listeners=PLAINTEXT://127.0.0.1:19092 --set log.dirs=/tmp/d
    oncelog /etc/kafka/server.properties --log-format json
    KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka.example.org:9092 oncelog`,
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
		"minimum log `LEVEL`: debug, info (default), warn or error; also ONCELOG_LOG_LEVEL")
	fs.StringVar(&f.logFormat, "log-format", cmp.Or(p.getenv("ONCELOG_LOG_FORMAT"), "text"),
		"`FORMAT` of the log on standard error: text (default) or json; also ONCELOG_LOG_FORMAT")
	fs.StringVar(&f.readyFD, "ready-fd", p.getenv("ONCELOG_READY_FD"),
		"when ready, write the node id to descriptor `N` and close it; also ONCELOG_READY_FD")
}

func (p *process) serve(f serveFlags, args []string) int {
	signal.Ignore(syscall.SIGPIPE) // otherwise a closed log pipe kills the process
	if err := f.takeFile(args); err != nil {
		return p.usageError("%v", err)
	}
	log, err := p.openLog(f.logLevel, f.logFormat)
	if err != nil {
		return p.usageError("%v", err)
	}
	if p.getenv(restartedVariable) != "" {
		f.readyFD = ""
	}
	parent, err := newSupervisor(p.getenv("NOTIFY_SOCKET"), f.readyFD)
	if err != nil {
		return p.usageError("%v", err)
	}
	from := p.source(f.configFlags)
	if runsAsService(from) {
		from.unit = readUnit()
		from.refusal = from.unit.loss
	}
	n, err := p.loadToServe(from, log.Logger)
	if err != nil {
		return p.fail(1, err)
	}
	if from.unit.flaw != nil {
		log.Warn("the service's variables need a correction", slog.Any("error", from.unit.flaw))
	}
	slog.SetDefault(log.Logger)
	s := service{
		source: from, log: log, parent: parent, signals: p.stopSignals(),
		program: findProgram(), holds: p.inheritedHolds(), next: n,
	}
	err = prepareFirstStart(n.Config)
	if err == nil {
		err = s.run()
	}
	if errors.Is(err, server.ErrGivenUp) {
		log.Warn(`stopped, because "oncelog cluster recover" has given this node up; its files ` +
			"are kept, and may hold records that the cluster lacks")
		err = n.MarkRemoved()
	} else if errors.Is(err, server.ErrRemoved) {
		log.Info("stopped, because this node has been removed from its cluster")
		err = n.Leave()
	}
	if err != nil {
		return p.fail(1, explainPermission(err, n.Config))
	}
	if s.handsOver && len(s.signals) == 0 {
		return p.startProgram(s.program)
	}
	return 0
}

// loadToServe returns the node of s as it starts.
func (p *process) loadToServe(s source, log *slog.Logger) (*setup.Node, error) {
	n, err := s.load(nil)
	if err == nil && !isSupervised(s.Env) { // A unit chooses its user.
		err = becomeServiceUser(append(slices.Clone(n.Config.LogDirs()), n.Config.MetadataHome()),
			log)
	}
	if err == nil {
		err = n.CheckRemoved()
	}
	if err == nil {
		n, err = p.joinBySetting(s, n, log)
	}
	if err == nil {
		err = n.CheckRefused()
	}
	if err == nil {
		n, err = n.InForce()
	}
	if err != nil {
		return nil, err
	}
	return n, n.Config.Supported()
}

// stopSignals returns a channel of the signals that request a graceful shutdown. If the log goes to
// a terminal, that includes SIGHUP, which means the terminal has closed. Otherwise SIGHUP comes
// from log rotation or a reload and is ignored.
func (p *process) stopSignals() chan os.Signal {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	if prose.IsTerminal(p.stderr) && !signal.Ignored(syscall.SIGHUP) {
		signal.Notify(signals, syscall.SIGHUP)
	} else {
		signal.Ignore(syscall.SIGHUP)
	}
	return signals
}

// A service runs the process's nodes, one after another.
type service struct {
	source  source
	log     *brokerLog
	parent  supervisor
	signals chan os.Signal // to stop
	apply   chan os.Signal // capacity 1, because one restart serves all pending signals
	program program
	holds   server.Holds

	handsOver bool // the installed program starts once the node has stopped

	// What the next node starts with; next is nil if there is none.
	next    *setup.Node
	sockets *setup.Sockets
}

// run runs a broker until it receives a signal to stop or fails.
func (s *service) run() (err error) {
	defer raiseHeapFloor(heapFloor)()
	defer trimHeap(heapIdleDelay)()
	s.apply = make(chan os.Signal, 1)
	s.sockets = new(setup.Sockets)
	signal.Notify(s.apply, applySignal)
	for err == nil && s.next != nil {
		err = s.runNode()
	}
	if err == nil {
		s.log.Info("stopped")
	}
	return err
}

func (s *service) runNode() error {
	start := time.Now()
	log := s.log
	log.report(s.next.Report)
	n, err := newNode(s.next, s.sockets, log.Logger, log.loading.show, s.holds, s.processOf)
	s.next = nil
	if err != nil {
		return err
	}
	started, err := startAll(n.components(), s.signals)
	log.loading.clear()
	if err == nil {
		n.logReady(log.ready, time.Since(start))
		if err := s.parent.notifyReady(n.cfg.Int("node.id")); err != nil {
			log.Warn("cannot notify the supervisor that the broker is ready",
				slog.Any("error", err))
		}
		s.parent = supervisor{} // notify only once
		err = s.wait(n)
	} else if errors.Is(err, errInterrupted) {
		log.Info("stopping during startup")
		err = nil
	} else if errors.Is(err, server.ErrNewSettings) {
		log.Info("starting again, because the cluster has newer settings")
		s.sockets = new(setup.Sockets)
		s.next, err = (&process{env: s.source.Env}).loadToServe(s.source, log.Logger)
	}
	close(n.stopping)
	if s.next == nil && !s.handsOver {
		go exitOnSecondSignal(s.signals, log.Logger)
	}
	return errors.Join(err, stopAll(started))
}

// wait returns when n has to stop.
func (s *service) wait(n *node) error {
	for {
		var request restartRequest
		select {
		case sig := <-s.signals:
			s.log.Info("stopping", slog.String("signal", sig.String()))
			return nil
		case err := <-n.server.Failed():
			if !errors.Is(err, server.ErrRemoved) && !errors.Is(err, server.ErrRefused) {
				s.log.Error("stopping after a fatal error", slog.Any("error", err))
			}
			return err
		case <-s.apply:
			request = restartRequest{reason: toApplyPolicy, reply: func(err error) {
				if err != nil {
					n.secured.Refuse(err)
				}
			}}
		case request = <-n.restarts:
		}
		err := s.prepareRestart(n, request)
		request.reply(err)
		if err == nil {
			return nil
		}
	}
}

// exitOnSecondSignal exits the process if another signal arrives during the shutdown. It never
// returns.
func exitOnSecondSignal(signals <-chan os.Signal, log *slog.Logger) {
	first := time.Now()
	for sig := range signals {
		if sig != syscall.SIGHUP && time.Since(first) >= secondSignalDelay {
			log.Error("stopped immediately by a second signal", slog.String("signal", sig.String()))
			os.Exit(1)
		}
	}
}
