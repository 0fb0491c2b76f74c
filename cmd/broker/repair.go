package main

import (
	"context"
	"flag"

	"oncelog/inspect"
	"oncelog/internal/vfs"
	"oncelog/server"
)

func repairCommand() command {
	return command{
		name:    "repair",
		usage:   "[flags]",
		summary: "rebuild damaged or lost metadata",
		details: `The broker must be stopped; its settings are read as for serve. The metadata is
rebuilt from its readable parts, the partitions and the bucket, which has the
tiers and the last settings. Records, transactions and group offsets are not
modified, and the damaged files are kept.

If metadata entries are lost, it turns retention off for every topic, so that a
lost setting deletes no records, and prints each topic's last known settings.
It then also expires delegation tokens and, with ACLs, admits only super.users.

For a node of a cluster, use "oncelog cluster replace" instead.`,
		setup: setupRepair,
	}
}

func setupRepair(p *process, fs *flag.FlagSet) func([]string) int {
	var f configFlags
	var o inspect.RepairOptions
	f.define(fs)
	fs.BoolVar(&o.DryRun, "dry-run", false, "only print what would be done")
	fs.StringVar(&o.History, "history", "", "take the bucket's history with this `NAME`")
	fs.BoolVar(&o.KeepAll, "keep-all", false,
		"turn a mirror whose state is lost into a cluster; transactions may be torn")
	fs.BoolVar(&o.Mirror, "mirror", false, "confirm that a mirror has not been promoted")
	return func(args []string) int {
		if o.KeepAll && o.Mirror {
			return p.usageError("--keep-all and --mirror exclude each other")
		}
		if len(args) > 0 {
			return p.usageError(
				"unexpected argument %q: specify a directory with --set log.dirs=DIR", args[0])
		}
		var err error
		o.Config, _, err = p.loadConfig(f)
		if err != nil {
			return p.fail(2, err)
		}
		bar, printLine := p.beginChange("repairing")
		o.MetadataDir = server.MetadataDir(o.Config)
		o.Progress = bar.show
		o.Tell = printLine
		err = p.asServiceUser(f, o.Config,
			func() error { return inspect.Repair(context.Background(), vfs.OS, o) })
		bar.clear()
		if err != nil {
			return p.fail(1, explainPermission(err, o.Config))
		}
		return 0
	}
}
