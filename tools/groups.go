package tools

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
	"oncelog/survey"
)

const groupsHelp = `Usage: kafka-consumer-groups --bootstrap-server HOST:PORT ACTION [OPTION]...

Actions:
  --list                         print the names of groups
  --describe                     print offsets and lag, members or state
  --delete                       delete inactive groups
  --delete-offsets               delete a group's offsets for some topics
  --reset-offsets                move the offsets of inactive groups

Options:
  --group GROUP...               the group to act on
  --all-groups                   every consumer group
  --topic TOPIC...               a topic, or some of its partitions: t:0,1
  --state [STATES]               print the state; with --list, also a filter
  --type [TYPES]                 with --list: print and filter by the type
  --offsets                      with --describe: print offsets (the default)
  --members                      with --describe: print members
  --verbose                      with --describe: print more columns
  --timeout MS                   how long to wait for the broker

Options of --reset-offsets:
  --all-topics                   every partition with a committed offset
  --dry-run                      only print the new offsets (the default)
` + resetHelp + commonHelp

func runGroups(ctx context.Context, c *command) error {
	describe := describeEach("consumer", describeGroup)
	// Kafka accepts --all-groups and --all-topics where they are redundant.
	return runOfType(ctx, c, "consumer", map[string]groupAction{
		"list":           {listGroups, "state type all-groups all-topics"},
		"describe":       {describe, describeOptions + " all-topics"},
		"delete":         {deleteGroups, "group all-groups all-topics"},
		"delete-offsets": {deleteTopicOffsets, "group topic"},
		"reset-offsets":  {resetOffsets, resetOptions + " topic all-topics"},
	})
}

func consumerGroups(
	ctx context.Context, c *kclient.Client, types, states []string,
) ([]survey.Group, error) {
	groups, err := c.ListGroups(ctx, types, states)
	return slices.DeleteFunc(groups, func(g survey.Group) bool { return !isConsumer(g) }), err
}

// protocolOf returns a group's protocol type. Only in a classic group do the members choose it.
func protocolOf(g survey.Group) string {
	if g.Type == survey.ClassicGroup {
		return g.ProtocolType
	}
	return string(g.Type)
}

func isConsumer(g survey.Group) bool { return protocolOf(g) == "" || protocolOf(g) == "consumer" }

func groupID(g survey.Group) string { return g.ID }

// selectGroups returns the groups named by --group, or else all of a type, sorted. The type
// "consumer" includes classic groups of consumers.
func selectGroups(ctx context.Context, c *command, kind string) ([]string, error) {
	if c.has("group") {
		return slices.Compact(slices.Sorted(slices.Values(c.values("group")))), nil
	}
	if kind != "consumer" {
		groups, err := c.ListGroups(ctx, []string{kind}, nil)
		return mapSlice(groups, groupID), err
	}
	groups, err := consumerGroups(ctx, c.Client, nil, nil)
	return mapSlice(groups, groupID), err
}

// listFilter returns the items of an option's value, which must be among the valid ones.
func listFilter(c *command, option string, valid ...string) ([]string, error) {
	items := strings.Fields(strings.ReplaceAll(c.value(option), ",", " "))
	for _, item := range items {
		if !kclient.ContainsFold(valid, item) {
			return nil, usagef("Invalid %s list '%s'. Valid %[1]ss are: %[3]s",
				option, c.value(option), strings.Join(valid, ", "))
		}
	}
	return items, nil
}

func listGroups(ctx context.Context, c *command) error {
	states, stateErr := listFilter(c, "state",
		"Reconciling", "Assigning", "CompletingRebalance", "Stable", "Dead",
		"PreparingRebalance", "Empty")
	types, typeErr := listFilter(c, "type", "Consumer", "Classic")
	if err := cmp.Or(stateErr, typeErr); err != nil {
		return err
	}
	groups, err := consumerGroups(ctx, c.Client, types, states)
	if err != nil {
		return err
	}
	if len(c.among("state type")) == 0 {
		for _, g := range groups {
			c.printf("%s\n", g.ID)
		}
		return nil
	}
	width := 15
	var rows [][]any
	for _, g := range groups {
		width = max(width, len(g.ID))
		rows = append(rows, []any{g.ID, typeName(g), g.State})
	}
	c.printTable(" ", []column{
		{"GROUP", width + 10},
		{"TYPE", widthIf(c.has("type"), 20)},
		{"STATE", widthIf(c.has("state"), 20)},
	}, rows)
	return nil
}

func deleteGroups(ctx context.Context, c *command) error {
	ids, err := selectGroups(ctx, c, "consumer")
	if err != nil {
		return err
	}
	return deleteEach(ctx, c, "consumer", ids, deleteGroup, func(string) error { return nil })
}

// deleteEach calls remove for the groups that check does not refuse, and prints the results.
func deleteEach(
	ctx context.Context, c *command, kind string, ids []string,
	remove func(context.Context, *kclient.Group) error, check func(id string) error,
) error {
	var deleted, failed []string
	for _, id := range ids {
		err := check(id)
		refused := err != nil
		if !refused {
			err = remove(ctx, c.Group(id))
		}
		switch {
		case err == nil:
			deleted = append(deleted, id)
		case refused || kclient.IsBrokerError(err):
			failed = append(failed, c.sprintf("* Group '%s' could not be deleted due to: %s\n",
				id, withException(err)))
		default:
			return err
		}
	}
	if failed == nil {
		c.printf("Deletion of requested %s groups (%s) was successful.\n", kind, quoteAll(deleted))
		return nil
	}
	fmt.Fprintf(c.stdout, "\nError: Deletion of some %s groups failed:\n%s",
		kind, strings.Join(failed, ""))
	if deleted != nil {
		c.printf("\nThese %s groups were deleted successfully: %s\n", kind, quoteAll(deleted))
	}
	return nil
}

func quoteAll(ids []string) string {
	return strings.Join(mapSlice(ids, func(id string) string { return "'" + id + "'" }), ", ")
}

func deleteGroup(ctx context.Context, g *kclient.Group) error {
	return g.Do(ctx, func(to kclient.Endpoint) error {
		resp, err := (&kmsg.DeleteGroupsRequest{Groups: []string{g.ID}}).RequestWith(ctx, to)
		if err != nil || len(resp.Groups) == 0 {
			return cmp.Or(err, kclient.ErrIncomplete)
		}
		return kclient.CodeError(resp.Groups[0].ErrorCode, nil)
	})
}

// topicArgument returns the partitions that a value of --topic names: "t" or "t:0,1".
func topicArgument(ctx context.Context, c *command, arg string) ([]partition, error) {
	if topic, list, ok := strings.Cut(arg, ":"); ok {
		indexes, err := parseIDs(list, ",")
		return partitionsIn(topic, indexes), err
	}
	meta, err := c.Metadata(ctx, kclient.NamedTopics(arg))
	if err != nil {
		return nil, err
	}
	return kclient.PartitionsOf(meta.Topics...), kclient.CodeError(meta.Topics[0].ErrorCode, nil)
}

func deleteTopicOffsets(ctx context.Context, c *command) error {
	if len(c.values("group")) != 1 || !c.has("topic") {
		return usagef("Option [delete-offsets] takes one [group] and at least one [topic]")
	}
	return deleteOffsets(ctx, c, nil)
}

// topicArguments returns the values of --topic, which kafka-streams-groups calls --input-topic.
func topicArguments(c *command) []string {
	return append(c.values("topic"), c.values("input-topic")...)
}

// deleteOffsets deletes the group's offsets for the partitions and for the topic arguments.
func deleteOffsets(ctx context.Context, c *command, partitions []partition) error {
	req := kmsg.OffsetDeleteRequest{Group: c.value("group")}
	results := map[partition]error{}
	for _, arg := range topicArguments(c) {
		named, err := topicArgument(ctx, c, arg)
		if kclient.IsBrokerError(err) {
			results[kclient.PartitionOf(arg, -1)] = err
		} else if err != nil {
			return err
		}
		partitions = append(partitions, named...)
	}
	for topic, indexes := range kclient.ByTopic(partitions) {
		t := kmsg.OffsetDeleteRequestTopic{Topic: topic}
		for _, i := range indexes {
			t.Partitions = append(t.Partitions,
				kmsg.OffsetDeleteRequestTopicPartition{Partition: i})
		}
		req.Topics = append(req.Topics, t)
	}
	partial := false
	err := c.Group(req.Group).Do(ctx, func(to kclient.Endpoint) error {
		resp, err := req.RequestWith(ctx, to)
		if err != nil {
			return err
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				results[kclient.PartitionOf(t.Topic, p.Partition)] = kclient.CodeError(p.ErrorCode,
					nil)
				partial = partial || p.ErrorCode != 0
			}
		}
		return kclient.CodeError(resp.ErrorCode, nil)
	})
	switch {
	case kclient.IsBrokerError(err):
		c.printf("\nError: %v\n", err)
		for _, p := range partitions {
			results[p] = err
		}
	case err != nil:
		return err
	case partial:
		c.printf("\nError: Encountered some partition-level error, see the follow-up details.\n")
	default:
		c.printf("Request succeeded for deleting offsets from group %s.\n", req.Group)
	}
	var rows [][]any
	for _, p := range kclient.SortedPartitions(results) {
		status := "Successful     "
		if err := results[p]; err != nil {
			status = "Error: " + withException(err)
		}
		rows = append(rows, []any{p.Topic, orDash(p.Partition, p.Partition >= 0), status})
	}
	c.printf("\n")
	c.printTable(" ", []column{{"TOPIC", 15}, {"PARTITION", 10}, {"STATUS         ", 0}}, rows)
	return nil
}
