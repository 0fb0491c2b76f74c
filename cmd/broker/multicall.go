package main

import (
	"context"
	"flag"
	"fmt"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"oncelog/tools"
)

// arguments returns argv without the program's name. If that name is a Kafka tool's, it stays as
// the subcommand.
func arguments(argv []string) []string {
	name := strings.TrimSuffix(filepath.Base(argv[0]), ".sh")
	if slices.Contains(toolNames(), name) {
		return append([]string{name}, argv[1:]...)
	}
	return argv[1:]
}

// scriptCommands returns the Kafka tools that operate on the local node instead of over the
// network.
func scriptCommands() []command {
	dumpLog := dumpCommand
	dumpLog.name = "kafka-dump-log"
	return []command{
		dumpLog, serverStartCommand, serverStopCommand(), storageFormatCommand(),
		storageUUIDCommand,
	}
}

func toolNames() []string {
	return slices.Sorted(slices.Values(slices.Concat(tools.Names(), firstWords(scriptCommands()))))
}

func toolsCommand() command {
	return command{
		name:    "tools",
		summary: "list the Kafka tools that are built in",
		details: `Each runs as a command, or through a link of that name, with or without .sh:
    oncelog kafka-topics --bootstrap-server localhost:9092 --list`,
		setup: func(p *process, _ *flag.FlagSet) func([]string) int {
			return func([]string) int {
				fmt.Fprintln(p.stdout, strings.Join(toolNames(), "\n"))
				return 0
			}
		},
	}
}

// runTool runs the named client tool. ok is false if there is no such tool.
func (p *process) runTool(name string, args []string) (code int, ok bool) {
	if !slices.Contains(tools.Names(), name) {
		return 0, false
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second signal ends the process
	runner := tools.Runner{Connection: p.toolConnection}
	return runner.Run(ctx, name, args, p.stdin, p.stdout, p.stderr), true
}
