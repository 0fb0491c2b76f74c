package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"

	"oncelog/inspect"
	"oncelog/internal/vfs"
)

var checkCommand = command{
	name:    "check",
	usage:   "[flags] DIR",
	summary: "verify a log directory",
	details: `It reads every batch, compares indexes, snapshots, leader epochs and
checkpoints with the log and the partitions with the metadata, and changes
nothing. It prints a line for each finding:

    error      data are missing, or are not what was written
    warning    damage that the next start repairs or works around
    note       nothing is wrong, for instance what a kill leaves behind

The exit code is 0 without errors and warnings, 1 with them, and 2 if the
directory cannot be checked.`,
	setup: func(p *process, fs *flag.FlagSet) func([]string) int {
		var o inspect.CheckOptions
		asJSON := fs.Bool("json", false, "print one JSON object instead of lines")
		quiet := fs.Bool("quiet", false, "print no notes, progress or summary")
		fs.BoolVar(&o.Live, "live", false, "check while a broker runs on the directory; what is being written is no finding, and the metadata are not read")
		fs.StringVar(&o.MetadataDir, "metadata", "", "the `DIR` of the metadata, if it is not the folder raft of the log directory (metadata.log.dir)")
		return func(dirs []string) int {
			if len(dirs) != 1 {
				return p.misuse("it takes one directory")
			}
			return p.check(dirs[0], o, *asJSON, *quiet)
		}
	},
}

func (p *process) check(dir string, o inspect.CheckOptions, asJSON, quiet bool) int {
	bar := newProgress(p.stderr, "checking")
	if !quiet {
		o.Progress = bar.show
	}
	if !asJSON {
		o.Found = func(f inspect.Finding) {
			if f.Severity > inspect.Note || !quiet {
				bar.clear()
				fmt.Fprintln(p.stdout, f)
			}
		}
	}
	report, err := inspect.Check(vfs.OS, dir, o)
	bar.clear()
	if errors.Is(err, inspect.ErrInUse) {
		err = fmt.Errorf("%w: stop it first, or add --live", err)
	}
	if err != nil {
		return p.fail(2, err)
	}
	return p.printChecked(report, asJSON, quiet)
}

func (p *process) printChecked(r inspect.CheckReport, asJSON, quiet bool) int {
	if asJSON {
		e := json.NewEncoder(p.stdout)
		e.SetIndent("", "  ")
		if err := e.Encode(r); err != nil {
			return p.fail(2, err)
		}
	} else if !quiet {
		counts := map[inspect.Severity]int{}
		for _, f := range r.Findings {
			counts[f.Severity]++
		}
		fmt.Fprintf(p.stdout, "%s: %d partitions, %d segments, %d batches, %d records, %d bytes: %d errors, %d warnings\n",
			r.Dir, r.Partitions, r.Segments, r.Batches, r.Records, r.Bytes, counts[inspect.Error], counts[inspect.Warning])
	}
	if r.Worst() > inspect.Note {
		return 1
	}
	return 0
}
