package main

import (
	"context"
	"flag"
	"fmt"
	"os/signal"
	"strings"
	"syscall"

	"oncelog/inspect"
	"oncelog/internal/vfs"
	"oncelog/server"
)

var importCommand = command{
	name:    "import",
	usage:   "[flags] DIR...",
	summary: "take over partitions that Apache Kafka wrote",
	details: `The broker must be stopped. DIR is a log directory of Kafka's, or the directory
of one partition, also one that was put aside as -stray. What lies in a log
directory of this broker stays in place; the rest goes into the first of
log.dirs. Topics keep their names, ids, offsets, transactions and producers,
and with Kafka's metadata beside them also their settings. Everything is checked
first, and nothing damaged is imported. The next import finishes an interrupted
one. The broker's settings are read as serve reads them.`,
	setup: setupImport,
}

func setupImport(p *process, fs *flag.FlagSet) func([]string) int {
	var f configFlags
	var topicSet settings
	var o inspect.ImportOptions
	f.define(fs)
	fs.Var(&topicSet, "topic-set", "set `key=value` on all imported topics that are not internal; repeatable")
	fs.BoolVar(&o.Copy, "copy", false, "copy, and leave DIR as it is; otherwise directories are moved")
	fs.BoolVar(&o.DryRun, "dry-run", false, "only print what would be done")
	fs.BoolVar(&o.Partial, "partial", false, "let partitions that are not among the directories begin empty; otherwise that is an error")
	return func(dirs []string) int {
		var err error
		if o.Config, _, err = p.loadConfig(f); err != nil {
			return p.fail(2, err)
		}
		o.Sources, o.MetadataDir = dirs, server.MetadataDir(o.Config)
		o.TopicConfigs = map[string]string{}
		for _, s := range topicSet {
			key, value, _ := strings.Cut(s, "=")
			o.TopicConfigs[key] = value
		}
		return p.runImport(o)
	}
}

func (p *process) runImport(o inspect.ImportOptions) int {
	if len(o.Sources) == 0 {
		interrupted, err := inspect.Interrupted(vfs.OS, o.Config.LogDirs()[0])
		if err != nil {
			return p.fail(2, err)
		}
		if !interrupted {
			return p.misuse("no directories")
		}
	}
	bar, tell := p.beginChange("importing")
	o.Progress, o.Tell = bar.show, tell
	done, err := inspect.Import(context.Background(), vfs.OS, o)
	bar.clear()
	if err != nil {
		return p.fail(1, explainPermission(err, o.Config))
	}
	verb := "imported"
	if o.DryRun {
		verb = "would import"
	}
	fmt.Fprintf(p.stdout, "%s %d topics with %d partitions and %d records\n", verb, done.Topics, done.Partitions, done.Records)
	return 0
}

// beginChange returns the outputs of a command that changes a data directory. From here on, losing
// their reader does not interrupt the command.
func (p *process) beginChange(label string) (bar *progress, tell func(line string)) {
	signal.Ignore(syscall.SIGPIPE, syscall.SIGHUP)
	bar = newProgress(p.stderr, label)
	return bar, func(line string) {
		bar.clear()
		fmt.Fprintln(p.stdout, line)
	}
}
