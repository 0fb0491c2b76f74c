package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"oncelog/internal/prose"
	"oncelog/survey"
	"oncelog/tools"
)

func clusterVerifyCommand() command {
	return command{
		name:    "cluster verify",
		usage:   "[TOPIC...] [flags]",
		summary: "check that all replicas serve the same records",
		details: `Reads every in-sync replica as a read_committed consumer, while clients run.
It compares the last stable offset, and each record or, in a compacted topic,
the last value of each key. The default is all topics, including internal ones.

The exit code is 0 only if all replicas were compared and are equal.

Examples:
    oncelog cluster verify --bootstrap-server kafka-1:9092
    oncelog cluster verify orders __consumer_offsets --rate 200`,
		setup: setupClusterVerify,
	}
}

func setupClusterVerify(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	t.define(fs)
	asJSON := fs.Bool("json", false, "print the result as one JSON object")
	rate := fs.Uint("rate", 50, "read at most this many `MB` a second; 0 for no limit")
	repair := fs.Bool("repair", false, "copy a replica again if it differs from two that agree")
	return func(topics []string) int {
		t.changes = *repair
		return p.exit(t.withAdmin(p, func(ctx context.Context, admin tools.Admin) error {
			bar := newProgress(p.stderr, "verifying")
			v, err := survey.Verify(ctx, admin.Cluster(), survey.VerifyOptions{
				Topics: topics, BytesPerSecond: int64(min(*rate, 1e6)) * 1e6, Progress: bar.show,
				Repair: *repair,
			})
			bar.clear()
			if err == nil {
				err = p.show(*asJSON, v, func(w io.Writer) { printVerification(w, v) })
			}
			if err == nil && len(v.Faults) > 0 {
				err = errUnhealthy
			}
			return err
		}))
	}
}

func printVerification(w io.Writer, v *survey.Verification) {
	differing := 0
	for _, f := range v.Faults {
		name := prose.Visible(f.String())
		if f.Count > 0 {
			differing++
			fmt.Fprintf(w, "%s has %s:\n", name, prose.Count(f.Count, "difference"))
			for _, d := range f.Differences {
				fmt.Fprintf(w, "    %s\n", describeDifference(d))
			}
			if more := f.Count - int64(len(f.Differences)); more > 0 {
				fmt.Fprintf(w, "    and %d more\n", more)
			}
			fmt.Fprintf(w, "    %s\n", adviceFor(f))
		}
		if f.Error != "" {
			fmt.Fprintf(w, "%s was not compared in full: %s\n", name, prose.Visible(f.Error))
		}
	}
	fmt.Fprintf(w, "Read %s. Partitions: %d equal, %d different, %d not compared in full, "+
		"%d with one replica.\n",
		prose.Bytes(v.Bytes), v.Equal, differing, len(v.Faults)-differing, v.Unreplicated)
}

func adviceFor(f survey.PartitionFault) string {
	switch {
	case f.Odd < 0:
		return "No single replica differs from two others that agree, so none can be repaired."
	case f.Repairing:
		return fmt.Sprintf("Node %d copies it again. Verify once more when it is in sync.", f.Odd)
	case f.RepairError != "":
		return fmt.Sprintf("Node %d cannot copy it again: %s", f.Odd, prose.Visible(f.RepairError))
	}
	return fmt.Sprintf("Only node %d differs. With --repair it copies the partition again.", f.Odd)
}

func describeDifference(d survey.Difference) string {
	subject := "last stable offset"
	if d.Kind == "record" || d.Kind == "key" && d.Key == nil {
		subject = fmt.Sprint("offset ", d.Offset)
	} else if d.Kind == "key" {
		subject = fmt.Sprintf("key %q", d.Key)
	}
	var parts []string
	for _, node := range slices.Sorted(maps.Keys(d.Served)) {
		parts = append(parts, fmt.Sprintf("%s on node %d", d.Served[node], node))
	}
	return subject + ": " + strings.Join(parts, ", ")
}
