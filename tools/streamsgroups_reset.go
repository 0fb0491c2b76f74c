package tools

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
	"oncelog/survey"
)

// topologyTopics returns the input topics of a streams group, and its other changelog and
// repartition topics.
func topologyTopics(d *kmsg.StreamsGroupDescribeResponseGroup) (inputs, internal []string) {
	if d.Topology == nil {
		return nil, nil
	}
	for _, s := range d.Topology.Subtopologies {
		inputs = append(inputs, s.SourceTopics...)
		for _, t := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
			internal = append(internal, t.Topic)
		}
	}
	// An input topic may serve as the changelog of a table.
	internal = slices.DeleteFunc(internal,
		func(t string) bool { return slices.Contains(inputs, t) })
	return inputs, slices.Compact(slices.Sorted(slices.Values(internal)))
}

// inputOffsets returns the committed offsets of the topics that the command line selects.
func inputOffsets(
	ctx context.Context, c *command, g *kclient.Group, inputs []string,
) (resetPlan, error) {
	offsets, err := g.CurrentPlan(ctx, survey.StreamsGroup)
	if c.has("all-input-topics") {
		maps.DeleteFunc(offsets, func(p partition, _ int64) bool {
			return !slices.Contains(inputs, p.Topic)
		})
	}
	return offsets, err
}

func deleteStreamsOffsets(ctx context.Context, c *command) error {
	if len(c.values("group")) != 1 || len(c.among("input-topic all-input-topics")) != 1 {
		return usagef("Option [delete-offsets] takes one [group] and one of these options: " +
			"[input-topic], [all-input-topics]")
	}
	if c.has("input-topic") {
		return deleteOffsets(ctx, c, nil)
	}
	g := c.Group(c.value("group"))
	d, err := describeStreams(ctx, g)
	if err != nil {
		return err
	}
	inputs, _ := topologyTopics(&d)
	offsets, err := inputOffsets(ctx, c, g, inputs)
	if err != nil {
		return err
	}
	return deleteOffsets(ctx, c, kclient.SortedPartitions(offsets))
}

func resetStreamsOffsets(ctx context.Context, c *command) error {
	const deletions = "delete-internal-topic delete-all-internal-topics"
	if given := c.among(deletions); len(given) > 0 && !c.has("execute") {
		return usagef("Option [%s] takes [execute] when [reset-offsets] is used.", given[0])
	}
	if err := c.exclusive(deletions); err != nil {
		return err
	}
	return resetGroups(ctx, c, "streams",
		func(g *kclient.Group, timestamp int64) (resetPlan, error) {
			d, err := describeStreams(ctx, g)
			switch {
			case errors.Is(err, kerr.GroupIDNotFound) && c.has("all-input-topics"):
				return nil,
					failf("java.util.concurrent.ExecutionException: %s", withException(err))
			case errors.Is(err, kerr.GroupIDNotFound):
			case err != nil:
				return nil, err
			case !checkInactive(c, g.ID, d.State):
				return nil, nil
			}
			inputs, internal := topologyTopics(&d)
			current, err := inputOffsets(ctx, c, g, inputs)
			if err != nil {
				return nil, err
			}
			plan, err := planReset(ctx, c, g.ID, timestamp,
				func() (resetPlan, error) { return current, nil })
			if err != nil {
				return nil, err
			}
			for p := range plan {
				if _, ok := current[p]; !ok && !c.has("from-file") {
					c.printf("\nError: One or more topics are not part of the group '%s'.\n", g.ID)
					return nil, nil
				}
			}
			if !c.has("execute") {
				return plan, nil
			}
			if err := g.SetOffsets(ctx, survey.StreamsGroup, plan); err != nil {
				return nil, err
			}
			if !c.has("delete-all-internal-topics") {
				internal = c.values("delete-internal-topic")
			}
			return plan, deleteAfterReset(ctx, c, g.ID, deletable(c, g.ID, inputs, internal))
		})
}

// deletable returns the topics that are named like the group's internal ones and are not its
// inputs, and prints an error for each other. Any member could name a foreign topic as a changelog.
func deletable(c *command, id string, inputs, topics []string) []string {
	format := regexp.MustCompile(`-(changelog|repartition|subscription-(registration|response)` +
		`-topic|KTABLE-FK-JOIN-SUBSCRIPTION-(REGISTRATION|RESPONSE)-\d+-topic)$`)
	return slices.DeleteFunc(topics, func(t string) bool {
		foreign := !strings.HasPrefix(t, id+"-") || !format.MatchString(t) ||
			slices.Contains(inputs, t)
		if foreign {
			c.printf("\nError: The internal topic '%s' is not inferred as internal and thus will "+
				"not be deleted with the group '%s'.\n", t, id)
		}
		return foreign
	})
}

func deleteAfterReset(ctx context.Context, c *command, id string, topics []string) error {
	if len(topics) == 0 {
		return nil
	}
	const failed = "\nError: Deleting internal topics for group '%s' failed %s\n"
	switch _, err := requestTopicDeletion(ctx, c.Client, topics); {
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		c.printf(failed, id, "because the topics do not exist.")
	case kclient.IsBrokerError(err):
		c.printf(failed, id, "due to "+withException(err))
	default:
		return err
	}
	return nil
}

func deleteStreamsGroups(ctx context.Context, c *command) error {
	if !c.has("delete-all-internal-topics") {
		return deleteOfType(ctx, c, "streams", deleteGroup)
	}
	var cleaned []string
	var failures strings.Builder
	err := deleteOfType(ctx, c, "streams", func(ctx context.Context, g *kclient.Group) error {
		d, err := describeStreams(ctx, g) // the topology is deleted with the group
		if err != nil {
			return err
		}
		inputs, internal := topologyTopics(&d)
		internal = deletable(c, g.ID, inputs, internal)
		if err := deleteGroup(ctx, g); err != nil || len(internal) == 0 {
			return err
		}
		kept, err := requestTopicDeletion(ctx, c.Client, internal)
		for _, topic := range kept {
			c.printf("Failed to delete internal topic: %s\n", topic)
		}
		if !kclient.IsBrokerError(err) {
			cleaned = append(cleaned, g.ID)
			return err
		}
		failures.WriteString(c.sprintf("* Internal topics of the streams group '%s' could not be "+
			"deleted due to: %s\n", g.ID, withException(err)))
		return nil
	})
	if failures.Len() > 0 {
		fmt.Fprintf(c.stdout, "Deletion of some associated internal topics failed:\n%s", &failures)
	} else if err == nil && cleaned != nil {
		c.printf("Deletion of associated internal topics of the streams groups (%s) was "+
			"successful.\n", quoteAll(cleaned))
	}
	return err
}
