package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"oncelog/config"
	"oncelog/internal/prose"
	"oncelog/security/setup"
	"oncelog/tools"
)

const (
	serverVariable  = "ONCELOG_BOOTSTRAP_SERVER"
	profileVariable = "ONCELOG_PROFILE"
)

// A target is the broker that a command connects to.
type target struct {
	configFlags
	server, properties, profile string
	serverGiven                 bool // even if it is empty, as from a variable that is not set

	changes    bool  // the command changes something
	yes        *bool // set by defineDestructive
	ownsRights bool  // a secured broker on this machine takes precedence over the profile in use

	timeout   time.Duration // if not 0, limits withAdmin, which then does not retry
	overlap   time.Duration // for which withRights keeps a replaced password valid
	heapFloor int           // of untilSignal; 0 for pipeHeapFloor

	// Set by choose.
	values map[string]string // the client properties
	origin string            // what has chosen the broker, if the command line has not

	node *setup.Node // nil for a remote broker with unknown settings
}

func (t *target) define(fs *flag.FlagSet) {
	t.configFlags.define(fs)
	t.defineAddress(fs)
}

// defineAddress is like define, for a command that defines the flags of the settings itself.
func (t *target) defineAddress(fs *flag.FlagSet) {
	fs.Func("bootstrap-server", "connect to the broker at `HOST:PORT`; also "+serverVariable,
		func(address string) error {
			t.server = address
			t.serverGiven = true
			return nil
		})
	alias(fs, "b", "bootstrap-server")
	fs.StringVar(&t.properties,
		"command-config", "", "connect with the client properties in `FILE`")
	fs.Func("profile", "connect with the profile `NAME`; also "+profileVariable,
		func(name string) error {
			t.profile = name
			if name == "" {
				return errors.New("expected a name")
			}
			return nil
		})
}

// remote reports whether the broker is known by its address. The caller has called choose.
func (t *target) remote() bool { return t.server != "" || t.properties != "" }

// choose applies the environment and the profiles, in the order that the help of "profile add"
// lists. A profile then acts like --bootstrap-server with --command-config. Its login goes to
// another address only if --profile names it.
func (t *target) choose(p *process) (err error) {
	if t.values != nil {
		return nil
	}
	t.values, err = config.ReadClientFile(cmp.Or(t.properties, os.DevNull))
	if err != nil {
		return err
	}
	name := t.profile
	switch inFile := t.values[bootstrapKey] != ""; {
	case name != "" && inFile:
		return fmt.Errorf("%s names its own brokers: leave out --profile", t.properties)
	case name != "":
	case t.serverGiven || inFile || !t.empty():
		return nil
	case p.getenv(serverVariable) != "":
		t.server = p.getenv(serverVariable)
		t.origin = serverVariable
		return nil
	default:
		name, err = t.implicitProfile(p)
		if err != nil {
			return err
		}
		if name != localProfile {
			t.origin = "the profile " + name
		}
	}
	if name == localProfile {
		return nil
	}
	values, err := p.profiles().read(name)
	if err != nil {
		return err
	}
	t.server = cmp.Or(t.server, values[bootstrapKey])
	if t.properties == "" {
		t.values = values
		t.properties = p.profiles().path(name)
	}
	return nil
}

// implicitProfile returns the profile for a command line that names no broker.
func (t *target) implicitProfile(p *process) (name string, err error) {
	name = p.getenv(profileVariable)
	if name == "" {
		name, err = p.profiles().current()
	}
	if name == localProfile || p.environmentNamesNode() {
		return localProfile, nil
	}
	if t.ownsRights && t.properties == "" && p.getenv(profileVariable) == "" {
		if n, err := p.quiet().locate(t.configFlags).load(nil); err == nil && n.Policy != nil {
			printLine(p.stderr, "The secured broker on %s takes precedence over the profile in "+
				"use; for that, add --profile %s.", n.DataDir(), name)
			return localProfile, nil
		}
	}
	return name, err
}

// quiet returns a copy of p that discards its notes.
func (p *process) quiet() *process {
	q := *p
	q.stderr = io.Discard
	return &q
}

// environmentNamesNode reports whether variables describe a particular node, or fail to.
func (p *process) environmentNamesNode() bool {
	if p.getenv("ONCELOG_CONFIG")+p.getenv("KAFKA_MOUNTED_CONF_DIR") != "" {
		return true
	}
	cfg, _, err := config.Load(config.LoadOptions{Env: p.env})
	return err != nil || slices.ContainsFunc(
		[]string{"listeners", "advertised.listeners", "log.dirs", "log.dir"}, cfg.IsGiven)
}

// announce names a broker that the command line does not show: always before a change, and
// otherwise on a terminal. It reports whether an error still has to name it.
func (t *target) announce(p *process) (pending bool) {
	if t.origin == "" || !t.changes && !prose.IsTerminal(p.stderr) {
		return t.origin != ""
	}
	printLine(p.stderr, "Using %s (%s).", t.origin, t.server)
	return false
}

// withAdmin connects to the chosen brokers, or else to the one on this machine.
func (t *target) withAdmin(p *process, use func(context.Context, tools.Admin) error) (err error) {
	p.printTimes()
	err = t.choose(p)
	if err == nil && !t.remote() {
		err = t.findLocal(p)
	}
	if err != nil {
		return err
	}
	pending := t.announce(p)
	defer func() {
		switch {
		case err != nil && pending:
			err = fmt.Errorf("with %s: %w", t.origin, err)
		case err != nil && t.serverGiven && strings.Contains(err.Error(), "--command-config") &&
			p.hasSecuredNode(t.configFlags):
			err = fmt.Errorf("%w; leave out -b to use this machine's node", err)
		case err != nil && t.node != nil && isUnreadable(t.node):
			err = fmt.Errorf("%w; if the broker is secured, run this with sudo, or use a profile",
				err)
		case err != nil && t.node != nil && !t.node.Running() &&
			strings.HasSuffix(err.Error(), syscall.ECONNREFUSED.Error()):
			err = fmt.Errorf(`%w: start a broker with "oncelog serve", or name one with `+
				"-b HOST:PORT", err)
		}
	}()
	ctx := context.Background()
	if t.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, t.timeout)
		defer cancel()
		t.values["default.api.timeout.ms"] = "0"
	}
	store, err := t.connect(ctx)
	if err != nil {
		return err
	}
	defer store.Close()
	admin, ok := store.(tools.Admin)
	if !ok {
		return errors.New("the broker is not running")
	}
	p.noteMirror(ctx, admin.Cluster())
	err = use(ctx, admin)
	p.noteRestores(ctx, admin.Cluster(), err)
	return err
}

// hasSecuredNode reports whether this machine has a node that is secured, or may be.
func (p *process) hasSecuredNode(f configFlags) bool {
	n, err := p.quiet().locateServing(f).load(nil)
	return err == nil && (n.Policy != nil || isUnreadable(n))
}

// untilSignal runs a command that may take long, and returns its exit code. SIGINT or SIGTERM
// cancels its context, and a second one ends the process.
func (p *process) untilSignal(t *target, use func(context.Context, tools.Admin) error) int {
	return p.exit(t.withAdmin(p, func(ctx context.Context, admin tools.Admin) error {
		ctx, stop := signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM)
		defer stop()
		context.AfterFunc(ctx, stop)
		defer raiseHeapFloor(cmp.Or(t.heapFloor, pipeHeapFloor))()
		err := use(ctx, admin)
		if text, ok := strings.CutSuffix(fmt.Sprint(err), context.Canceled.Error()); ok {
			return errors.New(text + "interrupted")
		}
		return err
	}))
}

// findLocal sets the node on this machine, and its address unless it is secured.
func (t *target) findLocal(p *process) (err error) {
	t.node, err = p.locateServing(t.configFlags).load(nil)
	if err == nil {
		t.node, err = t.node.InForce()
	}
	if err == nil && t.node.Policy == nil {
		t.server, err = openAddress(t.node.Config)
	}
	return err
}

// openAddress returns the local address of a listener that needs no login.
func openAddress(cfg *config.Broker) (string, error) {
	i := slices.IndexFunc(cfg.Listeners(), func(l config.Listener) bool {
		return l.Protocol == "PLAINTEXT" && l.Port != 0
	})
	if cfg.ControllerOnly() {
		return "", setup.ErrControllerOnly
	}
	if i < 0 {
		return "", errors.New("the settings have no plaintext listener with a fixed port: pass " +
			"--bootstrap-server and, for a login, --command-config")
	}
	return dialable(cfg.Listeners()[i].Address()), nil
}

func (t *target) connect(ctx context.Context) (setup.Store, error) {
	if !t.remote() {
		return t.node.Connect(ctx, stoppedStore(t.node))
	}
	return tools.NewAdmin(t.clientProperties())
}

func (t *target) clientProperties() map[string]string {
	values := maps.Clone(t.values)
	delete(values, registryKey)
	delete(values, registryUserKey)
	values[bootstrapKey] = cmp.Or(t.server, values[bootstrapKey])
	return values
}

// toolConnection returns the client properties for a Kafka tool without --bootstrap-server, or nil.
// Such a tool may be a change of any kind. It uses the broker on this machine only if that runs.
func (p *process) toolConnection(profile string) (map[string]string, error) {
	t := target{profile: profile, changes: true}
	if err := t.choose(p); err != nil {
		return nil, err
	}
	t.announce(p)
	switch {
	case t.remote():
	case t.findLocal(p) != nil || !t.node.Running():
		return nil, nil
	case t.node.Policy != nil:
		return config.ReadClientFile(t.node.AdminProperties())
	}
	return t.clientProperties(), nil
}
