//go:build linux || darwin

package raftstore

import (
	"errors"
	"os"
	"syscall"
	"time"
)

// lockFile locks f until it is closed. The lock is shared if flag is os.O_RDONLY, and exclusive
// otherwise.
func lockFile(f *os.File, flag int) error {
	how := syscall.LOCK_EX
	if flag == os.O_RDONLY {
		how = syscall.LOCK_SH
	}
	retry := time.Tick(storeLockTimeout / 20)
	timeout := time.After(storeLockTimeout)
	for {
		err := syscall.Flock(int(f.Fd()), how|syscall.LOCK_NB)
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			return err
		}
		select {
		case <-retry:
		case <-timeout:
			return errors.New("locked by another process (is the broker running?)")
		}
	}
}
