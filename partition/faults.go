package partition

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
)

// A Fault is the reason why another replica should take the place of this one.
type Fault int8

const (
	// NoFault also applies to a replica that is closed or removed, or whose directory has failed.
	NoFault Fault = iota
	// Unreadable means that a read has found a damaged batch or an I/O error. The replica stays
	// online, because it may be the last copy.
	Unreadable
	// Failed means that the replica is offline for good.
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

// noteReadError marks p as Unreadable if err, which may be nil, shows a fault of this copy. Records
// that do not decode are the same in every copy.
func noteReadError(p *Partition, err error) {
	damaged := (errors.Is(err, log.ErrCorrupt) || errors.Is(err, protocol.ErrCorrupt)) &&
		!errors.Is(err, errUndecodable)
	if (damaged || errors.Is(err, syscall.EIO)) && p.Err() == nil && !p.unreadable.Swap(true) {
		p.logger().Warn("replica has unreadable records", "err", err)
		if p.env.onReplicaFailure != nil {
			p.env.onReplicaFailure(p.topic, p.index)
		}
	}
}

// errUndecodable marks a batch that has a valid CRC but invalid records.
var errUndecodable = fmt.Errorf("%w: invalid records", log.ErrCorrupt)

// Failed reports an error from reading Slice to its replica.
func (r *ReadResult) Failed(err error) {
	if r.p != nil && !r.Truncated() {
		noteReadError(r.p, err)
	}
}

// checkBatchLater verifies the CRC of the batch at offset, which a fetch sends unchecked.
func checkBatchLater(p *Partition, offset int64) {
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
	s, suffix := d.logDirOf(p), logdir.DeleteSuffix
	if keep || p.damaged {
		suffix = logdir.StraySuffix
	}
	s.changeMu.Lock()
	defer s.changeMu.Unlock()
	if s.Get(p.topic, p.index) != p {
		return errReplicaRemoved
	}
	p.view.close(fmt.Errorf("%s was discarded: %w", p.key(), kerr.KafkaStorageError))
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
