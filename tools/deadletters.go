package tools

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

	"oncelog/internal/prose"
	"oncelog/protocol"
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
	source partition
	offset int64
}

// A dlqPartition holds a group's records in one dead-letter partition.
type dlqPartition struct {
	partition
	key      string // of its progress records
	progress progress
	pending  []deadLetter // not yet put back, in order
}

// deadLetters is the dead-letter queue of a share group.
type deadLetters struct {
	client     *client
	group      string
	topic      string // "" if the group has none
	isolation  int8   // of the group
	partitions []*dlqPartition
}

// deadLetters reads the settings of a share group.
func (c *client) deadLetters(ctx context.Context, group string) (*deadLetters, error) {
	settings, err := c.settings(ctx, kmsg.ConfigResourceTypeGroupConfig, group)
	d := &deadLetters{client: c, group: group, topic: settings["errors.deadletterqueue.topic.name"]}
	if settings["share.isolation.level"] == "read_committed" {
		d.isolation = readCommitted
	}
	return d, err
}

// settings returns the effective configs of a resource.
func (c *client) settings(
	ctx context.Context, kind kmsg.ConfigResourceType, name string,
) (map[string]string, error) {
	req := kmsg.DescribeConfigsRequest{
		Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name}},
	}
	resp, err := req.RequestWith(ctx, c)
	if err == nil && len(resp.Resources) == 0 {
		err = errIncomplete
	} else if err == nil {
		err = codeError(resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage)
	}
	if isAny(err, kerr.GroupAuthorizationFailed, kerr.TopicAuthorizationFailed) {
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

func (d *deadLetters) progressPartition() partition {
	return partitionOf(d.topic+progressSuffix, 0)
}

// load reads the dead-letter records that have not been put back. With readUncommitted, it waits
// for the open transactions of the progress topic, which must exist. With readCommitted, it may
// read too many.
func (d *deadLetters) load(ctx context.Context, isolation int8) error {
	meta, err := d.client.metadata(ctx, namedTopics(d.topic))
	if err == nil {
		err = codeError(meta.Topics[0].ErrorCode, nil)
	}
	if err != nil {
		return fmt.Errorf("dead-letter topic %s: %w", d.topic, err)
	}
	byKey := map[string]*dlqPartition{}
	id := protocol.UUID(meta.Topics[0].TopicID)
	d.partitions = nil
	for _, p := range partitionsOf(meta.Topics...) {
		part := &dlqPartition{partition: p, key: fmt.Sprintf("%s:%v:%d", d.group, id, p.Partition)}
		d.partitions = append(d.partitions, part)
		byKey[part.key] = part
	}
	err = d.client.scanAll(ctx, d.progressPartition(), isolation, func(r *kgo.Record) error {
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
	if err != nil && !(isolation == readCommitted && errors.Is(err, kerr.UnknownTopicOrPartition)) {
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
		err := d.client.scanAll(ctx, part.partition, readCommitted, func(r *kgo.Record) error {
			if l, ok := d.parse(r); ok && l.at < part.progress.Next {
				done[l.origin] = true
			} else if ok && !seen[l.origin] {
				seen[l.origin] = true
				part.pending = append(part.pending, l)
			}
			if d.client.pipes != nil && len(seen)+len(done) > maxSharedLetters {
				return tooMuch("there are too many dead-letter records")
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
	topic := header(r, dlqHeader+"topic")
	index, indexErr := strconv.ParseUint(header(r, dlqHeader+"partition"), 10, 31)
	offset, offsetErr := strconv.ParseUint(header(r, dlqHeader+"offset"), 10, 62)
	from := origin{partitionOf(topic, int32(index)), int64(offset)}
	return deadLetter{r.Offset, r.Timestamp, from},
		header(r, dlqHeader+"group") == d.group && indexErr == nil && offsetErr == nil &&
			protocol.CheckTopicName(topic) == nil
}

// logEnd returns the latest offset of p at an isolation level.
func (c *client) logEnd(ctx context.Context, p partition, isolation int8) (end int64, err error) {
	err = c.atLeader(ctx, p, func(endpoint) error {
		ends, err := c.listOffsets(ctx, []partition{p}, latest, isolation)
		var ok bool
		end, ok = ends[p]
		if err == nil && !ok {
			return kerr.LeaderNotAvailable
		}
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("reading %s: %w", p, err)
	}
	return end, nil
}

// scanAll visits the committed records of p, up to its latest offset at an isolation level.
func (c *client) scanAll(
	ctx context.Context, p partition, isolation int8, visit func(*kgo.Record) error,
) error {
	end, err := c.logEnd(ctx, p, isolation)
	if err != nil {
		return err
	}
	r := logReader{client: c, partition: p, isolation: readCommitted}
	return r.scan(ctx, 0, end, visit)
}
