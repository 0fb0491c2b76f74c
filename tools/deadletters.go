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
	letterHeader = "__dlq.errors." // prefix of the headers that the broker writes (KIP-1191)

	// progressSuffix turns the name of a dead letter topic into that of its progress topic. That
	// topic is compacted, and has a progress record for each group and dead letter partition.
	// Committed offsets would not do, because they may expire before the letters.
	progressSuffix = ".redriven"
)

// progress is the value of a progress record, in JSON.
type progress struct {
	Next int64 `json:"next"` // the letters before this offset are done

	// Sending has the log ends of the source partitions from before the next letters were sent, by
	// topic and partition. It is empty if no attempt has been made.
	Sending map[string]map[int32]int64 `json:"sending,omitempty"`
}

// A letter is a record of a dead letter topic. It names the record that could not be delivered.
type letter struct {
	at        int64 // offset in the dead letter partition
	timestamp time.Time
	origin
}

type origin struct {
	source partition
	offset int64
}

// A mailbox holds a group's letters in one dead letter partition.
type mailbox struct {
	partition
	key      string // of its progress records
	progress progress
	letters  []letter // not yet put back, in order
}

// deadLetters is the dead letter queue of a share group.
type deadLetters struct {
	client    *client
	group     string
	topic     string // "" if the group has none
	isolation int8   // of the group
	boxes     []*mailbox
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
	} else if err != nil {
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

// load reads the letters that have not been put back. With readUncommitted, it waits for the open
// transactions of the progress topic, which must exist. With readCommitted, it may read too many.
func (d *deadLetters) load(ctx context.Context, isolation int8) error {
	meta, err := d.client.metadata(ctx, namedTopics(d.topic))
	if err == nil {
		err = codeError(meta.Topics[0].ErrorCode, nil)
	}
	if err != nil {
		return fmt.Errorf("dead letter topic %s: %w", d.topic, err)
	}
	byKey, id := map[string]*mailbox{}, protocol.UUID(meta.Topics[0].TopicID)
	d.boxes = nil
	for _, p := range partitionsOf(meta.Topics...) {
		box := &mailbox{partition: p, key: fmt.Sprintf("%s:%v:%d", d.group, id, p.Partition)}
		d.boxes, byKey[box.key] = append(d.boxes, box), box
	}
	err = d.client.scanAll(ctx, d.progressPartition(), isolation, func(r *kgo.Record) error {
		box := byKey[string(r.Key)]
		if box == nil {
			return nil
		}
		if box.progress = (progress{}); json.Unmarshal(r.Value, &box.progress) != nil {
			return fmt.Errorf("offset %d of %s is not a progress record",
				r.Offset, d.progressPartition())
		}
		return nil
	})
	if err != nil && !(isolation == readCommitted && errors.Is(err, kerr.UnknownTopicOrPartition)) {
		return err
	}
	return d.readLetters(ctx)
}

// readLetters fills the mailboxes. A leader that takes over may write a letter again, so only the
// first letter about a record counts, and none if one about it has been put back.
func (d *deadLetters) readLetters(ctx context.Context) error {
	seen, done := map[origin]bool{}, map[origin]bool{}
	for _, box := range d.boxes {
		err := d.client.scanAll(ctx, box.partition, readCommitted, func(r *kgo.Record) error {
			if l, ok := d.parse(r); ok && l.at < box.progress.Next {
				done[l.origin] = true
			} else if ok && !seen[l.origin] {
				seen[l.origin], box.letters = true, append(box.letters, l)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	for _, box := range d.boxes {
		box.letters = slices.DeleteFunc(box.letters, func(l letter) bool { return done[l.origin] })
	}
	return nil
}

// parse reports whether r is a letter of the group.
func (d *deadLetters) parse(r *kgo.Record) (letter, bool) {
	topic := header(r, letterHeader+"topic")
	index, indexErr := strconv.ParseUint(header(r, letterHeader+"partition"), 10, 31)
	offset, offsetErr := strconv.ParseUint(header(r, letterHeader+"offset"), 10, 62)
	return letter{r.Offset, r.Timestamp, origin{partitionOf(topic, int32(index)), int64(offset)}},
		header(r, letterHeader+"group") == d.group && indexErr == nil && offsetErr == nil &&
			protocol.CheckTopicName(topic) == nil
}

// logEnd returns the latest offset of p at an isolation level.
func (c *client) logEnd(ctx context.Context, p partition, isolation int8) (end int64, err error) {
	err = c.atLeader(ctx, p, func(endpoint) error {
		ends, err := c.listOffsets(ctx, []partition{p}, latest, isolation)
		var ok bool
		if end, ok = ends[p]; err == nil && !ok {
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
