package partition

import (
	"path/filepath"
	"slices"
	"strings"
	"time"

	"oncelog/log"
	"oncelog/logdir"
)

// A mirror follows the log start offset of its source, but cannot tell a deletion from a loss. So
// it sets aside the segments that the source's retention would have kept.

// Some topics are trimmed all the time, such as the repartition topics of Kafka Streams. Their
// segments must not fill the disk.
const (
	maxAsideCopies  = 4 // of one partition
	minFreeFraction = 4 // at least a quarter of the disk stays free
)

// UnexpiredUntil returns when the last segments expire that this process has set aside, or zero.
func (m Mirror) UnexpiredUntil() time.Time {
	if until := m.p.mirror.unexpiredUntil.Load(); until != nil && time.Now().Before(*until) {
		return *until
	}
	return time.Time{}
}

// unexpiredLocked reports whether a mirror's source has removed the first n segments early.
func (p *Partition) unexpiredLocked(segments []log.Segment, n int, now time.Time) bool {
	cfg := p.cfg.Load()
	for n > 0 && segments[n-1].Size == 0 {
		n--
	}
	switch {
	case n == 0, !p.mirror.copies.Load(), cfg.RollEarly, p.env.dir.asideLifetime() == 0:
		return false
	case !cfg.CleanupDelete:
		return true
	case cfg.SourceRetentionBytes >= 0 && totalSize(segments[n:]) >= cfg.SourceRetentionBytes:
		return false
	}
	age, err := ageMillis(p.log, segments[n-1], TierRange{}, now)
	return err != nil || cfg.SourceRetentionMs < 0 || age <= cfg.SourceRetentionMs
}

// keepUnexpired moves the records of removed segments to logdir.TruncatedDir, if there is room. The
// caller still unlinks the segments. A crash before the move loses the records.
func (p *Partition) keepUnexpired(removed []log.Removed) {
	dir := p.env.dir
	total, usable, err := p.env.fsys.Usage(dir.dir)
	if err != nil || usable < total/minFreeFraction || dir.countCopiesOf(p.key) >= maxAsideCopies {
		return
	}
	staged := filepath.Join(dir.dir, p.suffixedName(supersededSuffix))
	if err := p.stageRemoved(staged, removed); err != nil {
		p.logger().Warn("cannot keep the records that the mirror's source has deleted", "err", err)
	}
	p.env.scheduler.After(0, func(time.Time) { // The syncs must not hold up appends.
		err := logdir.SyncTopicID(p.env.fsys, staged, p.id)
		if err == nil {
			err = p.env.fsys.SyncDir(staged)
		}
		if err == nil {
			err = dir.setAside(staged, p.key)
		}
		if err != nil {
			p.logger().Warn("cannot keep the records that the mirror's source has deleted",
				"err", err)
			return
		}
		p.mirror.unexpiredUntil.Store(new(time.Now().Add(dir.asideLifetime())))
	})
}

func (p *Partition) stageRemoved(staged string, removed []log.Removed) error {
	if err := p.env.fsys.MkdirAll(staged, 0o755); err != nil {
		return err
	}
	for _, r := range removed {
		name := log.FileName(r.Base, log.ExtLog)
		i := slices.IndexFunc(r.Files, func(path string) bool {
			return strings.HasPrefix(filepath.Base(path), name)
		})
		if i < 0 || r.Size == 0 {
			continue
		}
		if err := p.env.fsys.Rename(r.Files[i], filepath.Join(staged, name)); err != nil {
			return err
		}
	}
	return logdir.WriteTopicID(p.env.fsys, staged, p.id)
}
