package mirror

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/controlmarkers"
	"oncelog/partition"
	"oncelog/protocol"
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
}

// An offsetTable holds the committed offsets in a partition of __consumer_offsets.
type offsetTable struct {
	replica   *partition.Partition
	epoch     int32
	next      int64 // the records below it are applied
	horizon   int64 // the removal horizon at the first read
	committed map[offsetKey]storedOffset
	pending   map[int64]map[offsetKey]storedOffset // by producer id
}

// offsetTables keeps the tables between attempts, so a long log is read only once.
type offsetTables struct {
	sync.Mutex // held while a table is read
	byIndex    map[int32]*offsetTable
}

// of returns the table of a replica. The caller holds the lock.
func (ts *offsetTables) of(replica *partition.Partition, epoch int32) *offsetTable {
	horizon := replica.Mirror().History().Horizon
	t := ts.byIndex[replica.Index()]
	// A marker or a tombstone may have been removed before the table has seen it.
	if t == nil || t.replica != replica || t.epoch != epoch || horizon > max(t.next, t.horizon) {
		t = &offsetTable{
			replica: replica, epoch: epoch, horizon: horizon,
			committed: map[offsetKey]storedOffset{},
			pending:   map[int64]map[offsetKey]storedOffset{},
		}
	}
	if ts.byIndex == nil {
		ts.byIndex = map[int32]*offsetTable{}
	}
	ts.byIndex[replica.Index()] = t
	return t
}

func (ts *offsetTables) clear() {
	ts.Lock()
	defer ts.Unlock()
	ts.byIndex = nil
}

// catchUp applies the records up to the high watermark.
func (t *offsetTable) catchUp(ctx context.Context) error {
	o := t.replica.Offsets()
	if max(t.next, o.Start) >= o.HW {
		return nil
	}
	for b, err := range t.replica.Batches(max(t.next, o.Start)) {
		if err == nil {
			err = ctx.Err()
		}
		if err != nil || b.Header().BaseOffset >= o.HW {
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
		for k, o := range t.pending[h.ProducerID] {
			if marker.Commit && o.at >= t.committed[k].at {
				t.committed[k] = o
			}
		}
		delete(t.pending, h.ProducerID)
		return err
	}
	return eachRecord(b, func(at int64, rec protocol.Record) error {
		var key kmsg.OffsetCommitKey
		var value kmsg.OffsetCommitValue
		if !hasOffsetKey(rec) || key.ReadFrom(rec.Key) != nil {
			return nil
		}
		k := offsetKey{key.Group, key.Topic, key.Partition}
		if rec.Value == nil {
			delete(t.committed, k)
			for _, pending := range t.pending {
				delete(pending, k)
			}
			return nil
		}
		if err := value.ReadFrom(rec.Value); err != nil {
			return err
		}
		into := t.committed
		if h.Transactional() {
			if t.pending[h.ProducerID] == nil {
				t.pending[h.ProducerID] = map[offsetKey]storedOffset{}
			}
			into = t.pending[h.ProducerID]
		}
		into[k] = storedOffset{at, value.Offset, value.CommitTimestamp}
		return nil
	})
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
		table := m.tables.of(replica, t.Partitions[index].LeaderEpoch)
		switch err := table.catchUp(ctx); {
		case err == nil:
			s.Problem, s.OldestCommit = table.compare(byIndex[index])
		case ctx.Err() != nil:
			s.Problem = "its offsets are still being read"
		default:
			s.Problem = fmt.Sprint("its offsets cannot be read: ", err)
		}
	}
}
