package partition

import (
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"oncelog/logdir"
	"oncelog/protocol"
)

const (
	// doubtfulLifetime is how long a copy in logdir.TruncatedDir stays, unless it has an asideKind.
	doubtfulLifetime = 7 * 24 * time.Hour
	// minLifetimeAfterStart leaves the metadata time to bring a longer lifetime.
	minLifetimeAfterStart = time.Minute
)

// rescued tracks the copies that rescue.go has made in a log directory.
type rescued struct {
	unkept sync.Map // has the ids of topics as keys; see LogDirs.HasDropped

	records atomic.Int64 // committed ones that this process has copied
	grace   atomic.Int64 // a time.Duration; see LogDirs.KeepAsideFor

	dirMu sync.Mutex // keeps logdir.TruncatedDir from being removed before a copy has entered it

	// The heldID of each directory that the start has found; immutable after it.
	inherited []string
	holding   atomic.Int32 // the directories that are about to be held

	mu       sync.Mutex // guards the fields below, and is a leaf
	strays   []string   // paths; an operator may have removed them since
	doubtful map[string][]doubtfulCopy
	bytes    int64    // of all copies in doubtful
	held     []string // see held.go
}

// A doubtfulCopy is a directory in logdir.TruncatedDir.
type doubtfulCopy struct {
	path    string
	bytes   int64
	topicID protocol.UUID // zero if it is unknown
	began   time.Time     // of its lifetime
}

// stem returns the part of a copy's name that identifies its partition. It is the key of doubtful.
func stem(name string) string { return name[:strings.LastIndexByte(name, '.')] }

// idOf returns the rest of a copy's name or path, which begins with its id.
func idOf(name string) string { return name[strings.LastIndexByte(name, '.')+1:] }

// installCopy durably renames a staged copy. If staged is "", an earlier attempt has renamed it,
// but may not have synced that. A copy in logdir.TruncatedDir expires.
func (s *LogDir) installCopy(staged, path string) error {
	fsys := s.env.fsys
	parent := filepath.Dir(path)
	doubtful := filepath.Base(parent) == logdir.TruncatedDir
	if staged != "" {
		s.copies.dirMu.Lock()
		err := s.ensureDir(parent)
		if err == nil {
			err = fsys.Rename(staged, path)
		}
		s.copies.dirMu.Unlock()
		if err != nil {
			return err
		}
		if doubtful {
			s.expireCopy(path, time.Now(), 0)
		} else {
			s.copies.addStray(path)
		}
	}
	if doubtful {
		if err := fsys.SyncDir(parent); err != nil && !isNotExist(err) {
			return err
		}
	}
	return s.env.dirSync.sync(s.env.dirSync.changed())
}

// ensureDir durably creates a directory in this one. A rename into it could otherwise outlast it in
// a power failure.
func (s *LogDir) ensureDir(path string) error {
	if _, err := s.env.fsys.Stat(path); !isNotExist(err) {
		return err
	}
	if err := s.env.fsys.MkdirAll(path, 0o755); err != nil {
		return err
	}
	return s.env.dirSync.sync(s.env.dirSync.changed())
}

func (c *rescued) addStray(path string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Contains(c.strays, path) {
		c.strays = append(c.strays, path)
	}
}

// countStrayCopies returns the number of directories with committed records that still exist.
func (s *LogDir) countStrayCopies() (n int) {
	s.copies.mu.Lock()
	paths := slices.Clone(s.copies.strays)
	s.copies.mu.Unlock()
	for _, path := range paths {
		if _, err := s.env.fsys.Stat(path); !isNotExist(err) {
			n++
		}
	}
	return n
}

// noteCopies takes over the copies of earlier processes, if a subdirectory is or holds any.
func (s *LogDir) noteCopies(name string) {
	path := filepath.Join(s.dir, name)
	if logdir.IsTruncatedName(name) {
		s.copies.addStray(path)
	}
	if name != logdir.TruncatedDir {
		return
	}
	entries, _ := s.env.fsys.ReadDir(path) // After an error, they stay until the next start.
	for _, e := range entries {
		if info, err := e.Info(); err == nil && logdir.IsTruncatedName(e.Name()) {
			s.inheritCopy(filepath.Join(path, e.Name()), time.Since(info.ModTime()))
		}
	}
}

// inheritCopy takes over a copy in logdir.TruncatedDir. A lifetime that has ended while the node
// was down begins again, because that cannot be told from a jump of the clock.
func (s *LogDir) inheritCopy(path string, age time.Duration) {
	if age < 0 || age >= s.lifetimeOf(path) {
		age = 0
		_ = s.beginLifetime(path) // After an error, the next start tries again.
	}
	s.expireCopy(path, time.Now().Add(-age), minLifetimeAfterStart)
	if hasMark(path, string(unusedCopy)) {
		s.unpackLater(path)
	}
}

// beginLifetime sets the time from which a later start derives the age of a copy.
func (s *LogDir) beginLifetime(path string) error { return s.env.fsys.SetModTime(path, time.Now()) }

func (s *LogDir) lifetimeOf(path string) time.Duration {
	if hasMark(path, asidePrefix) {
		return s.asideLifetime()
	}
	return doubtfulLifetime
}

// expireCopy removes a copy from logdir.TruncatedDir once its lifetime has ended, and not before a
// delay. The lifetime may be raised meanwhile.
func (s *LogDir) expireCopy(path string, began time.Time, delay time.Duration) {
	c := &s.copies
	key := stem(filepath.Base(path))
	added := doubtfulCopy{path: path, began: began}
	added.topicID, _ = logdir.ReadTopicID(s.env.fsys, path)
	files, _ := s.env.fsys.ReadDir(path) // After an error, the copy counts as empty.
	for _, f := range files {
		if info, err := f.Info(); err == nil {
			added.bytes += info.Size()
		}
	}
	var expire func(time.Time)
	expire = func(time.Time) {
		if left := s.lifetimeOf(path) - time.Since(began); left > 0 {
			s.env.scheduler.After(left, expire)
			return
		}
		s.removeCopy(key, path)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.doubtful == nil {
		c.doubtful = map[string][]doubtfulCopy{}
	}
	c.doubtful[key] = append(c.doubtful[key], added)
	c.bytes += added.bytes
	s.env.scheduler.After(delay, expire)
}

// countCopiesOf returns the number of a partition's copies of one kind in logdir.TruncatedDir.
func (s *LogDir) countCopiesOf(k logdir.Key, kind asideKind) (n int) {
	s.copies.mu.Lock()
	defer s.copies.mu.Unlock()
	for _, d := range s.copies.doubtful[stem(logdir.TruncatedName(k.Topic, k.Index, [16]byte{}))] {
		if strings.HasPrefix(idOf(d.path), string(kind)) {
			n++
		}
	}
	return n
}

// largestCopyOf returns the size of a partition's largest copy of one kind in logdir.TruncatedDir.
func (s *LogDir) largestCopyOf(k logdir.Key, kind asideKind) (bytes int64) {
	s.copies.mu.Lock()
	defer s.copies.mu.Unlock()
	for _, d := range s.copies.doubtful[stem(logdir.TruncatedName(k.Topic, k.Index, [16]byte{}))] {
		if hasMark(d.path, string(kind)) {
			bytes = max(bytes, d.bytes)
		}
	}
	return bytes
}

// bytesOfCopies returns the size of all copies in logdir.TruncatedDir.
func (s *LogDir) bytesOfCopies() int64 {
	s.copies.mu.Lock()
	defer s.copies.mu.Unlock()
	return s.copies.bytes
}

// removeCopiesOf removes the copies of a deleted partition from logdir.TruncatedDir, except for
// those that have an asideKind.
func (s *LogDir) removeCopiesOf(topic string, index int32) {
	s.removeCopiesIf(logdir.Key{Topic: topic, Index: index},
		func(path string) bool { return !hasMark(path, asidePrefix) })
}

func (s *LogDir) removeCopiesIf(k logdir.Key, matches func(path string) bool) {
	key := stem(logdir.TruncatedName(k.Topic, k.Index, [16]byte{}))
	s.copies.mu.Lock()
	defer s.copies.mu.Unlock()
	for _, d := range s.copies.doubtful[key] {
		if matches(d.path) {
			s.env.scheduler.After(0, func(time.Time) { s.removeCopy(key, d.path) })
		}
	}
}

func (s *LogDir) removeCopy(key, path string) {
	c := &s.copies
	c.mu.Lock()
	i := slices.IndexFunc(c.doubtful[key], func(d doubtfulCopy) bool { return d.path == path })
	if i >= 0 {
		c.bytes -= c.doubtful[key][i].bytes
		c.doubtful[key] = slices.Delete(c.doubtful[key], i, i+1)
	}
	if len(c.doubtful[key]) == 0 {
		delete(c.doubtful, key)
	}
	c.mu.Unlock()
	if err := s.env.fsys.RemoveAll(path); err != nil && !isNotExist(err) {
		s.env.logger.Warn("cannot remove directory", "dir", path, "err", err)
	}
	c.dirMu.Lock()
	defer c.dirMu.Unlock()
	_ = s.env.fsys.Remove(filepath.Dir(path)) // It fails while other copies remain.
}
