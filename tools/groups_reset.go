package tools

import (
	"cmp"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/kclient"
	"oncelog/survey"
)

const (
	resetScenarios = "to-offset shift-by to-earliest to-latest to-current to-datetime " +
		"by-duration from-file"
	resetOptions = "group all-groups dry-run execute export " + resetScenarios
)

const resetHelp = `  --execute                      commit the new offsets
  --export                       print the new offsets as CSV
  --to-earliest                  to the start of the log
  --to-latest                    to the end of the log
  --to-current                   to the committed offset
  --to-offset LONG               to this offset
  --shift-by LONG                by this many offsets, forward or back
  --to-datetime TIME             to YYYY-MM-DDThh:mm:ss.sss[ZONE] (default UTC)
  --by-duration DURATION         to this long ago, as PnDTnHnMnS
  --from-file FILE               to the offsets in a CSV file
`

type resetPlan = map[partition]int64

func resetOffsets(ctx context.Context, c *command) error {
	return resetGroups(ctx, c, "consumer",
		func(g *kclient.Group, timestamp int64) (resetPlan, error) {
			switch d, err := describeConsumers(ctx, g); {
			case errors.Is(err, kerr.GroupIDNotFound):
			case err != nil:
				return nil, err
			case !checkInactive(c, g.ID, d.State):
				return nil, nil
			}
			plan, err := planReset(ctx, c, g.ID, timestamp, func() (resetPlan, error) {
				return g.CurrentPlan(ctx, survey.ConsumerGroup)
			})
			if err == nil && c.has("execute") {
				err = g.SetOffsets(ctx, survey.ConsumerGroup, plan)
			}
			return plan, err
		})
}

// checkInactive reports whether a group's state allows a reset, and prints an error otherwise.
func checkInactive(c *command, id, state string) bool {
	inactive := state == "Empty" || state == "Dead"
	if !inactive {
		c.printf("\nError: Assignments can only be reset if the group '%s' is inactive, but "+
			"the current state is %s.\n", id, state)
	}
	return inactive
}

// resetGroups calls reset for each selected group of a type, and prints the new offsets.
func resetGroups(
	ctx context.Context, c *command, kind string,
	reset func(g *kclient.Group, timestamp int64) (resetPlan, error),
) error {
	all := "all-topics"
	named := "topic"
	columns := []column{
		{"GROUP", 15}, {"TOPIC", 15}, {"PARTITION", 10}, {"NEW-OFFSET", 0},
	}
	if kind == "streams" {
		all = "all-input-topics"
		named = "input-topic"
		columns[0].width = 30
		columns[1].width = 30
		columns[3].width = 15
	}
	if kind != "consumer" && len(c.among("dry-run execute")) == 0 {
		return usagef("Option [reset-offsets] takes the option: [execute] or [dry-run]")
	}
	if len(c.among(resetScenarios)) == 0 {
		return usagef("Option '[reset-offsets]' requires one of the following scenarios: %s",
			resetScenarios)
	}
	if len(c.among(all+" "+named+" from-file")) == 0 {
		return usagef("One of the reset scopes should be defined: --%s, --%s.", all, named)
	}
	timestamp, err := resetTime(c, time.Now())
	err = cmp.Or(err, c.exclusive(resetScenarios), c.exclusive("dry-run execute"),
		c.exclusive(all+" "+named))
	if err != nil {
		return err
	}
	if len(c.among("dry-run execute")) == 0 {
		c.notef("WARN: No action will be performed as the --execute option is missing.")
	}
	ids, err := selectGroups(ctx, c, kind)
	if err != nil {
		return err
	}
	var rows [][]any
	for _, id := range ids {
		plan, err := reset(c.Group(id), timestamp)
		if err != nil {
			return err
		}
		for _, p := range kclient.SortedPartitions(plan) {
			rows = append(rows, []any{id, p.Topic, p.Partition, plan[p]})
		}
	}
	if !c.has("export") {
		c.printf("\n")
		c.printTable(" ", columns, rows)
		return nil
	}
	var lines [][]string
	for _, row := range rows {
		if len(c.values("group")) == 1 {
			row = row[1:] // a single group is not named
		}
		lines = append(lines, mapSlice(row, func(cell any) string { return c.sprintf("%v", cell) }))
	}
	lines = append(lines, nil) // the output ends with an empty line
	return csv.NewWriter(c.stdout).WriteAll(lines)
}

// resetTime returns the ListOffsets timestamp for the scenario, latest if it has none.
func resetTime(c *command, now time.Time) (int64, error) {
	switch {
	case c.has("to-earliest"):
		return kclient.Earliest, nil
	case c.has("to-datetime"):
		for _, zone := range []string{"", "Z07:00", "Z0700", "Z07"} {
			t, err := time.Parse("2006-01-02T15:04:05"+zone, c.value("to-datetime"))
			if err == nil {
				return max(0, t.UnixMilli()), nil
			}
		}
		return 0, usagef("--to-datetime: '%s' is not of the form YYYY-MM-DDThh:mm:ss.sss",
			c.value("to-datetime"))
	case c.has("by-duration"):
		iso8601 := regexp.MustCompile(
			`(?i)^P(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+\.?\d*)S)?)?$`)
		parts := iso8601.FindStringSubmatch(c.value("by-duration"))
		if parts == nil || cmp.Or(parts[1:]...) == "" {
			return 0, usagef("--by-duration: '%s' is not of the form PnDTnHnMnS",
				c.value("by-duration"))
		}
		timestamp := float64(now.UnixMilli())
		for i, unit := range []time.Duration{24 * time.Hour, time.Hour, time.Minute, time.Second} {
			n, _ := strconv.ParseFloat(parts[i+1], 64) // 0 if the part is absent
			timestamp -= n * float64(unit.Milliseconds())
		}
		return int64(max(0, timestamp)), nil
	}
	return kclient.Latest, nil
}

// planReset returns the new offsets of a group. stored returns its current ones.
func planReset(
	ctx context.Context, c *command, id string, timestamp int64, stored func() (resetPlan, error),
) (resetPlan, error) {
	current, partitions, err := resetScope(ctx, c, id, stored)
	if err != nil {
		return nil, err
	}
	offsets := map[int64]map[partition]int64{kclient.Earliest: nil, kclient.Latest: nil,
		timestamp: nil}
	for t := range offsets {
		offsets[t], err = c.ListOffsets(ctx, partitions, t, kclient.ReadUncommitted)
		if err != nil {
			return nil, err
		}
	}
	plan := resetPlan{}
	for _, p := range partitions {
		if _, exists := c.Leaders[p]; !exists {
			return nil, kclient.Coded(fmt.Sprintf(`The partitions "%s" do not exist`, p),
				kerr.UnknownTopicOrPartition)
		}
		start, hasStart := offsets[kclient.Earliest][p]
		end, hasEnd := offsets[kclient.Latest][p]
		if !hasStart || !hasEnd {
			return nil, failf(`The partitions "%s" have no leader`, p)
		}
		offset, found := offsets[timestamp][p]
		switch at, hasCurrent := current[p]; {
		case c.has("to-current") && hasCurrent && at >= 0:
			plan[p] = at
			continue
		case c.has("to-offset"):
			offset = c.number("to-offset", 0)
		case c.has("from-file"):
			offset = at
		case c.has("shift-by") && !hasCurrent:
			return nil, usagef(
				"Cannot shift offset for partition %s since there is no current committed offset",
				p)
		case c.has("shift-by"):
			offset = at + min(c.number("shift-by", 0), math.MaxInt64-at)
		case !found:
			if !c.has("export") { // the line would make the CSV unreadable
				c.printf("\nWarn: Partition %d from topic %s is empty. Falling back to latest "+
					"known offset.\n", p.Partition, p.Topic)
			}
			offset = end
		}
		plan[p] = max(start, min(offset, end))
		if plan[p] != offset {
			c.notef("New offset (%d) is outside the log of topic partition %s. Value will be "+
				"set to %d.", offset, p, plan[p])
		}
	}
	return plan, nil
}

// resetScope returns the current offsets, from the group or from --from-file, and the partitions to
// reset.
func resetScope(
	ctx context.Context, c *command, id string, stored func() (resetPlan, error),
) (current resetPlan, partitions []partition, err error) {
	if c.has("from-file") {
		current, err = readResetFile(c.value("from-file"), id)
		if err != nil {
			return nil, nil, usagef("--from-file: %v", err)
		}
		if len(current) == 0 {
			c.printf("\nError: No reset plan for group %s found.\n", id)
		}
		for _, option := range c.among("topic input-topic") {
			c.notef("Warning: --%s has no effect with --from-file.", option)
		}
		return current, kclient.SortedPartitions(current), nil
	}
	current, err = stored()
	if err != nil || topicArguments(c) == nil {
		return current, kclient.SortedPartitions(current), err
	}
	for _, arg := range topicArguments(c) {
		named, err := topicArgument(ctx, c, arg)
		if err != nil {
			return nil, nil, err
		}
		partitions = append(partitions, named...)
	}
	return current, partitions, nil
}
