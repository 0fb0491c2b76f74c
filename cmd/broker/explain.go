package main

import (
	"context"
	"flag"

	"oncelog/explain"
	"oncelog/tools"
)

func explainCommand(subject explain.Subject) command {
	argument := "NAME"
	summary := "explain why a " + string(subject) + " is stalled, and how to fix it"
	if subject == explain.Transaction {
		argument = "ID"
	}
	return command{
		name:    "explain " + string(subject),
		usage:   argument + " [flags]",
		summary: summary,
		details: `Prints the most likely cause first, with its evidence and the command or the
client setting that fixes it. It changes nothing. The exit code is 1 for a
stall or an unknown name. Some checks need DESCRIBE on the cluster.

Examples:
    oncelog explain group billing --bootstrap-server localhost:9092
    oncelog explain group nightly-report --patience 30m
    oncelog explain topic orders --json
    oncelog explain transaction billing-1`,
		setup: func(p *process, fs *flag.FlagSet) func([]string) int {
			return setupExplain(p, fs, subject)
		},
	}
}

func setupExplain(p *process, fs *flag.FlagSet, subject explain.Subject) func([]string) int {
	var t target
	t.define(fs)
	patience := durationFlag(fs, "patience", explain.DefaultPatience,
		"the `DURATION` after which a record is overdue; a quarter for transactions and rebalances")
	asJSON := fs.Bool("json", false, "print the result as one JSON object")
	return func(args []string) int {
		if len(args) != 1 || args[0] == "" {
			return p.usageError("expected the name of one %s", subject)
		}
		if *patience <= 0 {
			return p.usageError("--patience must be positive, such as 5m")
		}
		return p.exit(t.withAdmin(p, func(ctx context.Context, admin tools.Admin) error {
			o := explain.Options{
				Patience: *patience, Server: t.server, CommandConfig: t.properties,
			}
			if t.node != nil && t.node.Policy != nil {
				o.CommandConfig = t.node.AdminProperties()
			}
			e, err := explain.Explain(ctx, admin.Cluster(), subject, args[0], o)
			if err != nil {
				return err
			}
			if *asJSON {
				err = p.printJSON(e)
			} else {
				e.Print(p.stdout)
			}
			if err == nil && e.Verdict == explain.Standstill {
				err = errUnhealthy
			}
			return err
		}))
	}
}
