package main

import (
	"context"
	"flag"
	"fmt"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"oncelog/inspect"
	"oncelog/internal/vfs"
	"oncelog/server"
)

func importCommand() command {
	return command{
		name:    "import",
		usage:   "[flags] DIR...",
		summary: "import partitions that Apache Kafka wrote",
		details: `The broker must be a stopped single node; its settings are read as for serve.
DIR is a Kafka log directory or that of one partition, including a -stray one.
Partitions that are already in one of log.dirs stay in place; the others go to
the first of log.dirs. A new directory gets the owner and the mode of DIR.

Topics keep their names, ids, offsets, transactions and producers. They also
keep their settings if Kafka's metadata log is present. All data is verified
first, and damaged data is not imported. To finish an interrupted import, run
the command again.

The first import of a whole log directory with Kafka's metadata log also takes
over its SCRAM users, ACLs, delegation tokens and quotas.`,
		setup: setupImport,
	}
}

func setupImport(p *process, fs *flag.FlagSet) func([]string) int {
	var f configFlags
	var topicSet settings
	var o inspect.ImportOptions
	f.define(fs)
	fs.Var(&topicSet, "topic-set",
		"set `key=value` on all imported topics that are not internal; repeatable")
	fs.BoolVar(&o.Copy, "copy", false, "copy the directories instead of moving them")
	fs.BoolVar(&o.DryRun, "dry-run", false, "only print what would be done")
	fs.BoolVar(&o.Partial, "partial", false, "create missing partitions empty instead of failing")
	fs.BoolFunc("access", "always import users, ACLs, tokens and quotas; never if =false",
		func(value string) error {
			wanted, err := strconv.ParseBool(value)
			o.Access = &wanted
			return err
		})
	return func(dirs []string) int {
		var err error
		o.Config, _, err = p.loadConfig(f)
		if err != nil {
			return p.fail(2, err)
		}
		o.Sources = dirs
		o.MetadataDir = server.MetadataDir(o.Config)
		o.TopicConfigs = map[string]string{}
		for _, s := range topicSet {
			key, value, _ := strings.Cut(s, "=")
			o.TopicConfigs[key] = value
		}
		code := 0
		err = p.asServiceUser(f, o.Config, func() error {
			code = p.runImport(o)
			return nil
		})
		return max(code, p.exit(err))
	}
}

func (p *process) runImport(o inspect.ImportOptions) int {
	if len(o.Sources) == 0 {
		interrupted, err := inspect.Interrupted(vfs.OS, o.Config.LogDirs()[0])
		if err != nil {
			return p.fail(2, err)
		}
		if !interrupted {
			return p.usageError("no directories")
		}
	}
	bar, printLine := p.beginChange("importing")
	o.Progress = bar.show
	o.Tell = printLine
	var done inspect.Imported
	err := p.importPrivately(o, func() (err error) {
		defer bar.clear()
		done, err = inspect.Import(context.Background(), vfs.OS, o)
		return err
	})
	if err != nil {
		return p.fail(1, explainPermission(err, o.Config))
	}
	verb := "imported"
	if o.DryRun {
		verb = "would import"
	}
	fmt.Fprintf(p.stdout, "%s %d topics with %d partitions and %d records\n",
		verb, done.Topics, done.Partitions, done.Records)
	return 0
}

// beginChange returns the progress bar and line printer for a command that modifies a data
// directory. It ignores SIGPIPE and SIGHUP, so that a closed pipe or terminal does not interrupt
// the command.
func (p *process) beginChange(label string) (bar *progress, printLine func(line string)) {
	signal.Ignore(syscall.SIGPIPE, syscall.SIGHUP)
	bar = newProgress(p.stderr, label)
	return bar, func(line string) {
		bar.clear()
		fmt.Fprintln(p.stdout, line)
	}
}
