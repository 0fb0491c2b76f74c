package partition

import (
	"math"
	"time"

	"oncelog/config"
	"oncelog/log"
)

// dirtyRange is the cleanable part of a log.
type dirtyRange struct {
	from, to   int64 // first dirty offset; base of the first segment that is not cleanable
	cleanBytes int64 // size of the segments below from
	bytes      int64 // size of the segments in [from, to)
	// overdue is how far the oldest segment exceeds max.compaction.lag.ms. If it is positive, the
	// range is compacted regardless of the dirty ratio.
	overdue time.Duration
	// urgent lowers min.cleanable.dirty.ratio to UrgentDirtyRatio.
	urgent bool
	// truncations is the log's truncation count. The range is void once that changes.
	truncations int64
}

// ratio returns the dirty ratio, as defined by min.cleanable.dirty.ratio.
func (d dirtyRange) ratio() float64 {
	if d.bytes == 0 {
		return 0
	}
	return float64(d.bytes) / float64(d.cleanBytes+d.bytes)
}

func (d dirtyRange) needsCompaction(cfg *config.Topic) bool {
	return d.bytes > 0 && (d.overdue > 0 || d.ratio() > cfg.MinCleanableDirtyRatio ||
		d.urgent && d.ratio() >= UrgentDirtyRatio)
}

// findDirty returns the cleanable range. recheck is the time until a compaction lag expires and may
// change the result, or 0 for never.
func (p *Partition) findDirty(now time.Time) (d dirtyRange, recheck time.Duration, err error) {
	cfg := p.cfg.Load()
	if p.log == nil || p.Err() != nil || !cfg.CleanupCompact || p.cleaning.excluded.Load() > 0 {
		return d, 0, nil
	}
	truncations := p.log.Truncations()
	defer func() {
		d.truncations = truncations
		if p.log.Truncations() != truncations {
			err = errStopped
		}
	}()
	segments := p.log.Segments()
	if len(segments) == 1 {
		return d, 0, nil
	}
	from := p.cleaning.firstDirty(&p.storage, cfg)
	dirtySegments := segments[:len(segments)-1]
	for len(dirtySegments) > 0 && dirtySegments[0].Next <= from {
		dirtySegments = dirtySegments[1:]
	}
	to := segments[len(segments)-1].Base
	to, recheck, err = applyMinLag(p.log, dirtySegments, to, cfg.MinCompactionLagMs, now)
	if err != nil {
		return d, 0, err
	}
	overdue, soon, err := checkMaxLag(p.log, dirtySegments, cfg.MaxCompactionLagMs, now)
	if err != nil {
		return d, 0, err
	}
	recheck = sooner(recheck, soon)
	d = measureDirty(segments, from, to)
	upperBound := d
	upperBound.overdue = overdue
	upperBound.urgent = p.cleaning.urgent.Swap(false)
	if !upperBound.needsCompaction(cfg) {
		// Open transactions can only shrink the range, so avoid loading the producer state.
		return d, recheck, nil
	}
	stable := p.Offsets().LSO
	to = min(to, p.pin.compactionLimit()) // read second, so that a later pin is beyond stable
	if cfg.Mirrored {
		to = min(to, p.mirror.compactionLimit())
	}
	d = measureDirty(segments, from, min(to, stable))
	d.overdue = overdue
	d.urgent = upperBound.urgent
	p.enqueueWhenStable(segments, stable)
	return d, recheck, p.Err()
}

// applyMinLag returns the base offset of the first segment that is younger than
// min.compaction.lag.ms, and the time until it is old enough. If there is none, it returns to and
// 0.
func applyMinLag(
	l *log.Log, segments []log.Segment, to, lagMs int64, now time.Time,
) (int64, time.Duration, error) {
	if lagMs <= 0 {
		return to, 0, nil
	}
	for _, s := range segments {
		largest, err := l.LargestTimestamp(s.Base)
		if err != nil {
			return to, 0, err
		}
		if age := now.UnixMilli() - largest; age < lagMs {
			return s.Base, millis(lagMs - age), nil
		}
	}
	return to, 0, nil
}

// checkMaxLag returns how far the oldest segment exceeds max.compaction.lag.ms, and the time until
// the next one does, or 0 for never.
func checkMaxLag(
	l *log.Log, segments []log.Segment, lagMs int64, now time.Time,
) (by, soon time.Duration, err error) {
	if lagMs == math.MaxInt64 {
		return 0, 0, nil
	}
	for _, s := range segments {
		first, err := l.FirstTimestamp(s.Base)
		if err != nil {
			return 0, 0, err
		}
		if first <= 0 {
			continue
		}
		switch left := first + lagMs - now.UnixMilli(); {
		case left < 0:
			by = max(by, millis(-left))
		default:
			soon = sooner(soon, millis(left+1))
		}
	}
	return by, soon, nil
}

// sooner returns the shorter of two durations, where 0 means never.
func sooner(a, b time.Duration) time.Duration {
	if a == 0 || b > 0 && b < a {
		return b
	}
	return a
}

// measureDirty returns the range of complete segments between two offsets. As in Kafka, the segment
// that contains from counts as both clean and dirty.
func measureDirty(segments []log.Segment, from, to int64) dirtyRange {
	d := dirtyRange{from: from, to: from}
	for _, s := range segments[:len(segments)-1] {
		if s.Base < from {
			d.cleanBytes += s.Size
		}
		if s.Next > from && s.Next <= to {
			d.bytes += s.Size
			d.to = s.Next
		}
	}
	return d
}

// enqueueWhenStable arranges for another evaluation when the last stable offset has passed the end
// of the segment that contains it.
func (p *Partition) enqueueWhenStable(segments []log.Segment, stable int64) {
	next := int64(math.MaxInt64)
	for _, s := range segments[:len(segments)-1] {
		if s.Next > stable {
			next = s.Next
			break
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cleaning.enqueueAt = next
	p.publishLocked() // the last stable offset may already be there
}
