package topology

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/topology/internal/codec"
	"oncelog/topology/internal/kafka"
	"oncelog/topology/internal/lane"
	"oncelog/topology/internal/table"
)

// A follower folds one partition of a lane log without claiming it.
type follower struct {
	options      *Options
	topic, logID string
	partition    int32
	shape        codec.Shape
	store        *store

	current atomic.Pointer[table.Memory] // immutable copy as of a progress record
	ready   chan struct{}                // closed once current is set
}

// awaitTopic blocks until topic exists.
func awaitTopic(
	ctx context.Context, client *kgo.Client, o *Options, topic string,
) (found kafka.Topic, err error) {
	err = retry(ctx, o.Logger, "cannot follow yet, retrying", func() error {
		topics, err := kafka.Describe(ctx, client, topic)
		found = topics[topic]
		if err == nil && found.Partitions == 0 {
			return errors.New("the topic does not exist; its topology creates it")
		}
		return err
	})
	return found, err
}

// awaitReady blocks until the table is published or ctx ends. Once per Options.Timeout it warns
// if the same transaction is still open.
func (f *follower) awaitReady(ctx context.Context, client *kgo.Client) {
	p := kafka.Partition{Topic: f.topic, Index: f.partition}
	for stable := int64(-1); ; {
		select {
		case <-f.ready:
			return
		case <-ctx.Done():
			return
		case <-time.After(f.options.Timeout):
		}
		offsets := kafka.OffsetRanges(ctx, client, map[kafka.Partition]bool{p: true})[p]
		if offsets.Stable < offsets.End && offsets.Stable == stable {
			f.options.Logger.Warn("view is blocked",
				"cause", waitsForTransaction("following", p, stable))
		}
		stable = offsets.Stable
	}
}

func (f *follower) run(ctx context.Context) error {
	defer f.store.close()
	memory := f.store.openMemory()
	return retry(ctx, f.options.Logger, "cannot follow, retrying", func() error {
		err := f.follow(ctx, memory)
		if errors.Is(err, lane.ErrOutOfRange) || errors.Is(err, errMissedDeletes) {
			memory.Reset()
		}
		return err
	})
}

var (
	errMissedDeletes = errors.New("the local table has keys that the stage does not have")
	errNoTable       = lane.Fatalf("the topic is not the table of a stage")
)

// follow reads until something fails. It publishes the table once it has reached the high
// watermark, since an earlier part of a compacted log is not a consistent state.
func (f *follower) follow(ctx context.Context, memory *table.Memory) error {
	reader, err := f.options.clientConfig().NewReader(f.partition)
	if err != nil {
		return err
	}
	defer reader.Close()
	topics, err := reader.Describe(ctx, f.topic)
	if err != nil {
		return err
	}
	if id := topics[f.topic].ID; id != "" && id != f.logID {
		return lane.Fatalf("the topic was deleted and created again; call Follow again")
	}
	start, end, err := reader.Bounds(ctx, f.topic)
	if err != nil {
		return err
	}
	if start == end && end > 0 {
		return errNoTable // compaction keeps the last claim
	}
	if position, _ := memory.State(); position.LogID != f.logID || position.Next > end {
		memory.Reset()
	}
	position, _ := memory.State()
	rebuilt := position.Next == 0 // so it cannot have missed a tombstone
	next := position.Next
	// complete means that memory is a state that the stage committed.
	complete := end == 0
	for {
		if next >= end && complete {
			err := f.publish(memory)
			if err == errMissedDeletes && rebuilt {
				return lane.Fatalf("partition %d has keys that the stage did not commit: "+
					"another program writes there", f.partition)
			}
			if err != nil {
				return err
			}
			rebuilt = false
		}
		chunk, err := reader.Read(ctx, f.topic, next, kafka.LogReadLimit)
		if err != nil {
			return err
		}
		// A marker does not prove completeness, because compaction may have removed part of its
		// transaction. In that case it has also removed the progress record. No transaction spans
		// the last stable offset.
		if n := len(chunk.Records); n > 0 {
			complete = string(chunk.Records[n-1].Key) == lane.ProgressKey
		}
		next = chunk.Next
		complete = complete || chunk.Next >= chunk.End
		lane.Fold(memory, f.logID, chunk.Records) // cannot fail in memory
	}
}

func (f *follower) publish(memory *table.Memory) error {
	position, size := memory.State()
	progress, err := lane.ParseProgress(position.Progress)
	if err != nil {
		return err
	}
	if err := lane.CheckShape(position, f.shape); err != nil {
		return lane.Fatalf("the table has another type: %w", err)
	}
	if size.Keys > 0 && position.Progress == "" {
		return errNoTable
	}
	if size.Keys > progress.Keys {
		return errMissedDeletes
	}
	if f.current.Swap(memory.Clone()) == nil {
		close(f.ready)
	}
	select {
	case <-f.store.snapshotDue():
		f.store.snapshot()
	default:
	}
	return nil
}
