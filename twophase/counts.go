package twophase

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// countsSuffix follows the id and the application in the row that has a writer's counts. A new
	// column would need the table's owner, and would stop logical subscribers that lack it.
	countsSuffix = " (records)"
	// lackingFor is how long records must be missing. Any replica describes its producers, so a
	// single answer may come from one that has lost the leadership.
	lackingFor = 15 * time.Second
	// maxTopicKeys bounds the topics whose ids a writer remembers.
	maxTopicKeys = 10_000
	// maxEarlierTopics bounds the topics of earlier transactions that each commit stores again.
	maxEarlierTopics = 100

	recordsLacking = "twophase aborts a transaction although its rows have committed, because " +
		"the brokers have only a part of its records, as after a restore"
	tooManyTopics = "twophase writes to more topics than it can watch, and may miss the restore " +
		"of this topic and of further ones"
	recordsUncounted = "twophase commits a transaction whose records it cannot count, so that " +
		"retention or a restore of the brokers may have removed some"
)

var (
	errLacking = errors.New("records are missing")
	errExpired = errors.New("retention may have removed its records")
)

// counts has the number of a transaction's records in each topic. A key is NAME/ID, or only the
// name if the writer has found no id. The writer's earlier topics have 0, so that the audit knows
// them too.
type counts map[string]int

// countsOf asks for the id of each topic until it has found one.
func (w *writer) countsOf(ctx context.Context, records []*kgo.Record) (counts, error) {
	byName := map[string]int{}
	for _, r := range records {
		byName[r.Topic]++
	}
	c := counts{}
	for _, topic := range slices.Sorted(maps.Keys(byName)) {
		key, err := w.keyOf(ctx, topic)
		if err != nil {
			return nil, err
		}
		c[key] = byName[topic]
	}
	for _, key := range w.watched {
		c[key] = max(c[key], 0)
	}
	return c, nil
}

func (w *writer) keyOf(ctx context.Context, topic string) (string, error) {
	if key, known := w.topicKeys[topic]; known || topic == "" {
		return key, nil
	}
	id, err := topicID(ctx, w.client, topic)
	if err != nil || id == "" { // The topic may be created later.
		return topic, err
	}
	key := topic + "/" + id
	if len(w.watched) < maxEarlierTopics {
		w.watched = append(w.watched, key)
	} else if len(w.topicKeys) == maxEarlierTopics {
		slog.Warn(tooManyTopics, "transactional_id", w.id, "topic", topic)
	}
	if len(w.topicKeys) == maxTopicKeys {
		clear(w.topicKeys)
	}
	w.topicKeys[topic] = key
	return key, nil
}

func (c counts) String() string {
	text, _ := json.Marshal(c)
	return string(text)
}

// noteAbort raises the epoch of a writer's counts to the one that it has just aborted. It refuses
// if the table has lost a commit, because the audit needs that evidence.
func (t *table) noteAbort(ctx context.Context, w *writer) error {
	return t.alone(ctx, func(tx *sql.Tx) error {
		return tx.QueryRowContext(ctx, `INSERT INTO `+t.name+`
			(id, application, cluster_id, epoch, closed)
			SELECT $2, $3, '{}', $4, true FROM `+t.name+` WHERE id = $1 AND epoch >= $5
			ON CONFLICT (id) DO UPDATE SET epoch = $4, updated = now() RETURNING `+durable,
			w.id, w.id+countsSuffix, t.application+countsSuffix, w.epoch-1, w.committed,
		).Scan(new(any))
	})
}

// counts returns those of a writer's last commit. A writer of v0.5.0 has none.
func (t *table) counts(ctx context.Context, id string) (c counts, _ error) {
	var text string
	err := t.alone(ctx, func(tx *sql.Tx) error {
		return tx.QueryRowContext(ctx, `SELECT cluster_id FROM `+t.name+` WHERE id = $1`,
			id+countsSuffix).Scan(&text)
	})
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return c, json.Unmarshal([]byte(text), &c)
}

// doubts has the time since which each transaction has lacked records or a topic.
type doubts struct {
	mu    sync.Mutex
	since map[transaction]time.Time
}

// lasts notes a doubt, and reports whether it has lasted for lackingFor.
func (d *doubts) lasts(t transaction) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.since == nil {
		d.since = map[transaction]time.Time{}
	}
	if d.since[t].IsZero() {
		d.since[t] = time.Now()
	}
	return time.Since(d.since[t]) >= lackingFor
}

func (d *doubts) forget(drop func(transaction) bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.since, func(t transaction, _ time.Time) bool { return drop(t) })
}

// failures counts the requests of a client that have failed, by broker.
type failures struct {
	mu       sync.Mutex
	byBroker map[int32]int
}

// add returns the new count.
func (f *failures) add(broker int32, err error) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil {
		f.byBroker[broker]++
	}
	return f.byBroker[broker]
}

func (f *failures) of(broker int32) int { return f.add(broker, nil) }

func (f *failures) OnBrokerWrite(
	b kgo.BrokerMetadata, _ int16, _ int, _, _ time.Duration, err error,
) {
	f.add(b.NodeID, err)
}

func (f *failures) OnBrokerRead(
	b kgo.BrokerMetadata, _ int16, _ int, _, _ time.Duration, err error,
) {
	f.add(b.NodeID, err)
}

// A verdict says how a transaction ends.
type verdict struct {
	commit  bool
	warning string // to log once the transaction has ended, or ""
	cause   error  // of the warning
}

// judge decides on a transaction whose rows have committed. It returns nil while a doubt is young,
// and if the coordinator may have restarted during the count.
func (s *sweeper) judge(ctx context.Context, t transaction, coordinator int32) (*verdict, error) {
	before := s.failures.of(coordinator)
	err := s.compare(ctx, t)
	switch {
	case s.failures.of(coordinator) != before:
		return nil, nil
	case err == nil:
		return &verdict{commit: true}, nil
	case !isAny(err, errLacking, errExpired, kerr.UnknownTopicOrPartition,
		kerr.TopicAuthorizationFailed):
		s.doubts.forget(func(other transaction) bool { return other == t })
		return nil, fmt.Errorf("counting the records of %s: %w", t.id, err)
	case isAny(err, errLacking, kerr.UnknownTopicOrPartition) && !s.doubts.lasts(t):
		return nil, nil
	case errors.Is(err, errLacking):
		return &verdict{warning: recordsLacking, cause: err}, nil
	}
	return &verdict{commit: true, warning: recordsUncounted, cause: err}, nil
}

// compare returns an error unless the brokers have all records of a closed writer's transaction.
// It goes on after a topic that is gone, forbidden or expired.
func (s *sweeper) compare(ctx context.Context, t transaction) (uncounted error) {
	want, err := s.table.counts(ctx, t.id)
	if err != nil || want == nil {
		return err
	}
	// The writer may have added partitions before its row was closed.
	states, err := s.states(ctx, []string{t.id})
	if err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(want)) {
		if want[key] == 0 {
			continue
		}
		topic, id, _ := strings.Cut(key, "/")
		found, firsts, unknown, err := s.count(ctx, states[t.id], topic)
		if err == nil && found < want[key] {
			// A replica that was copied after retention had removed the records has never known
			// them. Producers choose the timestamps, so only a log that starts at 0 rules that out.
			firsts = unknown
			err = s.checkSameTopic(ctx, topic, id)
		}
		if err == nil {
			err = s.checkRetained(ctx, topic, firsts)
		}
		switch {
		case errors.Is(err, kerr.TopicAuthorizationFailed):
			uncounted = errors.Join(uncounted,
				fmt.Errorf("the user needs READ on the topic %q: %w", topic, err))
		case errors.Is(err, kerr.UnknownTopicOrPartition):
			uncounted = errors.Join(uncounted, fmt.Errorf("the topic %q is gone: %w", topic, err))
		case errors.Is(err, errExpired):
			uncounted = errors.Join(uncounted, fmt.Errorf("the topic %q: %w", topic, err))
		case err != nil:
			return err
		case found < want[key]:
			return fmt.Errorf("%w: %q has %d of %d", errLacking, topic, found, want[key])
		}
	}
	return uncounted
}

// count returns the number of a transaction's records in a topic, and their first offsets by
// partition. The partitions that know nothing of them are in unknown, with the offset 0. Each
// transaction has its own epoch, whose sequence numbers begin at 0 in each partition.
func (s *sweeper) count(
	ctx context.Context, t state, topic string,
) (found int, firsts, unknown map[int32]int64, _ error) {
	firsts = map[int32]int64{}
	unknown = map[int32]int64{}
	// The coordinator leaves out a topic that is gone or forbidden. Any partition tells why.
	asked := kmsg.DescribeProducersRequestTopic{Topic: topic, Partitions: []int32{0}}
	for _, listed := range t.Topics {
		if listed.Topic == topic {
			asked.Partitions = listed.Partitions
			for _, partition := range listed.Partitions {
				unknown[partition] = 0
			}
		}
	}
	req := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{asked}}
	resp, err := req.RequestWith(ctx, s.admin)
	if err != nil {
		return 0, nil, nil, err
	}
	for _, answered := range resp.Topics {
		for _, partition := range answered.Partitions {
			if partition.ErrorCode != 0 {
				return 0, nil, nil, kerr.ErrorForCode(partition.ErrorCode)
			}
			for _, p := range partition.ActiveProducers {
				if p.ProducerID != t.ProducerID || p.ProducerEpoch != int32(t.ProducerEpoch) {
					continue
				}
				found += int(p.LastSequence) + 1
				delete(unknown, partition.Partition)
				if p.CurrentTxnStartOffset >= 0 {
					firsts[partition.Partition] = p.CurrentTxnStartOffset
				}
			}
		}
	}
	return found, firsts, unknown, nil
}
