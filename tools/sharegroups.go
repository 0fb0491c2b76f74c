package tools

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
	"oncelog/survey"
)

const shareGroupsHelp = `Usage: kafka-share-groups --bootstrap-server HOST:PORT ACTION [OPTION]...

Actions:
  --list                         print the names of share groups
  --describe                     print start offsets and lag, members or state
  --delete                       delete inactive groups
  --delete-offsets               delete a group's state for some topics
  --reset-offsets                move the start offsets of an inactive group

Options:
  --group GROUP...               the group to act on
  --all-groups                   every share group
  --topic TOPIC...               a topic; to reset, also some partitions: t:0,1
  --state [STATES]               print the state; with --list, also a filter
  --offsets                      with --describe: print offsets (the default)
  --members                      with --describe: print members
  --verbose                      with --describe: print more columns
  --timeout MS                   how long to wait for the broker

Options of --reset-offsets:
  --all-topics                   every partition that the group has read
  --to-earliest                  to the start of the log
  --to-latest                    to the end of the log
  --to-current                   to the start offset
  --to-offset LONG               to this offset
  --to-datetime TIME             to YYYY-MM-DDThh:mm:ss.sss[ZONE] (default UTC)
  --from-file FILE               to the offsets in a CSV file
  --dry-run                      only print the new offsets
  --execute                      store the new offsets
  --export                       print the new offsets as CSV
` + commonHelp

func runShareGroups(ctx context.Context, c *command) error {
	return runOfType(ctx, c, "share", map[string]groupAction{
		"list":           {listShareGroups, "state"},
		"describe":       {describeEach("share", describeShareGroup), describeOptions},
		"delete":         {deleteShareGroups, "group all-groups"},
		"delete-offsets": {deleteShareOffsets, "group topic"},
		"reset-offsets":  {resetShareOffsets, resetOptions + " topic all-topics"},
	})
}

func listShareGroups(ctx context.Context, c *command) error {
	return listOfType(ctx, c, "share", "Stable", "Dead", "Empty")
}

func deleteShareGroups(ctx context.Context, c *command) error {
	return deleteOfType(ctx, c, "share", deleteGroup)
}

func describeShareGroup(ctx context.Context, c *command, g *kclient.Group) error {
	d, err := g.Describe(ctx, survey.ShareGroup)
	if err != nil {
		return err
	}
	if d.State == "Empty" && len(c.among("state members")) > 0 {
		c.notef("\nShare group '%s' has no active members.", g.ID)
	}
	verbose := c.has("verbose")
	switch {
	case c.has("state"):
		c.printf("\n")
		c.printTable(" ", []column{
			{"GROUP", 15},
			{"COORDINATOR (ID)", 25},
			{"STATE", 15},
			{"GROUP-EPOCH", widthIf(verbose, 12)},
			{"ASSIGNMENT-EPOCH", widthIf(verbose, 17)},
			{"#MEMBERS", 0},
		}, [][]any{{
			g.ID, fmt.Sprintf("%s  (%d)", g.Address, g.Node), d.State, d.Epoch,
			d.TargetEpoch, len(d.Members),
		}})
	case !c.has("members"):
		return printShareLag(ctx, c, g)
	case len(d.Members) > 0:
		var rows [][]any
		for _, m := range d.Members {
			rows = append(rows, []any{
				g.ID, m.ID, javaHost(m), m.ClientID, len(m.Assigned), m.Epoch,
				formatAssignment(m.Assigned),
			})
		}
		c.printf("\n")
		c.printTable(" ", []column{
			{"GROUP", 15},
			{"CONSUMER-ID", 15},
			{"HOST", 15},
			{"CLIENT-ID", 15},
			{"#PARTITIONS", 12},
			{"MEMBER-EPOCH", widthIf(verbose, 13)},
			{"ASSIGNMENT", 0},
		}, rows)
	}
	return nil
}

func printShareLag(ctx context.Context, c *command, g *kclient.Group) error {
	offsets, err := g.Offsets(ctx, survey.ShareGroup)
	if err != nil {
		return err
	}
	if len(offsets) == 0 {
		c.printf("\nShare group '%s' has no offset information.\n", g.ID)
		return nil
	}
	c.printf("\n")
	c.printTable(" ", []column{
		{"GROUP", 15},
		{"TOPIC", 15},
		{"PARTITION", 10},
		{"LEADER-EPOCH", widthIf(c.has("verbose"), 13)},
		{"START-OFFSET", 13},
		{"LAG", 0},
	}, mapSlice(kclient.SortedPartitions(offsets), func(p partition) []any {
		at := offsets[p]
		return []any{
			g.ID, p.Topic, p.Partition, orDash(at.LeaderEpoch, at.LeaderEpoch >= 0),
			orDash(at.Offset, at.Offset >= 0), orDash(at.Unfinished(), at.Unfinished() >= 0),
		}
	}))
	return nil
}

func resetShareOffsets(ctx context.Context, c *command) error {
	return resetGroups(ctx, c, "share", func(g *kclient.Group, timestamp int64) (resetPlan, error) {
		switch d, err := g.Describe(ctx, survey.ShareGroup); {
		case err != nil && !errors.Is(err, kerr.GroupIDNotFound):
			return nil, err
		case len(d.Members) > 0:
			return nil, usagef("Share group '%s' is not empty.", g.ID)
		}
		plan, err := planReset(ctx, c, g.ID, timestamp, func() (resetPlan, error) {
			return g.CurrentPlan(ctx, survey.ShareGroup)
		})
		if err == nil && c.has("execute") {
			err = g.SetOffsets(ctx, survey.ShareGroup, plan)
		}
		return plan, err
	})
}

func deleteShareOffsets(ctx context.Context, c *command) error {
	if len(c.values("group")) != 1 || !c.has("topic") {
		return usagef("Option [delete-offsets] takes one [group] and at least one [topic]")
	}
	req := kmsg.DeleteShareGroupOffsetsRequest{GroupID: c.value("group")}
	topics := slices.Compact(slices.Sorted(slices.Values(c.values("topic"))))
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.DeleteShareGroupOffsetsRequestTopic{Topic: topic})
	}
	results := map[string]error{}
	err := c.Group(req.GroupID).Do(ctx, func(to kclient.Endpoint) error {
		resp, err := req.RequestWith(ctx, to)
		if err != nil {
			return err
		}
		for _, t := range resp.Topics {
			results[t.Topic] = kclient.CodeError(t.ErrorCode, t.ErrorMessage)
		}
		return kclient.CodeError(resp.ErrorCode, resp.ErrorMessage)
	})
	if kclient.IsBrokerError(err) {
		c.printf("\nError: %v\n", err)
		for _, topic := range topics {
			results[topic] = err
		}
	} else if err != nil {
		return err
	}
	c.printf("\n")
	columns := []column{{"TOPIC", 15}, {"STATUS", 0}}
	c.printTable(" ", columns, mapSlice(topics, func(t string) []any {
		if err := results[t]; err != nil {
			return []any{t, "Error: " + err.Error()}
		}
		return []any{t, "Successful"}
	}))
	return nil
}
