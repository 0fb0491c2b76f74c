package sim

import (
	"bytes"
	"math/rand/v2"
	"path"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"oncelog/internal/vfs"
)

const (
	syncTime = 2 * time.Millisecond // the most that an fsync takes on a healthy disk
	slowdown = 100                  // of a slow disk or link
)

// diskFaults are the faults of a node's disk. They outlast a process.
type diskFaults struct {
	full, raftFull period
	slow           period // fsyncs take longer
	hung           period // changes block
	syncsHung      period // fsyncs block, and the page cache takes the writes
	fileSyncsHung  period // likewise, except those of directories
	failing        period // changes fail with EIO
	unreadable     period // reads fail with EIO

	only atomic.Pointer[string] // if set, EIO affects only the names that contain it
}

// beforeDiskOp is the injector of the process's file system.
func (p *process) beforeDiskOp(op vfs.Op) error {
	if p.ended.Load() {
		return nil
	}
	if how := p.armed.Load(); how != nil && op.Kind.Changes() && p.opsUntilCrash.Add(-1) < 0 {
		p.end(*how)
	}
	if op.Kind == vfs.OpWrite && p.node.diesRegistering.Load() && path.Base(op.Name) == bootFile {
		text, _ := vfs.ReadFile(p.disk, op.Name, 1<<10)
		if bytes.Contains(text, []byte("pending")) {
			p.node.diesRegistering.Store(false)
			p.end(ending{downtime: func() {}})
		}
	}
	if op.Kind == vfs.OpRename {
		p.checkRemoval(op.Name)
	}
	if err := p.diskFault(op); err != nil {
		return err
	}
	if full := p.node.disk.full.active(); full || p.diskFailed.Load() {
		p.diskFailed.Store(true)
		p.disk.SetCapacity(0)
		total, usable, _ := p.disk.Usage(dataDir)
		if full {
			p.node.sim.anyDiskWasFull.Store(true)
			p.disk.SetCapacity(max(1, total-usable+rand.Int64N(int64(max(op.Len, 1)))))
		}
		if full && op.Kind == vfs.OpMkdir {
			return syscall.ENOSPC
		}
	}
	return nil
}

// diskFault takes the time of op, and returns its I/O error. Callers hold mutexes, so time can pass
// only on the patched runtime.
func (p *process) diskFault(op vfs.Op) error {
	d := &p.node.disk
	syncs := op.Kind == vfs.OpSync || op.Kind == vfs.OpSyncDir
	hangs := func() bool {
		return op.Kind.Changes() && d.hung.active() || syncs && d.syncsHung.active() ||
			op.Kind == vfs.OpSync && d.fileSyncsHung.active()
	}
	for patched && hangs() && sleep(p.ctx, 50*time.Millisecond) {
	}
	limit := syncTime
	if patched && syncs {
		if d.slow.active() {
			limit *= slowdown
		}
		sleep(p.ctx, rand.N(limit))
	}
	fails := op.Kind.Changes() && d.failing.active() ||
		op.Kind == vfs.OpRead && d.unreadable.active()
	if only := d.only.Load(); fails && (only == nil || strings.Contains(op.Name, *only)) {
		p.diskFailed.Store(true)
		return syscall.EIO
	}
	return nil
}

func (p *process) raftRoom() error {
	if p.node.disk.raftFull.active() {
		p.diskFailed.Store(true)
		return syscall.ENOSPC
	}
	return nil
}
