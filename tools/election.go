package tools

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
)

const electionHelp = `Usage: kafka-leader-election --bootstrap-server HOST:PORT OPTION...

Options:
  --election-type TYPE           preferred: the first replica leads, if in sync;
                                 unclean: an offline partition gets any replica
                                 as its leader, which may lose records
  --topic TOPIC                  with --partition: one partition
  --partition N                  with --topic: one partition
  --all-topic-partitions         every partition that needs the election
  --path-to-json-file FILE       {"partitions":[{"topic":"t","partition":0}]}
  --admin.config FILE            the same as --command-config
` + commonHelp

func runElection(ctx context.Context, c *command) error {
	if err := c.require("election-type"); err != nil {
		return err
	}
	kind := strings.ToUpper(c.value("election-type"))
	req := kmsg.NewElectLeadersRequest()
	if kind == "UNCLEAN" {
		req.ElectionType = 1
	} else if kind != "PREFERRED" {
		return usagef("Cannot parse argument '%s' of option election-type",
			c.value("election-type"))
	}
	partitions, err := electionPartitions(c)
	file := "command-config"
	if c.has("admin.config") {
		file = "admin.config"
	}
	err = cmp.Or(err, c.exclusive("admin.config command-config"),
		c.connectWith(c.properties(file, ""), "adminclient-1", kclient.ChangeTimeout))
	if err != nil {
		return err
	}
	for topic, indexes := range kclient.ByTopic(partitions) {
		req.Topics = append(req.Topics,
			kmsg.ElectLeadersRequestTopic{Topic: topic, Partitions: indexes})
	}
	req.TimeoutMillis = kclient.Millis(c.Timeout)
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	if err := kclient.CodeError(resp.ErrorCode, nil); err != nil {
		return err
	}
	return printElection(c, kind, resp)
}

// electionPartitions returns the selected partitions, or nil for all.
func electionPartitions(c *command) ([]partition, error) {
	switch {
	case len(c.among("topic all-topic-partitions path-to-json-file")) != 1:
		return nil, usagef("One and only one of the following options is required: " +
			"topic, all-topic-partitions, path-to-json-file")
	case c.has("topic"):
		return []partition{kclient.PartitionOf(c.value("topic"), int32(c.number("partition", 0)))},
			c.require("partition")
	case c.has("partition"):
		return nil, usagef("Option partition is only allowed if topic is used")
	case c.has("all-topic-partitions"):
		return nil, nil
	}
	var file struct {
		Partitions []struct {
			Topic     string
			Partition *int32
		}
	}
	if err := readJSON(c.value("path-to-json-file"), &file); err != nil {
		return nil, failf("Replica election data is not valid: %v", err)
	}
	selected := map[partition]bool{}
	for _, p := range file.Partitions {
		if p.Topic == "" || p.Partition == nil {
			return nil,
				failf(`Replica election data has an entry without "topic" or "partition"`)
		}
		selected[kclient.PartitionOf(p.Topic, *p.Partition)] = true
	}
	if len(selected) == 0 {
		return nil, failf("Replica election data is empty")
	}
	return kclient.SortedPartitions(selected), nil
}

func printElection(c *command, kind string, resp *kmsg.ElectLeadersResponse) error {
	results := map[partition]error{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			results[kclient.PartitionOf(t.Topic, p.Partition)] = kclient.CodeError(p.ErrorCode,
				p.ErrorMessage)
		}
	}
	var elected, unchanged []string
	var failed []partition
	for _, p := range kclient.SortedPartitions(results) {
		switch err := results[p]; {
		case err == nil:
			elected = append(elected, p.String())
		case errors.Is(err, kerr.ElectionNotNeeded):
			unchanged = append(unchanged, p.String())
		default:
			failed = append(failed, p)
		}
	}
	if elected != nil {
		c.printf("Successfully completed leader election (%s) for partitions %s\n",
			kind, strings.Join(elected, ", "))
	}
	if unchanged != nil {
		c.printf("Valid replica already elected for partitions %s\n", strings.Join(unchanged, ", "))
	}
	for _, p := range failed {
		c.printf("Error completing leader election (%s) for partition: %s: %s\n",
			kind, p, withException(results[p]))
	}
	if failed != nil {
		return failf("%d replica(s) could not be elected", len(failed))
	}
	return nil
}
