package tiered

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/logdir"
	"oncelog/partition"
)

// A remoteLog is what a leader keeps of one partition's objects.
type remoteLog struct {
	uploading chan struct{} // held during an upload
	loading   chan struct{} // held while the manifest or an index is downloaded
	manifest  atomic.Pointer[manifest]
	index     atomic.Pointer[pieceIndex] // the last one that was read
	pinned    atomic.Pointer[int64]      // the start of the log in a point that is being made
	// failed means that an upload may have left objects. They can be deleted only after the next.
	failed atomic.Bool

	waiting time.Time // since when a segment could be copied; owned by keepTiers
}

// A manifest is immutable.
type manifest struct {
	bucket.Manifest
	key    string
	epochs []logdir.EpochStart // of the tier
}

func newManifest(m bucket.Manifest, record cluster.RemoteLog) *manifest {
	return &manifest{m, record.Manifest, epochsOf(m.Pieces, record)}
}

func idOf(p *partition.Partition) bucket.LogID {
	return bucket.LogID{Topic: p.TopicID(), Partition: p.Index()}
}

func (s *Service) recordOf(p *partition.Partition) cluster.RemoteLog {
	return s.Image().RemoteLog(p.TopicID(), p.Index())
}

func (s *Service) logOf(p *partition.Partition) *remoteLog {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.logs[idOf(p)]
	if l == nil {
		l = &remoteLog{uploading: make(chan struct{}, 1), loading: make(chan struct{}, 1)}
		s.logs[idOf(p)] = l
	}
	return l
}

// forgetLogs drops the partitions that this node does not lead, and the indexes of all.
func (s *Service) forgetLogs() {
	im := s.Image()
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, l := range s.logs {
		l.index.Store(nil)
		if t := im.TopicByID(id.Topic); t == nil || t.Partitions[id.Partition].Leader != s.NodeID {
			delete(s.logs, id)
		}
	}
}

// cached returns the manifest of a record if it is in memory, or nil.
func (l *remoteLog) cached(record cluster.RemoteLog) *manifest {
	if m := l.manifest.Load(); m != nil && m.key == record.Manifest {
		return m
	}
	if record.Manifest == "" {
		return new(manifest)
	}
	return nil
}

func (s *Service) loadManifest(
	ctx context.Context, l *remoteLog, record cluster.RemoteLog,
) (*manifest, error) {
	if m := l.cached(record); m != nil {
		return m, nil
	}
	if err := acquire(ctx, l.loading); err != nil {
		return nil, err
	}
	defer func() { <-l.loading }()
	if m := l.cached(record); m != nil {
		return m, nil
	}
	read, err := bucket.ReadManifest(ctx, s.store, record.Manifest)
	if err != nil {
		return nil, err
	}
	m := newManifest(read, record)
	l.manifest.Store(m)
	return m, nil
}

// An upload is one change of a partition's manifest.
type upload struct {
	*Service
	bucket.Upload
	bucket.Manifest // the next one
	log             *remoteLog
	replica         *partition.Partition
	record          cluster.RemoteLog // as of Upload.Index, and then what to record
}

// update lets plan change the manifest of a partition that this node leads at epoch, and records
// the result.
func (s *Service) update(
	ctx context.Context, p *partition.Partition, epoch int32, plan func(*upload) error,
) (*upload, error) {
	l := s.logOf(p)
	if err := acquire(ctx, l.uploading); err != nil {
		return nil, err
	}
	defer func() { <-l.uploading }()
	im := s.Image()
	if _, err := p.Leader().Offsets(epoch); err != nil {
		return nil, err
	}
	if !s.owns.Load() {
		return nil, s.notOwned()
	}
	u := &upload{
		Service: s, log: l, replica: p, record: im.RemoteLog(p.TopicID(), p.Index()),
		Upload: bucket.Upload{LogID: idOf(p), Index: im.BucketIndex(), LeaderEpoch: epoch},
	}
	old, err := s.loadManifest(ctx, l, u.record)
	if errors.Is(err, objstore.ErrDamaged) && u.record.Start >= u.record.End {
		s.Logger.Warn("copying a partition anew", "topic", p.Topic(), "partition", p.Index(),
			"error", err)
		old = new(manifest)
		err = nil
		l.failed.Store(true)
	}
	if err != nil {
		return nil, err
	}
	u.Manifest = bucket.Manifest{Pieces: slices.Clone(old.Pieces), Whole: old.Whole}
	if err := u.checkAfterBreak(ctx, im.Bucket().Break); err != nil {
		return nil, err
	}
	if err := plan(u); err != nil {
		return nil, err
	}
	sameKey := func(a, b bucket.Piece) bool { return a.Key == b.Key }
	if slices.EqualFunc(old.Pieces, u.Pieces, sameKey) && !l.failed.Load() {
		return u, nil
	}
	return u, u.commit(ctx)
}

// checkAfterBreak looks for each tiered piece of a manifest from before a break, because the bucket
// may be another one now. Those cannot be uploaded again, and a point without them is incomplete.
func (u *upload) checkAfterBreak(ctx context.Context, broken int64) error {
	origin, ours := u.home().ParseKey(u.record.Manifest)
	if broken == 0 || u.record.Manifest == "" || ours && origin.Index >= broken {
		return nil
	}
	u.log.failed.Store(true) // so that even an unchanged manifest is written again
	for _, p := range slices.Backward(u.Pieces) {
		if !p.InTier(u.record.Start, u.record.End) {
			continue
		}
		err := objstore.ReadAt(ctx, u.store, p.Key, make([]byte, 1), p.Bytes+p.IndexBytes-1)
		if errors.Is(err, objstore.ErrDamaged) {
			return fmt.Errorf(`%w; copy the tier's objects to this bucket, or give up the `+
				`offsets below %d with "oncelog topic trim"`, err, p.Next)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (u *upload) commit(ctx context.Context) error {
	u.log.failed.Store(true)
	next := u.record
	next.Manifest = u.home().NewKey(u.Upload, bucket.ExtDocument)
	next.Passed = u.Index
	if err := bucket.WriteDocument(ctx, u.store, next.Manifest, u.Manifest); err != nil {
		return err
	}
	err := u.change(ctx, cluster.BucketChange{Log: &next, LeaderEpoch: u.LeaderEpoch},
		func(im *cluster.Image) bool {
			u.record = im.RemoteLog(u.Topic, u.Partition)
			return u.record.Manifest == next.Manifest
		})
	if err == nil {
		u.log.manifest.Store(newManifest(u.Manifest, u.record))
		u.log.failed.Store(false)
	}
	return err
}

// put uploads an extent. A tiered piece gets an index.
func (u *upload) put(
	ctx context.Context, e partition.Extent, index *bucket.Index,
) (bucket.Piece, error) {
	p, chunks, err := bucket.Scan(io.NewSectionReader(e.Slice, 0, int64(e.Len)))
	if err != nil {
		if _, deposed := u.replica.Leader().Offsets(u.LeaderEpoch); deposed != nil {
			return p, deposed // its log may have been truncated
		}
		u.replica.Tier().Unreadable(err)
		return p, err
	}
	if index != nil {
		index.Chunks = chunks
		p.Written = u.Clock.Now().UnixMilli()
	}
	p.Key = u.home().NewKey(u.Upload, bucket.ExtPiece)
	p.Base = e.Base
	p.Next = e.Next
	p.Sparse = p.Sparse || p.Epochs[0].Start > p.Base || p.Last+1 < p.Next
	u.log.failed.Store(true)
	return p, bucket.WritePiece(ctx, u.store, &p, e.Slice, index)
}

func release(extents []partition.Extent) {
	for _, e := range extents {
		e.Release()
	}
}

// keepFrom returns the offset below which neither the log nor a point needs pieces.
func (l *remoteLog) keepFrom(logStart int64) int64 {
	if pinned := l.pinned.Load(); pinned != nil {
		return min(logStart, *pinned)
	}
	return logStart
}

// TrimTier raises the start of a partition that this node leads at epoch, and waits for the image.
// It does not need the bucket.
func (s *Service) TrimTier(
	ctx context.Context, p *partition.Partition, epoch int32, offset int64,
) error {
	l := &cluster.RemoteLog{TopicID: p.TopicID(), Partition: p.Index(), Start: offset}
	return s.change(ctx, cluster.BucketChange{Log: l, LeaderEpoch: epoch},
		func(im *cluster.Image) bool {
			return im.RemoteLog(l.TopicID, l.Partition).Start >= offset || !im.Tiered(p.Topic())
		})
}
