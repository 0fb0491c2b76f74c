package queue

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
	"oncelog/internal/prose"
	"oncelog/protocol"
	"oncelog/survey"
)

const (
	dlqHeader = "__dlq.errors." // prefix of the headers that the broker writes (KIP-1191)

	// progressSuffix turns the name of a dead-letter topic into that of its progress topic. That
	// topic is compacted, and has a progress record for each group and dead-letter partition.
	// Committed offsets would not do, because they may expire before the dead-letter records.
	progressSuffix = ".redriven"
)

// progress is the value of a progress record, in JSON.
type progress struct {
	Next int64 `json:"next"` // the dead-letter records before this offset are done

	// Sending has the log ends of the source partitions from before the next dead-letter records
	// were sent, by topic and partition. It is empty if no attempt has been made.
	Sending map[string]map[int32]int64 `json:"sending,omitempty"`
}

// A deadLetter is a record of a dead-letter topic. It names the record that could not be delivered.
type deadLetter struct {
	at        int64 // offset in the dead-letter partition
	timestamp time.Time
	origin
}

type origin struct {
	source survey.TopicPartition
	offset int64
}

// A dlqPartition holds a group's records in one dead-letter partition.
type dlqPartition struct {
	survey.TopicPartition
	key      string // of its progress records
	progress progress
	pending  []deadLetter // not yet put back, in order
}

// deadLetters is the dead-letter queue of a share group.
type deadLetters struct {
	client     *kclient.Client
	group      string
	topic      string // "" if the group has none
	isolation  int8   // of the group
	partitions []*dlqPartition
}

// openDeadLetters reads the settings of a share group.
func openDeadLetters(ctx context.Context, c *kclient.Client, group string) (*deadLetters, error) {
	settings, err := readSettings(ctx, c, kmsg.ConfigResourceTypeGroupConfig, group)
	d := &deadLetters{client: c, group: group, topic: settings["errors.deadletterqueue.topic.name"]}
	if settings["share.isolation.level"] == "read_committed" {
		d.isolation = kclient.ReadCommitted
	}
	return d, err
}

// readSettings returns the effective configs of a resource.
func readSettings(
	ctx context.Context, c *kclient.Client, kind kmsg.ConfigResourceType, name string,
) (map[string]string, error) {
	req := kmsg.DescribeConfigsRequest{
		Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name}},
	}
	resp, err := req.RequestWith(ctx, c)
	if err == nil && len(resp.Resources) == 0 {
		err = kclient.ErrIncomplete
	} else if err == nil {
		err = kclient.CodeError(resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage)
	}
	if kclient.IsAny(err, kerr.GroupAuthorizationFailed, kerr.TopicAuthorizationFailed) {
		return nil, fmt.Errorf("this user lacks the right describe-configs on %s",
			prose.Visible(name))
	}
	if err != nil {
		return nil, fmt.Errorf("reading the configs of %s: %w", prose.Visible(name), err)
	}
	values := map[string]string{}
	for _, config := range resp.Resources[0].Configs {
		if config.Value != nil {
			values[config.Name] = *config.Value
		}
	}
	return values, nil
}

func (d *deadLetters) progressPartition() survey.TopicPartition {
	return kclient.PartitionOf(d.topic+progressSuffix, 0)
}

// load reads the dead-letter records that have not been put back. With readUncommitted, it waits
// for the open transactions of the progress topic, which must exist. With readCommitted, it may
// read too many.
func (d *deadLetters) load(ctx context.Context, isolation int8) error {
	meta, err := d.client.Metadata(ctx, kclient.NamedTopics(d.topic))
	if err == nil {
		err = kclient.CodeError(meta.Topics[0].ErrorCode, nil)
	}
	if err != nil {
		return fmt.Errorf("dead-letter topic %s: %w", d.topic, err)
	}
	byKey := map[string]*dlqPartition{}
	id := protocol.UUID(meta.Topics[0].TopicID)
	d.partitions = nil
	for _, p := range kclient.PartitionsOf(meta.Topics...) {
		part := &dlqPartition{TopicPartition: p,
			key: fmt.Sprintf("%s:%v:%d", d.group, id, p.Partition)}
		d.partitions = append(d.partitions, part)
		byKey[part.key] = part
	}
	err = scanAll(ctx, d.client, d.progressPartition(), isolation, func(r *kgo.Record) error {
		part := byKey[string(r.Key)]
		if part == nil {
			return nil
		}
		part.progress = progress{}
		if json.Unmarshal(r.Value, &part.progress) != nil {
			return fmt.Errorf("offset %d of %s is not a progress record",
				r.Offset, d.progressPartition())
		}
		return nil
	})
	if err != nil &&
		!(isolation == kclient.ReadCommitted && errors.Is(err, kerr.UnknownTopicOrPartition)) {
		return err
	}
	return d.readPending(ctx)
}

// readPending finds the pending records. A leader that takes over may write a dead-letter record
// again, so only the first for each original counts, and none if one of them has been put back.
func (d *deadLetters) readPending(ctx context.Context) error {
	seen := map[origin]bool{}
	done := map[origin]bool{}
	for _, part := range d.partitions {
		err := scanAll(ctx, d.client, part.TopicPartition, kclient.ReadCommitted,
			func(r *kgo.Record) error {
				if l, ok := d.parse(r); ok && l.at < part.progress.Next {
					done[l.origin] = true
				} else if ok && !seen[l.origin] {
					seen[l.origin] = true
					part.pending = append(part.pending, l)
				}
				if d.client.InProcess() && len(seen)+len(done) > kclient.MaxSharedLetters {
					return kclient.TooMuch("there are too many dead-letter records")
				}
				return nil
			})
		if err != nil {
			return err
		}
	}
	for _, part := range d.partitions {
		part.pending = slices.DeleteFunc(part.pending,
			func(l deadLetter) bool { return done[l.origin] })
	}
	return nil
}

// parse reports whether r is a dead-letter record of the group.
func (d *deadLetters) parse(r *kgo.Record) (deadLetter, bool) {
	topic := kclient.Header(r, dlqHeader+"topic")
	index, indexErr := strconv.ParseUint(kclient.Header(r, dlqHeader+"partition"), 10, 31)
	offset, offsetErr := strconv.ParseUint(kclient.Header(r, dlqHeader+"offset"), 10, 62)
	from := origin{kclient.PartitionOf(topic, int32(index)), int64(offset)}
	return deadLetter{r.Offset, r.Timestamp, from},
		kclient.Header(r, dlqHeader+"group") == d.group && indexErr == nil && offsetErr == nil &&
			protocol.CheckTopicName(topic) == nil
}

// scanAll visits the committed records of p, up to its latest offset at an isolation level.
func scanAll(
	ctx context.Context, c *kclient.Client, p survey.TopicPartition, isolation int8,
	visit func(*kgo.Record) error,
) error {
	end, err := c.LogEnd(ctx, p, isolation)
	if err != nil {
		return err
	}
	r := kclient.LogReader{Client: c, Partition: p, Isolation: kclient.ReadCommitted}
	return r.Scan(ctx, 0, end, visit)
}
