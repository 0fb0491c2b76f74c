package topology

import (
	"context"
	"errors"
	"fmt"
	"time"

	"oncelog/topology/internal/lane"
)

// A Batch is a run of consecutive committed records of one input partition.
type Batch[V any] struct {
	ID        int64 // 1, 2, 3... in each partition; only the Skip options leave gaps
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
	Headers   Headers   `json:",omitzero"`
}

// An Attempt identifies one call of a process function. Within a lane it is unique and increases,
// also across processes. Use it in logs and requests; results must not depend on it.
type Attempt struct {
	Claim  int64 // log offset at which this process claimed the lane
	Number int64 // counts the calls since then
}

func (a Attempt) String() string { return fmt.Sprintf("%d.%d", a.Claim, a.Number) }

var errNoTimestamp = errors.New("it has no timestamp; take the time from its value with TimeFrom")

func decodeBatch[V any](ctx context.Context, a *lane.Attempt, from Stream[V]) (Batch[V], error) {
	awaits := from.codec.Await != nil
	a.Decoding.Store(awaits)
	// The driver may see the timeout only after the codec has returned because of it.
	defer func() { a.Decoding.Store(awaits && ctx.Err() != nil) }()
	records := make([]Record[V], len(a.Records))
	var bad lane.BadRecords
	for i := range a.Records {
		in := &a.Records[i]
		out := &records[i]
		out.Key = string(in.Key)
		out.Offset = in.Offset
		out.Time = fromMillis(in.TimeMillis)
		out.Headers.packed = in.Headers
		out.Tombstone = in.Value == nil
		if out.Tombstone && from.timeOf == nil {
			a.NoteTime(in.TimeMillis)
		}
		if out.Tombstone {
			continue
		}
		switch err := from.decode(ctx, in.Value, out, a.NowMillis); {
		case err == nil && out.Time.UnixMilli() < 0 && a.SetsWatermark():
			bad = append(bad, lane.BadRecord{Record: *in, Err: errNoTimestamp})
		case err == nil:
			a.NoteTime(out.Time.UnixMilli())
		case errors.Is(err, ErrRetry):
			return Batch[V]{}, fmt.Errorf("decode offset %d: %w", in.Offset, err)
		case ctx.Err() != nil:
			return Batch[V]{}, fmt.Errorf("decode offset %d: %w: %w", in.Offset, ErrRetry, err)
		default:
			bad = append(bad, lane.BadRecord{Record: *in, Err: fmt.Errorf("decode: %w", err)})
		}
	}
	if bad != nil {
		return Batch[V]{}, bad
	}
	return Batch[V]{a.BatchID, a.Partition, Attempt{a.Claim, a.Number}, records}, nil
}

func (s Stream[V]) decode(
	ctx context.Context, value []byte, into *Record[V], nowMillis int64,
) (err error) {
	into.Value, err = s.codec.DecodeIn(ctx, value)
	if err != nil || s.timeOf == nil {
		return err
	}
	millis := (*s.timeOf)(into.Value).UnixMilli()
	into.Time = fromMillis(millis)
	if millis < 0 || nowMillis > 0 && millis > nowMillis+time.Hour.Milliseconds() {
		return fmt.Errorf("its time %s is before 1970 or in the future",
			into.Time.Format(time.RFC3339))
	}
	return nil
}
