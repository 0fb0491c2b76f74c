package vfs

import "syscall"

// FailWriteback loses the unsynced writes to a file, as Linux does when writeback fails and the
// pages are then evicted: the file keeps its size and reads as before the writes, or as zeros.
// Each File that is open on it gets EIO from its next Sync or WriteOut, once. One that is opened
// later gets no error. FailWriteback reports whether there was anything to lose.
func (m *Mem) FailWriteback(name string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.lookupLocked(split(name))
	if err != nil || !n.dirty {
		return false
	}
	clear(n.data[copy(n.data, n.durable):])
	n.sync()
	n.writebackErrors++
	return true
}

// writebackErrorLocked returns a writeback error that f has not reported yet.
func (f *memFile) writebackErrorLocked(op string) error {
	if f.errorsSeen == f.n.writebackErrors {
		return nil
	}
	f.errorsSeen = f.n.writebackErrors
	return pathError(op, f.name, syscall.EIO)
}
