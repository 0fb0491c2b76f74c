package partition

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/controlmarkers"
	"oncelog/protocol"
)

// While a topic is restored, its leader appends the batches of a backup at their old offsets, and
// clients can neither read nor write. The followers replicate as usual.
//
// The producers of those batches may still run, or their ids may belong to others by now. So the
// log keeps only what tells which records are aborted: the ids of transactional batches and
// markers. With epoch 0 and no sequence, they fence no producer and make no batch a duplicate.
//
// The batches keep their leader epochs, because running consumers compare those with the last one
// that they have read. All leaders append the same batches, until one meets a loss. From there on
// the log has the epochs of its leaders, as usual.

// Clients retry these errors.
var (
	errRestoringWrite = fmt.Errorf("the topic is being restored: %w", kerr.NotEnoughReplicas)
	errRestoringRead  = fmt.Errorf("the topic is being restored: %w", kerr.OffsetNotAvailable)
)

// SetRestoring sets whether the topic is being restored. It must precede the replica's role.
func (p *Partition) SetRestoring(restoring bool) { p.restoring.Store(restoring) }

// withOwnEpoch returns the epochs with which a leader judges a follower. During a restore, the
// follower may have batches of later epochs than the leader's last.
func (p *Partition) withOwnEpoch(e epochs, o Offsets) epochs {
	if p.restoring.Load() && e.latest() < o.LeaderEpoch {
		return e.assign(o.LeaderEpoch, o.End)
	}
	return e
}

// A Restorer fills the log of a leader at one epoch. It is owned by one goroutine.
type Restorer struct {
	f     *Follower
	start int64
	buf   []byte
	last  int32 // the epoch of the last batch
}

// NewRestorer returns a Restorer for a log that is to begin at start, and the log's position.
func NewRestorer(p *Partition, epoch int32, start int64) (*Restorer, Position, error) {
	r := &Restorer{f: p.Mirror().Follower(epoch), start: start}
	at, err := r.f.Position()
	r.last = at.LastEpoch
	if err == nil && !p.restoring.Load() {
		err = fmt.Errorf("the topic is not being restored: %w", kerr.FencedLeaderEpoch)
	}
	return r, at, err
}

// NoteLoss must precede the batches that stand for lost records.
func (r *Restorer) NoteLoss() { r.last = r.f.epoch }

// Append appends whole batches, and returns the log end offset.
func (r *Restorer) Append(run []byte, now time.Time) (end int64, err error) {
	if err := r.begin(protocol.Batch(run).Header().BaseOffset, now); err != nil {
		return 0, err
	}
	r.buf = r.buf[:0]
	for len(run) > 0 {
		h := protocol.Batch(run).Header()
		if h.LeaderEpoch < r.last {
			h.LeaderEpoch = r.f.epoch
		}
		r.last = h.LeaderEpoch
		r.buf = appendAnonymous(r.buf, run[:h.Size], h.LeaderEpoch)
		end = h.LastOffset() + 1
		run = run[h.Size:]
	}
	got, err := r.f.Append(Fetched{Records: r.buf}, now)
	if err == nil && got != end {
		err = fmt.Errorf("the log ends at %d instead of %d: %w", got, end, kerr.CorruptMessage)
	}
	return got, err
}

// begin moves a log that is still below its start to that, or to a batch that includes it.
func (r *Restorer) begin(base int64, now time.Time) error {
	if offset := min(r.start, base); r.f.end < offset {
		return r.f.Restart(offset, now)
	}
	return nil
}

// appendAnonymous appends b without the state of its producer.
func appendAnonymous(dst []byte, b protocol.Batch, leaderEpoch int32) []byte {
	at := len(dst)
	h := b.Header()
	var marker controlmarkers.Marker
	isMarker := false
	if h.Control() {
		marker, isMarker, _ = controlmarkers.Decode(b) // the follower rejects a malformed one
	}
	if isMarker {
		marker.CoordinatorEpoch = -1
		dst = controlmarkers.Append(dst, marker, h.ProducerID, 0, h.MaxTimestamp)
	} else {
		dst = append(dst, b...)
	}
	copied := protocol.Batch(dst[at:])
	switch {
	case isMarker, h.ProducerID < 0:
	case h.Transactional(), h.Control():
		copied.SetProducer(h.ProducerID, 0, -1)
	default:
		copied.SetProducer(-1, -1, -1)
	}
	copied.SetBase(h.BaseOffset, leaderEpoch)
	return dst
}

// Finish gives the log its start once all batches are committed, and makes it durable.
func (r *Restorer) Finish(now time.Time) (err error) {
	p := r.f.p
	defer p.failOnPanic(&err)
	if err := r.begin(r.start, now); err != nil {
		return err
	}
	p.mu.Lock()
	err = r.f.checkLocked()
	if err == nil {
		err = p.trimLocked(r.start)
	}
	p.mu.Unlock()
	if err != nil {
		return err
	}
	return r.f.sync()
}
