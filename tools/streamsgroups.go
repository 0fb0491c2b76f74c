package tools

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
	"oncelog/survey"
)

const streamsGroupsHelp = `Usage: kafka-streams-groups --bootstrap-server HOST:PORT ACTION [OPTION]...

Actions:
  --list                         print the names of streams groups
  --describe                     print lag, members or state
  --delete                       delete inactive groups
  --delete-offsets               delete a group's offsets for input topics
  --reset-offsets                move the input offsets of inactive groups

Options:
  --group GROUP...               the group to act on
  --all-groups                   every streams group
  --input-topic TOPIC...         a topic, or some of its partitions: t:0,1
  --all-input-topics             every input partition with a committed offset
  --delete-all-internal-topics   with --delete or --execute: also delete the
                                 changelog and repartition topics
  --state [STATES]               print the state; with --list, also a filter
  --offsets                      with --describe: print the lag (the default)
  --members                      with --describe: print members and tasks
  --verbose                      with --describe: print more columns
  --timeout MS                   how long to wait for the broker

Options of --reset-offsets:
  --delete-internal-topic TOPIC...
                                 with --execute: also delete this topic
  --dry-run                      only print the new offsets
` + resetHelp + commonHelp

func runStreamsGroups(ctx context.Context, c *command) error {
	return runOfType(ctx, c, "streams", map[string]groupAction{
		"list":           {listStreamsGroups, "state"},
		"describe":       {describeEach("streams", describeStreamsGroup), describeOptions},
		"delete":         {deleteStreamsGroups, "group all-groups delete-all-internal-topics"},
		"delete-offsets": {deleteStreamsOffsets, "group input-topic all-input-topics"},
		"reset-offsets": {resetStreamsOffsets, resetOptions +
			" input-topic all-input-topics delete-internal-topic delete-all-internal-topics"},
	})
}

func listStreamsGroups(ctx context.Context, c *command) error {
	return listOfType(ctx, c, "streams",
		"Stable", "Dead", "Empty", "Assigning", "Reconciling", "NotReady")
}

// describeStreams returns the tasks and the topology, which survey.Group does not have.
func describeStreams(
	ctx context.Context, g *kclient.Group,
) (d kmsg.StreamsGroupDescribeResponseGroup, err error) {
	err = g.Do(ctx, func(to kclient.Endpoint) error {
		req := kmsg.StreamsGroupDescribeRequest{Groups: []string{g.ID}}
		resp, err := req.RequestWith(ctx, to)
		if err != nil || len(resp.Groups) == 0 {
			return cmp.Or(err, kclient.ErrIncomplete)
		}
		d = resp.Groups[0]
		return kclient.CodeError(d.ErrorCode, d.ErrorMessage)
	})
	return d, err
}

func describeStreamsGroup(ctx context.Context, c *command, g *kclient.Group) error {
	d, err := describeStreams(ctx, g)
	if err != nil {
		return err
	}
	if d.State == "Empty" {
		c.notef("Streams group '%s' has no active members.", g.ID)
	}
	verbose := c.has("verbose")
	switch {
	case c.has("state"):
		c.printTable(" ", []column{
			{"GROUP", 15},
			{"COORDINATOR (ID)", 25},
			{"ASSIGNOR", 15},
			{"STATE", 25},
			{"GROUP-EPOCH", widthIf(verbose, 15)},
			{"TARGET-ASSIGNMENT-EPOCH", widthIf(verbose, 25)},
			{"#MEMBERS", 0},
		}, [][]any{{
			g.ID, fmt.Sprintf("%s (%d)", g.Address, g.Node), *cmp.Or(d.AssignorName, new("")),
			d.State, d.Epoch, d.AssignmentEpoch, len(d.Members),
		}})
	case len(d.Members) == 0:
	case c.has("members"):
		printStreamsMembers(c, &d)
	default:
		return printStreamsLag(ctx, c, g)
	}
	return nil
}

func printStreamsMembers(c *command, d *kmsg.StreamsGroupDescribeResponseGroup) {
	var rows [][]any
	verbose := c.has("verbose")
	for _, m := range d.Members {
		tasks := formatTasks("", m.Assignment)
		protocol := "streams"
		if verbose {
			tasks += formatTasks("TARGET-", m.TargetAssignment)
		}
		if m.IsClassic {
			protocol = "classic"
		}
		rows = append(rows, []any{
			d.Group, d.AssignmentEpoch, m.TopologyEpoch, m.MemberID, protocol, m.MemberEpoch,
			m.ProcessID, m.ClientID, tasks,
		})
	}
	c.printTable(" ", []column{
		{"GROUP", 15},
		{"TARGET-ASSIGNMENT-EPOCH", widthIf(verbose, 25)},
		{"TOPOLOGY-EPOCH", widthIf(verbose, 14)},
		{"MEMBER", 15},
		{"MEMBER-PROTOCOL", widthIf(verbose, 15)},
		{"MEMBER-EPOCH", widthIf(verbose, 15)},
		{"PROCESS", 15},
		{"CLIENT-ID", 15},
		{"ASSIGNMENTS", 0},
	}, rows)
}

func formatTasks(prefix string, a kmsg.StreamsAssignment) string {
	var b strings.Builder
	for i, tasks := range [][]kmsg.TaskIDs{a.ActiveTasks, a.StandbyTasks, a.WarmupTasks} {
		if len(tasks) > 0 {
			b.WriteString(prefix + []string{"ACTIVE: ", "STANDBY: ", "WARMUP: "}[i])
		}
		for _, t := range tasks {
			fmt.Fprintf(&b, "%s:[%s]; ", t.SubtopologyID, joinIDs(t.Partitions))
		}
	}
	return b.String()
}

// printStreamsLag prints the partitions that the members' active tasks read.
func printStreamsLag(ctx context.Context, c *command, g *kclient.Group) error {
	d, describeErr := g.Describe(ctx, survey.StreamsGroup)
	active := map[partition]bool{}
	for _, m := range d.Members {
		for _, p := range m.Assigned {
			active[p] = true
		}
	}
	partitions := kclient.SortedPartitions(active)
	committed, err := g.Offsets(ctx, survey.StreamsGroup)
	starts, startErr := c.ListOffsets(ctx, partitions, kclient.Earliest, kclient.ReadUncommitted)
	ends, endErr := c.ListOffsets(ctx, partitions, kclient.Latest, kclient.ReadUncommitted)
	if err := cmp.Or(describeErr, err, startErr, endErr); err != nil || len(ends) == 0 {
		return err
	}
	var rows [][]any
	for _, p := range kclient.SortedPartitions(ends) {
		at, known := committed[p]
		if !known {
			at.Offset = starts[p]
			at.LeaderEpoch = -1
		}
		rows = append(rows, []any{
			g.ID, p.Topic, p.Partition, orDash(at.Offset, known),
			orDash(at.LeaderEpoch, at.LeaderEpoch >= 0), ends[p], ends[p] - at.Offset,
		})
	}
	extra := widthIf(c.has("verbose"), 15)
	c.printTable(" ", []column{
		{"GROUP", 15},
		{"TOPIC", 15},
		{"PARTITION", 10},
		{"CURRENT-OFFSET", extra},
		{"LEADER-EPOCH", extra},
		{"LOG-END-OFFSET", extra},
		{"OFFSET-LAG", max(extra, 0)},
	}, rows)
	return nil
}
