package partition

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/config"
	"oncelog/log"
)

// applyRetention removes the segments below the log start offset and, under the delete policy,
// those that exceed retention.bytes or retention.ms. A tiered topic has its own local limits.
func (p *Partition) applyRetention(now time.Time) (err error) {
	defer p.failOnPanic(&err)
	if err := p.Err(); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	pinned := p.pin.stable.Load() > 0
	p.pin.retentionDue = pinned
	if pinned && p.pin.tierEnd == 0 {
		return nil
	}
	defer p.mu.future.check(&p.storage, p.cfg.Load(), now)
	defer p.requestMissingSnapshotLocked()
	tier := p.tierRange()
	highWatermark := p.view.highWatermark()
	limit := highWatermark
	if pinned {
		limit = min(limit, p.pin.tierEnd)
	}
	if err := p.trimLocked(min(tier.Start, limit)); err != nil {
		return err
	}
	segments := p.log.Segments()
	n, err := countExpired(p.log, segments, p.cfg.Load(), tier, limit, now)
	if err != nil {
		return err
	}
	if n == len(segments) { // in a tiered topic, this lets the segment be copied
		if err := p.rollLocked(now); err != nil {
			err = p.storageErrorLocked(err)
			if p.Err() != nil {
				return err
			}
			n-- // the disk is full, and the closed segments make room
		}
	}
	n = min(n, p.countRemovable(segments, tier))
	n = p.countConfirmedLocked(segments[:n], tier)
	for i, s := range segments[:n] { // a crash may end the removal after any of them
		if p.awaitsSnapshotLocked(s.Next) {
			n = i
			break
		}
	}
	if n == 0 {
		return nil
	}
	guards := p.guardsTrimmed()
	if guards { // The next run removes the others.
		n = max(p.countGuarded(segments[:n]), 1)
	}
	base := segments[n-1].Next
	staged := ""
	if guards || p.unexpiredLocked(segments, n, now) {
		staged = p.beginAside(deletedRecords, totalSize(segments[:n]))
	}
	removed, err := p.removeBeforeLocked(base)
	p.finishAside(staged, removed)
	for _, r := range removed {
		p.unlinkLater(r)
	}
	if err == nil {
		p.logger().Info("retention removed segments", "segments", len(removed), "start", base)
	}
	return err
}

// awaitsSnapshotLocked reports whether the segment before base must stay because the disk does not
// take its producers. Their records remain in the tier, so a forgotten retry would be a
// duplicate. A later snapshot is not enough: a recovery or a truncation may remove it.
func (p *Partition) awaitsSnapshotLocked(base int64) bool {
	if t := p.tierRange(); !p.usesTier(t) || base <= t.Start {
		return false
	}
	err := p.producers.snapshots.rebuild(base)
	if err != nil && !isNoSpace(err) {
		p.logger().Warn("cannot write producer snapshot", "offset", base, "err", err)
	}
	return errors.As(err, new(syscall.Errno)) // waiting does not help a corrupt segment
}

// requestMissingSnapshotLocked saves the producers of removed segments, if a full disk has
// prevented their snapshot. No replay can find them any more.
func (p *Partition) requestMissingSnapshotLocked() {
	if !p.producers.loaded.Load() {
		return
	}
	saved := p.producers.snapshots.offsets
	first := p.log.First()
	if n, _ := p.producers.table.Len(); n > 0 && first > 0 &&
		(len(saved) == 0 || saved[len(saved)-1] < first) {
		p.syncs.advanceNext.Store(true)
		p.syncs.request()
	}
}

// removeBeforeLocked removes the segments below the one at base, with their derived state. The
// caller unlinks their files.
func (p *Partition) removeBeforeLocked(base int64) ([]log.Removed, error) {
	if base > p.log.Start() {
		if err := p.log.TrimTo(base); err != nil {
			return nil, p.storageErrorLocked(err)
		}
	}
	removed, err := p.log.RemoveBefore(base)
	if err != nil {
		return nil, p.fail(err)
	}
	for _, r := range removed {
		err := p.producers.snapshots.removeBelow(r.Next)
		if err == nil {
			err = p.producers.txns.drop(r.Base)
		}
		if err != nil {
			return removed, p.fail(err)
		}
	}
	return removed, p.afterTrimLocked()
}

// countExpired returns the number of leading segments that retention may remove.
func countExpired(
	l *log.Log, segments []log.Segment, cfg *config.Topic, tier TierRange, highWatermark int64,
	now time.Time,
) (n int, err error) {
	start := l.Start()
	// A segment is removable if it is fully committed and is not an empty active segment.
	removable := func(i int) bool {
		return i < len(segments) && highWatermark >= segments[i].Next &&
			(i+1 < len(segments) || segments[i].Size > 0)
	}
	for removable(n) && n+1 < len(segments) && segments[n+1].Base <= start {
		n++
	}
	maxBytes := cfg.RetentionBytes
	maxAge := cfg.RetentionMs
	if cfg.Tiered {
		maxBytes = cfg.LocalRetentionBytes
		maxAge = cfg.LocalRetentionMs
	}
	if !cfg.CleanupDelete && (!cfg.Tiered || cfg.CopyDisabled) {
		return n, nil
	}
	excess := totalSize(segments[n:]) - maxBytes
	if maxBytes >= 0 {
		for removable(n) && excess-segments[n].Size >= 0 {
			excess -= segments[n].Size
			n++
		}
	}
	for maxAge >= 0 && removable(n) {
		age, err := ageMillis(l, segments[n], tier, now)
		if err != nil {
			return n, err
		}
		if age <= maxAge {
			break
		}
		n++
	}
	return n, nil
}

// ageMillis returns the time since the greatest timestamp of a segment. If that is in the future
// and the tier has the segment, the age counts from the last write instead (KAFKA-20609). Removing
// such a segment loses no record, so a producer's wrong clock need not fill the disk.
func ageMillis(l *log.Log, s log.Segment, tier TierRange, now time.Time) (int64, error) {
	since, err := l.LargestTimestamp(s.Base)
	if err == nil && since > now.UnixMilli() && s.Next <= tier.End {
		since, err = l.LastModified(s.Base)
	}
	return now.UnixMilli() - since, err
}

func totalSize(segments []log.Segment) (bytes int64) {
	for _, s := range segments {
		bytes += s.Size
	}
	return bytes
}

// DeleteRecords raises the log start offset and returns its new value. An offset of -1 means the
// high watermark, and one below the log start offset changes nothing. The offset may be within an
// open transaction. The next retention check removes the segments. In a tiered topic the start of
// the tier must have reached the offset; until then it is returned with ErrTiered.
func (p *Partition) DeleteRecords(offset int64) (low int64, err error) {
	defer p.failOnPanic(&err)
	p.mu.Lock()
	defer p.mu.Unlock()
	o, err := p.view.checkLeader(-1)
	if err == nil {
		err = p.loadProducersLocked()
	}
	if err != nil {
		return -1, err
	}
	switch cfg := p.cfg.Load(); {
	case cfg.CleanupCompact && !cfg.CleanupDelete:
		return -1, fmt.Errorf("the topic is only compacted: %w", kerr.PolicyViolation)
	case offset == -1:
		offset = o.HW
	case offset < 0 || offset > o.HW:
		return -1, fmt.Errorf("offset %d, high watermark %d: %w",
			offset, o.HW, kerr.OffsetOutOfRange)
	}
	tier := p.tierRange()
	if p.cfg.Load().Tiered && offset > tier.Start {
		return offset, ErrTiered
	}
	if err := p.trimLocked(offset); err != nil {
		return -1, err
	}
	return tier.logStart(p.log.Start()), nil
}

// trimLocked raises the start of the local log to offset, unless it is higher.
func (p *Partition) trimLocked(offset int64) error {
	if offset <= p.log.Start() {
		return nil
	}
	if err := p.log.TrimTo(offset); err != nil {
		return p.storageErrorLocked(err)
	}
	return p.afterTrimLocked()
}

// afterTrimLocked updates the derived state and the view after the log start offset has advanced.
func (p *Partition) afterTrimLocked() error {
	p.epochs.trim(p.log.Start())
	if err := p.producers.findUnstableFloor(); err != nil {
		return p.storageErrorLocked(err)
	}
	p.publishLocked()
	p.syncs.afterChange()
	return nil
}
