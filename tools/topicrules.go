package tools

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

// topicRules are what a topic requires of a record. A client that checks them can name the line at
// fault, whereas a broker rejects a whole batch.
type topicRules struct {
	name       string
	partitions int32
	maxBytes   int
	assumed    bool // the user may not read the settings, so maxBytes is the default
	needsKey   bool

	_       cpu.CacheLinePad
	written int64 // owned by the promises
}

// A ruleBook looks up the rules of each topic once. It is owned by one goroutine, but batchBytes
// may be called on any.
type ruleBook struct {
	cluster survey.Cluster
	topics  sync.Map    // of *topicRules
	latest  *topicRules // of the previous record
}

// batchBytes is a kgo.ProducerBatchMaxBytesFn.
func (b *ruleBook) batchBytes(topic string) int32 {
	if rules, ok := b.topics.Load(topic); ok {
		return int32(max(rules.(*topicRules).maxBytes, 512)) // franz-go's minimum
	}
	return defaultBatchBytes
}

// forget makes the next lookups see changes of the topics.
func (b *ruleBook) forget() {
	b.topics.Clear()
	b.latest = nil
}

func (b *ruleBook) rules(ctx context.Context, topic string) (*topicRules, error) {
	if b.latest != nil && b.latest.name == topic {
		return b.latest, nil
	}
	if known, ok := b.topics.Load(topic); ok {
		b.latest = known.(*topicRules)
		return b.latest, nil
	}
	t, err := survey.FindTopic(ctx, b.cluster, topic)
	if err != nil {
		return nil, err
	}
	b.latest = &topicRules{name: topic, partitions: int32(t.Partitions)}
	b.latest.maxBytes = defaultBatchBytes
	settings, err := survey.TopicSettings(ctx, b.cluster, topic)
	b.latest.assumed = err != nil
	for _, s := range settings {
		if n, err := strconv.Atoi(s.Value); s.Name == "max.message.bytes" && err == nil {
			b.latest.maxBytes = min(n, maxLineBytes+defaultBatchBytes)
		} else if s.Name == "cleanup.policy" {
			b.latest.needsKey = strings.Contains(s.Value, "compact")
		}
	}
	b.topics.Store(topic, b.latest)
	return b.latest, nil
}

func (t *topicRules) check(r *kgo.Record) error {
	switch size := recordSize(r) + batchOverhead; {
	case r.Partition >= t.partitions:
		return fmt.Errorf("topic %q has no partition %d, only %s; "+
			"choose another with --partition, or by key with --partition any",
			t.name, r.Partition, prose.Count(int(t.partitions), "partition"))
	case size > t.maxBytes && t.assumed:
		return fmt.Errorf("the record needs %d bytes%s", size, t.assumption())
	case size > t.maxBytes:
		return fmt.Errorf("the record needs %d bytes, but max.message.bytes of topic %q allows %d",
			size, t.name, t.maxBytes)
	case max(r.Timestamp.Unix(), -r.Timestamp.Unix()) >= math.MaxInt64/int64(time.Second):
		return errors.New("the time is not between the years 1678 and 2262") // franz-go's range
	case r.Key == nil && t.needsKey:
		return fmt.Errorf("topic %q is compacted, so each record needs a key", t.name)
	}
	return nil
}

func (t *topicRules) assumption() string {
	return fmt.Sprintf("; without the right describe-configs on topic %q, this command takes its "+
		"max.message.bytes to be %d", t.name, t.maxBytes)
}
