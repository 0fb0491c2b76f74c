package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"oncelog/config"
	"oncelog/security/setup"
	"oncelog/server"
)

// A source holds the flags, environment and directory that a broker's settings come from.
type source struct {
	config.LoadOptions
	dir string // the working directory; "" for this process's

	unit    unit  // set by installedSource
	refusal error // why nothing may be loaded

	// Set by runningSources.
	node *setup.Node
	pid  int
}

var errUnrepeatable = errors.New("settings from a pipe cannot be read again")

func (s source) repeatable() bool {
	file := cmp.Or(s.File, (&process{env: s.Env}).getenv("ONCELOG_CONFIG"), os.DevNull)
	info, err := os.Stat(file)
	return file == os.DevNull || file != "-" && !strings.HasPrefix(file, "/dev/std") &&
		!strings.Contains(file, "/fd/") && (err != nil || info.Mode().IsRegular())
}

func (p *process) source(f configFlags) source {
	return source{LoadOptions: config.LoadOptions{
		File: f.file, Env: p.env, Set: f.set, Stdin: p.stdin,
	}}
}

// load returns the node that a broker would run as, after the change if that is not nil.
func (s source) load(change *setup.Change) (*setup.Node, error) {
	return s.loadBy(func() (*setup.Node, error) { return setup.Load(s.LoadOptions, change) })
}

// loadWithShared is like load, for other settings of the cluster than the node has stored.
func (s source) loadWithShared(values map[string]string) (*setup.Node, error) {
	return s.loadBy(func() (*setup.Node, error) {
		return setup.LoadWithShared(s.LoadOptions, values)
	})
}

func (s source) loadBy(read func() (*setup.Node, error)) (*setup.Node, error) {
	if s.refusal != nil {
		return nil, s.refusal
	}
	if s.dir != "" {
		if back, err := os.Getwd(); err == nil {
			defer os.Chdir(back)
		}
		if err := os.Chdir(s.dir); err != nil {
			return nil, err
		}
	}
	n, err := read()
	if err != nil {
		return nil, err
	}
	var capped []string
	if n.Policy == nil || n.Clustered() {
		n.Config = server.Resolve(n.Config)
	}
	n.Config, capped = n.Config.Standalone()
	if len(capped) > 0 {
		n.Report.Warnings = append(n.Report.Warnings,
			"this node runs alone, with replication factor 1 "+
				"and as its own controller; capped: "+strings.Join(capped, " "))
	}
	if address := foreignBootstrap(n.Config); address != "" {
		n.Report.Warnings = append(n.Report.Warnings, "this node runs alone, because it takes its "+
			"only bootstrap server for itself; to join "+address+", format empty directories with "+
			"--no-initial-controllers")
	}
	if !n.Config.IsSet("log.dirs") && !n.Config.IsSet("log.dir") {
		n.Report.Warnings = append(n.Report.Warnings, "log.dirs is not set: data is stored in "+
			n.Config.String("log.dir")+", which the system may clear")
	}
	return n, nil
}

// foreignBootstrap returns the bootstrap server of a single node if it may be another machine.
func foreignBootstrap(cfg *config.Broker) string {
	own, ok := cfg.AdvertisedController()
	servers := cfg.List("controller.quorum.bootstrap.servers")
	if !ok || len(servers) != 1 || cfg.Clustered() || cfg.QuorumState().Initial != "" {
		return ""
	}
	host, _, _ := net.SplitHostPort(servers[0])
	if strings.EqualFold(host, own.Host) || host == "localhost" || net.ParseIP(host).IsLoopback() {
		return ""
	}
	return servers[0]
}

// locate finds the broker that a command means: the one that the flags, the environment or ./data
// describe, or else the only secured one that is running, or else the installed one. A running
// service takes precedence over a ./data that no broker uses.
func (p *process) locate(f configFlags) source {
	return p.search(f, func(n *setup.Node) bool { return n.Policy != nil })
}

// locateOwn is like locate, for a command that may create a new directory. It selects a running
// broker with another directory only in the container image, which has just one broker.
func (p *process) locateOwn(f configFlags) source {
	return p.search(f, func(*setup.Node) bool { return p.getenv("ONCELOG_DEFAULTS") != "" })
}

// locateFiles is like locateOwn, for a command that works on settings and files. Its own variables
// count, so it takes no settings from a running broker.
func (p *process) locateFiles(f configFlags) source {
	_, err := os.Stat(installedConfig)
	if err != nil || !p.installed || !p.isInstalled(p.locateOwn(f)) {
		return p.source(f)
	}
	s := p.installedSource(f)
	s.refusal = s.unit.loss
	if p.command == "config check" {
		s.refusal = s.unit.flaw
	}
	return s
}

// locateServing is like locateOwn, for a command that needs a running broker. It also selects the
// only one that runs, unless the default address belongs to something else, such as a container.
func (p *process) locateServing(f configFlags) source {
	return p.search(f, func(n *setup.Node) bool {
		if p.getenv("ONCELOG_DEFAULTS") != "" {
			return true
		}
		if _, err := os.Stat(installedConfig); err == nil && p.installed {
			return false
		}
		own, err := p.source(f).load(nil)
		if err != nil || own.Config.IsGiven("listeners") {
			return false
		}
		address := own.Config.FirstListener()
		if slices.ContainsFunc(n.Config.Listeners(),
			func(l config.Listener) bool { return l.Port == address.Port }) {
			return true
		}
		conn, err := net.DialTimeout("tcp", address.Address(), time.Second)
		if err == nil {
			conn.Close()
		}
		return errors.Is(err, syscall.ECONNREFUSED)
	})
}

func (p *process) search(f configFlags, eligible func(*setup.Node) bool) source {
	own := p.source(f)
	if f.file != "" && p.isInstalled(own) {
		return p.installedSource(f)
	}
	if f.file != "" {
		return own
	}
	n, err := own.load(nil)
	if err != nil {
		return own
	}
	// A running broker would not have the other settings of this command.
	var others []source
	isOther := func(s string) bool { return !strings.HasPrefix(s, "log.dir") }
	if !slices.ContainsFunc(f.set, isOther) {
		for _, s := range runningSources() {
			if s.node.Is(n) {
				return s // The command may have further flags.
			}
			if eligible(s.node) {
				others = append(others, s)
			}
		}
	}
	if p.getenv("ONCELOG_CONFIG") != "" ||
		slices.ContainsFunc([]string{"log.dirs", "log.dir"}, n.Config.IsGiven) {
		return own
	}
	if (n.Policy != nil || n.Used()) && (n.Running() || !p.serviceRuns()) {
		return own
	}
	if len(others) == 1 && !p.isInstalled(others[0]) {
		fmt.Fprintf(p.stderr, "Using the broker that runs on %s.\n", others[0].node.DataDir())
		return others[0]
	}
	namesAnother := slices.ContainsFunc(f.set,
		func(s string) bool { return strings.HasPrefix(s, "listeners=") })
	if _, err := os.Stat(installedConfig); os.IsNotExist(err) || !p.installed || namesAnother {
		return own
	}
	fmt.Fprintf(p.stderr, "Using %s.\n", installedConfig)
	if len(others) == 1 {
		return others[0]
	}
	return p.installedSource(f)
}

// runningSources returns the sources of the brokers that run this executable.
func runningSources() (all []source) {
	for _, pid := range runningBrokers("[0-9]*") {
		dir := fmt.Sprintf("/proc/%d/", pid)
		args := arguments(readWords(dir + "cmdline"))
		if !impliesServe(args) {
			args = args[1:]
		}
		var f serveFlags
		other := &process{env: readWords(dir + "environ")}
		fs := flag.NewFlagSet("", flag.ContinueOnError)
		fs.SetOutput(io.Discard)
		f.define(other, fs)
		args, err := parseInterspersed(fs, args)
		if err != nil || f.takeFile(args) != nil {
			continue
		}
		s := other.source(f.configFlags)
		s.dir = dir + "cwd"
		s.pid = pid
		if !s.repeatable() {
			continue
		}
		s.node, err = s.load(nil)
		if err == nil {
			all = append(all, s)
		}
	}
	return all
}

// readWords returns the words of a file in /proc. There is at least one.
func readWords(name string) []string {
	data, _ := os.ReadFile(name)
	return strings.Split(strings.TrimSuffix(string(data), "\x00"), "\x00")
}
