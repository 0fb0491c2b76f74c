package vfs

import (
	"errors"
	"io/fs"

	"oncelog/internal/sysmon"

	"golang.org/x/sys/unix"
)

func (f osFile) WriteOut(from, to int64) error {
	sysmon.Block()
	defer sysmon.Unblock()
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	call := func(from, n int64, flags int) error {
		var failed error
		err := raw.Control(func(fd uintptr) {
			failed = unix.SyncFileRange(int(fd), from, n, flags)
		})
		return errors.Join(err, failed)
	}
	if call(0, 0, 0) != nil { // a no-op that probes for sync_file_range
		return nil
	}
	// The kernel reports a writeback error only once, so a later Sync would miss it.
	if err := call(from, to-from, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT); err != nil {
		f.dropCache()
		return &fs.PathError{Op: "write out", Path: f.Name(), Err: err}
	}
	return nil
}

func (f osFile) Sync() error {
	sysmon.Block()
	defer sysmon.Unblock()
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

// SetDirect makes writes bypass the page cache if the file system can, or ends that. A write whose
// buffer, position or size is not a multiple of the block size may then fail with EINVAL.
func SetDirect(f File, direct bool) {
	if f.OS() == nil {
		return
	}
	if raw, err := f.OS().SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			flags, err := unix.FcntlInt(fd, unix.F_GETFL, 0)
			flags &^= unix.O_DIRECT
			if direct {
				flags |= unix.O_DIRECT
			}
			if err == nil {
				_, _ = unix.FcntlInt(fd, unix.F_SETFL, flags)
			}
		})
	}
}
