package topology

import (
	"cmp"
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

// A follower folds one partition of a topic for a view, without claiming it.
type follower struct {
	options      *Options
	topic, logID string
	partition    int32
	shape        codec.Shape
	store        *store // nil for a Global, whose topic need not be a lane log
	// unblocks means that the lanes wait for the view, and may have to end an open transaction.
	unblocks bool

	publish func(*table.Memory) // takes an immutable copy
	ready   chan struct{}       // closed after the first

	reloading *atomic.Int32 // of a Global; includes this follower while it is stale
	stale     bool
}

// awaitTopic blocks until topic exists.
func awaitTopic(
	ctx context.Context, client *kgo.Client, o *Options, topic, advice string,
) (found kafka.Topic, err error) {
	err = retry(ctx, o.Logger, "cannot follow yet, retrying", func() error {
		topics, err := kafka.Describe(ctx, client, topic)
		found = topics[topic]
		if err == nil && found.Partitions == 0 {
			return errors.New("the topic does not exist; " + advice)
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
	if f.store == nil {
		defer f.setStale(false)
		return retry(ctx, f.options.Logger, "cannot follow, retrying", func() error {
			defer f.setStale(true)
			return f.withReader(ctx, f.followPlain)
		})
	}
	defer f.store.close()
	return retry(ctx, f.options.Logger, "cannot follow, retrying", func() error {
		err := f.withReader(ctx, f.followTable)
		if errors.Is(err, lane.ErrOutOfRange) || errors.Is(err, errStaleView) {
			f.store.openMemory().Reset()
		}
		return err
	})
}

func (f *follower) setStale(stale bool) {
	switch {
	case stale && !f.stale:
		f.reloading.Add(1)
	case f.stale && !stale:
		f.reloading.Add(-1)
	}
	f.stale = stale
}

var (
	errStaleView = errors.New("the local table is not that of the log")
	errNoTable   = lane.Fatalf("the topic is not the table of a stage; use Global for other topics")
	errRecreated = lane.Fatalf("the topic was deleted and created again; start the program again")
)

// withReader calls follow with the bounds of the partition.
func (f *follower) withReader(
	ctx context.Context, follow func(context.Context, *kafka.Reader, int64, int64) error,
) error {
	// After a failed fetch the client would go on at its offset, in a log that may have gone back.
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	reader, err := f.options.clientConfig().NewReader(f.partition, kafka.OnFailedFetch(stop))
	if err != nil {
		return err
	}
	defer reader.Close()
	topics, err := reader.Describe(ctx, f.topic)
	if err != nil {
		return err
	}
	if id := topics[f.topic].ID; id != "" && id != f.logID {
		if f.store == nil {
			return errRecreated
		}
		return lane.Fatalf("the topic was deleted and created again; call Follow again")
	}
	start, end, err := reader.Bounds(ctx, f.topic)
	if err == nil && f.unblocks {
		end, err = reader.StableEnd(ctx, f.topic)
	}
	if err != nil {
		return err
	}
	err = follow(ctx, reader, start, end)
	if errors.Is(err, context.Canceled) {
		return cmp.Or(context.Cause(ctx), err)
	}
	return err
}

// followPlain reads any topic from its start until something fails. Nothing could prove an earlier
// copy of such a topic.
func (f *follower) followPlain(ctx context.Context, reader *kafka.Reader, start, end int64) error {
	memory := new(table.Memory)
	isLaneLog := false
	complete := true
	for next := start; ; {
		if next >= end && complete {
			f.show(memory)
		}
		chunk, err := reader.Read(ctx, f.topic, next, kafka.TableReadLimit)
		if err != nil {
			return err
		}
		for _, r := range chunk.Records {
			isLaneLog = isLaneLog || lane.IsInternal(r)
			complete = !isLaneLog || string(r.Key) == lane.ProgressKey
		}
		next = chunk.Next
		complete = complete || chunk.Next >= chunk.End
		lane.FoldPlain(memory, chunk.Records)
	}
}

// followTable reads a lane log until something fails. It publishes the table once it has reached
// the high watermark, since an earlier part of a compacted log is not a consistent state.
func (f *follower) followTable(ctx context.Context, reader *kafka.Reader, start, end int64) error {
	if start == end && end > 0 {
		return errNoTable // compaction keeps the last claim
	}
	memory := f.store.openMemory()
	position, _ := memory.State()
	next, unproven := lane.Resume(position, f.logID)
	sawProgress := false
	if !unproven || position.Next > end {
		memory.Reset()
		next = 0
		unproven = false
	}
	rebuilt := next == 0 && !unproven // so it cannot have missed a tombstone
	// complete means that the last record ends a transaction of the stage.
	complete := end == 0
	atEnd := complete
	for {
		if next >= end && complete {
			switch err := f.check(memory, unproven, sawProgress); {
			case err == nil:
				f.show(memory)
				rebuilt = false
				unproven = false
			case err != errStaleView:
				return err
			case !atEnd: // compaction may have removed values that later records replace
			case rebuilt:
				return lane.Fatalf("partition %d has keys that the stage did not commit: "+
					"another program writes there", f.partition)
			default:
				return err
			}
		}
		chunk, err := reader.ReadTable(ctx, f.topic, next)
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
		sawProgress = sawProgress || lane.HasProgress(chunk.Records)
		atEnd = chunk.Next >= chunk.End
		complete = complete || atEnd
		lane.Fold(memory, f.logID, chunk.Records) // cannot fail in memory
	}
}

// check returns an error unless memory is a table that the stage has committed.
func (f *follower) check(memory *table.Memory, needsProof, sawProgress bool) error {
	position, size := memory.State()
	progress, err := lane.ParseProgress(position.Progress)
	if err != nil {
		return err
	}
	matches, proven := lane.Matches(memory, progress)
	proven = proven && sawProgress
	switch {
	case size.Keys > 0 && position.Progress == "":
		return errNoTable
	case proven && !matches, !proven && (needsProof || size.Keys > progress.Keys):
		return errStaleView
	}
	if err := lane.CheckShape(position, f.shape); err != nil {
		return lane.Fatalf("the table has another type: %w", err)
	}
	return nil
}

func (f *follower) show(memory *table.Memory) {
	f.publish(memory.Clone())
	f.setStale(false)
	select {
	case <-f.ready:
	default:
		close(f.ready)
	}
	if f.store == nil {
		return
	}
	select {
	case <-f.store.snapshotDue():
		f.store.snapshot()
	default:
	}
}
