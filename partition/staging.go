package partition

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"oncelog/log"
	"oncelog/logdir"
)

// A mirror sets single segments aside in three steps, and the next start completes any of them:
//
//  1. It durably creates an empty -delete directory, whose name has stagingMark and the kind.
//  2. The log removes the segments, and their files are moved there.
//  3. The directory is moved to logdir.TruncatedDir.

// stagingMark is followed by the last digit of an asideKind. No random id has its last letter.
const stagingMark = asideMark + "k"

const unkeptText = "cannot keep the records that the mirror's source has deleted"

// stagedKind returns the kind that a -delete directory with asideMark is set aside as.
func stagedKind(name string) asideKind {
	if digit, isStaging := strings.CutPrefix(idOf(name), stagingMark); isStaging {
		return asideKind(asidePrefix + digit[:1])
	}
	return replacedTopic
}

// admitsAside reports whether removed segments of a size are kept, and notes that.
func (p *Partition) admitsAside(kind asideKind, size int64) bool {
	now := time.Now()
	switch hasRoom := p.hasRoomAside(kind, size); {
	case kind == interimLog && p.env.dir.checkFree(size) == nil: // The new log is about as large.
		p.mirror.staged.Store(true)
	case kind == deletedRecords && (hasRoom || p.guardsTrimmed()): // A promotion has promised it.
		p.mirror.keptAt.Store(&now)
	case hasRoom, kind == oldLog && p.keepsOldLog():
	case kind == deletedRecords:
		p.mirror.keptAt.Store(nil)
		p.mirror.unkeptAt.Store(&now)
		p.logger().Info("there is no room to keep records that the mirror's source has deleted")
		return false
	default:
		p.logger().Warn("there is no room to keep the log that a new copy replaces")
		return false
	}
	return true
}

// beginAside is step 1. It returns the directory, or "" if the segments are not kept. kind may be
// "" for that.
func (p *Partition) beginAside(kind asideKind, size int64) (staged string) {
	if kind == "" || size == 0 || !p.admitsAside(kind, size) {
		return ""
	}
	name := p.suffixedName(supersededSuffix)
	mark := stagingMark + string(kind[len(asidePrefix):])
	id := len(stem(name)) + 1
	staged = filepath.Join(p.env.dir.dir, name[:id]+mark+name[id+len(mark):])
	fsys := p.env.fsys
	err := fsys.MkdirAll(staged, 0o755)
	if err == nil {
		err = p.env.dirSync.sync(p.env.dirSync.changed())
	}
	if err != nil { // The next start removes the empty directory.
		p.warnUnkept(err)
		return ""
	}
	return staged
}

// finishAside is the other steps. The caller still unlinks the segments.
func (p *Partition) finishAside(staged string, removed []log.Removed) {
	if staged == "" {
		return
	}
	fsys := p.env.fsys
	for _, r := range removed {
		if r.Size > 0 {
			name := log.FileName(r.Base, log.ExtLog)
			retired := filepath.Join(p.dir, name+log.SuffixDeleted)
			p.warnUnkept(fsys.Rename(retired, filepath.Join(staged, name)))
		}
	}
	p.warnUnkept(logdir.WriteTopicID(fsys, staged, p.id))
	p.env.scheduler.After(0, func(time.Time) { // The syncs must not hold up appends.
		err := errors.Join(logdir.SyncTopicID(fsys, staged, p.id), fsys.SyncDir(staged))
		if err == nil {
			err = p.env.dir.setAside(staged, p.key, stagedKind(staged))
		}
		p.warnUnkept(err)
	})
}

func (p *Partition) warnUnkept(err error) {
	if err != nil {
		p.logger().Warn(unkeptText, "err", err)
	}
}

// resumeAside completes step 2 for the -delete directories with the given names, and returns those
// that remain. It must precede the loading of the logs, which unlinks their removed segments.
func (s *LogDir) resumeAside(names []string) []string {
	return slices.DeleteFunc(names, func(name string) bool {
		if !hasMark(name, stagingMark) {
			return false
		}
		hasSegments, err := s.gatherRemoved(name)
		if err != nil {
			s.env.logger.Warn(unkeptText, "dir", name, "err", err)
		}
		return !hasSegments && err == nil
	})
}

// gatherRemoved moves the removed segments of a partition to a directory of step 1. It removes that
// directory if it has no segment then.
func (s *LogDir) gatherRemoved(name string) (hasSegments bool, _ error) {
	fsys := s.env.fsys
	topic, index, _, _ := logdir.ParseDirName(name)
	from := filepath.Join(s.dir, logdir.DirName(topic, index))
	staged := filepath.Join(s.dir, name)
	files, err := fsys.ReadDir(from)
	if err != nil && !isNotExist(err) {
		return false, err
	}
	for _, f := range files {
		segment, isRemoved := strings.CutSuffix(f.Name(), log.ExtLog+log.SuffixDeleted)
		to := filepath.Join(staged, segment+log.ExtLog)
		if !isRemoved {
			continue
		}
		if _, err := fsys.Stat(to); err == nil {
			continue
		}
		if err := fsys.Rename(filepath.Join(from, f.Name()), to); err != nil {
			return false, err
		}
	}
	files, err = fsys.ReadDir(staged)
	for _, f := range files {
		hasSegments = hasSegments || strings.HasSuffix(f.Name(), log.ExtLog)
	}
	if err != nil {
		return false, err
	}
	if !hasSegments {
		return false, fsys.RemoveAll(staged)
	}
	if _, missing := logdir.ReadTopicID(fsys, staged); missing != nil {
		// Without its id, the copy is only not named. The disk may be full.
		if id, err := logdir.ReadTopicID(fsys, from); err == nil {
			_ = logdir.WriteTopicID(fsys, staged, id)
			_ = logdir.SyncTopicID(fsys, staged, id)
		}
	}
	return true, fsys.SyncDir(staged)
}
