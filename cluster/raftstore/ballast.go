package raftstore

import (
	"errors"
	"os"
)

// ballastBytes exceeds the size of any transaction. The largest accepted request produces an entry
// of about 2 MiB.
const ballastBytes = 4 << 20

// ballast is a preallocated file that the store deletes when the disk is full, so that the current
// write can finish. This hides a full disk from raft, which steps down after a failed append and
// panics if it cannot write its term. CheckSpace fails until the ballast is recreated.
//
// The file's content is irrelevant and each start recreates it, so it need not be durable. A
// ballast is guarded by Store.mu.
type ballast struct {
	name string
	held bool
}

// acquire allocates the file unless it is already held.
func (b *ballast) acquire() (err error) {
	if b.held {
		return nil
	}
	f, err := os.OpenFile(b.name, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, f.Close())
		if err != nil {
			err = errors.Join(err, os.Remove(b.name))
		}
	}()
	if err := allocate(f, ballastBytes); err != nil {
		return err
	}
	b.held = true
	return nil
}

// release deletes the file and reports whether that freed any space.
func (b *ballast) release() bool {
	if !b.held {
		return false
	}
	b.held = false
	return os.Remove(b.name) == nil
}

// writeZeros allocates size bytes where fallocate is unavailable.
func writeZeros(f *os.File, size int64) error {
	zeros := make([]byte, 64<<10)
	for at := int64(0); at < size; at += int64(len(zeros)) {
		if _, err := f.WriteAt(zeros, at); err != nil {
			return err
		}
	}
	return nil
}
