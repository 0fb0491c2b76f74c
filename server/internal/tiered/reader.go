package tiered

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/internal/sleep"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/partition"
	"oncelog/protocol"
)

const (
	chunksAhead = 3
	maxSearches = 8 // at once; each holds a chunk outside the cache
)

type pieceIndex struct {
	*bucket.Index
	key string
}

// Range implements partition.TierReader.
func (t *Tiering) Range(p *partition.Partition) partition.TierRange {
	r := t.recordOf(p)
	return partition.TierRange{Start: r.Start, End: r.End, LastEpoch: r.LastEpoch}
}

// Epochs implements partition.TierReader.
func (t *Tiering) Epochs(p *partition.Partition) []logdir.EpochStart {
	if m := t.logOf(p).cached(t.recordOf(p)); m != nil {
		return m.epochs
	}
	return nil
}

// Read implements partition.TierReader. A bucket that does not answer leaves the read pending.
func (t *Tiering) Read(
	p *partition.Partition, epoch int32, r partition.ReadRequest,
) (res partition.ReadResult, err error) {
	if t.link.store == nil {
		return res, fmt.Errorf("%w: %w", kerr.KafkaStorageError, errNoBucket)
	}
	k, load, err := t.cache.get(reading{p, epoch}, r.Offset, p.Offsets().Start, time.Now())
	for _, k := range load {
		offset := k.from
		if !t.link.tasks.spawn(func() { t.cache.fill(k, t.download(p, offset), time.Now()) }) {
			t.cache.fill(k, content{err: context.Canceled}, time.Now())
		}
	}
	if objstore.IsLasting(err) {
		return res, fmt.Errorf("%w: %w", kerr.KafkaStorageError, err)
	}
	if k == nil {
		return partition.ReadResult{Pending: true}, nil
	}
	lent := loan{&t.cache, k}
	c := lent.content()
	from := 0
	to := 0
	next := r.Offset
	for to < len(c.batches) {
		h := protocol.Batch(c.batches[to:]).Header()
		if h.LastOffset() < r.Offset {
			from += int(h.Size)
		} else if to+int(h.Size)-from > r.MaxBytes && (to > from || !r.MinOne) {
			break
		}
		to += int(h.Size)
		next = max(next, h.LastOffset()+1)
	}
	if to == from {
		t.cache.release(k, false)
		return partition.ReadResult{Pending: c.batches == nil}, nil
	}
	for _, a := range c.aborted {
		if a.Last >= r.Offset && a.First < next {
			res.Aborted = append(res.Aborted,
				partition.AbortedTxn{ProducerID: a.ProducerID, FirstOffset: a.First})
		}
	}
	drained := to == len(c.batches)
	res.Slice = log.MemorySlice(io.NewSectionReader(lent, int64(from), int64(to-from)),
		func() { t.cache.release(k, drained) })
	return res, nil
}

// download returns the chunk that holds an offset.
func (t *Tiering) download(p *partition.Partition, offset int64) content {
	ctx, cancel := context.WithTimeout(t.link.tasks.ctx, t.link.node.RequestTimeout())
	defer cancel()
	record := t.recordOf(p)
	c, err := t.readChunk(ctx, p, record, offset)
	c.err = t.judge(p, record, offset, err)
	return c
}

// judge reports the outcome of a read. An object may be missing because record is out of date.
func (t *Tiering) judge(
	p *partition.Partition, record cluster.RemoteLog, offset int64, err error,
) error {
	if now := t.recordOf(p); errors.Is(err, objstore.ErrDamaged) &&
		(now.Start > offset || now.End <= offset || now.Manifest != record.Manifest) {
		return errOvertaken
	}
	if t.link.tasks.ctx.Err() == nil {
		t.link.problems.set(readingWork, p.Topic(), inPartition(p, err))
	}
	return err
}

func (t *Tiering) readChunk(
	ctx context.Context, p *partition.Partition, record cluster.RemoteLog, offset int64,
) (c content, err error) {
	l := t.logOf(p)
	m, err := t.loadManifest(ctx, l, record)
	if err != nil {
		return c, err
	}
	at := slices.IndexFunc(m.Pieces, func(piece bucket.Piece) bool {
		return piece.Next > offset && piece.InTier(record.Start, record.End)
	})
	if at < 0 || offset < m.Pieces[at].Base+m.Pieces[at].Lost {
		return c, fmt.Errorf("%w: offset %d is in neither tier", objstore.ErrDamaged, offset)
	}
	piece := &m.Pieces[at]
	index, err := t.loadIndex(ctx, l, piece)
	if err != nil {
		return c, err
	}
	chunks := index.Chunks
	i := sort.Search(len(chunks), func(i int) bool { return chunks[i].Next > offset })
	if i == len(chunks) {
		return gapAfter(piece), nil
	}
	c.from = piece.Base + piece.Lost
	c.next = chunks[i].Next
	if i > 0 {
		c.from = chunks[i-1].Next
	}
	for _, next := range chunks[i:min(i+chunksAhead, len(chunks))] {
		c.ahead = append(c.ahead, next.Next)
	}
	for _, later := range m.Pieces[at+1 : min(at+1+chunksAhead-len(c.ahead), len(m.Pieces))] {
		c.ahead = append(c.ahead, later.Next)
	}
	for _, a := range index.Aborted {
		if a.Last >= c.from && a.First < c.next {
			c.aborted = append(c.aborted, a)
		}
	}
	buf := t.cache.buffer(index.ChunkSize(i))
	c.batches, err = bucket.ReadChunk(ctx, t.link.store, piece, index, i, buf)
	return c, err
}

// gapAfter returns an empty batch for the last offsets of a piece, which compaction had removed.
func gapAfter(piece *bucket.Piece) content {
	b := bucket.EmptyBatch(piece.Next-1, 1, piece.LastEpoch)
	return content{from: piece.Last + 1, next: piece.Next, batches: b}
}

func (t *Tiering) loadIndex(
	ctx context.Context, l *remoteLog, piece *bucket.Piece,
) (*bucket.Index, error) {
	if x := l.index.Load(); x != nil && x.key == piece.Key {
		return x.Index, nil
	}
	index, err := bucket.ReadIndex(ctx, t.link.store, piece)
	if err == nil && len(index.Chunks) > 1 {
		l.index.Store(&pieceIndex{index, piece.Key})
	}
	return index, err
}

// Search implements partition.TierReader. It tries again until ctx is done.
func (t *Tiering) Search(
	ctx context.Context, p *partition.Partition, _ int32, timestamp, end int64,
) (partition.FoundOffset, error) {
	none := partition.FoundOffset{Offset: -1, Timestamp: -1, LeaderEpoch: -1}
	if t.link.store == nil {
		return none, fmt.Errorf("%w: %w", kerr.KafkaStorageError, errNoBucket)
	}
	for failures := 0; ; failures++ {
		record := t.recordOf(p)
		found, ok, err := t.search(ctx, p, record, timestamp, end)
		if err == nil && ok {
			return partition.FoundOffset(found), nil
		}
		if err == nil {
			return none, nil
		}
		if ctx.Err() == nil {
			err = t.judge(p, record, record.Start, err)
		}
		if objstore.IsLasting(err) {
			return none, fmt.Errorf("%w: %w", kerr.KafkaStorageError, err)
		}
		if !sleep.For(ctx, backoff(failures, time.Second)) {
			return none, kerr.RequestTimedOut
		}
	}
}

func (t *Tiering) search(
	ctx context.Context, p *partition.Partition, record cluster.RemoteLog, timestamp, end int64,
) (found log.TimestampOffset, ok bool, err error) {
	l := t.logOf(p)
	m, err := t.loadManifest(ctx, l, record)
	if err != nil {
		return found, false, err
	}
	pieces := slices.DeleteFunc(slices.Clone(m.Pieces), func(piece bucket.Piece) bool {
		return !piece.InTier(record.Start, record.End) || piece.Base >= end
	})
	if timestamp == partition.MaxTimestamp {
		for _, piece := range pieces {
			timestamp = max(timestamp, piece.MaxTime)
		}
	}
	for i := 0; i < len(pieces) && !ok && err == nil; i++ {
		if pieces[i].MaxTime >= timestamp {
			found, ok, err = t.searchPiece(ctx, l, &pieces[i], timestamp, record.Start)
		}
	}
	return found, ok, err
}

func (t *Tiering) searchPiece(
	ctx context.Context, l *remoteLog, piece *bucket.Piece, timestamp, start int64,
) (found log.TimestampOffset, ok bool, err error) {
	if err := t.searches.acquire(ctx); err != nil {
		return found, false, err
	}
	defer t.searches.release()
	index, err := t.loadIndex(ctx, l, piece)
	for i := 0; err == nil && i < len(index.Chunks); i++ {
		var run []byte
		if c := index.Chunks[i]; c.MaxTime >= timestamp && c.Next > start {
			run, err = bucket.ReadChunk(ctx, t.link.store, piece, index, i, nil)
		}
		for err == nil && len(run) > 0 {
			h := protocol.Batch(run).Header()
			if h.MaxTimestamp >= timestamp {
				found, ok, err = log.SearchBatch(run[:h.Size], timestamp, start)
				if err != nil {
					return found, false, objstore.Corrupt(piece.Key, err)
				}
				if ok {
					return found, true, nil
				}
			}
			run = run[h.Size:]
		}
	}
	return found, false, err
}
