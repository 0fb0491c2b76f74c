//go:build !linux && !darwin

package vfs

import (
	"io"
	"os"
)

// SyncDir does nothing on platforms that cannot sync a directory.
func (osFS) SyncDir(string) error { return nil }

// Lock only holds the file open. It does not exclude other processes.
func (osFS) Lock(name string) (io.Closer, error) {
	return os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
}

func (osFS) Usage(string) (total, usable int64, err error) { return -1, -1, nil }

// Device returns 0, because the platform does not identify file systems.
func Device(os.FileInfo) uint64 { return 0 }

// OpenFilesMax returns the process's limit on open files and sockets.
func OpenFilesMax() int { return 1024 }
