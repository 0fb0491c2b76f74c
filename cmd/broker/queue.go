package main

import (
	"context"
	"encoding/json"
	"flag"

	"oncelog/survey"
	"oncelog/tools"
)

func queueCommand() command {
	return command{
		name:    "queue",
		usage:   "NAME [flags]",
		summary: "count a share group's waiting, locked, retried and dead records",
		details: `Pass --bootstrap-server, or on a node its settings. The exit code is 1 if a
number could not be read.

    START      the first offset that is not done
    WAITING    records that have not been delivered yet
    LOCKED     those that a consumer holds
    RETRIED    those that wait for another delivery
    DEAD       records in the group's dead-letter topic that were not put back

Examples:
    oncelog queue workers --bootstrap-server localhost:9092
    oncelog queue workers --json
    oncelog queue redrive workers    # puts the dead-letter records back`,
		setup: setupQueue,
	}
}

func setupQueue(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	t.define(fs)
	asJSON := fs.Bool("json", false, "print the result as one JSON object")
	return func(args []string) int {
		if len(args) == 0 || len(args) > 1 && args[0] != "describe" {
			return p.usageError("expected the name of one share group")
		}
		return p.exit(t.withAdmin(p, func(ctx context.Context, admin tools.Admin) error {
			args, err := dropVerb(args, groupExists(ctx, admin.Cluster(), survey.ShareGroup))
			if err != nil {
				return err
			}
			if len(args) == 0 {
				return p.listGroups(ctx, admin.Cluster(), survey.ShareGroup, *asJSON)
			}
			q, err := admin.Queue(ctx, args[0])
			if err != nil {
				return err
			}
			if *asJSON {
				err = p.printJSON(q)
			} else {
				q.Print(p.stdout)
			}
			if err == nil && q.Problems != nil {
				err = errUnhealthy
			}
			return err
		}))
	}
}

func (p *process) printJSON(v any) error {
	e := json.NewEncoder(p.stdout)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

func queueRedriveCommand() command {
	return command{
		name:    "queue redrive",
		usage:   "NAME [flags]",
		summary: "put the dead-letter records of a share group back",
		details: `Appends each dead-letter record to the partition that it came from, so every
group that reads the topic receives it again. It uses the original, or else the
copy in the dead-letter topic. A record with neither is reported and skipped.

No record goes back twice, even if the command is killed or runs twice at once.
The topic DEAD-LETTER-TOPIC.redriven records the progress: do not delete it.`,
		setup: setupQueueRedrive,
	}
}

func setupQueueRedrive(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	var o tools.RedriveOptions
	t.define(fs)
	fs.BoolVar(&o.DryRun, "dry-run", false, "only print what would be put back")
	fs.BoolVar(&o.Force, "force", false, "allow compacted topics, or ones the group does not read")
	return func(args []string) int {
		if len(args) != 1 {
			return p.usageError("expected the name of one share group")
		}
		t.changes = !o.DryRun
		return p.untilSignal(&t, func(ctx context.Context, admin tools.Admin) error {
			return admin.Redrive(ctx, args[0], o, p.stdout)
		})
	}
}
