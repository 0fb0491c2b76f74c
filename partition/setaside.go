package partition

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
)

// A mirror must remove a topic early if its source reuses the name. The records then stay in
// logdir.TruncatedDir for mirror.deleted.topic.retention.ms. The replica's directory first gets a
// -delete name whose id begins with asideMark, and is moved where it would otherwise be removed.

const asideMark = "aside"

// An asideKind begins the id in the name of a copy that a mirror has set aside. Such a copy stays
// for its whole lifetime, because a later topic may have the same name.
type asideKind string

const (
	asidePrefix = "a51de"

	replacedTopic  asideKind = asidePrefix + "0"
	deletedRecords asideKind = asidePrefix + "1"
	oldLog         asideKind = asidePrefix + "2" // of a partition that was copied again
	unusedCopy     asideKind = asidePrefix + "3" // a new copy that has not replaced its log
	// An interimLog is a follower's old log that stays only until the new log is whole.
	interimLog asideKind = asidePrefix + "4"
)

// Release lets a deletion remove the records at once, although they are a mirror's copy.
func (m Mirror) Release() { m.p.mirror.released.Store(true) }

// Reclaim undoes Release.
func (m Mirror) Reclaim() { m.p.mirror.released.Store(false) }

// Retain makes a deletion keep the records even without room. A promotion needs no more space.
func (m Mirror) Retain() { m.p.mirror.retained.Store(true) }

// KeepAsideFor sets the grace period of the whole mirror. It applies if the node's own is shorter.
func (d *LogDirs) KeepAsideFor(grace time.Duration) {
	for _, dir := range d.opened {
		dir.copies.grace.Store(int64(grace))
	}
}

func (s *LogDir) asideLifetime() time.Duration {
	own := millis(s.brokerConfig().Int("mirror.deleted.topic.retention.ms"))
	return max(own, time.Duration(s.copies.grace.Load()))
}

// KeepTrimmed gives the offset below which the source may have deleted records before their time,
// or 0. Those below the log's start are only in its first segments, which no other replica copies.
func (m Mirror) KeepTrimmed(below int64) { m.p.mirror.trimmed.Store(below) }

// HasTrimmed reports whether the first segment may have such records.
func (m Mirror) HasTrimmed() bool {
	p := m.p
	return p.log != nil && p.log.First() < min(p.log.Start(), p.mirror.trimmed.Load())
}

// countGuarded returns how many of the first segments guardsTrimmed concerns.
func (p *Partition) countGuarded(segments []log.Segment) (n int) {
	for n < len(segments) && segments[n].Base < p.mirror.trimmed.Load() {
		n++
	}
	return n
}

// guardsTrimmed reports whether a replica of a promoted mirror still has such records.
func (p *Partition) guardsTrimmed() bool {
	return !p.mirror.copies.Load() && p.Mirror().HasTrimmed() && p.keepsAside()
}

// TopicsAside reports by topic id whether a mirror has set deleted records aside.
func (d *LogDirs) TopicsAside() map[protocol.UUID]bool {
	ids := map[protocol.UUID]bool{}
	for _, dir := range d.opened {
		dir.copies.mu.Lock()
		for _, copies := range dir.copies.doubtful {
			for _, c := range copies {
				ids[c.topicID] = ids[c.topicID] || c.hasDeleted()
			}
		}
		dir.copies.mu.Unlock()
	}
	return ids
}

// HasDropped reports whether this process has had no room for a replica of a replaced topic.
func (d *LogDirs) HasDropped(id protocol.UUID) bool {
	return slices.ContainsFunc(d.opened, func(dir *LogDir) bool {
		_, dropped := dir.copies.unkept.Load(id)
		return dropped
	})
}

func (c doubtfulCopy) hasDeleted() bool {
	return hasMark(c.path, string(replacedTopic)) || hasMark(c.path, string(deletedRecords))
}

// setsAside reports whether the deletion of a replica keeps its records.
func (p *Partition) setsAside() bool {
	return p.mirror.copies.Load() && (p.log == nil || p.log.Size() > 0) &&
		p.mayKeep(replacedTopic, p.Size())
}

func (p *Partition) keepsAside() bool {
	return !p.mirror.released.Load() && p.env.dir.asideLifetime() > 0
}

// mayKeep reports whether a whole log is to be set aside. A job may replace a topic again and
// again, so only a log that is much larger than the others of its kind needs no room.
func (p *Partition) mayKeep(kind asideKind, size int64) bool {
	dir := p.env.dir
	if !p.keepsAside() {
		return false
	}
	if p.mirror.retained.Load() || size >= 2*dir.largestCopyOf(p.key, kind) || p.fitsAside(size) {
		return true
	}
	p.logger().Warn("there is no room to keep another log that the mirror's source has replaced")
	if kind == replacedTopic {
		dir.copies.unkept.Store(p.id, true)
	}
	return false
}

func asideName(p *Partition) string {
	name := p.suffixedName(logdir.DeleteSuffix)
	id := strings.LastIndexByte(name, '.') + 1
	return name[:id] + asideMark + name[id+len(asideMark):]
}

// asidePath returns a new path in logdir.TruncatedDir.
func (s *LogDir) asidePath(key logdir.Key, kind asideKind) string {
	name := logdir.TruncatedName(key.Topic, key.Index, protocol.NewUUID())
	name = stem(name) + "." + string(kind) + idOf(name)[len(kind):]
	return filepath.Join(s.dir, logdir.TruncatedDir, name)
}

// setAside moves a -delete directory to logdir.TruncatedDir.
func (s *LogDir) setAside(dir string, key logdir.Key, kind asideKind) error {
	path := s.asidePath(key, kind)
	if err := s.beginLifetime(dir); err != nil {
		return err
	}
	if err := s.installCopy(dir, path); err != nil {
		return err
	}
	s.env.loggerFor(key).Info("kept records that the mirror's source has deleted",
		"dir", path, "expires", s.asideLifetime())
	return nil
}

// TruncatedEnd returns the highest end that the log has had before this process truncated records
// which the leader may never have had, or 0.
func (m Mirror) TruncatedEnd() int64 { return m.p.mirror.truncatedEnd.Load() }

// SetAsideTail copies the batches from an offset on, before a reassigned replica is deleted. epoch
// is the partition's present leader epoch.
func (m Mirror) SetAsideTail(from int64, epoch int32) error {
	if err := m.p.Follow(epoch); err != nil {
		return err
	}
	f := NewFollower(m.p, epoch)
	at, err := f.Position()
	if err != nil || at.End <= from || !m.p.keepsAside() {
		return err
	}
	return f.SetAside(from)
}

// SetAside copies the batches from an offset up to the last Position to logdir.TruncatedDir. A full
// disk skips the copy.
func (f *Follower) SetAside(from int64) (err error) {
	p := f.p
	defer p.failOnPanic(&err)
	dir := p.env.dir
	// The name is the same when the call is repeated.
	id := sha256.Sum256(fmt.Append(nil, p.id, from, f.end, f.lastFingerprint()))
	r := &rescue{
		f: f, from: max(from, p.log.Start()),
		name: logdir.TruncatedName(p.key.Topic, p.key.Index, [16]byte(id[:])),
	}
	defer r.discard()
	err = r.stage()
	if err == nil {
		err = dir.installCopy(r.staged, r.path())
	}
	if isNoSpace(err) {
		return nil
	}
	return err
}
