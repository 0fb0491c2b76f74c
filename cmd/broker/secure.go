package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"oncelog/config"
	"oncelog/security/setup"
)

func secureCommand() command {
	return command{
		name:    "secure",
		usage:   "[flags] [FILE]",
		summary: "secure the broker with TLS, passwords and ACLs",
		details: `It creates a certificate authority, a certificate for this machine and the super
user admin in the data directory, and prints settings for clients. From its next
start, the broker requires TLS and a login on every port, whatever its other
settings say. Only health checks need no login.

Pass the same FILE and settings as to serve. The broker may be running. A second
run keeps the authority, the passwords and the earlier flags.

On a running cluster, run it on one node. "secure apply" then secures all nodes,
one at a time. They keep their ports, which with --keep-open take both kinds of
clients.

To replace a credential later, see "secure renew", "secure rotate nodes",
"secure rotate authority", "secure rotate recovery-key", "secure retire" and
"secure revoke".

Examples:
    oncelog secure
    oncelog secure --listen :9092 --host kafka.example.org
    oncelog secure --listen :9092 --cert fullchain.pem --key privkey.pem

To secure a broker without failing its clients:
    oncelog secure --keep-open && oncelog secure apply
    oncelog user add ...; oncelog allow ...    # and move each client
    oncelog secure status                      # who has not moved
    oncelog secure close && oncelog secure apply`,
		setup: setupSecure,
	}
}

// listFlag defines a flag that may be repeated.
func listFlag(fs *flag.FlagSet, list *[]string, name, usage string) {
	fs.Func(name, usage+"; repeatable", func(s string) error {
		*list = append(*list, s)
		return nil
	})
}

func pathFlag(fs *flag.FlagSet, path *string, name, usage string) {
	fs.Func(name, usage, func(s string) (err error) {
		*path, err = filepath.Abs(config.ExpandHome(s))
		return err
	})
}

func setupSecure(p *process, fs *flag.FlagSet) func([]string) int {
	var f configFlags
	var c setup.Change
	f.define(fs)
	listFlag(fs, &c.Hosts, "host", "a `NAME` or address that clients connect to")
	listFlag(fs, &c.Listen, "listen", "listen on `HOST:PORT` instead of the plaintext listeners")
	listFlag(fs, &c.Advertise, "advertise", "the `HOST:PORT` that clients reach a --listen at")
	pathFlag(fs, &c.Cert,
		"cert", "use your own certificate chain, a PEM `FILE` that stays in place")
	pathFlag(fs, &c.Key, "key", "the PEM `FILE` with its key, unless --cert contains it")
	pathFlag(fs, &c.CA, "ca", "the PEM `FILE` with its authority, unless that is a public one")
	fs.BoolVar(&c.KeepOpen, "keep-open", false,
		"leave the present ports open, and add secured ones from 9094 or at --listen")
	fs.BoolVar(&c.Reset, "reset", false, "forget the flags of earlier runs")
	return func(args []string) int {
		if err := f.takeFile(args); err != nil {
			return p.usageError("%v", err)
		}
		if info, err := os.Stat(f.file); err == nil && info.IsDir() {
			return p.usageError("for a data directory, pass --set log.dirs=%s",
				setup.ShellQuote(f.file))
		}
		if !impliesServe(args) {
			return p.usageError("unexpected %q: use status, apply, close, renew, retire, "+
				"revoke, rotate nodes, rotate authority or rotate recovery-key before any flag",
				args[0])
		}
		s := p.locateOwn(f)
		n, err := s.load(&c)
		if err == nil {
			err = cmp.Or(n.Config.Supported(), s.checkAmbiguous(n))
		}
		if err != nil {
			return p.fail(1, err)
		}
		err = asOwner(n.DataDir(), n.Save)
		if err == nil {
			err = errors.Join(n.PrintSettings(p.stdout, "oncelog"),
				n.PrintStatus(p.stdout, "oncelog"))
		}
		if err == nil && !n.Used() && f.empty() {
			for _, other := range runningSources() {
				fmt.Fprintf(p.stderr, "Note: this does not affect the broker that runs on %s; "+
					"to secure that one, pass its settings.\n", other.node.DataDir())
			}
		}
		return p.exit(explainPermission(err, n.Config))
	}
}

// exit reports err, if any, and returns the exit code.
func (p *process) exit(err error) int {
	switch {
	case err == nil:
		return 0
	case errors.Is(err, setup.ErrDenied), errors.Is(err, errOpen), errors.Is(err, errUnhealthy):
		return 1 // the reason is already printed
	case errors.As(err, new(argumentError)):
		return p.usageError("%v", err)
	}
	return p.fail(1, err)
}

var errOpen = errors.New("the broker is open")

// onSecured returns a command that works on an existing security policy.
func (p *process) onSecured(
	fs *flag.FlagSet, run func(source, *setup.Node) error,
) func([]string) int {
	var f configFlags
	f.define(fs)
	return func(args []string) int {
		if err := f.takeFile(args); err != nil {
			return p.usageError("%v", err)
		}
		s := p.locate(f)
		n, err := s.load(nil)
		switch {
		case err != nil:
			return p.exit(err)
		case n.Policy == nil:
			return p.exit(n.NotLocked())
		}
		if err := cmp.Or(n.CheckRemoved(), s.checkAmbiguous(n)); err != nil {
			return p.exit(err)
		}
		return p.exit(run(s, n))
	}
}

func secureStatusCommand() command {
	return command{
		name:    "secure status",
		usage:   "[flags] [FILE]",
		summary: "show the policy, and who still uses open ports or old passwords",
		details: "The exit code is 0 only if the broker is secured and no listener is kept open.",
		setup: func(p *process, fs *flag.FlagSet) func([]string) int {
			asJSON := jsonFlag(fs)
			return p.onSecured(fs, func(_ source, n *setup.Node) error {
				status, err := n.Status("oncelog")
				if err == nil && *asJSON {
					err = p.printJSON(status)
				} else if err == nil {
					err = n.PrintStatus(p.stdout, "oncelog")
				}
				if err != nil || status.Closed {
					return err
				}
				return errOpen
			})
		},
	}
}

func secureCloseCommand() command {
	return command{
		name:    "secure close",
		usage:   "[flags] [FILE]",
		summary: "close the listeners that --keep-open left open",
		details: `It refuses if a client has used them in the last six minutes. They close with
"secure apply" or the next start. The HTTP and controller ports then require TLS
and a login too.`,
		setup: func(p *process, fs *flag.FlagSet) func([]string) int {
			force := fs.Bool("force", false, "close them even if they are in use")
			return p.onSecured(fs, func(s source, old *setup.Node) error {
				if err := old.CheckUnused(); err != nil && !*force {
					return err
				}
				if !s.repeatable() {
					return errUnrepeatable
				}
				n, err := s.load(&setup.Change{Close: true})
				if err == nil {
					err = asOwner(n.DataDir(), n.Save)
				}
				if err != nil {
					return err
				}
				return n.PrintStatus(p.stdout, "oncelog")
			})
		},
	}
}

func secureRenewCommand() command {
	return command{
		name:    "secure renew",
		usage:   "[flags] [FILE]",
		summary: "replace the generated certificates",
		details: `On a running cluster, it replaces that of every node. Clients need no change.

A node does the same by itself when its certificate has passed half of its 820
days, or lacks one of the machine's names and addresses.`,
		setup: func(p *process, fs *flag.FlagSet) func([]string) int {
			return p.onSecured(fs, func(_ source, n *setup.Node) error {
				return p.rotate(n, func(ctx context.Context) ([]int32, error) {
					if n.Clustered() && n.Running() && n.Policy.Cert == "" {
						return n.RenewAll(ctx)
					}
					return nil, n.Renew()
				}, "Not renewed, because they are down or run an earlier release: %s.",
					"Each node that is up has a new certificate.")
			})
		},
	}
}

func secureApplyCommand() command {
	return command{
		name:    "secure apply",
		usage:   "[flags] [FILE]",
		summary: "apply the security policy to the running broker",
		details: `If its policy or its settings have changed, the broker restarts within its
process. The Kafka ports that stay keep accepting connections, so clients only
reconnect. SIGUSR2 makes a broker restart so in any case.

In a cluster, it restarts every node that needs it, one at a time, and only
while all nodes are up and in sync. After an upgrade from v0.5.0, it gives each
node a key of its own. No node can return to that release then.`,
		setup: func(p *process, fs *flag.FlagSet) func([]string) int {
			return p.onSecured(fs, p.apply)
		},
	}
}

// A brokerProcess is a broker that runs on this machine.
type brokerProcess struct{ *os.Process }

func (b brokerProcess) restart() error { return b.Signal(applySignal) }
func (b brokerProcess) alive() error   { return b.Signal(syscall.Signal(0)) }

// runningProcess returns the process that runs on n's directory and its node, or nil.
func runningProcess(n *setup.Node) (*brokerProcess, *setup.Node) {
	for _, s := range runningSources() {
		if broker, err := os.FindProcess(s.pid); err == nil && s.node.Is(n) {
			return &brokerProcess{broker}, s.node
		}
	}
	return nil, nil
}

func (p *process) apply(s source, n *setup.Node) (err error) {
	wasOpen := n.WasOpen()
	broker, running := runningProcess(n)
	switch {
	case n.Clustered() && n.Running():
		err = n.Roll(context.Background(), p.notef)
		if err == nil {
			running, err = s.load(nil)
		}
	case broker != nil && !n.NeedsRestart():
	case broker != nil:
		ctx, cancel := context.WithTimeout(context.Background(), 2*stopTimeout)
		defer cancel()
		err = n.Apply(ctx, broker.restart, broker.alive)
	case n.Running():
		return errors.New("cannot find the broker's process: send it SIGUSR2, or restart it")
	case dependsOnWorkDir(n):
		return fmt.Errorf("no broker runs on %s: start one there, which applies the policy, "+
			"or run this in the working directory of the broker that you mean", n.DataDir())
	default:
		return n.PrintStatus(p.stdout, "oncelog")
	}
	t := target{node: running}
	if err == nil && wasOpen {
		err = t.withRights(p, func(_ context.Context, r *setup.Rights) error {
			fmt.Fprintln(p.stdout, "Review these users; anyone can add some to an open broker:")
			r.List()
			fmt.Fprintln(p.stdout)
			return nil
		})
	}
	if err != nil {
		return err
	}
	if wasOpen && len(running.Shared) > 0 {
		fmt.Fprintln(p.stdout, "Review these settings; anyone can set some on an open broker:")
		for _, key := range slices.Sorted(maps.Keys(running.Shared)) {
			printLine(p.stdout, "  %s=%s", key, running.Shared[key])
		}
		fmt.Fprintln(p.stdout)
	}
	return running.PrintStatus(p.stdout, "oncelog")
}
