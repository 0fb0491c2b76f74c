package partition

import (
	"sync"
	"sync/atomic"

	"oncelog/internal/vfs"
)

// dirSync implements group commit for the fsyncs of a log directory. A caller numbers its change
// with changed and passes that number to sync. After a failed fsync, every sync fails until the
// next start.
type dirSync struct {
	fsys    vfs.FS
	dir     string
	changes atomic.Int64

	mu struct {
		sync.Mutex
		synced int64 // changes up to this one are durable
		err    error // sticky: a failed fsync is never retried
	}
}

func (d *dirSync) changed() int64 { return d.changes.Add(1) }

// sync blocks until the change is durable. One fsync covers all earlier changes.
func (d *dirSync) sync(change int64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.err != nil || d.mu.synced >= change {
		return d.mu.err
	}
	upTo := d.changes.Load()
	d.mu.err = d.fsys.SyncDir(d.dir)
	if d.mu.err == nil {
		d.mu.synced = upTo
	}
	return d.mu.err
}
