package log

import (
	"os"
	"slices"
	"sync"

	"oncelog/internal/vfs"
)

// sidecars are the owner's files in the log's directory that were written since the last sync.
type sidecars struct {
	syncMu sync.Mutex // held while the files that take has returned are synced
	mu     sync.Mutex
	files  []*file
}

func (s *sidecars) findLocked(offset int64, ext string) int {
	return slices.IndexFunc(s.files, func(x *file) bool {
		return x.segment.base == offset && x.ext == ext
	})
}

func (s *sidecars) take() []*file {
	s.mu.Lock()
	defer s.mu.Unlock()
	files := s.files
	s.files = nil
	return files
}

// WriteSidecar opens or creates one of the owner's files, such as a snapshot, and passes it to
// write, which must not close or retain it. The file is synced before the recovery point next
// moves, and a writeback error fails the log. The caller must hold the owner's lock.
func (y *syncer) WriteSidecar(offset int64, ext string, write func(vfs.File) error) error {
	if err := y.dir.writable(); err != nil {
		return err
	}
	s := &y.sidecars
	s.mu.Lock()
	defer s.mu.Unlock()
	i := s.findLocked(offset, ext)
	if i < 0 {
		i = len(s.files)
		s.files = append(s.files, &file{segment: &segment{dir: y.dir, base: offset}, ext: ext})
	}
	h, err := s.files[i].acquire(os.O_CREATE)
	if err != nil {
		return err
	}
	defer h.release()
	return write(h)
}

// ForgetSidecar closes a file of WriteSidecar without syncing it. The owner calls it when it
// removes or replaces the file, so that later writes do not go to the old one.
func (y *syncer) ForgetSidecar(offset int64, ext string) {
	s := &y.sidecars
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := s.findLocked(offset, ext); i >= 0 {
		s.files[i].drop()
		s.files = slices.Delete(s.files, i, i+1)
	}
}

// syncSidecars syncs and closes the sidecars. The caller must sync the directory afterwards.
func (y *syncer) syncSidecars() error {
	y.sidecars.syncMu.Lock()
	defer y.sidecars.syncMu.Unlock()
	err := y.dir.writable()
	for _, x := range y.sidecars.take() {
		y.dir.dirty.Store(true)
		if err == nil {
			err = x.syncIfOpen()
			if err != nil {
				err = y.dir.fail("fsync of "+x.path(), err)
			}
		}
		x.drop()
	}
	return err
}
