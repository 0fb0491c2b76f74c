package sharecoordinator

import (
	"time"

	"oncelog/coordinator"
)

// Options configures a Machine.
type Options struct {
	// UpdatesPerSnapshot is the number of updates after which a write is stored as a snapshot.
	UpdatesPerSnapshot int
	// ColdInterval and PruneInterval are the periods of the repeated snapshots and of pruning.
	ColdInterval, PruneInterval time.Duration
	// Partitions returns the number of partitions of a topic, or 0 if it does not exist.
	Partitions func(topicID [16]byte) int32
}

// A Machine holds the share partitions of one partition of __share_group_state. Only its shard may
// use it.
type Machine struct {
	options Options

	// Hard state.
	entries map[Key]*entry
	end     int64 // offset after the last record

	// Soft state.
	coldAt, pruneAt time.Time // zero if nothing is scheduled
	coldBelow       int64     // end when coldAt was set
}

// A Shard runs a Machine.
type Shard = coordinator.Shard[*Machine]

// An entry is the state of one share partition: its last snapshot with the updates merged in.
type entry struct {
	value
	fence   int32 // the highest leader epoch, which a new state epoch does not reset
	offset  int64 // of the first record that a replay needs
	updates int   // since the snapshot
}

// New returns an empty machine.
func New(o Options) *Machine { return &Machine{options: o, entries: map[Key]*entry{}} }

// Replay implements coordinator.Machine. It skips records of unknown types, as Kafka does.
func (m *Machine) Replay(offset int64, r coordinator.Record) error {
	m.end = offset + 1
	if r.IsMarker {
		return nil
	}
	kind, key, err := decodeKey(r.Key)
	if err != nil || kind != snapshotType && kind != updateType {
		return err
	}
	if r.Value == nil {
		if kind == snapshotType {
			delete(m.entries, key)
		}
		return nil
	}
	v, err := decodeValue(kind, r.Value)
	if err != nil {
		return err
	}
	e := m.entries[key]
	if e == nil {
		// Pruning may leave updates without their snapshot. A later snapshot replaces them.
		e = &entry{offset: offset}
		e.snapshotEpoch = v.snapshotEpoch
		e.StartOffset = -1
		m.entries[key] = e
	}
	e.fence = max(e.fence, v.LeaderEpoch)
	if kind == snapshotType {
		v.Batches = Merge(nil, v.Batches, v.StartOffset)
		e.value = v
		e.offset = offset
		e.updates = 0
		return nil
	}
	if v.LeaderEpoch != -1 {
		e.LeaderEpoch = v.LeaderEpoch
	}
	if v.StartOffset != -1 {
		e.StartOffset = v.StartOffset
	}
	e.CompleteCount = v.CompleteCount
	e.Batches = Merge(e.Batches, v.Batches, e.StartOffset)
	e.updates++
	return nil
}

// appending returns an Output that appends one record, and schedules snapshots and pruning.
func (m *Machine) appending(now time.Time, r coordinator.KeyValue) coordinator.Output {
	m.schedule(now)
	return coordinator.Output{Batch: coordinator.Batch{Records: []coordinator.KeyValue{r}}}
}
