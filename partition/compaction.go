package partition

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"oncelog/config"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/partition/internal/cleanedtxns"
	"oncelog/partition/internal/offsetmap"
	"oncelog/protocol"
)

// errStopped cancels a compaction because the partition, its cleanup policy or the cleaner changed.
var errStopped = errors.New("cleaning stopped")

// errMapFull stops buildMap early.
var errMapFull = errors.New("offset map is full")

// A compaction is one run of the cleaner over one partition. It is owned by one goroutine.
//
// It first maps each key in the dirty range to its last offset. It then rewrites all segments up to
// the end of the map, merging small ones. It follows Kafka's rules (KIP-98, KIP-534):
//
//   - A record is kept unless a later record has the same key.
//   - A tombstone is kept until the delete horizon of its batch.
//   - Aborted records are removed immediately.
//   - A marker gets a delete horizon once its transaction has no batches left.
//   - An empty batch is kept as a header if its producer may retry it (see lastRecord), or if it
//     holds the last offset below the high watermark.
//
// removals.go describes how followers learn of removed tombstones and markers.
type compaction struct {
	dirtyRange
	p           *Partition
	producers   *producerState // of p
	ctx         context.Context
	cfg         *config.Topic
	now         int64                                      // milliseconds
	pace        func(ctx context.Context, bytes int) error // the throttle
	bufferBytes int
	keys        *offsetmap.Map

	highWatermark int64
	last          map[int64]lastRecord // by producer ID
	txns          *cleanedtxns.Tracker
	kept          []uint64 // bitmap of the records to keep in the current batch
	filtered      []byte   // buffer for the filtered batch
	// removedMarkers maps a producer ID to the offset of its last marker that was removed from the
	// current group of segments.
	removedMarkers map[int64]int64
	// For the current group: the latest delete horizon that has expired, in milliseconds, and the
	// offset after the last tombstone or marker that was removed, or 0.
	expiry, removedBelow int64
	// openTxns maps a snapshot's offset to the producers with an open transaction in it. It is
	// loaded lazily.
	openTxns map[int64][]int64
	// recent holds the last five batches in the dirty range, oldest first, of each producer whose
	// whole window is uncommitted.
	recent map[int64]*[5]int64

	storesGaps bool         // see gaps.go
	gaps       []logdir.Gap // at the ends of the segments
	keptEnd    int64        // follows the last batch that is kept of the current group

	read, written int64 // bytes
	keyless       int64 // records dropped because they have no key
}

// lastRecord identifies the batch that must be kept for an active producer: the one with its last
// sequence number or, if its current epoch has no data, the marker of that epoch.
//
// A new copy derives its producer state from the compacted log, and so does a recovery. So the
// headers of all batches that may be retried stay too, and that of the last one which no truncation
// can remove.
type lastRecord struct {
	offset int64 // -1 for none
	from   int64 // the first offset of the epoch's data that must be kept
	epoch  int16
}

// run compacts the log and returns the new first dirty offset.
func (c *compaction) run() (end int64, err error) {
	c.p.mu.Lock()
	err = c.producers.txns.flush()
	c.p.mu.Unlock()
	if err != nil {
		return c.from, err
	}
	if err := c.captureProducers(); err != nil {
		return c.from, err
	}
	if err := c.buildMap(); err != nil {
		return c.from, err
	}
	if err := c.findGaps(); err != nil {
		return c.from, err
	}
	end = c.keys.Latest + 1
	if err := c.saveHorizon(c.p.horizon.Cover, end); err != nil {
		return c.from, err
	}
	if err := c.storeGaps(); err != nil {
		return c.from, err
	}
	c.txns = cleanedtxns.New()
	cfg := *c.cfg
	if limit := c.p.env.mergeLimit.Load(); limit > 0 && limit < int64(cfg.SegmentBytes) {
		cfg.SegmentBytes = int32(limit)
	}
	for _, g := range groupSegments(c.p.log.Segments(), end, c.to, &cfg) {
		if err := c.rewrite(g); err != nil {
			return c.from, err
		}
	}
	return end, nil
}

// captureProducers records each producer's last batch and the high watermark.
func (c *compaction) captureProducers() error {
	c.p.mu.Lock()
	defer c.p.mu.Unlock()
	if err := c.p.loadProducersLocked(); err != nil {
		return err
	}
	n, _ := c.producers.table.Len()
	c.last = make(map[int64]lastRecord, n)
	c.recent = map[int64]*[5]int64{}
	c.highWatermark = c.p.view.highWatermark()
	for e := range c.producers.table.Entries() {
		from := c.producers.table.WindowStart(e.ProducerID)
		if from >= c.highWatermark {
			from = 0
			c.recent[e.ProducerID] = new([5]int64)
		}
		c.last[e.ProducerID] = lastRecord{e.LastOffset, from, e.Epoch}
	}
	return nil
}

// step throttles I/O. It returns errStopped if the compaction has been canceled.
func (c *compaction) step(bytes int) error {
	switch {
	case c.ctx.Err() != nil, c.p.Err() != nil, c.p.cleaning.excluded.Load() > 0,
		!c.p.cfg.Load().CleanupCompact, c.p.log.Truncations() != c.truncations:
		return errStopped
	case bytes == 0:
		return nil
	}
	err := c.pace(c.ctx, bytes)
	if c.ctx.Err() != nil {
		return errStopped
	}
	return err
}

// buildMap fills the offset map from the dirty range, until the range ends or the map is full.
func (c *compaction) buildMap() error {
	aborted, err := c.producers.txns.collect(nil, c.from, c.to)
	if err != nil {
		return err
	}
	txns := cleanedtxns.New()
	txns.Expect(aborted)
	for b, err := range c.p.log.Batches(c.from) {
		if err != nil {
			return c.readError(err)
		}
		h := b.Header()
		if h.BaseOffset >= c.to {
			break
		}
		if err := errors.Join(c.step(len(b)), b.CheckCRC()); err != nil {
			return err
		}
		c.read += int64(len(b))
		err := c.mapBatch(txns, b, &h)
		if err == errMapFull {
			return nil
		}
		if err != nil {
			return fmt.Errorf("batch %d: %w: %w", h.BaseOffset, errUndecodable, err)
		}
		c.keys.Latest = h.LastOffset()
	}
	c.keys.Latest = c.to - 1
	return nil
}

// mapBatch adds the keys of a batch to the offset map.
func (c *compaction) mapBatch(
	txns *cleanedtxns.Tracker, b protocol.Batch, h *protocol.BatchHeader,
) error {
	if h.Control() {
		_, err := txns.ObserveControl(b, h)
		return err
	}
	if recent := c.recent[h.ProducerID]; recent != nil {
		recent[copy(recent[:], recent[1:])] = h.BaseOffset
		last := c.last[h.ProducerID]
		c.last[h.ProducerID] = lastRecord{last.offset, recent[0], last.epoch}
	}
	if txns.ObserveData(h) {
		return nil
	}
	return b.WalkKeys(func(r protocol.RecordInfo, id *protocol.KeyID) error {
		offset := h.BaseOffset + int64(r.OffsetDelta)
		if r.NullKey || offset < c.from {
			return nil
		}
		if !c.keys.Put(id, offset) {
			return errMapFull
		}
		c.keys.Latest = offset
		return nil
	})
}

// readError maps errors from reading a closed or trimmed log to errStopped.
func (c *compaction) readError(err error) error {
	if errors.Is(err, log.ErrOutOfRange) || errors.Is(err, log.ErrClosed) || c.p.Err() != nil {
		return errStopped
	}
	return err
}

// groupSegments divides the inactive segments that start below end and do not extend beyond to into
// groups that each fit into one segment.
func groupSegments(
	segments []log.Segment, end, to int64, cfg *config.Topic,
) (list [][]log.Segment) {
	var sum log.Segment
	for _, s := range segments[:len(segments)-1] {
		if s.Base >= end || s.Next > to {
			break
		}
		sum.Size += s.Size
		sum.OffsetIndexSize += s.OffsetIndexSize
		sum.TimeIndexSize += s.TimeIndexSize
		fits := sum.Size <= int64(cfg.SegmentBytes) &&
			max(sum.OffsetIndexSize, sum.TimeIndexSize) <= int64(cfg.SegmentIndexBytes) &&
			(s.Size == 0 || s.Next-1-sum.Base <= math.MaxInt32)
		if n := len(list); n > 0 && fits {
			list[n-1] = append(list[n-1], s)
			continue
		}
		list = append(list, []log.Segment{s})
		sum = s
	}
	return list
}

// rewrite compacts a group of segments into one.
func (c *compaction) rewrite(group []log.Segment) error {
	from := group[0].Base
	to := group[len(group)-1].Next
	aborted, err := c.producers.txns.collect(nil, from, to)
	if err != nil {
		return err
	}
	c.txns.Expect(aborted)
	c.txns.Index = nil
	c.removedMarkers = map[int64]int64{}
	c.expiry = c.now
	c.removedBelow = 0
	c.keptEnd = from
	if c.p.view.catchingUpBelow(c.to, time.Now()) {
		c.expiry -= maxRemovalDelay.Milliseconds()
	}
	defer c.p.horizon.EndRemoval()
	done, err := c.p.log.Rewrite(log.RewriteOptions{
		From:               from,
		To:                 to,
		Keep:               c.keep,
		Finish:             func() ([]byte, bool, error) { return c.finish(from, to) },
		Pace:               c.step,
		IndexIntervalBytes: c.cfg.IndexIntervalBytes,
		BufferBytes:        c.bufferBytes,
	})
	switch {
	case errors.Is(err, log.ErrReplaced), errors.Is(err, log.ErrClosed):
		return errStopped
	case err != nil:
		return err
	}
	c.read += done.Read
	c.written += done.Written
	if !done.Changed {
		return nil
	}
	c.producers.txns.rewritten(from, to, len(c.txns.Index) > 0)
	c.p.mu.Lock()
	defer c.p.mu.Unlock()
	var errs []error
	for _, base := range done.Gone {
		errs = append(errs, c.producers.snapshots.remove(base))
	}
	return errors.Join(errs...)
}

// finish encodes the transaction index of the group's new segment, and updates the producer
// snapshots and the removal horizon. It runs before the new segment replaces the group.
func (c *compaction) finish(from, to int64) (index []byte, differs bool, err error) {
	old, err := c.producers.txns.entriesIn(from, to)
	if err != nil {
		return nil, false, err
	}
	if len(c.removedMarkers) > 0 {
		err = c.endTxnsInSnapshots()
	}
	if err == nil && c.removedBelow > 0 {
		err = c.saveHorizon(c.p.horizon.BeginRemoval, c.removedBelow)
	}
	if err == nil {
		err = c.addGap(logdir.Gap{From: c.keptEnd, To: to})
	}
	return encodeTxnIndex(c.txns.Index), !slices.Equal(old, c.txns.Index), err
}

func (c *compaction) keep(b protocol.Batch) (protocol.Batch, error) {
	kept, err := c.filterBatch(b)
	if kept != nil {
		c.keptEnd = kept.Header().LastOffset() + 1
	}
	return kept, err
}

// filterBatch returns the part of a batch to keep, or nil.
func (c *compaction) filterBatch(b protocol.Batch) (protocol.Batch, error) {
	h := b.Header()
	obsolete := false
	drop := false
	if h.Control() {
		var err error
		obsolete, err = c.txns.ObserveControl(b, &h)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errUndecodable, err)
		}
		drop = obsolete && h.HasDeleteHorizon() && h.BaseTimestamp <= c.expiry
	} else {
		drop = c.txns.ObserveData(&h)
	}
	keepHeader := h.LastOffset()+1 == c.highWatermark || h.ProducerID >= 0 && c.isLastOfProducer(&h)
	switch {
	case h.NumRecords == 0 && keepHeader:
		return b, nil
	case (drop || h.NumRecords == 0) && !keepHeader:
		c.noteRemoved(&h)
		return nil, nil
	case drop:
		c.noteRemoved(&h)
		return c.filter(b, func(int) bool { return false }, 0)
	case h.Control():
		if obsolete && !h.HasDeleteHorizon() {
			return c.filter(b, func(int) bool { return true }, c.horizon())
		}
		return b, nil
	}
	return c.filterRecords(b, &h, keepHeader)
}

// noteRemoved records the removal of a batch if it is a marker.
func (c *compaction) noteRemoved(h *protocol.BatchHeader) {
	if h.Control() {
		c.removedMarkers[h.ProducerID] = h.LastOffset()
		if h.NumRecords > 0 {
			c.removedBelow = h.LastOffset() + 1
		}
	}
}

func (c *compaction) isLastOfProducer(h *protocol.BatchHeader) bool {
	last, ok := c.last[h.ProducerID]
	if !ok {
		return false
	}
	if last.offset >= 0 {
		return h.LastOffset() == last.offset ||
			!h.Control() && h.ProducerEpoch == last.epoch && h.BaseOffset >= last.from
	}
	return h.Control() && h.ProducerEpoch == last.epoch
}

// filterRecords removes the obsolete records of a data batch. If keepHeader is set, it returns an
// empty batch instead of nil.
func (c *compaction) filterRecords(
	b protocol.Batch, h *protocol.BatchHeader, keepHeader bool,
) (protocol.Batch, error) {
	c.kept = c.kept[:0]
	kept := 0
	tombstones := false
	expired := h.HasDeleteHorizon() && h.BaseTimestamp <= c.expiry
	decide := func(r protocol.RecordInfo, id *protocol.KeyID) error {
		if r.Index%64 == 0 {
			c.kept = append(c.kept, 0)
		}
		if offset := h.BaseOffset + int64(r.OffsetDelta); offset <= c.keys.Latest {
			if r.NullKey {
				c.keyless++
				return nil
			}
			if offset < c.keys.Get(id) {
				return nil
			}
			if r.NullValue && expired {
				c.removedBelow = offset + 1
				return nil
			}
		}
		c.kept[r.Index/64] |= 1 << (r.Index % 64)
		kept++
		tombstones = tombstones || r.NullValue
		return nil
	}
	if err := b.WalkKeys(decide); err != nil {
		return nil, fmt.Errorf("%w: %w", errUndecodable, err)
	}
	horizon := int64(0)
	if tombstones && !h.HasDeleteHorizon() {
		horizon = c.horizon()
	}
	switch {
	case kept == 0 && !keepHeader:
		return nil, nil
	case kept == int(h.NumRecords) && horizon == 0:
		return b, nil
	}
	return c.filter(b, func(i int) bool { return c.kept[i/64]>>(i%64)&1 == 1 }, horizon)
}

func (c *compaction) horizon() int64 { return c.now + c.cfg.DeleteRetentionMs }

func (c *compaction) filter(
	b protocol.Batch, keep func(int) bool, horizon int64,
) (protocol.Batch, error) {
	filtered, err := b.Filter(c.filtered[:0], protocol.FilterOptions{Keep: keep, Horizon: horizon})
	if err == nil {
		c.filtered = filtered
	}
	return filtered, err
}

// endTxnsInSnapshots updates the producer snapshots that show a transaction as open whose marker is
// about to be removed. Otherwise, a replay from such a snapshot would keep the transaction open
// forever. The update is safe even if the rewrite fails, because the transaction has no batches
// left.
func (c *compaction) endTxnsInSnapshots() error {
	c.loadOpenTxns()
	for offset, producers := range c.openTxns {
		var closed []int64
		for _, id := range producers {
			if marker, removed := c.removedMarkers[id]; removed && marker >= offset {
				closed = append(closed, id)
			}
		}
		if len(closed) == 0 {
			continue
		}
		if err := c.producers.snapshots.endTxns(offset, closed); err != nil {
			return err
		}
		c.openTxns[offset] = slices.DeleteFunc(producers, func(id int64) bool {
			return slices.Contains(closed, id)
		})
	}
	return nil
}

// loadOpenTxns reads the open transactions of the snapshots up to the end of the dirty range.
func (c *compaction) loadOpenTxns() {
	if c.openTxns != nil {
		return
	}
	c.p.mu.Lock()
	offsets := slices.Clone(c.producers.snapshots.offsets)
	c.p.mu.Unlock()
	c.openTxns = map[int64][]int64{}
	for _, offset := range offsets {
		if offset > c.to {
			break
		}
		entries, _, err := c.producers.snapshots.read(offset)
		if entries == nil && isNotExist(err) {
			continue // removed by retention
		}
		for _, e := range entries {
			if e.TxnFirstOffset >= 0 {
				c.openTxns[offset] = append(c.openTxns[offset], e.ProducerID)
			}
		}
	}
}
