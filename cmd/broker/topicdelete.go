package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/prose"
	"oncelog/internal/units"
	"oncelog/protocol/report"
	"oncelog/survey"
)

func topicTrimCommand() command {
	return command{
		name:    "topic trim",
		usage:   "NAME --before WHERE|--all [flags]",
		summary: "delete the oldest records of a topic",
		details: `WHERE is the first record to keep: an offset or a time. The records of an open
transaction, and all after them, stay. On a terminal it shows what will go, and
asks. The disk space is freed at the next retention check, in whole segments.

` + timeDetails + `

Examples:
    oncelog topic trim orders --before 7d --dry-run
    oncelog topic trim orders --partition 0 --before 1200
    oncelog topic trim scratch --all --yes`,
		setup: setupTopicTrim,
	}
}

// parseBefore is like parsePosition, but refuses a shift.
func (p *process) parseBefore(text string) (survey.Destination, error) {
	d, err := p.parsePosition("before", text)
	if err != nil && !errors.Is(err, units.ErrNotTime) {
		return d, err
	}
	if _, notNumber := strconv.ParseInt(strings.TrimSpace(text), 10, 64); err != nil ||
		notNumber == nil && strings.ContainsAny(text, "+-") {
		return d, fmt.Errorf("%.60q is not an offset, an age such as 7d, or a time such as "+
			"2027-01-08T09:13:30Z", text)
	}
	return d, nil
}

func setupTopicTrim(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	var q survey.TrimQuery
	t.defineDestructive(fs)
	before := fs.String("before", "", "delete the records before `WHERE`")
	all := fs.Bool("all", false, "delete all records")
	partitionFlag(fs, &q.Partition, "only in the partition `N`")
	dryRun := fs.Bool("dry-run", false, "only print what would be deleted")
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		var err error
		if len(args) != 1 || *all == (*before != "") {
			return p.usageError("expected the name of one topic, and either --before or --all")
		}
		q.Before, err = p.parseBefore(cmp.Or(*before, "latest"))
		if err != nil {
			return p.usageError("--before: %v", err)
		}
		q.Topic = args[0]
		return t.onCluster(p, func(ctx context.Context, c survey.Cluster) (err error) {
			var r trimResult
			_, err = findChangeable(ctx, c, q.Topic)
			if err != nil {
				return err
			}
			r.TrimPlan, err = survey.PlanTrim(ctx, c, q)
			if err != nil {
				return err
			}
			r.Applied = !*dryRun
			if r.Applied && r.Deleted.Records > 0 {
				err = t.confirm(p, "Delete %s?%s", r.amount(), r.warning())
			}
			if err == nil && r.Applied {
				err = survey.ApplyTrim(ctx, c, r.TrimPlan)
			}
			if err != nil {
				return err
			}
			return p.show(*asJSON, r, r.print)
		})
	}
}

type trimResult struct {
	survey.TrimPlan
	Applied bool `json:"applied"`
}

func (r trimResult) amount() string {
	text := prose.Count(r.Deleted.Records, "record") + " of " + r.Topic
	if r.Deleted.Estimated {
		return "up to " + text
	}
	return text
}

func (r trimResult) warning() string {
	if len(r.Unread) == 0 {
		return ""
	}
	return " Some were not read by " + prose.Abridge(r.Unread) + "."
}

func (r trimResult) print(w io.Writer) {
	printRow(w, "PARTITION", "OLD_START", "NEW_START", "DELETED", "NOTE")
	for _, t := range r.Trims {
		printRow(w, t.Partition, t.From, t.To, countCell(t.Deleted.Records, t.Deleted.Estimated),
			t.Note)
	}
	fmt.Fprintln(w)
	if r.Applied {
		printLine(w, "Deleted %s.%s", r.amount(), r.warning())
	} else {
		printLine(w, "This would delete %s.%s Nothing has changed.", r.amount(), r.warning())
	}
}

func topicDeleteCommand() command {
	return command{
		name:    "topic delete",
		usage:   "NAME... [flags]",
		summary: "delete topics with their records",
		details: `If a name is unknown, nothing is deleted. On a terminal it shows what the topics
hold and who reads them, and asks. It says until when "oncelog topic undelete"
can bring each topic back; "oncelog topic purge" erases it before that.`,
		setup: setupTopicDelete,
	}
}

func setupTopicDelete(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	t.defineDestructive(fs)
	mayLack := fs.Bool("if-exists", false, "skip the topics that do not exist")
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		if len(args) == 0 {
			return p.usageError("expected the names of the topics")
		}
		return t.onCluster(p, func(ctx context.Context, c survey.Cluster) (err error) {
			names := []string{}
			for _, name := range slices.Compact(slices.Sorted(slices.Values(args))) {
				topic, err := findChangeable(ctx, c, name)
				if *mayLack && errors.Is(err, kerr.UnknownTopicOrPartition) {
					continue
				}
				if err != nil {
					return err
				}
				names = append(names, name)
				if !*t.yes && p.interactive() {
					printLine(p.stderr, "%s", describeLoss(ctx, c, topic))
				}
			}
			if len(names) > 0 && !*t.yes {
				err = t.confirm(p, "Delete %s%s?", prose.Abridge(names), forGood(ctx, c, names))
			}
			if err != nil {
				return err
			}
			return p.deleteTopics(ctx, c, names, *asJSON)
		})
	}
}

// forGood returns the words for a question, unless the topics are expected to be kept.
func forGood(ctx context.Context, c survey.Cluster, names []string) string {
	list, _ := survey.ListDeletedTopics(ctx, c) // After an error, the question assumes the worst.
	tiered := func(name string) bool { return survey.TieredBytes(ctx, c, name) > 0 }
	if list.RetentionMillis > 0 && !slices.ContainsFunc(names, tiered) {
		return ""
	}
	return " for good"
}

func describeLoss(ctx context.Context, c survey.Cluster, t survey.Topic) string {
	text := t.Name + " has " + prose.Count(t.Partitions, "partition")
	if t.Bytes >= 0 {
		text += " with " + prose.Bytes(t.Bytes)
	}
	if tiered := survey.TieredBytes(ctx, c, t.Name); tiered > 0 {
		text += " (" + prose.Bytes(tiered) + " in the bucket)"
	}
	if groups, _, _ := survey.GroupsReading(ctx, c, t.Name); len(groups) > 0 {
		text += ", and is read by " + prose.Abridge(groupIDs(groups))
	}
	return text + "."
}

// deleteTopics stops at the first error, and still reports the topics before it.
func (p *process) deleteTopics(
	ctx context.Context, c survey.Cluster, names []string, asJSON bool,
) (err error) {
	deletions := map[string]report.Deletion{}
	for i, name := range names {
		var deletion report.Deletion
		deletion, err = survey.DeleteTopicUndoably(ctx, c, name)
		if err != nil {
			names = names[:i]
			err = fmt.Errorf("%s: %w", name, err)
			break
		}
		deletions[name] = deletion
		survey.AwaitTopic(ctx, c, name, 0)
	}
	result := map[string]any{"deleted": names, "undelete": deletions}
	return cmp.Or(err, p.show(asJSON, result, func(w io.Writer) {
		if len(names) == 0 && err == nil {
			printLine(w, "There is nothing to delete.")
		}
		for _, name := range names {
			printLine(w, "Deleted the topic %s. %s", name, undoText(name, deletions[name]))
		}
	}))
}

func undoText(name string, d report.Deletion) string {
	if d.Final != "" {
		return "That is final, because " + d.Final + "."
	}
	return fmt.Sprintf(`Until %s, "%s" brings it back, unless a disk needs the space.`,
		deletionTime(d.Until), prose.Command("oncelog", "topic", "undelete", name))
}
