package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"

	"oncelog/config"
	"oncelog/inspect"
	"oncelog/internal/vfs"
	"oncelog/server"
)

const repairHelp = `broker repair [flags] rebuilds damaged or lost metadata while the broker is
stopped, from what can still be read of it and from the partitions. Records,
transactions and group offsets stay as they are; the damaged files are kept.

If metadata entries are lost, it turns retention off for every topic, so that a
lost setting deletes no records, and prints each topic's last known settings.

    --config FILE      the broker's settings, as for serve; the environment
                       counts, too
    --set key=value    one setting of the broker; repeatable
    --dry-run          only print what would be done
`

// repairCommand rebuilds the metadata.
func repairCommand(args, env []string, stdout, stderr io.Writer) int {
	var o inspect.RepairOptions
	load := config.LoadOptions{Env: env}
	fs := flag.NewFlagSet("repair", flag.ContinueOnError)
	fs.SetOutput(io.Discard)
	fs.StringVar(&load.File, "config", "", "")
	fs.Var((*settings)(&load.Set), "set", "")
	fs.BoolVar(&o.DryRun, "dry-run", false, "")
	rest, err := parseMixed(fs, args)
	if errors.Is(err, flag.ErrHelp) {
		fmt.Fprint(stdout, repairHelp)
		return 0
	}
	if err == nil && len(rest) > 0 {
		err = fmt.Errorf("unexpected argument %q (name a directory with --set log.dirs=DIR)", rest[0])
	}
	if err == nil {
		o.Config, _, err = config.Load(load)
	}
	if err != nil {
		fmt.Fprintf(stderr, "broker: repair: %v, see broker repair --help\n", err)
		return 2
	}
	bar := newProgressBar(stderr)
	o.MetadataDir, o.Progress = server.MetadataDir(o.Config), bar.show
	o.Tell = func(line string) {
		bar.clear()
		fmt.Fprintln(stdout, line)
	}
	if err := inspect.Repair(context.Background(), vfs.OS, o); err != nil {
		bar.clear()
		fmt.Fprintf(stderr, "broker: repair: %s\n", oneLine(err))
		return 1
	}
	return 0
}
