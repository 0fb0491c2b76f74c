package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/protocol"
	"oncelog/server"
	"oncelog/tools"
)

var storageUUIDCommand = command{
	name:    "kafka-storage random-uuid",
	summary: "print a random cluster id",
	setup: func(p *process, _ *flag.FlagSet) func([]string) int {
		return func([]string) int {
			fmt.Fprintln(p.stdout, protocol.NewUUID())
			return 0
		}
	},
}

func storageFormatCommand() command {
	return command{
		name:    "kafka-storage format",
		usage:   "-t ID -c FILE [flags]",
		summary: "format the log directories with a cluster id",
		details: "This step is optional: serve formats new directories with cluster.id.",
		setup:   setupStorageFormat,
	}
}

func setupStorageFormat(p *process, fs *flag.FlagSet) func([]string) int {
	var f configFlags
	fs.StringVar(&f.file, "config", "", "the broker's `FILE`")
	id := fs.String("cluster-id", "", "the cluster's `ID`")
	ignore := fs.Bool("ignore-formatted", false, "succeed if the directories are formatted already")
	var scram []string // parsed later, because the errors of package flag quote the value
	fs.Func("add-scram", "add a `USER`: SCRAM-SHA-256=[name=N,password=P]; repeatable",
		func(arg string) error {
			scram = append(scram, arg)
			return nil
		})
	var quorum quorumFlags
	fs.BoolVar(&quorum.standalone, "standalone", false, "be the first voter of a dynamic quorum")
	fs.BoolVar(&quorum.none, "no-initial-controllers", false, "join a running cluster")
	fs.Func("initial-controllers", "the `LIST` of the first voters, as id@host:port:directory",
		func(list string) error {
			quorum.list = list
			if list == "" { // such as a variable that is not set
				return errors.New("the list is empty")
			}
			return nil
		})
	fs.String("release-version", "", "ignored: the `VERSION` is always the latest")
	shorthands := map[string]string{
		"c": "config",
		"t": "cluster-id",
		"g": "ignore-formatted",
		"S": "add-scram",
		"s": "standalone",
		"N": "no-initial-controllers",
		"I": "initial-controllers",
		"r": "release-version",
	}
	for short, long := range shorthands {
		usage := "the same as --" + long
		if value, _ := flag.UnquoteUsage(fs.Lookup(long)); value != "" {
			usage += " `" + value + "`"
		}
		fs.Var(fs.Lookup(long).Value, short, usage)
	}
	return func(args []string) int {
		switch {
		case len(args) > 0 && len(scram) > 0: // The argument may be part of a password.
			return p.usageError("unexpected argument: quote the value of --add-scram")
		case len(args) > 0:
			return p.usageError("unexpected argument %q", args[0])
		case *id == "" || f.file == "":
			return p.usageError("--cluster-id and --config are required")
		}
		f.set = settings{"cluster.id=" + *id}
		cfg, _, err := p.loadConfig(f)
		if err == nil {
			cfg, err = quorum.apply(cfg, p.stderr)
		}
		if err != nil {
			return p.fail(1, err)
		}
		if err := p.formatStorage(cfg, scram, *ignore); err != nil {
			return p.fail(1, explainPermission(err, cfg))
		}
		return 0
	}
}

// quorumFlags say how a new node comes by its quorum (KIP-853).
type quorumFlags struct {
	standalone, none bool
	list             string
}

// apply returns cfg with the flags as its quorum state.
func (f quorumFlags) apply(cfg *config.Broker, stderr io.Writer) (*config.Broker, error) {
	state := config.QuorumState{Initial: f.list}
	switch {
	case f.standalone && f.none, f.list != "" && (f.standalone || f.none):
		return nil, errors.New(
			"use only one of --standalone, --initial-controllers and --no-initial-controllers")
	case f.standalone:
		state.Initial = config.Standalone
	case f.none:
		state.Initial = config.NoInitialControllers
	case f.list == "":
		return cfg, nil
	}
	next := cfg.WithQuorumState(state)
	roles := next.List("process.roles")
	switch {
	case len(next.Voters()) > 0:
		if !f.none {
			fmt.Fprintln(stderr, "The flag for the first voters is ignored, "+
				"because controller.quorum.voters names them.")
		}
		return cfg, nil
	case f.none && len(next.List("controller.quorum.bootstrap.servers")) == 0:
		return nil, errors.New("--no-initial-controllers needs controller.quorum.bootstrap.servers")
	case !f.none && len(roles) > 0 && !slices.Contains(roles, "controller"):
		return nil, errors.New("only a controller can be a first voter: " +
			"format a broker with --no-initial-controllers")
	case f.list != "":
		all, err := config.ParseInitialControllers(f.list)
		if err != nil {
			return nil, fmt.Errorf("--initial-controllers: %w", err)
		}
		if !slices.ContainsFunc(all,
			func(c config.InitialController) bool { return c.ID == cfg.NodeID() }) {
			return nil, fmt.Errorf("--initial-controllers lacks this node, %d: "+
				"add it, or use --no-initial-controllers", cfg.NodeID())
		}
	}
	next, _ = server.Resolve(next).Standalone()
	return next, nil
}

// formatStorage formats the log directories and adds the users. Scripts run it before every start,
// so it leaves existing metadata alone, where a password may have changed.
func (p *process) formatStorage(cfg *config.Broker, scram []string, ignoreFormatted bool) error {
	var access cluster.Access
	for _, arg := range scram {
		u, err := cluster.ParseScramUser(arg)
		if err != nil {
			return fmt.Errorf("--add-scram: %w", err)
		}
		access.Users = append(access.Users, u)
	}
	switch formatted, err := server.Format(cfg); {
	case err != nil:
		return err
	case formatted != "" && !ignoreFormatted:
		return fmt.Errorf(
			"log directory %s is already formatted; use --ignore-formatted to skip it", formatted)
	case formatted != "":
		fmt.Fprintf(p.stdout, "Log directory %s is already formatted.\n", formatted)
	default:
		printFormatted(p.stdout, cfg)
	}
	if access.Empty() {
		return nil
	}
	used, err := cluster.HasMetadata(server.MetadataDir(cfg))
	if used {
		fmt.Fprintln(p.stdout, "The metadata exists, so --add-scram is ignored.")
	} else if err == nil {
		err = server.Provision(context.Background(), cfg, access)
	}
	return err
}

// printFormatted lists the directories in the words of Kafka's tool.
func printFormatted(w io.Writer, cfg *config.Broker) {
	const line = "Formatting %s directory %s with metadata.version " + tools.MetadataVersion + ".\n"
	kind := "metadata"
	home := cfg.MetadataHome()
	if first := cfg.QuorumState().Initial; first != "" && first != config.NoInitialControllers {
		kind = "dynamic metadata voter"
	}
	fmt.Fprintf(w, line, kind, home)
	for _, dir := range server.FormattedDirs(cfg) {
		if dir != home {
			fmt.Fprintf(w, line, "data", dir)
		}
	}
}
