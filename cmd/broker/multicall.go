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

// arguments returns the arguments of a command line. If the program was called by the name of a
// Kafka tool, that name is the first.
func arguments(argv []string) []string {
	if name := strings.TrimSuffix(filepath.Base(argv[0]), ".sh"); slices.Contains(toolNames(), name) {
		return append([]string{name}, argv[1:]...)
	}
	return argv[1:]
}

// scriptCommands returns Kafka's tools that work on a node, not through the network.
func scriptCommands() []command {
	dumpLog := dumpCommand
	dumpLog.name = "kafka-dump-log"
	return []command{dumpLog, serverStartCommand, serverStopCommand(), storageFormatCommand, storageUUIDCommand}
}

func toolNames() []string {
	return slices.Sorted(slices.Values(slices.Concat(tools.Names(), firstWords(scriptCommands()))))
}

func toolsCommand() command {
	return command{
		name:    "tools",
		summary: "list the Kafka tools that are built in",
		details: `Each runs as a command, or through a link of that name, with or without .sh:
    PROGRAM kafka-topics --bootstrap-server localhost:9092 --list`,
		setup: func(p *process, _ *flag.FlagSet) func([]string) int {
			return func([]string) int {
				fmt.Fprintln(p.stdout, strings.Join(toolNames(), "\n"))
				return 0
			}
		},
	}
}

// runTool runs a client tool, if name is one.
func (p *process) runTool(name string, args []string) (code int, ok bool) {
	if !slices.Contains(tools.Names(), name) {
		return 0, false
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second signal ends the process
	return tools.Run(ctx, name, args, p.stdin, p.stdout, p.stderr), true
}
