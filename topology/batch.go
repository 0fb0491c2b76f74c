package topology

import (
	"fmt"
	"time"

	"oncelog/topology/internal/codec"
	"oncelog/topology/internal/lane"
)

// A Batch is a run of consecutive committed records of one input partition.
type Batch[V any] struct {
	ID        int64 // 1, 2, 3... in each partition, without gaps
	Partition int32
	Attempt   Attempt
	Records   []Record[V] // empty only if all of them were dead-lettered
}

// A Record is one decoded input record.
type Record[V any] struct {
	Key       string
	Value     V
	Offset    int64
	Time      time.Time // in UTC
	Tombstone bool      `json:",omitempty"` // the value was null, so Value is zero
}

// An Attempt identifies one call of a process function. Within a lane it is unique and increases,
// also across processes. Use it in logs and requests; results must not depend on it.
type Attempt struct {
	Claim  int64 // log offset at which this process claimed the lane
	Number int64 // counts the calls since then
}

func (a Attempt) String() string { return fmt.Sprintf("%d.%d", a.Claim, a.Number) }

func decodeBatch[V any](a *lane.Attempt, c *codec.Codec[V]) (Batch[V], error) {
	records := make([]Record[V], len(a.Records))
	var bad lane.BadRecords
	for i := range a.Records {
		in := &a.Records[i]
		out := &records[i]
		out.Key = string(in.Key)
		out.Offset = in.Offset
		out.Time = time.UnixMilli(in.TimeMillis).UTC()
		out.Tombstone = in.Value == nil
		if out.Tombstone {
			continue
		}
		var err error
		out.Value, err = c.Decode(in.Value)
		if err != nil {
			bad = append(bad, lane.BadRecord{Record: *in, Err: fmt.Errorf("decode: %w", err)})
		}
	}
	if bad != nil {
		return Batch[V]{}, bad
	}
	return Batch[V]{a.BatchID, a.Partition, Attempt{a.Claim, a.Number}, records}, nil
}
