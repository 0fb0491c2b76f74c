package partition

import (
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
)

// A Fault is a reason to replace a replica.
type Fault int8

const (
	// NoFault also applies to a replica that is closed or removed, or whose directory has failed.
	NoFault Fault = iota
	// Unreadable means that a read has found a damaged batch or an I/O error. The replica stays
	// online, because it may be the last copy.
	Unreadable
	// Failed means that the replica is permanently offline.
	Failed
	// NoSpace means that the replica is offline until Create finds the space to load it.
	NoSpace
)

// Fault returns the fault of a replica.
func (d *LogDirs) Fault(p *Partition) Fault {
	switch err := p.Err(); {
	case err == nil && p.unreadable.Load():
		return Unreadable
	case !errors.Is(err, kerr.KafkaStorageError), !slices.Contains(d.IDs(), d.DirectoryOf(p)):
		return NoFault
	case p.retryLoad:
		return NoSpace
	}
	return Failed
}

// health decides what a storage error means for a replica, and takes the replica offline by closing
// its view. It is safe for concurrent use.
type health struct {
	*storage
	view *view

	// retryLoad is set if loading failed on a full disk, so that Create retries it. damaged is set
	// if it failed because records are corrupt or missing. Both are fixed before registration.
	retryLoad, damaged bool
	noSpaceLogged      bool        // the last write hit a full disk; guarded by Partition.mu
	unreadable         atomic.Bool // see Unreadable
	corrupt            atomic.Bool // it is Unreadable because of its bytes
}

// Err returns an error if the replica is offline, deleted or closed.
func (h *health) Err() error {
	h.view.Lock()
	defer h.view.Unlock()
	return h.view.err
}

// Damaged reports whether the replica is offline because records are corrupt or missing.
func (h *health) Damaged() bool { return h.damaged || errors.Is(h.Err(), log.ErrCorrupt) }

// fail takes the partition offline permanently and logs the first cause. It returns the error that
// all further calls return.
func (h *health) fail(cause error, attrs ...any) error {
	err := fmt.Errorf("%s is offline: %w: %w", h.key, kerr.KafkaStorageError, cause)
	if h.view.close(err) {
		h.logger().With("err", cause).Error("partition is offline", attrs...)
		h.env.reportError(cause)
		// Create returns the outcome of a retried load. A report would make its caller spin.
		if h.env.onReplicaFailure != nil && !h.retryLoad {
			h.env.onReplicaFailure(h.key.Topic, h.key.Index)
		}
	}
	return h.Err()
}

// storageErrorLocked handles a failed write. A full disk fails only this write. Any other error
// takes the partition offline.
func (h *health) storageErrorLocked(err error) error {
	if !isNoSpace(err) || h.log.Failed() != nil {
		return h.fail(err)
	}
	h.env.dir.kept.lastFull.Store(time.Now().UnixNano())
	if !h.noSpaceLogged {
		h.noSpaceLogged = true
		h.logger().Error("no space left, rejecting appends", "err", err)
	}
	return fmt.Errorf("%w: %w", kerr.KafkaStorageError, err)
}

// failOnPanic recovers from a panic and takes the partition offline. Defer it before deferring any
// unlock, so that it runs without locks.
func (h *health) failOnPanic(err *error) {
	if v := recover(); v != nil {
		*err = h.fail(fmt.Errorf("panic: %v", v), "stack", string(debug.Stack()))
	}
}

// readError adds the protocol error code to an error from reading the log. Only corruption takes
// the partition offline.
func (h *health) readError(err error) error {
	if failed := h.Err(); failed != nil {
		return failed
	}
	if errors.Is(err, log.ErrCorrupt) {
		return h.fail(err)
	}
	h.noteReadError(err)
	if errors.Is(err, log.ErrOutOfRange) {
		return fmt.Errorf("%w: %w", kerr.OffsetOutOfRange, err)
	}
	return fmt.Errorf("%w: %w", kerr.KafkaStorageError, err)
}

// noteReadError marks the replica as Unreadable if err, which may be nil, shows a fault of this
// copy. Records that do not decode are the same in every copy.
func (h *health) noteReadError(err error) {
	damaged := (errors.Is(err, log.ErrCorrupt) || errors.Is(err, protocol.ErrCorrupt)) &&
		!errors.Is(err, errUndecodable)
	if damaged && h.Err() == nil {
		h.corrupt.Store(true)
	}
	if (damaged || errors.Is(err, syscall.EIO)) && h.Err() == nil && !h.unreadable.Swap(true) {
		h.logger().Warn("replica has unreadable records", "err", err)
		if h.env.onReplicaFailure != nil {
			h.env.onReplicaFailure(h.key.Topic, h.key.Index)
		}
	}
}

// errUndecodable marks a batch that has a valid CRC but invalid records.
var errUndecodable = fmt.Errorf("%w: invalid records", log.ErrCorrupt)

// Failed reports an error from reading Slice to its replica.
func (r *ReadResult) Failed(err error) {
	if r.p != nil && !r.Truncated() {
		r.p.noteReadError(err)
	}
}

// checkBatchLater verifies the CRC of the batch at offset, which a fetch sends unchecked.
func (p *Partition) checkBatchLater(offset int64) {
	p.env.scheduler.After(0, func(time.Time) {
		for range p.Batches(offset) {
			break
		}
	})
}

// Discard removes a replica, so that Create starts an empty one. If keep is set, its files stay in
// a stray directory. The caller must know that the leader is another node and that this replica is
// neither in the ISR nor eligible to lead. After an error, the replica is Failed.
func (d *LogDirs) Discard(p *Partition, keep bool) error {
	d.placementMu.RLock()
	defer d.placementMu.RUnlock()
	s := d.logDirOf(p)
	suffix := logdir.DeleteSuffix
	if keep || p.damaged {
		suffix = logdir.StraySuffix
	}
	s.changeMu.Lock()
	defer s.changeMu.Unlock()
	if s.Get(p.Topic(), p.Index()) != p {
		return errReplicaRemoved
	}
	p.view.close(fmt.Errorf("%s was discarded: %w", p.key, kerr.KafkaStorageError))
	if err := s.retire(p, suffix); err != nil {
		s.register(p) // a new replica must not start among the old files
		return err
	}
	p.logger().Warn("discarded the replica, copying it again from the leader")
	return nil
}

// DiscardDamaged calls Discard if a replica could not be loaded because records are corrupt or
// missing. Its files are kept.
func (d *LogDirs) DiscardDamaged(p *Partition) error {
	if !p.damaged {
		return nil
	}
	return d.Discard(p, true)
}
