package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"oncelog/config"
	"oncelog/internal/prose"
	"oncelog/protocol/report"
	"oncelog/survey"
	"oncelog/tools"
)

// diskRows is the number of topics and of segments that are printed for a disk.
const diskRows = 20

func diskCommand() command {
	return command{
		name:    "disk",
		usage:   "[flags] [FILE]",
		summary: "show disk usage by topic, and what the budget deletes next",
		details: `With log.disk.budget, the largest topics lose their oldest segments before
their retention ends. This lists them in that order, with the groups that have
not read them. It changes nothing.

Examples:
    oncelog disk --bootstrap-server kafka-1:9092
    oncelog disk server.properties --budget 80%    # before you set it`,
		setup: setupDisk,
	}
}

func setupDisk(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	t.define(fs)
	asJSON := fs.Bool("json", false, "print the result as one JSON object")
	preview := fs.String("budget", "", "preview a `VALUE` of log.disk.budget, such as 80% or 500GB")
	return func(args []string) int {
		if _, err := config.ParseDiskBudget(*preview); err != nil {
			return p.usageError("%v", err)
		}
		if err := t.takeFile(args); err != nil {
			return p.usageError("%v", err)
		}
		return p.exit(t.withAdmin(p, func(ctx context.Context, admin tools.Admin) error {
			disks, err := survey.DescribeDisks(ctx, admin.Cluster(), *preview)
			if err != nil {
				return err
			}
			if *asJSON {
				return p.printJSON(disks)
			}
			printDisks(p.stdout, disks)
			return nil
		}))
	}
}

func printDisks(out io.Writer, disks survey.Disks) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	defer w.Flush()
	gap := ""
	for _, n := range disks.Nodes {
		for _, d := range n.Disks {
			fmt.Fprintf(w, "%sNode %d, %s: the logs use %s of %s, and %s are free.\n", gap, n.Node,
				prose.Visible(strings.Join(d.Dirs, ", ")), prose.Bytes(d.UsedBytes),
				prose.Bytes(d.TotalBytes), prose.Bytes(d.FreeBytes))
			printBudget(w, n, d)
			printDiskTopics(w, d)
			printNextSegments(w, d, n.Time)
			gap = "\n"
		}
	}
	for _, s := range disks.Silent {
		fmt.Fprintf(w, "\nNode %d did not answer: %s\n", s.Node, prose.Visible(s.Reason))
	}
	if disks.GroupsError != "" {
		fmt.Fprintf(w, "\nGroups may be missing: %s\n", prose.Visible(disks.GroupsError))
	}
}

func printBudget(w io.Writer, n survey.NodeDisks, d report.Disk) {
	if d.Stage == report.StageOff {
		fmt.Fprintln(w, "There is no budget. Preview one with --budget 80%.")
		return
	}
	format := "Budget %s: %s. Segments are deleted above %s, and producers refused at %s.\n"
	if n.Preview {
		format = "Preview of %s: %s. Segments would be deleted above %s, and producers refused " +
			"at %s.\n"
	}
	fmt.Fprintf(w, format, prose.Visible(n.Budget), d.Verdict(), prose.Bytes(d.TargetBytes),
		prose.Bytes(d.LimitBytes))
	if d.DueBytes > 0 {
		fmt.Fprintf(w, "Due for deletion: %s.\n", prose.Bytes(d.DueBytes))
	}
	if advice := cmp.Or(d.Advice, d.Flaw); advice != "" {
		fmt.Fprintln(w, prose.Visible(advice))
	}
}

func printDiskTopics(w io.Writer, d report.Disk) {
	if len(d.Topics) > 0 {
		fmt.Fprintln(w, "\nTOPIC\tSIZE\tDUE\tNEVER DELETED")
	}
	for _, t := range d.Topics[:min(len(d.Topics), diskRows)] {
		due := "-"
		if t.DueBytes > 0 {
			due = prose.Bytes(t.DueBytes)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", prose.Visible(t.Name), prose.Bytes(t.Bytes), due,
			prose.Visible(cmp.Or(t.Kept, "-")))
	}
	if more := len(d.Topics) + d.MoreTopics - diskRows; more > 0 {
		fmt.Fprintf(w, "and %d more; see --json\n", more)
	}
}

func printNextSegments(w io.Writer, d report.Disk, now time.Time) {
	if len(d.Next) > 0 {
		fmt.Fprintln(w, "\nDELETED NEXT\tOFFSETS\tSIZE\tAGE\tWHEN\tNOT READ BY")
	}
	for _, s := range d.Next[:min(len(d.Next), diskRows)] {
		fmt.Fprintf(w, "%s-%d\t%d-%d\t%s\t%v\t%s\t%s\n", prose.Visible(s.Topic), s.Partition,
			s.FirstOffset, s.LastOffset, prose.Bytes(s.Bytes),
			max(0, now.Sub(s.Written).Round(time.Second)), prose.Visible(s.When()),
			prose.Visible(cmp.Or(prose.Abridge(s.Unread), "-")))
	}
	if more := len(d.Next) + d.MoreNext - diskRows; more > 0 {
		fmt.Fprintf(w, "and %d more; see --json\n", more)
	}
}
