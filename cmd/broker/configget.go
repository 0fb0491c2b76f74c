package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"

	"oncelog/config"
	"oncelog/internal/shared"
	"oncelog/internal/spelling"
	"oncelog/protocol/report"
	"oncelog/survey"
	"oncelog/tools"
)

func configGetCommand() command {
	return command{
		name:    "config get",
		usage:   "KEY [flags] [FILE]",
		summary: "print the effective value of one setting",
		details: `It asks the running cluster, and notes on standard error where nodes differ or
wait for a restart. It reads this machine's settings instead if no broker runs,
if the setting belongs to one machine, or if it gets FILE or --set.
Secrets are not printed.`,
		setup: setupConfigGet,
	}
}

func setupConfigGet(p *process, fs *flag.FlagSet) func([]string) int {
	var f serveFlags
	var t target
	f.define(p, fs)
	t.defineAddress(fs)
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		if len(args) == 0 {
			return p.usageError("expected the name of a setting")
		}
		key := args[0]
		def, known := config.BrokerDef(key)
		if !known {
			return p.usageError("unknown setting %q%s", key, spelling.Hint(key, brokerKeys()))
		}
		if err := f.takeFile(args[1:]); err != nil {
			return p.usageError("%v", err)
		}
		named := t.remote() || t.profile != ""
		if named && (def.Sensitive || def.Name != key) {
			return p.usageError("a cluster tells neither secrets nor the settings of one listener")
		}
		t.file = f.file
		if named || len(f.set) == 0 && len(args) == 1 && shared.CheckKey(key) == nil &&
			p.findsBroker(&t) {
			err := t.withAdmin(p.quiet(), func(ctx context.Context, admin tools.Admin) error {
				return p.printClusterValue(ctx, admin.Cluster(), &t, key, *asJSON)
			})
			if err == nil || t.origin != "" || named {
				return p.exit(err)
			}
			p.notef("This is the value in the settings, because the broker does not tell: %v", err)
		}
		return p.exit(p.printOwnValue(f.configFlags, key, *asJSON))
	}
}

// findsBroker reports whether a command has a profile, or a running node on this machine.
func (p *process) findsBroker(t *target) bool {
	q := p.quiet()
	if t.choose(q) != nil || t.remote() {
		return t.remote()
	}
	n, err := q.locateOwn(t.configFlags).load(nil)
	return err == nil && n.Running()
}

func (p *process) printOwnValue(f configFlags, key string, asJSON bool) error {
	cfg, _, err := p.loadConfig(f)
	if err != nil {
		return err
	}
	if key == "log.dirs" && !cfg.IsSet(key) {
		key = "log.dir"
	}
	for _, s := range cfg.Explain(key) {
		if s.Key != key {
			continue
		}
		own := survey.NodesValue{Value: s.Value, Origin: s.Origin, Nodes: []int32{cfg.NodeID()}}
		d := survey.SettingValues{Key: key, Values: []survey.NodesValue{own}}
		return p.show(asJSON, d, func(w io.Writer) { fmt.Fprintln(w, s.Value) })
	}
	return nil
}

// printClusterValue prints one value: that of this machine's node, or else of the first node.
func (p *process) printClusterValue(
	ctx context.Context, c survey.Cluster, t *target, key string, asJSON bool,
) error {
	s, _, err := survey.DescribeSettings(ctx, c, key)
	if err != nil {
		return err
	}
	d := survey.ValuesOf(&s, key, "")
	if len(d.Values) == 0 {
		return errors.New("no broker has answered")
	}
	shown := d.Values[0]
	for _, v := range d.Values {
		if t.node != nil && slices.Contains(v.Nodes, int32(t.node.Config.Int("node.id"))) {
			shown = v
		}
	}
	if len(d.Values) > 1 {
		p.notef("The nodes differ: %s.", d.String())
	}
	printLines(p.stderr, "", survey.PendingRestarts(onlyKeys(s, key)))
	return p.show(asJSON, d, func(w io.Writer) { printLine(w, "%s", shown.Value) })
}

// onlyKeys returns s without the other settings, and without the installed releases.
func onlyKeys(s report.Settings, keys ...string) *report.Settings {
	s.Nodes = slices.Clone(s.Nodes)
	for i := range s.Nodes {
		n := &s.Nodes[i]
		n.Installed = ""
		n.Settings = slices.DeleteFunc(slices.Clone(n.Settings),
			func(each report.Setting) bool { return !slices.Contains(keys, each.Key) })
	}
	return &s
}

func configDiffCommand() command {
	return command{
		name:    "config diff",
		usage:   "[flags]",
		summary: "show where the nodes' settings differ, or wait for a restart",
		details: `It leaves out secrets, and the settings that describe one machine, such as its
listeners and directories. The exit code is 0 only if all nodes have answered
and agree, and none needs a restart.`,
		setup: setupConfigDiff,
	}
}

func setupConfigDiff(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	t.define(fs)
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		if len(args) > 0 {
			return p.usageError("expected only flags")
		}
		return p.exit(t.withAdmin(p, func(ctx context.Context, admin tools.Admin) error {
			s, _, err := survey.DescribeSettings(ctx, admin.Cluster(), "")
			if err != nil {
				return err
			}
			differences := survey.Differences(&s)
			var lines []string
			for _, d := range differences {
				lines = append(lines, d.String()+".")
			}
			lines = slices.Concat(lines, survey.PendingRestarts(&s), nodeProblems(&s))
			result := map[string]any{
				"differences": differences, "shared": s.Shared, "nodes": s.Nodes,
			}
			err = p.show(*asJSON, result, func(w io.Writer) {
				printLines(w, "", lines)
				if lines == nil {
					printLine(w, "All nodes have the same settings, and none needs a restart.")
				}
			})
			if err == nil && lines != nil {
				return errUnhealthy
			}
			return err
		}))
	}
}

func nodeProblems(s *report.Settings) (lines []string) {
	for _, n := range s.Nodes {
		if n.Error != "" {
			lines = append(lines, fmt.Sprintf("Node %d has not answered: %s.", n.Node, n.Error))
		}
		if n.Problem != "" {
			lines = append(lines,
				fmt.Sprintf("Node %d would not start again: %s.", n.Node, n.Problem))
		}
	}
	return lines
}
