package vfs

import (
	"errors"
	"io/fs"

	"golang.org/x/sys/unix"
)

// writeOutBytes is how much a disk gets at a time: enough for it to be busy, and little enough for others not to wait long behind it.
const writeOutBytes = 8 << 20

func (f osFile) WriteOut(from, to int64) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	call := func(from, n int64, flags int) error {
		var failed error
		err := raw.Control(func(fd uintptr) { failed = unix.SyncFileRange(int(fd), from, n, flags) })
		return errors.Join(err, failed)
	}
	if call(0, 0, 0) != nil { // which does nothing, where the system has it
		return nil
	}
	for ; from < to; from += writeOutBytes {
		// The disk's errors are told once: a Sync that follows would know nothing of them.
		err := call(from, min(to-from, writeOutBytes), unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE|unix.SYNC_FILE_RANGE_WAIT_AFTER)
		if err != nil {
			f.dropCache()
			return &fs.PathError{Op: "write out", Path: f.Name(), Err: err}
		}
	}
	return nil
}

func (f osFile) Sync() error {
	err := f.File.Sync()
	if err != nil {
		f.dropCache()
	}
	return err
}

// dropCache evicts the file's clean pages, as far as possible. Linux marks pages clean when their
// writeback fails, so the next recovery would verify data that is not on the disk.
func (f osFile) dropCache() {
	if raw, err := f.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.Fadvise(int(fd), 0, 0, unix.FADV_DONTNEED) })
	}
}
