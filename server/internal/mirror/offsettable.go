package mirror

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/controlmarkers"
	"oncelog/coordinator"
	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/sharecoordinator"
)

// A source that is not Kafka may list __consumer_offsets and keep offsets elsewhere. So before a
// cutover, the leaders of that topic look up the offsets that the source reports in their copies.

// An offsetKey identifies a committed offset.
type offsetKey struct {
	group, topic string
	partition    int32
}

// A storedOffset is a record with a committed offset.
type storedOffset struct {
	at        int64 // the offset of the record
	offset    int64
	timestamp int64 // of the commit
	metadata  string
	topicID   protocol.UUID // zero if the commit has none
	// sampled is the offset that was committed below offsetTable.sampleEnd, or 0.
	sampled   int64
	isSampled bool
	// removal is the last tombstone of the key after the sample.
	removal offsetRemoval
}

// An offsetRemoval is a tombstone, which a source also writes when it deletes a topic.
type offsetRemoval struct {
	timestamp int64 // 0 if there is none
	sampled   int64 // see storedOffset; of the removed offset
}

// reuseMillis is how long after a removal the mirror may not know that the topic was deleted.
const reuseMillis = 10_000

// mayBeOfSuccessor reports whether a commit may be for a new topic under the name of the mirror's.
// The copy of the old topic would have stopped well before a later commit.
func (o storedOffset) mayBeOfSuccessor() bool {
	return o.topicID == protocol.UUID{} && o.removal.timestamp > 0 &&
		o.timestamp-o.removal.timestamp < reuseMillis
}

// An offsetTable holds the committed offsets in a partition of __consumer_offsets, or the states in
// one of __share_group_state.
type offsetTable struct {
	replica   *partition.Partition
	epoch     int32
	next      int64 // the records below it are applied
	horizon   int64 // the removal horizon at the first read
	sampleEnd int64 // see logBounds.Sampled
	committed map[offsetKey]storedOffset
	removed   map[offsetKey]storedOffset           // by a tombstone after the sample
	pending   map[int64]map[offsetKey]storedOffset // by producer id
	shares    *sharecoordinator.Rewinder           // nil for __consumer_offsets
}

// offsetTables keeps the tables between attempts, so a long log is read only once.
type offsetTables struct {
	sync.Mutex // held while a table is read
	byKey      map[key]*offsetTable
}

// of returns the table of a replica whose sample ends at read.from, and that has no record from
// read.to on. The caller holds the lock.
func (ts *offsetTables) of(replica *partition.Partition, epoch int32, read span) *offsetTable {
	horizon := replica.Mirror().History().Horizon
	k := keyOf(replica.TopicID(), replica.Index())
	t := ts.byKey[k]
	// A marker or a tombstone may have been removed before the table has seen it.
	if t == nil || t.replica != replica || t.epoch != epoch || horizon > max(t.next, t.horizon) ||
		t.next > read.to || t.sampleEnd != read.from {
		t = &offsetTable{
			replica: replica, epoch: epoch, horizon: horizon, sampleEnd: read.from,
			committed: map[offsetKey]storedOffset{},
			removed:   map[offsetKey]storedOffset{},
			pending:   map[int64]map[offsetKey]storedOffset{},
		}
		if replica.Topic() == cluster.ShareGroupState {
			t.shares = sharecoordinator.NewRewinder()
		}
	}
	if ts.byKey == nil {
		ts.byKey = map[key]*offsetTable{}
	}
	ts.byKey[k] = t
	return t
}

func (ts *offsetTables) clear() {
	ts.Lock()
	defer ts.Unlock()
	ts.byKey = nil
}

// catchUp applies the records below end.
func (t *offsetTable) catchUp(ctx context.Context, end int64) error {
	o := t.replica.Offsets()
	if max(t.next, o.Start) >= end {
		return nil
	}
	for b, err := range t.replica.Batches(max(t.next, o.Start)) {
		if err == nil {
			err = ctx.Err()
		}
		if err != nil || b.Header().BaseOffset >= end {
			return err
		}
		if err := t.apply(b); err != nil {
			return fmt.Errorf("offset %d: %w", b.Header().BaseOffset, err)
		}
		t.next = b.Header().LastOffset() + 1
	}
	return nil
}

func (t *offsetTable) apply(b protocol.Batch) error {
	h := b.Header()
	if h.Control() {
		marker, _, err := controlmarkers.Decode(b)
		if marker.Commit {
			t.commitAll(t.pending[h.ProducerID], h.BaseOffset)
		}
		delete(t.pending, h.ProducerID)
		return err
	}
	return eachRecord(b, func(at int64, rec protocol.Record) error {
		if t.shares != nil {
			record := coordinator.KeyValue{Key: rec.Key, Value: rec.Value}
			return t.shares.Replay(at, record, at < t.sampleEnd)
		}
		var key kmsg.OffsetCommitKey
		var value kmsg.OffsetCommitValue
		if !hasOffsetKey(rec) || key.ReadFrom(rec.Key) != nil {
			return nil
		}
		k := offsetKey{key.Group, key.Topic, key.Partition}
		if rec.Value == nil {
			if o, found := t.committed[k]; found && t.sampleEnd > 0 && at >= t.sampleEnd {
				o.removal = offsetRemoval{timestamp: h.MaxTimestamp, sampled: o.sampled}
				t.removed[k] = o
			}
			delete(t.committed, k)
			for _, pending := range t.pending {
				delete(pending, k)
			}
			return nil
		}
		if err := value.ReadFrom(rec.Value); err != nil {
			return err
		}
		o := storedOffset{
			at: at, offset: value.Offset, timestamp: value.CommitTimestamp,
			metadata: value.Metadata, topicID: value.TopicID,
		}
		if !h.Transactional() {
			t.commit(k, o, at)
			return nil
		}
		if t.pending[h.ProducerID] == nil {
			t.pending[h.ProducerID] = map[offsetKey]storedOffset{}
		}
		t.pending[h.ProducerID][k] = o
		return nil
	})
}

// after returns the committed and removed offsets once some producers' transactions have committed.
func (t *offsetTable) after(producers []int64) *offsetTable {
	final := &offsetTable{
		sampleEnd: t.sampleEnd, committed: maps.Clone(t.committed), removed: maps.Clone(t.removed),
	}
	for _, id := range producers {
		final.commitAll(t.pending[id], t.next)
	}
	return final
}

// commitAll applies a transaction's offsets, except those that a later record has replaced.
func (t *offsetTable) commitAll(pending map[offsetKey]storedOffset, marker int64) {
	for k, o := range pending {
		if o.at >= t.committed[k].at {
			t.commit(k, o, marker)
		}
	}
}

// commit applies an offset that takes effect with the record at the given place in the log.
func (t *offsetTable) commit(k offsetKey, o storedOffset, at int64) {
	old := t.committed[k]
	if old.topicID == o.topicID {
		o.sampled = old.sampled
		o.isSampled = old.isSampled
	}
	o.removal = cmp.Or(t.removed[k].removal, old.removal)
	if at < t.sampleEnd {
		o.sampled = o.offset
		o.isSampled = true
	}
	t.committed[k] = o
	delete(t.removed, k)
}

// compare returns the first of the source's offsets that the table lacks as a problem, and the time
// of the oldest commit among them.
func (t *offsetTable) compare(source []groupOffset) (problem string, oldest time.Time) {
	for _, o := range source {
		own, has := t.committed[offsetKey{string(o.Group), o.Topic, o.Partition}]
		if !has || own.offset != o.Offset {
			return fmt.Sprintf("it lacks the offset %d that the source reports for the group "+
				"%.100q; if that lasts, the source keeps offsets elsewhere, and needs a new "+
				"mirror whose login may not read this topic", o.Offset, o.Group), oldest
		}
		if at := time.UnixMilli(own.timestamp); own.timestamp > 0 &&
			(oldest.IsZero() || at.Before(oldest)) {
			oldest = at
		}
	}
	return "", oldest
}

// compareOffsets lists in States the partitions of __consumer_offsets that it has compared.
func (m *Mirror) compareOffsets(ctx context.Context, source []groupOffset, a *answer) {
	ctx, cancel := context.WithTimeout(ctx, scanTimeout)
	defer cancel()
	t := m.link.node.Image().Topic(cluster.ConsumerOffsets)
	if t == nil {
		return
	}
	byIndex := map[int32][]groupOffset{}
	for _, o := range source {
		index := protocol.CoordinatorPartition(string(o.Group), int32(len(t.Partitions)))
		byIndex[index] = append(byIndex[index], o)
	}
	m.tables.Lock()
	defer m.tables.Unlock()
	for index := range int32(len(t.Partitions)) {
		replica := m.link.leader(t, index)
		if replica == nil {
			continue
		}
		s := &state{Key: keyOf(t.ID, index)}
		a.States = append(a.States, s)
		if byIndex[index] == nil {
			continue
		}
		end := replica.Offsets().HW
		table := m.tables.of(replica, t.Partitions[index].LeaderEpoch, span{to: end})
		if err := table.catchUp(ctx, end); err != nil {
			s.Problem = readProblem(ctx, err)
			continue
		}
		s.Problem, s.OldestCommit = table.compare(byIndex[index])
	}
}

func readProblem(ctx context.Context, err error) string {
	if ctx.Err() != nil {
		return "its offsets are still being read"
	}
	return fmt.Sprint("its offsets cannot be read: ", err)
}
