package partition

import (
	"path/filepath"
	"slices"
	"strings"
	"time"

	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
)

// A mirror follows the log start offset of its source, but cannot tell a deletion from a loss. So
// it sets aside the segments that the source's retention would have kept.

// Some topics are trimmed all the time, such as the repartition topics of Kafka Streams. Their
// segments must not fill the disk.
const (
	maxAsideCopies = 4 // of one partition and kind
	// maxDeletions takes its place for deleted records, except in repartition topics. Each run of a
	// retention that is postponed adds one, and must leave room for a mistake.
	maxDeletions = 2000
	// Copies are kept while a quarter of the disk stays free. On a fuller disk, all copies together
	// may take a tenth of the free space.
	minFreeFraction  = 4
	maxAsideFraction = 10
)

// KeptAt returns when the replica has last kept such records, or zero. It knows that from the time
// before this process only if they are in logdir.TruncatedDir.
func (m Mirror) KeptAt() time.Time {
	p := m.p
	last := timeOf(p.mirror.keptAt.Load())
	copies := &p.env.dir.copies
	copies.mu.Lock()
	defer copies.mu.Unlock()
	if !last.IsZero() || len(copies.doubtful) == 0 {
		return last
	}
	for _, c := range copies.doubtful[stem(logdir.TruncatedName(p.key.Topic, p.key.Index, p.id))] {
		if c.topicID == p.id && hasMark(c.path, string(deletedRecords)) && c.began.After(last) {
			last = c.began
		}
	}
	return last
}

// UnkeptAt returns when this process last had no room for such records, or zero.
func (m Mirror) UnkeptAt() time.Time { return timeOf(m.p.mirror.unkeptAt.Load()) }

func timeOf(t *time.Time) time.Time {
	if t == nil {
		return time.Time{}
	}
	return *t
}

func (p *Partition) keepsDeleted() bool {
	return p.mirror.copies.Load() && !p.cfg.Load().Pruned && p.env.dir.asideLifetime() != 0
}

// A SourceSize is the size of the source's log after a deletion, which has left it at Start. Its
// end was between MinEnd and MaxEnd.
type SourceSize struct{ Bytes, Start, MinEnd, MaxEnd int64 }

// SetSourceSize gives the size after the source's last deletion. It is zero if that is unknown.
func (m Mirror) SetSourceSize(size SourceSize) {
	if size.Bytes == 0 {
		m.p.mirror.sourceSize.Store(nil)
	} else {
		m.p.mirror.sourceSize.Store(new(size))
	}
}

// exceedsSourceLimit reports whether the source's retention by size explains the deletion of the
// records below an offset. The source's log must then have had this log's bytes: it has fewer after
// a compaction, and more while it still has the files of a trim.
func (p *Partition) exceedsSourceLimit(offset int64) bool {
	cfg := p.cfg.Load()
	size := p.mirror.sourceSize.Load()
	_, wasCompacted := p.cleaning.checkpoint()
	switch {
	case cfg.SourceRetentionBytes < 0, cfg.CleanupCompact, wasCompacted:
		return false
	case cfg.SourceRetentionBytes == 0:
		return true
	case size == nil, size.Start < offset, size.Bytes < cfg.SourceRetentionBytes:
		return false
	}
	least, err := p.log.Distance(size.Start, min(size.MinEnd, p.log.End()))
	if err != nil || size.Bytes < least {
		return false
	}
	most, err := p.log.Distance(size.Start, min(size.MaxEnd, p.log.End()))
	return err == nil && size.Bytes <= most
}

// unexpiredLocked reports whether a mirror's source has removed the first n segments early.
func (p *Partition) unexpiredLocked(segments []log.Segment, n int, now time.Time) bool {
	cfg := p.cfg.Load()
	for n > 0 && segments[n-1].Size == 0 {
		n--
	}
	switch {
	case n == 0, !p.keepsDeleted():
		return false
	case !cfg.CleanupDelete:
		return true
	case p.exceedsSourceLimit(segments[n-1].Next):
		return false
	}
	// Retention stops at the first segment that has not expired.
	return slices.ContainsFunc(segments[:n], func(s log.Segment) bool {
		age, err := ageMillis(p.log, s, TierRange{}, now)
		return err != nil || cfg.SourceRetentionMs < 0 || age <= cfg.SourceRetentionMs
	})
}

// trimsUnexpiredLocked is like unexpiredLocked for a start that may be within a segment. Retention
// removes no record before it has expired.
func (p *Partition) trimsUnexpiredLocked(offset int64, now time.Time) bool {
	segments := p.log.Segments()
	whole := countBefore(segments, offset)
	if whole > 0 && segments[whole-1].Next > p.log.Start() &&
		p.unexpiredLocked(segments, whole, now) {
		return true
	}
	cfg := p.cfg.Load()
	if !p.unexpiredLocked(segments, min(whole+1, len(segments)), now) {
		return false
	}
	if cfg.CleanupDelete && p.exceedsSourceLimit(offset) { // Its segments may end elsewhere.
		return false
	}
	if !cfg.CleanupDelete || cfg.SourceRetentionMs < 0 {
		return true
	}
	unexpired, found, err := p.log.OffsetAt(max(now.UnixMilli()-cfg.SourceRetentionMs, 0))
	return err != nil || !found || unexpired.Offset < offset || p.mayLackTimestamp(offset-1)
}

// mayLackTimestamp reports whether the batch of an offset may have none. Its age is then unknown,
// unless a later batch has expired.
func (p *Partition) mayLackTimestamp(offset int64) bool {
	slice, err := p.log.Read(offset, 1, true, p.log.End())
	if err != nil {
		return true
	}
	defer slice.Release()
	lacks := true
	err = slice.Headers(func(h protocol.BatchHeader, _ int) bool {
		lacks = h.MaxTimestamp < 0
		return false
	})
	return lacks || err != nil
}

// restartKindLocked returns as what a log is set aside if it restarts at offset, or "".
func (f *Follower) restartKindLocked(offset int64, now time.Time) (kind asideKind) {
	p := f.p
	segments := p.log.Segments()
	skips := offset > p.log.End()
	switch {
	case f.leads && p.keepsOldLog() && !skips:
		return oldLog
	case f.leads && skips && p.log.Size() > 0 && p.keepsDeleted():
		return deletedRecords // After an outage, the settings and the clock are not checked yet.
	case !p.unexpiredLocked(segments, len(segments), now):
	case skips, offset > p.log.Start() && p.trimsUnexpiredLocked(offset, now):
		kind = deletedRecords
	case !p.cfg.Load().RollEarly:
		kind = oldLog // The source may have lost some of its records.
	}
	switch {
	case f.leads, skips:
		return kind
	case !p.mirror.at(f.epoch), !p.keepsAside(), p.log.Size() == 0:
		return ""
	case p.log.End() < p.mirroredHorizon(): // It is only a part of a new copy.
		return ""
	case kind == "", !p.hasRoomAside(kind, p.log.Size()):
		// All followers restart at once, so the leader's disk would have the only copy.
		return interimLog
	}
	return kind
}

// prepareUnexpiredLocked follows a trim of such records. Those within a segment stay in its file.
// A log that is now empty is rolled, so that its last segment can be set aside.
func (p *Partition) prepareUnexpiredLocked(now time.Time) error {
	segments := p.log.Segments()
	size := totalSize(segments[:min(countBefore(segments, p.log.Start())+1, len(segments))])
	p.mirror.keptAt.Store(new(time.Now())) // Its removal says if there is no room.
	if p.log.Start() < p.log.End() || !p.hasRoomAside(deletedRecords, size) {
		return nil
	}
	if err := p.loadProducersLocked(); err != nil {
		return err
	}
	if err := p.rollLocked(now); err != nil {
		return p.storageErrorLocked(err)
	}
	p.syncs.request()
	return nil
}

// hasRoomAside reports whether the partition may get another copy of a kind and size.
func (p *Partition) hasRoomAside(kind asideKind, size int64) bool {
	limit := maxAsideCopies
	if kind == deletedRecords && !strings.HasSuffix(p.key.Topic, "-repartition") {
		limit = maxDeletions
	}
	return p.env.dir.countCopiesOf(p.key, kind) < limit && p.fitsAside(size)
}

// fitsAside reports whether the disk has room for a copy. A log that is being replaced needs room
// for its new copy first.
func (p *Partition) fitsAside(size int64) bool {
	dir := p.env.dir
	total, free, err := p.env.fsys.Usage(dir.dir)
	if err != nil {
		return false
	}
	if info, err := p.env.fsys.Stat(filepath.Join(p.dir, logdir.ReplacementFile)); err == nil {
		free -= info.Size()
	}
	return free >= total/minFreeFraction || dir.bytesOfCopies()+size <= free/maxAsideFraction
}
