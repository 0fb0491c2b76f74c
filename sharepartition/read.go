package sharepartition

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/partition"
	"oncelog/protocol"
)

// A Fetch is a request for the records of one share partition.
type Fetch struct {
	Demand
	Session  *Session
	Settings *Settings
	Received time.Time // when the request arrived
	MaxBytes int
	MinOne   bool // return the first batch even if it exceeds MaxBytes
}

// Records are the result of a fetch. Slice holds the whole log batches from the first acquired
// offset to the last, and the caller must release it.
type Records struct {
	partition.ReadResult
	Acquired []Acquired
	Renewal  Receipt // pending if there are records, but the lease has run out
}

// Count returns the number of acquired offsets.
func (r *Records) Count() (n int64) {
	for _, a := range r.Acquired {
		n += a.Last - a.First + 1
	}
	return n
}

// nextLocked returns the offset at which a fetch reads. ok is false if nothing is available.
func (p *Partition) nextLocked(s *Settings) (offset int64, ok bool, err error) {
	start := p.replica.LogStart()
	o, err := p.checkLocked()
	if err != nil || p.machine == nil {
		return 0, false, err
	}
	offset, ok = p.machine.next(&s.Limits)
	if offset < start {
		p.machine.moveStart(start)
		offset, ok = p.machine.next(&s.Limits)
	}
	return offset, ok && offset < s.visibleEnd(o), nil
}

// Readable returns the number of bytes from the next record to deliver to the end of the log.
func (p *Partition) Readable(s *Settings) (int64, error) {
	p.mu.Lock()
	defer p.unlock()
	offset, ok, err := p.nextLocked(s)
	if !ok {
		return 0, err
	}
	return p.replica.Readable(offset, s.Isolation), nil
}

// Acquire locks records for the member of a session. It gets none while p is loading.
func (p *Partition) Acquire(f *Fetch) (Records, error) {
	for {
		r, again, err := p.tryAcquire(f)
		if !again {
			return r, err
		}
	}
}

// tryAcquire reads the log once. again is true if it has only skipped offsets.
func (p *Partition) tryAcquire(f *Fetch) (r Records, again bool, err error) {
	p.mu.Lock()
	defer p.unlock()
	from, ok, err := p.nextLocked(f.Settings)
	if !ok || f.Session.Ended() { // nothing would release the locks of an ended session
		return r, false, err
	}
	if p.host.options.Lease > 0 && !f.Received.Before(p.leased) {
		return Records{Renewal: p.writeLocked()}, false, nil
	}
	maxBytes := f.MaxBytes
	if from < p.replica.Offsets().Start { // the tier evicts what has been read to its end
		maxBytes = min(maxBytes, 1<<20)
	}
	r.ReadResult, err = p.replica.Read(partition.ReadRequest{
		Offset: from, MaxBytes: maxBytes, MinOne: f.MinOne, Isolation: f.Settings.Isolation,
		CurrentLeaderEpoch: p.epoch, LastFetchedEpoch: -1,
	})
	if err != nil {
		if _, retired := p.checkLocked(); retired != nil {
			return Records{}, false, retired
		}
		return Records{}, codeOf(err) == kerr.OffsetOutOfRange, err // the log start has just moved
	}
	m := p.machine
	limits := &f.Settings.Limits
	batches, err := p.scanLocked(&r.ReadResult, from, f)
	if err != nil || len(batches) == 0 {
		r.Slice.Release()
		return Records{}, false, err
	}
	now := p.now()
	r.Acquired = m.acquire(f.Session.member, f.Demand, batches, limits, now)
	if r.Acquired == nil {
		r.Slice.Release()
		next, _ := m.next(limits)
		return Records{}, next > from, nil
	}
	first := batchAt(batches, r.Acquired[0].First)
	last := batchAt(batches, r.Acquired[len(r.Acquired)-1].Last)
	r.Slice.Pos += int64(first.pos)
	r.Slice.Len = last.end - first.pos
	p.armLocked(now.Add(limits.LockDuration))
	p.host.metrics.delivered(r.Acquired)
	return r, false, nil
}

// scanLocked returns the batches of a read at from that a fetch can use. It reads only headers.
func (p *Partition) scanLocked(r *partition.ReadResult, from int64, f *Fetch) ([]logBatch, error) {
	aborts := newAborts(r.Aborted)
	batches := p.batches[:0]
	horizon := int64(0)
	err := r.Slice.Headers(func(h protocol.BatchHeader, pos int) bool {
		if len(batches) == 0 {
			horizon = p.machine.horizon(max(from, h.BaseOffset), f.Demand, &f.Settings.Limits)
		}
		batches = append(batches,
			logBatch{h.BaseOffset, h.LastOffset(), aborts.hide(&h), pos, pos + int(h.Size)})
		return h.LastOffset() < horizon
	})
	p.batches = batches
	r.Failed(err)
	if r.Truncated() {
		return nil, kerr.NotLeaderForPartition
	}
	if err != nil {
		p.host.options.Logger.Error("records cannot be read", "topic", p.replica.Topic(),
			"partition", p.key.Partition, "offset", from, "error", err)
		return nil, fmt.Errorf("offset %d: %w", from, kerr.KafkaStorageError)
	}
	return batches, nil
}

// aborts holds, by producer, the first offsets of the aborted transactions whose markers a scan has
// yet to pass.
type aborts map[int64][]int64

func newAborts(list []partition.AbortedTxn) aborts {
	if len(list) == 0 {
		return nil
	}
	a := aborts{}
	for _, t := range list {
		a[t.ProducerID] = append(a[t.ProducerID], t.FirstOffset)
	}
	return a
}

// hide reports whether the next batch of the scan has aborted records. A producer has one
// transaction at a time, so a marker inside an aborted one is its end.
func (a aborts) hide(h *protocol.BatchHeader) bool {
	firsts := a[h.ProducerID]
	if !h.Transactional() || len(firsts) == 0 || firsts[0] > h.BaseOffset {
		return false
	}
	if h.Control() {
		a[h.ProducerID] = firsts[1:]
	}
	return !h.Control()
}
