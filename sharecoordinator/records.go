package sharecoordinator

import (
	"fmt"

	"oncelog/coordinator"
	"oncelog/internal/flex"
)

// Record types.
const (
	snapshotType = 0
	updateType   = 1
)

// batchBytes is the size of an encoded StateBatch without tagged fields.
const batchBytes = 20

// A value is the value of a snapshot or an update. An update has no state epoch and no timestamps.
type value struct {
	State
	snapshotEpoch    int32
	created, written int64 // Unix milliseconds; they differ in a repeated snapshot
}

// encode returns a record of the given type. A nil v makes it a tombstone.
func encode(kind int16, k Key, v *value) coordinator.KeyValue {
	size := 72 + len(k.Group)
	if v != nil {
		size += batchBytes * len(v.Batches)
	}
	w := flex.Writer{Buf: make([]byte, 0, size)}
	w.Int16(kind)
	w.KeyString(k.Group)
	w.ID(k.TopicID)
	w.Int32(k.Partition)
	if v == nil {
		return coordinator.KeyValue{Key: w.Buf}
	}
	split := len(w.Buf)
	w.Int16(0)
	w.Int32(v.snapshotEpoch)
	if kind == snapshotType {
		w.Int32(v.StateEpoch)
	}
	w.Int32(v.LeaderEpoch)
	w.Int64(v.StartOffset)
	if kind == snapshotType {
		w.Int64(v.created)
		w.Int64(v.written)
	}
	w.Count(len(v.Batches))
	for _, b := range v.Batches {
		w.Int64(b.First)
		w.Int64(b.Last)
		w.Byte(byte(b.State))
		w.Int16(b.Count)
		w.Tags()
	}
	w.Tags()
	w.Tag(0, v.CompleteCount != -1, func() { w.Int32(v.CompleteCount) })
	return coordinator.KeyValue{Key: w.Buf[:split:split], Value: w.Buf[split:]}
}

// decodeKey returns the type of a record and, if the type is known, its share partition.
func decodeKey(b []byte) (kind int16, k Key, err error) {
	r := flex.Reader{Src: b}
	kind = r.Int16()
	if kind == snapshotType || kind == updateType {
		k = Key{r.KeyString(), r.ID(), r.Int32()}
	}
	if r.Err != nil {
		return 0, Key{}, fmt.Errorf("share state key: %w", r.Err)
	}
	return kind, k, nil
}

func decodeValue(kind int16, b []byte) (v value, err error) {
	r := flex.Reader{Src: b}
	if r.Int16() != 0 {
		r.Fail("unknown version")
	}
	v.snapshotEpoch = r.Int32()
	if kind == snapshotType {
		v.StateEpoch = r.Int32()
	}
	v.LeaderEpoch = r.Int32()
	v.StartOffset = r.Int64()
	v.CompleteCount = -1
	if kind == snapshotType {
		v.created = r.Int64()
		v.written = r.Int64()
	}
	v.Batches = flex.ReadList(r.Count(batchBytes), func() StateBatch {
		b := StateBatch{r.Int64(), r.Int64(), int8(r.Byte()), r.Int16()}
		r.Tags(nil)
		return b
	})
	r.Tags(func(tag uint64) bool {
		if tag == 0 {
			v.CompleteCount = r.Int32()
		}
		return tag == 0
	})
	if r.Err != nil {
		return value{}, fmt.Errorf("share state value: %w", r.Err)
	}
	return v, nil
}
