package tools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
	"oncelog/protocol"
)

const topicsHelp = `Usage: kafka-topics --bootstrap-server HOST:PORT ACTION [OPTION]...

Actions:
  --list                         print the names of topics
  --create                       create a topic
  --describe                     print partitions, replicas and configs
  --alter                        add partitions
  --delete                       delete topics

Options:
  --topic TOPIC                  a name for --create, else a regular expression
  --partitions N                 the number of partitions
  --replication-factor N         the number of replicas of each partition
  --replica-assignment LIST      broker ids by partition, as in 1:2,2:3
  --config KEY=VALUE...          a config of the new topic
  --if-not-exists                succeed if the topic to create exists
  --if-exists                    succeed if no topic matches
  --exclude-internal             leave out internal topics

Options of --describe:
  --topic-id ID                  the topic with this id
  --topics-with-overrides        only topics with non-default configs
  --unavailable-partitions       only partitions without a leader
  --under-replicated-partitions  only partitions with replicas out of sync
  --under-min-isr-partitions     only partitions below min.insync.replicas
  --at-min-isr-partitions        only partitions at min.insync.replicas
  --partition-size-limit-per-response N
                                 partitions per request (default 2000)
` + commonHelp

func runTopics(ctx context.Context, c *command) error {
	actions := c.among("list describe create alter delete")
	if len(actions) != 1 {
		return usagef("Command must include exactly one action: --list, --describe, --create, " +
			"--alter or --delete")
	}
	if c.has("alter") && c.has("config") {
		return usagef("%v (To alter topic configurations, the kafka-configs tool can be used.)",
			conflict("config", "alter"))
	}
	run := listTopics
	wait := kclient.QueryTimeout
	required := ""
	allowed := "topic exclude-internal"
	switch actions[0] {
	case "describe":
		run = describeTopics
		allowed += " topic-id if-exists topics-with-overrides partition-size-limit-per-response " +
			partitionFilters
	case "create":
		run = createTopic
		wait = kclient.ChangeTimeout
		required = "topic"
		allowed = "partitions replication-factor replica-assignment config if-not-exists"
	case "alter":
		run = alterTopics
		wait = kclient.ChangeTimeout
		required = "topic partitions"
		allowed = "replica-assignment if-exists"
	case "delete":
		run = deleteTopics
		wait = kclient.ChangeTimeout
		required = "topic"
		allowed = "if-exists"
	}
	err := cmp.Or(c.require(required), c.allowOnly(actions[0], required+" "+allowed),
		c.connect(wait))
	if err != nil {
		return err
	}
	err = run(ctx, c)
	if err != nil && !kclient.IsUsage(err) && ctx.Err() == nil {
		c.printf("Error while executing topic command : %v\n", err)
	}
	return err
}

// selectTopics returns the topics that the options select.
func selectTopics(ctx context.Context, c *command) ([]kmsg.MetadataResponseTopic, error) {
	pattern, err := topicPattern(c.value("topic"))
	if err != nil {
		return nil, err
	}
	var id, noID protocol.UUID
	if c.has("topic-id") {
		id, err = protocol.ParseUUID(c.value("topic-id"))
		if err != nil {
			return nil, usagef("--topic-id: %v", err)
		}
	}
	meta, err := c.Metadata(ctx, kclient.AllTopics())
	if err != nil {
		return nil, err
	}
	topics := slices.DeleteFunc(meta.Topics, func(t kmsg.MetadataResponseTopic) bool {
		switch {
		case t.IsInternal && c.has("exclude-internal"):
			return true
		case id != noID:
			return t.TopicID != id
		}
		return c.has("topic") && !pattern.Match(*t.Topic)
	})
	switch {
	case len(topics) > 0 || c.has("if-exists") || c.has("list"):
	case id != noID:
		err = failf("TopicId '%s' does not exist as expected", id)
	case c.has("topic"):
		err = failf("Topic '%s' does not exist as expected", c.value("topic"))
	}
	return topics, err
}

func topicName(t kmsg.MetadataResponseTopic) string { return *t.Topic }

func listTopics(ctx context.Context, c *command) error {
	topics, err := selectTopics(ctx, c)
	if err == nil {
		fmt.Fprintln(c.stdout, strings.Join(mapSlice(topics, topicName), "\n"))
	}
	return err
}

// replicaAssignment returns the replicas of each partition, or nil without --replica-assignment.
func replicaAssignment(c *command) (assignment [][]int32, err error) {
	if !c.has("replica-assignment") {
		return nil, nil
	}
	for list := range strings.SplitSeq(c.value("replica-assignment"), ",") {
		replicas, err := parseIDs(list, ":")
		if err != nil {
			return nil, err
		}
		assignment = append(assignment, replicas)
	}
	return assignment, nil
}

func createTopic(ctx context.Context, c *command) error {
	assignment, err := replicaAssignment(c)
	err = cmp.Or(err, c.exclusive("replica-assignment partitions"),
		c.exclusive("replica-assignment replication-factor"))
	if err != nil {
		return err
	}
	topic := kmsg.CreateTopicsRequestTopic{
		Topic:             c.value("topic"),
		NumPartitions:     int32(c.number("partitions", -1)),
		ReplicationFactor: int16(c.number("replication-factor", -1)),
	}
	for i, replicas := range assignment {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i), Replicas: replicas})
	}
	configs := map[string]string{}
	for _, pair := range c.values("config") {
		key, value, ok := strings.Cut(pair, "=")
		if !ok {
			return failf(`requirement failed: Invalid topic config: ` +
				`all configs to be added must be in the format "key=val".`)
		}
		configs[strings.TrimSpace(key)] = strings.TrimSpace(value)
	}
	for _, key := range sortedKeys(configs) {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{
			Name: key, Value: new(configs[key]),
		})
	}
	if strings.ContainsAny(topic.Topic, "._") {
		c.printf("WARNING: Due to limitations in metric names, topics with a period ('.') or " +
			"underscore ('_') could collide. " +
			"To avoid issues it is best to use either, but not both.\n")
	}
	if n := c.number("replication-factor", 1); n < 1 || n > math.MaxInt16 {
		return failf("The replication factor must be between 1 and %d inclusive",
			math.MaxInt16)
	}
	if c.number("partitions", 1) < 1 {
		return failf("The partitions must be greater than 0")
	}
	req := kmsg.CreateTopicsRequest{
		Topics: []kmsg.CreateTopicsRequestTopic{topic}, TimeoutMillis: kclient.Millis(c.Timeout),
	}
	resp, err := req.RequestWith(ctx, c)
	if err != nil || len(resp.Topics) == 0 {
		return cmp.Or(err, kclient.ErrIncomplete)
	}
	switch err := kclient.CodeError(resp.Topics[0].ErrorCode, resp.Topics[0].ErrorMessage); {
	case err == nil:
		c.printf("Created topic %s.\n", topic.Topic)
	case !errors.Is(err, kerr.TopicAlreadyExists) || !c.has("if-not-exists"):
		return err
	}
	return nil
}

func alterTopics(ctx context.Context, c *command) error {
	assignment, err := replicaAssignment(c)
	if err != nil {
		return err
	}
	topics, err := selectTopics(ctx, c)
	if len(topics) == 0 {
		return err
	}
	req := kmsg.CreatePartitionsRequest{TimeoutMillis: kclient.Millis(c.Timeout)}
	for _, t := range topics {
		topic := kmsg.CreatePartitionsRequestTopic{
			Topic: *t.Topic, Count: int32(c.number("partitions", 0)),
		}
		if assignment != nil {
			added := assignment[min(len(t.Partitions), len(assignment)):]
			topic.Assignment = mapSlice(added,
				func(replicas []int32) kmsg.CreatePartitionsRequestTopicAssignment {
					return kmsg.CreatePartitionsRequestTopicAssignment{Replicas: replicas}
				})
		}
		req.Topics = append(req.Topics, topic)
	}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		err = cmp.Or(err, kclient.CodeError(t.ErrorCode, t.ErrorMessage))
	}
	return err
}

func deleteTopics(ctx context.Context, c *command) error {
	topics, err := selectTopics(ctx, c)
	if len(topics) == 0 {
		return err
	}
	_, err = requestTopicDeletion(ctx, c.Client, mapSlice(topics, topicName))
	return err
}

// requestTopicDeletion returns the topics that the broker has not deleted, and the first error.
func requestTopicDeletion(
	ctx context.Context, c *kclient.Client, names []string,
) (failed []string, err error) {
	req := kmsg.DeleteTopicsRequest{TopicNames: names, TimeoutMillis: kclient.Millis(c.Timeout)}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return names, err
	}
	for _, t := range resp.Topics {
		if t.ErrorCode != 0 {
			failed = append(failed, orNull(t.Topic))
			err = cmp.Or(err, kclient.CodeError(t.ErrorCode, t.ErrorMessage))
		}
	}
	return failed, err
}
