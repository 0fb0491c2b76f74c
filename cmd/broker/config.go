package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"oncelog/config"
	"oncelog/server"
)

// settings collects repeated key=value flags.
type settings []string

func (s *settings) String() string { return strings.Join(*s, " ") }

func (s *settings) Set(v string) error {
	if !strings.Contains(v, "=") {
		return errors.New("not key=value")
	}
	*s = append(*s, v)
	return nil
}

// configFlags holds the configuration sources given on the command line.
type configFlags struct {
	file string
	set  settings
}

func (f *configFlags) define(fs *flag.FlagSet) {
	fs.StringVar(&f.file, "config", "", "read settings from `FILE`, a server.properties, or - "+
		"for standard input; also ONCELOG_CONFIG")
	fs.Var(&f.set, "set", "set one `key=value`; repeatable")
	fs.Var(&f.set, "override", "the same as --set `key=value`")
}

func (f *configFlags) empty() bool { return f.file == "" && len(f.set) == 0 }

// takeFile accepts the configuration file as a positional argument, as Kafka's start script does.
func (f *configFlags) takeFile(args []string) error {
	if len(args) > 0 && f.file == "" {
		f.file = args[0]
		args = args[1:]
	}
	if len(args) > 0 {
		return fmt.Errorf("unexpected argument %q", args[0])
	}
	return nil
}

// loadConfig returns the configuration that a broker would run with.
func (p *process) loadConfig(f configFlags) (*config.Broker, config.Report, error) {
	n, err := p.locateFiles(f).load(nil)
	if err != nil {
		return nil, config.Report{}, err
	}
	return n.Config, n.Report, nil
}

func configCheckCommand() command {
	return command{
		name:    "config check",
		usage:   "[flags] [FILE|-]",
		summary: "show the effective settings and their sources",
		details: `It reads the file, environment and flags like serve, but starts nothing.
Warnings go to standard error. The exit code is 1 if serve would reject the
settings or find them in conflict with the data. The broker may be running.
Settings that were altered at run time are not shown.`,
		setup: setupConfigCheck,
	}
}

func setupConfigCheck(p *process, fs *flag.FlagSet) func([]string) int {
	var f configFlags
	f.define(fs)
	all := fs.Bool("all", false, "show all defaults too")
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		if err := f.takeFile(args); err != nil {
			return p.usageError("%v", err)
		}
		cfg, report, err := p.loadConfig(f)
		if err == nil {
			err = cfg.Supported()
		}
		if err == nil {
			warnings := slog.NewTextHandler(p.stderr,
				&slog.HandlerOptions{Level: slog.LevelWarn})
			_, schemaErr := newSchemas(cfg, nil)
			err = cmp.Or(server.Check(context.Background(), cfg, slog.New(warnings)), schemaErr)
		}
		if err != nil {
			return p.fail(1, err)
		}
		for _, dir := range cfg.LogDirs() {
			if err := checkWritable(dir); err != nil { // the broker may run as another user
				report.Warnings = append(report.Warnings,
					fmt.Sprintf("this user cannot write to %s: %v", dir, err))
			}
		}
		defaults := []string{"listeners", "http.listener"}
		if *all {
			defaults = brokerKeys()
		} else if !cfg.IsSet("log.dirs") {
			defaults = append(defaults, "log.dir")
		}
		if *asJSON {
			return p.exit(p.printJSON(configResult(cfg.Explain(defaults...), report)))
		}
		p.printConfig(cfg.Explain(defaults...), report)
		return 0
	}
}

func configResult(settings []config.Explanation, report config.Report) any {
	rows := []map[string]string{}
	for _, s := range settings {
		rows = append(rows, map[string]string{"key": s.Key, "value": s.Value, "origin": s.Origin})
	}
	return map[string]any{
		"settings": rows, "withoutEffect": append([]string{}, report.WithoutEffect...),
		"unknown":  append([]string{}, report.Unknown...),
		"warnings": append([]string{}, report.Warnings...),
	}
}

func (p *process) printConfig(settings []config.Explanation, report config.Report) {
	for _, s := range settings {
		if !slices.Contains(report.WithoutEffect, s.Key) {
			fmt.Fprintf(p.stdout, "%-44s # %s\n", s.Key+"="+s.Value, s.Origin)
		}
	}
	for _, key := range report.WithoutEffect {
		fmt.Fprintf(p.stdout, "# accepted without effect: %q\n", key)
	}
	for _, key := range report.Unknown {
		fmt.Fprintf(p.stderr, "warning: unknown setting %q is ignored: %s\n",
			key, report.Hints[key])
	}
	for _, w := range report.Warnings {
		fmt.Fprintln(p.stderr, "warning:", w)
	}
}
