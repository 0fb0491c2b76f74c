package kclient

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/cpu"

	"oncelog/internal/prose"
	"oncelog/survey"
)

// TopicRules are what a topic requires of a record. A client that checks them can name the line at
// fault, whereas a broker rejects a whole batch.
type TopicRules struct {
	Name       string
	Partitions int32
	maxBytes   int
	Assumed    bool // the user may not read the settings, so maxBytes is the default
	NeedsKey   bool

	_       cpu.CacheLinePad
	Written int64 // owned by the promises
}

// A RuleBook looks up the rules of each topic once. It is owned by one goroutine, but BatchBytes
// may be called on any.
type RuleBook struct {
	Cluster survey.Cluster
	Topics  sync.Map    // of *topicRules
	latest  *TopicRules // of the previous record
}

// BatchBytes is a kgo.ProducerBatchMaxBytesFn.
func (b *RuleBook) BatchBytes(topic string) int32 {
	if rules, ok := b.Topics.Load(topic); ok {
		return int32(max(rules.(*TopicRules).maxBytes, 512)) // franz-go's minimum
	}
	return DefaultBatchBytes
}

// Forget makes the next lookup see changes of a topic.
func (b *RuleBook) Forget(topic string) {
	b.Topics.Delete(topic)
	b.latest = nil
}

// Rules returns the rules of a topic, which must exist.
func (b *RuleBook) Rules(ctx context.Context, topic string) (*TopicRules, error) {
	if b.latest != nil && b.latest.Name == topic {
		return b.latest, nil
	}
	if known, ok := b.Topics.Load(topic); ok {
		b.latest = known.(*TopicRules)
		return b.latest, nil
	}
	t, err := survey.FindTopic(ctx, b.Cluster, topic)
	if err != nil {
		return nil, err
	}
	b.latest = &TopicRules{Name: topic, Partitions: int32(t.Partitions)}
	b.latest.maxBytes = DefaultBatchBytes
	settings, err := survey.TopicSettings(ctx, b.Cluster, topic)
	b.latest.Assumed = err != nil
	for _, s := range settings {
		if n, err := strconv.Atoi(s.Value); s.Name == "max.message.bytes" && err == nil {
			b.latest.maxBytes = min(n, MaxRecordBytes+DefaultBatchBytes)
		} else if s.Name == "cleanup.policy" {
			b.latest.NeedsKey = strings.Contains(s.Value, "compact")
		}
	}
	b.Topics.Store(topic, b.latest)
	return b.latest, nil
}

// Check returns why the topic would reject a record, or nil.
func (t *TopicRules) Check(r *kgo.Record) error {
	return t.CheckWithSize(r, RecordSize(r)+BatchOverhead)
}

// Fits reports whether the topic takes a batch of so many bytes.
func (t *TopicRules) Fits(size int) bool { return size <= t.maxBytes }

// CheckWithSize is like Check for a record whose batch has a known size.
func (t *TopicRules) CheckWithSize(r *kgo.Record, size int) error {
	switch {
	case size > t.maxBytes && t.Assumed:
		return fmt.Errorf("the record needs %d bytes%s", size, t.Assumption())
	case size > t.maxBytes:
		return fmt.Errorf("the record needs %d bytes, but max.message.bytes of topic %q allows %d",
			size, t.Name, t.maxBytes)
	case r.Partition >= t.Partitions:
		return fmt.Errorf("topic %q has no partition %d, only %s; "+
			"choose another with --partition, or by key with --partition any",
			t.Name, r.Partition, prose.Count(int(t.Partitions), "partition"))
	case max(r.Timestamp.Unix(), -r.Timestamp.Unix()) >= math.MaxInt64/int64(time.Second):
		return errors.New("the time is not between the years 1678 and 2262") // franz-go's range
	case r.Key == nil && t.NeedsKey:
		return fmt.Errorf("topic %q is compacted, so each record needs a key", t.Name)
	}
	return nil
}

// Assumption returns the end of an error message for a topic whose size limit was assumed.
func (t *TopicRules) Assumption() string {
	return fmt.Sprintf("; without the right describe-configs on topic %q, this command takes its "+
		"max.message.bytes to be %d", t.Name, t.maxBytes)
}

const (
	// DefaultBatchBytes fits Kafka's default max.message.bytes.
	DefaultBatchBytes = 1 << 20
	// BatchOverhead is more than a batch of one record needs beside the result of RecordSize.
	BatchOverhead = 80
	// MaxRecordBytes bounds a record that a command writes.
	MaxRecordBytes = 16 << 20
)
