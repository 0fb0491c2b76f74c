package tiered

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/logdir"
	"oncelog/partition"
	"oncelog/protocol/report"
)

// A remoteLog is what a leader keeps of one partition's tier.
type remoteLog struct {
	loading  semaphore // held while the manifest is downloaded
	manifest atomic.Pointer[manifest]
	index    atomic.Pointer[pieceIndex] // the index that was read last
	damaged  atomic.Pointer[[]string]   // objects that the next turn uploads again if it can
	// failed means that an upload may have left objects. They can be deleted only after the next.
	failed atomic.Bool
	stats  atomic.Pointer[tierStats]
}

func (l *remoteLog) addDamaged(key string) {
	for {
		old := l.damaged.Load()
		keys := []string{key}
		if old != nil && slices.Contains(*old, key) {
			return
		}
		if old != nil {
			keys = append(keys, *old...)
		}
		if l.damaged.CompareAndSwap(old, &keys) {
			return
		}
	}
}

// tierStats describe a partition as it was last looked at. They are immutable.
type tierStats struct {
	topic           string
	tiered, waiting int64     // bytes
	since           time.Time // when a closed segment began to wait, or zero
	held            *report.HeldTier
}

// A manifest is immutable.
type manifest struct {
	bucket.Manifest
	record cluster.RemoteLog // to which the other fields belong
	epochs []logdir.EpochStart
	bytes  int64
	sparse bool
	tidy   bool // each piece is in the tier
	holes  []span
}

func newManifest(m bucket.Manifest, record cluster.RemoteLog) *manifest {
	tier := inTier(m.Pieces, record)
	return &manifest{
		Manifest: m, record: record, epochs: epochsOf(tier), bytes: sizeOf(tier),
		sparse: slices.ContainsFunc(tier, func(p bucket.Piece) bool { return p.Sparse }),
		tidy:   len(tier) == len(m.Pieces), holes: holesOf(tier, record),
	}
}

func idOf(p *partition.Partition) bucket.LogID {
	return bucket.LogID{Topic: p.TopicID(), Partition: p.Index()}
}

func (t *Tiering) recordOf(p *partition.Partition) cluster.RemoteLog {
	return t.link.node.Image().RemoteLog(p.TopicID(), p.Index())
}

func (t *Tiering) logOf(p *partition.Partition) *remoteLog {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.logs[idOf(p)]
	if l == nil {
		l = &remoteLog{loading: make(semaphore, 1)}
		t.logs[idOf(p)] = l
	}
	return l
}

// cached returns the manifest of a record if it is in memory, or nil.
func (l *remoteLog) cached(record cluster.RemoteLog) *manifest {
	m := l.manifest.Load()
	switch {
	case record.Manifest == "":
		return newManifest(bucket.Manifest{}, record)
	case m == nil || m.record.Manifest != record.Manifest:
		return nil
	case m.record.Start == record.Start && m.record.End == record.End:
		return m
	}
	trimmed := newManifest(m.Manifest, record)
	l.manifest.CompareAndSwap(m, trimmed)
	return trimmed
}

func (t *Tiering) loadManifest(
	ctx context.Context, l *remoteLog, record cluster.RemoteLog,
) (*manifest, error) {
	if m := l.cached(record); m != nil {
		return m, nil
	}
	if err := l.loading.acquire(ctx); err != nil {
		return nil, err
	}
	defer l.loading.release()
	if m := l.cached(record); m != nil {
		return m, nil
	}
	read, err := bucket.ReadManifest(ctx, t.link.store, record.Manifest)
	if err != nil {
		return nil, err
	}
	m := newManifest(read, record)
	l.manifest.Store(m)
	return m, nil
}

// describe returns the size of a tier in a backup, and whether it has gaps. A damaged manifest
// must not keep the other records from being backed up, so the tier then counts as empty.
func (t *Tiering) describe(
	ctx context.Context, p *partition.Partition, b bucket.Bounds,
) (bytes int64, sparse bool) {
	pinned := cluster.RemoteLog{Manifest: b.Manifest, Start: b.Start, End: b.TieredEnd}
	m := t.logOf(p).manifest.Load()
	if m == nil || m.record.Manifest != b.Manifest {
		read, _ := bucket.ReadManifest(ctx, t.link.store, b.Manifest)
		m = newManifest(read, pinned)
	} else if m.record.Start != b.Start || m.record.End != b.TieredEnd {
		m = newManifest(m.Manifest, pinned)
	}
	return m.bytes, m.sparse
}
