package logdir

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"oncelog/internal/vfs"
)

// A Lock gives this process exclusive use of a log directory.
type Lock struct {
	Properties // of the directory
	file       io.Closer
}

// Acquire locks a log directory and checks that it belongs to the node. It creates the directory
// and its meta.properties if they do not exist.
func Acquire(fsys vfs.FS, dir string, nodeID int32) (*Lock, error) {
	if err := vfs.MakeDir(fsys, dir); err != nil {
		return nil, err
	}
	lock, err := fsys.Lock(filepath.Join(dir, LockFile))
	if errors.Is(err, vfs.ErrLocked) {
		return nil, fmt.Errorf("log directory %s is in use: %w", dir, err)
	}
	if err != nil {
		return nil, err
	}
	p, err := ensureProperties(fsys, dir, nodeID)
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return &Lock{p, lock}, nil
}

// Release unlocks the directory.
func (l *Lock) Release() error { return l.file.Close() }
