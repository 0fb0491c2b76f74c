package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"oncelog/internal/prose"
	"oncelog/survey"
	"oncelog/tools"
)

func groupsCommand() command {
	return command{
		name:    "groups",
		usage:   "[NAME] [flags]",
		summary: "show the groups of all types and their lag, or one group",
		details: `"groups list" and "groups describe NAME" do the same, unless a group is named
list. The exit code is 1 if a node or a number is missing.

    LAG             records left to read, without markers and compacted records
    READ_COMMITTED  the same, without aborted and held-back records
    BEHIND          the age of the oldest of those records
    TREND           steady, catching up, falling behind, stalled, or blocked by
                    a transaction; all but the last need 3 minutes of history
    <=              an upper bound, because not all records could be read

Examples:
    oncelog groups --bootstrap-server localhost:9092
    oncelog groups billing --json
    oncelog groups move billing --to earliest    # shows a preview`,
		setup: setupGroups,
	}
}

func setupGroups(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	t.define(fs)
	asJSON := fs.Bool("json", false, "print the result as one JSON object")
	return func(args []string) int {
		if len(args) > 1 && args[0] != "describe" {
			return p.usageError("expected the name of one group, or none")
		}
		return p.exit(t.withAdmin(p, func(ctx context.Context, admin tools.Admin) error {
			args, err := dropVerb(args, groupExists(ctx, admin.Cluster(), ""))
			if err != nil {
				return err
			}
			if len(args) == 0 {
				return p.listGroups(ctx, admin.Cluster(), "", *asJSON)
			}
			g, err := survey.DescribeGroup(ctx, admin.Cluster(), args[0], nil)
			if err == nil {
				g = survey.AssessGroup(ctx, admin.Cluster(), g, nil)
				err = p.show(*asJSON, g, func(w io.Writer) { printGroup(w, g) })
			}
			if _, all := g.LagKnown(); err == nil && !all {
				err = errUnhealthy
			}
			return err
		}))
	}
}

// show prints v as JSON, or else calls print with a writer that aligns the cells of printRow.
func (p *process) show(asJSON bool, v any, print func(io.Writer)) error {
	if asJSON {
		return p.printJSON(v)
	}
	w := tabwriter.NewWriter(p.stdout, 0, 0, 2, ' ', 0)
	print(w)
	return w.Flush()
}

// printRow prints cells with their control characters escaped. An empty cell is a dash.
func printRow(w io.Writer, cells ...any) {
	texts := make([]string, len(cells))
	for i, cell := range cells {
		texts[i] = cmp.Or(prose.Visible(fmt.Sprint(cell)), "-")
	}
	fmt.Fprintln(w, strings.Join(texts, "\t"))
}

func printLine(w io.Writer, format string, args ...any) {
	fmt.Fprintln(w, prose.Visible(fmt.Sprintf(format, args...)))
}

func printSilences(w io.Writer, silent []survey.Silence) {
	for _, s := range silent {
		printLine(w, "Node %d is missing: %s.", s.Node, s.Reason)
	}
}

func offsetCell(offset int64) string {
	if offset < 0 {
		return ""
	}
	return strconv.FormatInt(offset, 10)
}

func countCell(n int64, estimated bool) string {
	if estimated && n > 0 {
		return "<=" + offsetCell(n)
	}
	return offsetCell(n)
}

func ageCell(millis *int64) string {
	if millis == nil || *millis < 0 {
		return ""
	}
	return (time.Duration(*millis/1000) * time.Second).String()
}

func lagCells(n survey.Count, known bool) (records, readCommitted string) {
	if !known {
		return "", ""
	}
	return countCell(n.Records, n.Estimated), countCell(n.ReadCommitted, n.Estimated)
}

func partitionsCell(partitions []survey.TopicPartition) string {
	names := make([]string, len(partitions))
	for i, p := range partitions {
		names[i] = p.String()
	}
	return prose.Abridge(names)
}

// listGroups lists the groups of one type, or all if that is "".
func (p *process) listGroups(
	ctx context.Context, c survey.Cluster, only survey.GroupType, asJSON bool,
) error {
	groups, silent, err := survey.ListGroups(ctx, c)
	groups = ofType(groups, only)
	if err != nil {
		return err
	}
	if err := survey.DescribeGroups(ctx, c, groups, nil); err != nil {
		return err
	}
	survey.AssessGroups(ctx, c, groups, nil)
	var incomplete []string
	for _, g := range groups {
		if _, all := g.LagKnown(); !all {
			incomplete = append(incomplete, g.ID)
		}
	}
	list := struct {
		Groups []survey.Group   `json:"groups"`
		Silent []survey.Silence `json:"silent,omitempty"`
	}{append([]survey.Group{}, groups...), silent}
	err = p.show(asJSON, list, func(w io.Writer) {
		if len(groups) == 0 {
			printLine(w, "There are no %s.", strings.TrimSpace(string(only)+" groups"))
		} else {
			printRow(w, "GROUP", "TYPE", "STATE", "MEMBERS", "LAG", "READ_COMMITTED", "TOPICS",
				"BEHIND", "TREND")
		}
		for _, g := range groups {
			known, _ := g.LagKnown()
			lag, stable := lagCells(g.Lag, known)
			printRow(w, g.ID, g.Type, g.State, len(g.Members), lag, stable,
				prose.Abridge(g.Topics()), ageCell(&g.Progress.AgeMillis), g.Progress.Words())
		}
		if incomplete != nil {
			printLine(w, "The lag of %s is incomplete; name one to see why.",
				prose.Abridge(incomplete))
		}
		printSilences(w, silent)
	})
	if err == nil && len(silent)+len(incomplete) > 0 {
		err = errUnhealthy
	}
	return err
}

func printGroup(w io.Writer, g survey.Group) {
	printLine(w, "The %s group %s is %s and has %s. Node %d coordinates it.",
		g.Type, g.ID, g.State, prose.Count(len(g.Members), "member"), g.Coordinator)
	if g.Progress != nil && g.Progress.Trend != "" {
		printLine(w, "It is %s in %s.", g.Progress.Words(), prose.Abridge(g.Progress.Topics))
	}
	if len(g.Partitions) > 0 {
		fmt.Fprintln(w)
		printRow(w, "TOPIC", "PARTITION", "OFFSET", "START", "LAST_STABLE", "END", "LAG",
			"READ_COMMITTED", "BEHIND")
	}
	for _, p := range g.Partitions {
		lag, stable := lagCells(p.Lag, p.HasLag())
		printRow(w, p.Topic, p.Partition, offsetCell(p.Offset), offsetCell(p.Start),
			offsetCell(p.LastStable), offsetCell(p.End), lag, stable, ageCell(p.AgeMillis))
	}
	for _, p := range g.Partitions {
		if p.Error != "" {
			printLine(w, "%s: %s", p.TopicPartition, p.Error)
		}
	}
	if len(g.Members) > 0 {
		fmt.Fprintln(w)
		printRow(w, "MEMBER", "CLIENT", "HOST", "SUBSCRIPTION", "ASSIGNED")
	}
	for _, m := range g.Members {
		printRow(w, m.ID, m.ClientID, m.Host, cmp.Or(m.Pattern, prose.Abridge(m.Topics)),
			partitionsCell(m.Assigned))
	}
}

func groupsMoveCommand() command {
	return command{
		name:    "groups move",
		usage:   "NAME --to WHERE [flags]",
		summary: "preview or reset the offsets of a group without members",
		details: `Shows the old and new offsets, and how many messages are skipped or read again.
Only --execute changes them. WHERE is earliest, latest, an offset, a shift such
as +1 or -100, or a time.

` + timeDetails + `

Examples:
    oncelog groups move billing --to earliest
    oncelog groups move billing --to +1 --topic orders --partition 0 --execute`,
		setup: setupGroupsMove,
	}
}

// partitionFlag defines --partition. Its value is -1 if it is not given.
func partitionFlag(fs *flag.FlagSet, index *int32, usage string) {
	*index = -1
	fs.Func("partition", usage, func(value string) error {
		n, err := strconv.ParseUint(value, 10, 31)
		*index = int32(n)
		if err != nil {
			return fmt.Errorf("expected a number from 0 to %d", math.MaxInt32)
		}
		return nil
	})
}

func setupGroupsMove(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	var q survey.MoveQuery
	t.define(fs)
	to := fs.String("to", "", "`WHERE` the offsets go")
	fs.Func("topic", "only the topic `NAME`", func(name string) error {
		q.Topic = name
		if name == "" {
			return errors.New("expected a name") // an unset variable must not select all topics
		}
		return nil
	})
	partitionFlag(fs, &q.Partition, "only the partition `N` of that topic")
	execute := fs.Bool("execute", false, "apply the preview")
	asJSON := fs.Bool("json", false, "print the result as one JSON object")
	return func(args []string) int {
		var err error
		if len(args) != 1 || *to == "" {
			return p.usageError("expected the name of one group, and --to")
		}
		q.To, err = p.parsePosition("to", *to)
		if err != nil {
			return p.usageError("--to: %v", err)
		}
		if q.Partition >= 0 && q.Topic == "" {
			return p.usageError("--partition needs --topic")
		}
		q.Group = args[0]
		t.changes = *execute
		return p.exit(t.withAdmin(p, func(ctx context.Context, admin tools.Admin) error {
			if q.Topic != "" {
				if _, err := survey.FindTopic(ctx, admin.Cluster(), q.Topic); err != nil {
					return err
				}
			}
			plan, err := survey.PlanMove(ctx, admin.Cluster(), q, nil)
			if err == nil && *execute {
				err = survey.ApplyMove(ctx, admin.Cluster(), q.Group, plan.Moves)
			}
			if err != nil {
				return err
			}
			result := offsetResetResult{plan, *execute}
			return p.show(*asJSON, result, result.print)
		}))
	}
}

type offsetResetResult struct {
	survey.MovePlan
	Applied bool `json:"applied"`
}

func (r offsetResetResult) print(w io.Writer) {
	printRow(w, "TOPIC", "PARTITION", "OLD", "NEW", "SKIPPED", "READ_AGAIN", "NOTE")
	for _, m := range r.Moves {
		printRow(w, m.Topic, m.Partition, offsetCell(m.From), m.To,
			countCell(m.Skipped.Records, m.Skipped.Estimated),
			countCell(m.Again.Records, m.Again.Estimated), m.Note)
	}
	fmt.Fprintln(w)
	switch {
	case r.Applied:
		printLine(w, "Reset the offsets of %s.", prose.Count(len(r.Moves), "partition"))
	case r.Refusal != "":
		printLine(w, "Nothing has changed, and %s.", r.Refusal)
	default:
		printLine(w, "Nothing has changed. Add --execute to reset the offsets.")
	}
}
