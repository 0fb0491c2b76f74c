package partition

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"oncelog/config"
	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
)

// UrgentDirtyRatio is the least dirty ratio at which [Space.Compact] has an effect.
const UrgentDirtyRatio = 0.1

// An alarm calls ring once the bytes appended to a log directory reach at.
type alarm struct {
	at   int64
	ring func()
}

// Online returns the directories that are online, in configured order.
func (d *LogDirs) Online() []*LogDir { return slices.Collect(d.usable()) }

// Path returns the directory's path as it is configured.
func (s *LogDir) Path() string { return s.dir }

// Appended returns the bytes that leaders and followers have appended since the start.
func (s *LogDir) Appended() int64 { return s.env.flusher.appended.Load() }

// SetAlarm calls ring from the first append after which Appended is at least at. ring runs under a
// partition's lock and must not block. A directory has one alarm.
func (s *LogDir) SetAlarm(at int64, ring func()) { s.env.flusher.alarm.Store(&alarm{at, ring}) }

// LimitMerges keeps compaction from merging segments beyond a size, which bounds its temporary
// files. Zero leaves only segment.bytes.
func (s *LogDir) LimitMerges(bytes int64) { s.env.mergeLimit.Store(bytes) }

// Space is the interface of a replica for package budget. It is safe for concurrent use. Its time
// arguments are real time, not readings of Options.Clock.
type Space struct{ p *Partition }

// Space returns the Space of p.
func (p *Partition) Space() Space { return Space{p} }

// Dir returns the replica's log directory.
func (s Space) Dir() *LogDir { return s.p.env.dir }

// Config returns the topic's settings.
func (s Space) Config() *config.Topic { return s.p.cfg.Load() }

// Trimmed reports whether a disk budget has deleted records of a follower that its leader still
// has, and the tier lacks. If it leads, the other replicas delete them too. Retention does not
// count, because replicas apply it at different times.
func (s Space) Trimmed() bool {
	p := s.p
	trimmedTo := p.trimmedTo.Load()
	if trimmedTo == 0 {
		return false
	}
	elsewhere := p.tierRange().End
	p.mu.Lock()
	defer p.mu.Unlock()
	p.view.Lock()
	defer p.view.Unlock()
	return !p.view.leading &&
		min(trimmedTo, p.view.offsets.Start) > max(p.mu.following.leaderStart, elsewhere)
}

// markTrimmedLocked precedes a deletion of records below end that retention would keep. On a full
// disk the deletion must go ahead. The file is not synced, because that would hold up appends.
func (p *Partition) markTrimmedLocked(end int64) error {
	if err := p.saveTrimmed(end); err != nil && !isNoSpace(err) {
		return p.storageErrorLocked(err)
	}
	return nil
}

func (p *Partition) saveTrimmed(end int64) error {
	p.trimmedTo.Store(end)
	file, err := p.env.fsys.OpenFile(filepath.Join(p.dir, logdir.TrimmedFile),
		os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = file.WriteAt(fmt.Appendf(nil, "%020d\n", end), 0)
	return errors.Join(err, file.Close())
}

// loadTrimmed reads logdir.TrimmedFile. If that is damaged, any deleted record may be trimmed.
func (p *Partition) loadTrimmed() {
	const maxBytes = 64
	data, _ := vfs.ReadFile(p.env.fsys, filepath.Join(p.dir, logdir.TrimmedFile), maxBytes)
	end, err := strconv.ParseInt(strings.TrimSpace(string(data)), 10, 64)
	if err != nil {
		_ = p.saveTrimmed(p.log.Start()) // After an error, the next start guesses again.
		return
	}
	p.trimmedTo.Store(end)
}

// A Footprint is a consistent snapshot of a replica's segments.
type Footprint struct {
	Offsets
	Dir        string
	Segments   []log.Segment
	Expired    int   // the number of leading segments that retention would remove now
	Copied     int   // likewise, the closed ones that are in the tier
	FirstDirty int64 // where the next compaction starts
}

// Footprint returns the replica's segments.
func (s Space) Footprint(now time.Time) (f Footprint, err error) {
	err = s.locked(func() (err error) {
		f, err = s.footprintLocked(now)
		return err
	})
	return f, err
}

func (s Space) footprintLocked(now time.Time) (f Footprint, err error) {
	p := s.p
	f = Footprint{Offsets: p.Offsets(), Dir: p.dir, Segments: p.log.Segments()}
	f.FirstDirty, _ = p.cleaning.checkpoint()
	tier := p.tierRange()
	f.Expired, err = countExpired(p.log, f.Segments, p.cfg.Load(), tier, f.HW, p.env.clock.At(now))
	f.Expired = min(f.Expired, p.countRemovable(f.Segments, tier))
	if !tier.empty() {
		f.Copied = countBefore(f.Segments[:len(f.Segments)-1], min(tier.End, f.HW))
	}
	return f, err
}

// locked calls do with mu held and the producer state loaded, unless the replica is offline.
func (s Space) locked(do func() error) (err error) {
	p := s.p
	defer p.failOnPanic(&err)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.Err(); err != nil {
		return err
	}
	if err := p.loadProducersLocked(); err != nil {
		return err
	}
	return do()
}

// Roll closes the segment at base if it is still the active one.
func (s Space) Roll(base int64, now time.Time) error {
	return s.locked(func() error {
		if floorBase(s.p.log, s.p.log.End()) != base {
			return nil
		}
		if err := s.p.rollLocked(s.p.env.clock.At(now)); err != nil {
			return s.p.storageErrorLocked(err)
		}
		s.p.syncs.request()
		return nil
	})
}

// Compact requests an early compaction. min.compaction.lag.ms still applies.
func (s Space) Compact() {
	if c := s.p.env.cleaner; c != nil {
		s.p.cleaning.urgent.Store(true)
		c.enqueue(s.p)
		c.signal()
	}
}

// Delete deletes the segment with the offsets [base, next) and unlinks its files at once. It does
// nothing unless that is the first segment and is closed. Unless retention would remove it, the
// segment must also be in the tier if the topic has one, as a recent check has shown. Otherwise it
// must end by the last stable offset, and allow must accept the current settings.
func (s Space) Delete(
	base, next int64, allow func(*config.Topic) bool, now time.Time,
) (deleted bool, err error) {
	var removed []log.Removed
	err = s.locked(func() error {
		// This comes first, so that one check covers all segments that the caller wants to delete.
		if s.p.countConfirmedLocked([]log.Segment{{Base: base, Next: next}}, s.p.tierRange()) == 0 {
			return nil
		}
		f, err := s.footprintLocked(now)
		if err != nil || len(f.Segments) < 2 || f.Segments[0].Base != base ||
			f.Segments[0].Next != next {
			return err
		}
		if cfg := s.Config(); f.Expired+f.Copied == 0 &&
			(cfg.Tiered || next > f.LSO || !allow(cfg)) || s.p.awaitsSnapshotLocked(next) {
			return nil
		}
		// The tier may be turned off later, and local retention then no longer applies.
		if f.Expired == 0 || s.Config().Tiered {
			if err := s.p.markTrimmedLocked(next); err != nil {
				return err
			}
		}
		staged := ""
		if size := f.Segments[0].Size; s.p.guardsTrimmed() && s.p.fitsAside(size) {
			staged = s.p.beginAside(deletedRecords, size)
		}
		removed, err = s.p.removeBeforeLocked(next)
		s.p.finishAside(staged, removed)
		return err
	})
	for _, r := range removed {
		err = errors.Join(err, r.Unlink(s.p.env.fsys))
	}
	return len(removed) > 0, err
}
