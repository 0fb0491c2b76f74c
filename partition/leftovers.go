package partition

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"oncelog/logdir"
)

// A -delete directory explains why a checkpoint lists a partition that is gone. Once the partition
// has a successor, it would hide the loss of that one. So its name then ends in supersededSuffix,
// which replaces the last digits of its random id.
const supersededSuffix = "old" + logdir.DeleteSuffix

// leftovers holds the paths of the -delete directories that wait for their removal.
type leftovers struct {
	sync.Mutex // held during a rename, and is a leaf
	byKey      map[logdir.Key][]*string
}

// removeLater removes a renamed directory after a delay. If the broker stops first, the next start
// removes it. The rename is synced first, or a power failure could leave a partial partition under
// the old name. A directory with tiered records is held instead (held.go), and that of a mirror is
// set aside (setaside.go).
func (s *LogDir) removeLater(dir string, delayMs int64) {
	topic, index, _, _ := logdir.ParseDirName(filepath.Base(dir))
	key := logdir.Key{Topic: topic, Index: index}
	held := isHeld(filepath.Base(dir))
	aside := hasMark(filepath.Base(dir), asideMark)
	if held || aside {
		delayMs = 0
	}
	if held {
		s.copies.holding.Add(1)
	}
	change := s.env.dirSync.changed()
	l := &s.leftovers
	l.Lock()
	defer l.Unlock()
	if l.byKey == nil {
		l.byKey = map[logdir.Key][]*string{}
	}
	l.byKey[key] = append(l.byKey[key], &dir)
	s.env.scheduler.After(millis(delayMs), func(time.Time) {
		l.Lock()
		l.byKey[key] = slices.DeleteFunc(l.byKey[key], func(d *string) bool { return d == &dir })
		if len(l.byKey[key]) == 0 {
			delete(l.byKey, key)
		}
		l.Unlock()
		err := s.env.dirSync.sync(change)
		if err == nil {
			// A checkpoint entry without a directory looks like data loss, so purge it first.
			// Ignore an error: on a full disk, freeing the space matters more.
			_ = s.purgeCheckpoints(key)
		}
		if err == nil && held {
			err = s.finishHold(dir)
			s.copies.holding.Add(-1)
		} else if err == nil && aside {
			err = s.setAside(dir, key, stagedKind(dir))
		} else if err == nil {
			err = s.env.fsys.RemoveAll(dir)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			s.env.logger.Warn("cannot remove directory", "dir", dir, "err", err)
		}
	})
}

// makeWay prepares for a new partition: nothing that an earlier one of that name has left applies
// to it. The new one's first checkpoint makes the renames durable.
func (s *LogDir) makeWay(key logdir.Key) error {
	if err := s.purgeCheckpoints(key); err != nil {
		return err
	}
	s.leftovers.Lock()
	defer s.leftovers.Unlock()
	for _, dir := range s.leftovers.byKey[key] {
		keep := len(*dir) - len(supersededSuffix)
		if strings.LastIndexByte(*dir, '.') >= keep {
			continue // another program has named it
		}
		// After an error, the directory only hides a loss until it is removed.
		if name := (*dir)[:keep] + supersededSuffix; s.env.fsys.Rename(*dir, name) == nil {
			*dir = name
		}
	}
	return nil
}
