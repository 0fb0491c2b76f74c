package tools

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
	"oncelog/internal/kclient"
)

const getOffsetsHelp = `Usage: kafka-get-offsets --bootstrap-server HOST:PORT [OPTION]...

Prints TOPIC:PARTITION:OFFSET for each selected partition.

Options:
  --topic PATTERN                topics, as a regular expression (default all)
  --partitions LIST              partitions, comma-separated (default all)
  --topic-partitions LIST        both, as in a:1,b:0-3,c.*,d:5-,:-3
                                 (the end of a range is exclusive)
  --exclude-internal-topics      leave out internal topics
  --time TIME                    milliseconds since 1970, latest (the default),
                                 earliest, max-timestamp, earliest-local,
                                 latest-tiered or earliest-pending-upload
` + commonHelp

// partitionRange selects the partitions in [from, to) of the matching topics.
type partitionRange struct {
	topics   *config.Pattern
	from, to uint64
}

func parsePartitionRange(topics, indexes string) (r partitionRange, err error) {
	from, to, isRange := strings.Cut(strings.TrimSpace(indexes), "-")
	var fromErr, toErr error
	r.from, fromErr = strconv.ParseUint(cmp.Or(from, "0"), 10, 31)
	r.to, toErr = strconv.ParseUint(cmp.Or(to, fmt.Sprint(math.MaxInt32)), 10, 31)
	if fromErr != nil || toErr != nil {
		return r, usagef("'%s' is not a partition or a range of partitions", indexes)
	}
	if from != "" && !isRange {
		r.to = r.from + 1
	}
	r.topics, err = topicPattern(cmp.Or(topics, ".*"))
	return r, err
}

func parseOffsetTime(s string) (int64, error) {
	names := []string{
		"latest", "earliest", "max-timestamp", "earliest-local", "latest-tiered",
		"earliest-pending-upload",
	}
	if i := slices.Index(names, s); i >= 0 {
		return int64(kclient.Latest - i), nil
	}
	timestamp, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return 0, usagef("Malformed time argument %s. Please use %s, or a timestamp.",
			s, strings.Join(names, ", "))
	}
	return timestamp, nil
}

func runGetOffsets(ctx context.Context, c *command) error {
	var ranges []partitionRange
	list := cmp.Or(c.value("topic-partitions"), c.value("partitions"))
	for item := range strings.SplitSeq(list, ",") {
		topics := c.value("topic")
		indexes := item
		if c.has("topic-partitions") {
			topics, indexes, _ = strings.Cut(item, ":")
		}
		r, err := parsePartitionRange(topics, indexes)
		if err != nil {
			return err
		}
		ranges = append(ranges, r)
	}
	timestamp, err := parseOffsetTime(cmp.Or(c.value("time"), "latest"))
	err = cmp.Or(err, c.exclusive("topic-partitions topic"),
		c.exclusive("topic-partitions partitions"), c.connect(kclient.QueryTimeout))
	if err != nil {
		return err
	}
	meta, err := c.Metadata(ctx, kclient.AllTopics())
	if err != nil {
		return err
	}
	if c.has("exclude-internal-topics") {
		meta.Topics = slices.DeleteFunc(meta.Topics, func(t kmsg.MetadataResponseTopic) bool {
			return t.IsInternal
		})
	}
	partitions := slices.DeleteFunc(kclient.PartitionsOf(meta.Topics...), func(p partition) bool {
		return !slices.ContainsFunc(ranges, func(r partitionRange) bool {
			index := uint64(p.Partition)
			return r.from <= index && index < r.to && r.topics.Match(p.Topic)
		})
	})
	if len(partitions) == 0 {
		return failf(
			"Error occurred: Could not match any topic-partitions with the specified filters")
	}
	offsets, err := c.ListOffsets(ctx, partitions, timestamp, kclient.ReadUncommitted)
	if err != nil {
		return err
	}
	// Kafka sorts by the text, so partition 10 comes before partition 2.
	slices.SortFunc(partitions, func(a, b partition) int {
		return cmp.Compare(a.String(), b.String())
	})
	for _, p := range partitions {
		if offset, ok := offsets[p]; ok {
			c.printf("%s:%d:%d\n", p.Topic, p.Partition, offset)
		} else if c.Leader(p) == "" {
			c.notef("Skip getting offsets for topic-partition %s, which has no leader", p)
		}
	}
	return nil
}
