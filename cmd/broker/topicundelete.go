package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"oncelog/internal/prose"
	"oncelog/internal/sleep"
	"oncelog/protocol/report"
	"oncelog/survey"
)

// maxGapLines bounds the gaps that are printed without --json.
const maxGapLines = 20

func deletionTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 MST") }

// listDeletedTopics is "topic list --deleted".
func (p *process) listDeletedTopics(
	ctx context.Context, c survey.Cluster, matches func(name string) bool, asJSON bool,
) error {
	list, err := survey.ListDeletedTopics(ctx, c)
	if err != nil {
		return err
	}
	list.Topics = slices.DeleteFunc(list.Topics,
		func(t report.DeletedTopic) bool { return !matches(t.Name) })
	return p.show(asJSON, list, func(w io.Writer) {
		if len(list.Topics) == 0 {
			printLine(w, "There are no deleted topics%s.", whyNoneIsKept(list))
			return
		}
		printRow(w, "TOPIC", "ID", "PARTITIONS", "SIZE", "DELETED", "EXPIRES", "NOTE")
		for _, t := range list.Topics {
			note := ""
			if len(t.Gaps) > 0 {
				note = prose.Count(len(t.Gaps), "partition") + " incomplete"
			}
			printRow(w, t.Name, t.ID, t.Partitions, prose.Bytes(t.Bytes), deletionTime(t.Deleted),
				deletionTime(t.Expires), note)
		}
	})
}

func whyNoneIsKept(list report.DeletedTopics) string {
	if list.RetentionMillis == 0 {
		return ", because deleted.topic.retention.ms is 0"
	}
	return ""
}

// findDeleted returns the deleted topics with a name, and with an id unless that is empty.
func findDeleted(
	ctx context.Context, c survey.Cluster, name, id string,
) ([]report.DeletedTopic, error) {
	list, err := survey.ListDeletedTopics(ctx, c)
	if err != nil {
		return nil, err
	}
	named := slices.DeleteFunc(list.Topics,
		func(t report.DeletedTopic) bool { return t.Name != name })
	if len(named) == 0 {
		return nil, fmt.Errorf(`no deleted topic %s is kept%s: "oncelog topic list --deleted" `+
			"shows the ones that are", prose.Word(name), whyNoneIsKept(list))
	}
	chosen := slices.DeleteFunc(slices.Clone(named),
		func(t report.DeletedTopic) bool { return id != "" && t.ID != id })
	if len(chosen) == 0 {
		return nil, fmt.Errorf("no deleted topic %s has the id %.60q: choose %s", name, id,
			deletedChoices(named))
	}
	return chosen, nil
}

func deletedChoices(topics []report.DeletedTopic) string {
	const shown = 5
	var choices []string
	for _, t := range topics[max(0, len(topics)-shown):] {
		choices = append(choices, fmt.Sprintf("--id=%s (%s, deleted %s)", t.ID,
			prose.Bytes(t.Bytes), deletionTime(t.Deleted)))
	}
	return strings.Join(choices, " or ")
}

func topicUndeleteCommand() command {
	return command{
		name:    "topic undelete",
		usage:   "NAME [flags]",
		summary: "bring back a deleted topic",
		details: `The topic returns with its records, its settings and the offsets of its groups.
That is possible for deleted.topic.retention.ms after the deletion, unless a
disk has needed the space. "oncelog topic list --deleted" shows such topics.

It waits for the transactions that were open in the topic. If records would be
missing, it names them and changes nothing, unless --partial is given.

Examples:
    oncelog topic undelete orders
    oncelog topic undelete orders --as orders-old`,
		setup: setupTopicUndelete,
	}
}

func setupTopicUndelete(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	var req report.UndeleteRequest
	t.define(fs)
	fs.StringVar(&req.As, "as", "", "give the topic the name `NEW`")
	id := fs.String("id", "", "choose among deleted topics of one name by the `ID`")
	fs.BoolVar(&req.Partial, "partial", false, "accept the loss that a refusal has named")
	fs.BoolVar(&req.KeepRecords, "keep-records", false, "give the topic retention.ms=-1")
	fs.BoolVar(&req.DryRun, "dry-run", false, "only check that the topic can be undeleted")
	wait := durationFlag(fs, "wait", 2*time.Minute,
		"wait this `DURATION` for open transactions (default 2m)")
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		if len(args) != 1 {
			return p.usageError("expected the name of one deleted topic")
		}
		t.changes = !req.DryRun
		req.As = cmp.Or(req.As, args[0])
		return t.onCluster(p, func(ctx context.Context, c survey.Cluster) error {
			found, err := findDeleted(ctx, c, args[0], *id)
			if err != nil {
				return err
			}
			if len(found) > 1 { // The latest may be one that a producer has created.
				return fmt.Errorf("%d deleted topics were named %s: choose %s", len(found), args[0],
					deletedChoices(found))
			}
			req.ID = found[0].ID
			if err := checkUnexpired(ctx, c, req); err != nil {
				return err
			}
			u, err := p.undelete(ctx, c, req, *wait)
			if err != nil {
				return err
			}
			if u.Applied {
				survey.AwaitTopic(ctx, c, u.Topic, u.Partitions)
			}
			return cmp.Or(p.show(*asJSON, u, func(w io.Writer) { printUndeletion(w, req, u) }),
				undeleteRefusal(req, u))
		})
	}
}

// checkUnexpired refuses an undelete after which retention would erase every record.
func checkUnexpired(ctx context.Context, c survey.Cluster, req report.UndeleteRequest) error {
	req.DryRun = true
	u, err := survey.UndeleteTopic(ctx, c, req)
	if err != nil || !u.Expired || req.Partial {
		return err
	}
	return errors.New("nothing has changed, because its retention.ms has ended for all its " +
		"records: keep them with --keep-records, or accept the loss with --partial")
}

// undelete repeats a request while open transactions stand in its way.
func (p *process) undelete(
	ctx context.Context, c survey.Cluster, req report.UndeleteRequest, wait time.Duration,
) (report.Undeletion, error) {
	const pause = 250 * time.Millisecond
	deadline := time.Now().Add(wait)
	for first := true; ; first = false {
		u, err := survey.UndeleteTopic(ctx, c, req)
		if err != nil || u.Awaited == nil || req.DryRun || !time.Now().Before(deadline) {
			return u, err
		}
		if first {
			printLine(p.stderr, "Waiting for the end of %s.", awaitedText(u.Awaited))
		}
		if !sleep.For(ctx, pause) {
			return u, nil
		}
	}
}

func awaitedText(ids []string) string {
	named := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return id == "" })
	if len(named) == 0 {
		return "a transaction whose coordinator does not answer"
	}
	return "the open transaction of " + prose.Abridge(named)
}

func printUndeletion(w io.Writer, req report.UndeleteRequest, u report.Undeletion) {
	for _, g := range u.Gaps[:min(len(u.Gaps), maxGapLines)] {
		printLine(w, "Partition %d: %s.", g.Partition, g.Text)
	}
	if more := len(u.Gaps) - maxGapLines; more > 0 {
		printLine(w, "--json shows %d more.", more)
	}
	size := prose.Count(u.Partitions, "partition") + " and " + prose.Bytes(u.Bytes)
	switch {
	case u.Applied:
		printLine(w, "Undeleted the topic %s, with %s.", u.Topic, size)
		if len(u.Gaps) > 0 {
			printLine(w, `A group whose offset is beyond a partition's end would skip new `+
				`records. Before producers write, correct it with "oncelog groups move".`)
			printLine(w, "%s", verifyAdvice)
		}
	case undeleteRefusal(req, u) != nil:
	case u.Awaited != nil:
		printLine(w, "This would undelete the topic %s, with %s, after the end of %s.", u.Topic,
			size, awaitedText(u.Awaited))
	default:
		printLine(w, "This would undelete the topic %s, with %s.", u.Topic, size)
	}
}

func undeleteRefusal(req report.UndeleteRequest, u report.Undeletion) error {
	switch {
	case u.Applied:
	case u.Awaited != nil && !req.DryRun:
		return fmt.Errorf(`nothing has changed, because %s has not ended: repeat this command, `+
			`or end it with "oncelog transactions abort"`, awaitedText(u.Awaited))
	case len(u.Gaps) > 0 && !req.Partial:
		return errors.New("nothing has changed, because records would be missing: start the " +
			"nodes that are down, or accept the loss with --partial")
	}
	return nil
}

func topicPurgeCommand() command {
	return command{
		name:    "topic purge",
		usage:   "NAME [flags]",
		summary: "erase a deleted topic at once",
		details: `It removes the files of every deleted topic that had the name, so that it cannot
be undeleted. It does not touch a topic that exists, or a backup. The exit code
is 1 if a node still has files; it removes them when it runs again.`,
		setup: setupTopicPurge,
	}
}

type purgeResult struct {
	Purged    []report.DeletedTopic `json:"purged"`
	Remaining []int32               `json:"remainingNodes,omitempty"`
}

func setupTopicPurge(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	t.defineDestructive(fs)
	id := fs.String("id", "", "only the deleted topic with this `ID`")
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		if len(args) != 1 {
			return p.usageError("expected the name of one deleted topic")
		}
		return t.onCluster(p, func(ctx context.Context, c survey.Cluster) error {
			found, err := findDeleted(ctx, c, args[0], *id)
			if err == nil {
				err = t.confirm(p, "Erase %s named %s for good?",
					prose.Count(len(found), "deleted topic"), args[0])
			}
			if err != nil {
				return err
			}
			r, err := purgeAll(ctx, c, found)
			return cmp.Or(p.show(*asJSON, r, r.print), err)
		})
	}
}

// purgeAll stops at the first error, and still returns the topics before it.
func purgeAll(
	ctx context.Context, c survey.Cluster, topics []report.DeletedTopic,
) (r purgeResult, err error) {
	r.Purged = []report.DeletedTopic{}
	for _, t := range topics {
		purge, err := survey.PurgeTopic(ctx, c, report.PurgeRequest{ID: t.ID})
		if err != nil {
			return r, err
		}
		r.Purged = append(r.Purged, t)
		r.Remaining = append(r.Remaining, purge.Remaining...)
	}
	slices.Sort(r.Remaining)
	r.Remaining = slices.Compact(r.Remaining)
	if len(r.Remaining) > 0 {
		err = fmt.Errorf("node %s may still have files: each removes them once it runs and has "+
			"caught up", nodesCell(r.Remaining))
	}
	return r, err
}

func (r purgeResult) print(w io.Writer) {
	for _, t := range r.Purged {
		printLine(w, "Purged the topic %s that was deleted at %s.", t.Name, deletionTime(t.Deleted))
	}
}
