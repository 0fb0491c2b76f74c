package sharecoordinator

import (
	"slices"

	"oncelog/coordinator"
)

// A Rewinder reads one partition of __share_group_state, and takes back what share groups have done
// with records that are lost. It is owned by one goroutine.
type Rewinder struct {
	machine Machine
	trusted map[Key]int64 // the start offsets
	epochs  map[Key]int32 // their state epochs
}

// NewRewinder returns a Rewinder that has read nothing.
func NewRewinder() *Rewinder {
	return &Rewinder{Machine{entries: map[Key]*entry{}}, map[Key]int64{}, map[Key]int32{}}
}

// Replay applies the next record. The trusted records precede all others.
func (r *Rewinder) Replay(offset int64, record coordinator.KeyValue, trusted bool) error {
	err := r.machine.Replay(offset, coordinator.Record{Key: record.Key, Value: record.Value})
	if err != nil || !trusted {
		return err
	}
	_, key, _ := decodeKey(record.Key) // The machine has decoded it.
	delete(r.trusted, key)
	if e := r.machine.entries[key]; e != nil {
		r.trusted[key] = e.StartOffset
		r.epochs[key] = e.StateEpoch
	}
	return nil
}

// Snapshots returns the records after which no share partition has any state from its limit on.
// limit gets the start offset that the trusted records have, or 0.
func (r *Rewinder) Snapshots(
	limit func(k Key, trusted int64) int64,
) map[Key]coordinator.KeyValue {
	records := map[Key]coordinator.KeyValue{}
	for key, e := range r.machine.entries {
		end := limit(key, r.trusted[key])
		v := e.value
		v.StartOffset = min(v.StartOffset, end)
		v.Batches = nil
		for _, b := range e.Batches {
			b.Last = min(b.Last, end-1)
			if b.First <= b.Last {
				v.Batches = append(v.Batches, b)
			}
		}
		if v.StartOffset != e.StartOffset || !slices.Equal(v.Batches, e.Batches) {
			v.snapshotEpoch++
			v.CompleteCount = -1
			records[key] = encode(snapshotType, key, &v)
		}
	}
	return records
}

// Untrusted returns the share partitions that the other records have begun or reset.
func (r *Rewinder) Untrusted() (keys []Key) {
	for key, e := range r.machine.entries {
		start, has := r.trusted[key]
		if e.StartOffset >= 0 && (!has || start < 0 || e.StateEpoch != r.epochs[key]) {
			keys = append(keys, key)
		}
	}
	return keys
}
