package partition

import (
	"errors"
	"fmt"
	"slices"
	"sort"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/log"
	"oncelog/logdir"
)

// epochs lists the leader epochs of a log (KIP-101), sorted by epoch and by offset. It is
// immutable: its methods return a new list.
type epochs []logdir.EpochStart

// assign starts an epoch at an offset. It drops entries whose epoch or offset is not lower, so an
// epoch without records leaves no entry.
func (e epochs) assign(epoch int32, start int64) epochs {
	if n := len(e); n > 0 && e[n-1] == (logdir.EpochStart{Epoch: epoch, Start: start}) {
		return e
	}
	n := len(e)
	for n > 0 && (e[n-1].Epoch >= epoch || e[n-1].Start >= start) {
		n--
	}
	return append(e[:n:n], logdir.EpochStart{Epoch: epoch, Start: start})
}

// extend appends those of the later epochs that e lacks.
func (e epochs) extend(later epochs) epochs {
	for _, next := range later {
		if next.Epoch > e.latest() {
			e = e.assign(next.Epoch, next.Start)
		}
	}
	return e
}

// truncate drops the epochs that begin at or above end.
func (e epochs) truncate(end int64) epochs {
	n := sort.Search(len(e), func(i int) bool { return e[i].Start >= end })
	return e[:n:n]
}

// trim drops the epochs below the log start offset and moves the first remaining one up to it.
func (e epochs) trim(start int64) epochs {
	i := sort.Search(len(e), func(i int) bool { return e[i].Start > start }) - 1
	if i < 0 || e[i].Start == start && i == 0 {
		return e
	}
	trimmed := append(epochs(nil), e[i:]...)
	trimmed[0].Start = start
	return trimmed
}

// latest returns the newest epoch, or -1 if there is none.
func (e epochs) latest() int32 {
	if len(e) == 0 {
		return -1
	}
	return e[len(e)-1].Epoch
}

// at returns the epoch of an offset, or -1 if it is unknown.
func (e epochs) at(offset int64) int32 {
	i := sort.Search(len(e), func(i int) bool { return e[i].Start > offset })
	if i == 0 {
		return -1
	}
	return e[i-1].Epoch
}

// end returns the largest known epoch at or below the given one, and its end offset (KIP-279).
func (e epochs) end(epoch int32, logEnd int64) EpochEnd {
	unknown := EpochEnd{Epoch: -1, EndOffset: -1}
	switch {
	case epoch == -1 || len(e) == 0 || epoch > e.latest():
		return unknown
	case epoch == e.latest():
		return EpochEnd{epoch, logEnd}
	case epoch < e[0].Epoch:
		return EpochEnd{epoch, e[0].Start}
	}
	i := sort.Search(len(e), func(i int) bool { return e[i].Epoch > epoch })
	return EpochEnd{e[i-1].Epoch, e[i].Start}
}

// diverging returns the point at which the reader's log diverges from this one, or nil (KIP-595).
func (e epochs) diverging(r ReadRequest, o Offsets) (*EpochEnd, error) {
	end := e.end(r.LastFetchedEpoch, o.End)
	switch {
	case end.EndOffset < 0:
		return nil, fmt.Errorf("epoch %d is unknown: %w", r.LastFetchedEpoch, kerr.OffsetOutOfRange)
	case r.Offset < o.Start:
		return nil, fmt.Errorf("offset %d, the log starts at %d: %w",
			r.Offset, o.Start, kerr.OffsetOutOfRange)
	case end.Epoch < r.LastFetchedEpoch || end.EndOffset < r.Offset:
		return &end, nil
	}
	return nil, nil
}

// divergingInGap truncates a follower that ends in a gap between two epochs to the gap's start.
// Epochs that were derived from a compacted log may begin too late, so its records in the gap
// cannot be verified. It lacks the committed batch after the gap, so it is neither in sync nor
// eligible.
func (p *Partition) divergingInGap(r *ReadRequest, o Offsets) (*EpochEnd, error) {
	e := p.epochs.get()
	// The follower's epoch was followed by the current epoch.
	exact := e.at(e.end(r.LastFetchedEpoch, o.End).EndOffset) == o.LeaderEpoch
	if _, compacted := p.cleaning.checkpoint(); !compacted || exact || r.Offset <= o.Start {
		return nil, nil
	}
	from, to, err := log.Gap(p.log, r.Offset-1)
	if err != nil {
		return nil, p.readError(err)
	}
	if from == to || e.at(to) <= r.LastFetchedEpoch {
		return nil, nil
	}
	return &EpochEnd{r.LastFetchedEpoch, from}, nil
}

// gapBefore returns the number of offsets before end that compaction has removed. A follower that
// has their records may seem to diverge, because this log may lack their epochs.
func (p *Partition) gapBefore(end int64, o Offsets) (int64, error) {
	if _, compacted := p.cleaning.checkpoint(); !compacted || end <= o.Start || end > o.End {
		return 0, nil
	}
	from, to, err := log.Gap(p.log, end-1)
	switch {
	case err != nil:
		return 0, p.readError(err)
	case from == to:
		return 0, nil
	case from <= o.Start: // The earlier offsets were deleted.
		return end, nil
	}
	return end - from, nil
}

// epochCache holds a partition's leader epochs and keeps leader-epoch-checkpoint up to date.
type epochCache struct {
	*storage
	current atomic.Pointer[epochs] // replaced under Partition.mu; read without a lock
	saved   epochs                 // the file's content; guarded by Partition.syncMu
}

func (c *epochCache) get() epochs { return *c.current.Load() }

func (c *epochCache) set(e epochs) { c.current.Store(&e) }

// begin starts an epoch at an offset if it is newer than all known epochs.
func (c *epochCache) begin(epoch int32, start int64) {
	if e := c.get(); epoch > e.latest() {
		c.set(e.assign(epoch, start))
	}
}

// truncate drops the epochs that begin at or above end.
func (c *epochCache) truncate(end int64) {
	if e := c.get(); len(e) > 0 && e[len(e)-1].Start >= end {
		c.set(e.truncate(end))
	}
}

func (c *epochCache) trim(start int64) { c.set(c.get().trim(start)) }

// load reads leader-epoch-checkpoint. It takes from the log the epochs that the file lacks.
func (c *epochCache) load() error {
	var e epochs
	e, err := logdir.ReadLeaderEpochs(c.env.fsys, c.dir)
	if err == nil {
		c.saved = e
	}
	// Epochs are saved before their records become durable. Recovery derives the later ones.
	if err == nil && len(e) == 0 && c.log.Size() > 0 && c.log.Durable() > c.log.Start() {
		err = fmt.Errorf("no epochs in %s: %w", logdir.LeaderEpochsFile, logdir.ErrCheckpoint)
	}
	if errors.Is(err, logdir.ErrCheckpoint) {
		c.logger().Warn("rebuilding leader epochs", "err", err)
		e, err = epochsBelow(c.log, c.log.End())
	} else if len(e) > 0 && e[0].Start > c.log.Start() {
		// A crash may undo a rise of the log start offset after the file was trimmed to it. If
		// the records are unreadable, their epochs stay unknown.
		older, _ := epochsBelow(c.log, e[0].Start)
		e = older.extend(e)
	}
	if err != nil {
		return err
	}
	c.set(e.truncate(c.log.End()).trim(c.log.Start()))
	return nil
}

// save writes leader-epoch-checkpoint if it is out of date for the records below end. The caller's
// next sync of the log makes it durable before the recovery point moves. The caller must hold
// Partition.syncMu or have exclusive use of the partition.
func (c *epochCache) save(end int64) error {
	e := c.get()
	if slices.Equal(e.truncate(end), c.saved.truncate(end)) {
		return nil
	}
	if err := logdir.WriteLeaderEpochs(c.env.fsys, c.dir, e); err != nil {
		return err
	}
	c.log.DirChanged()
	c.saved = e
	return nil
}

// epochsBelow reads the epochs of the batches that begin below end.
func epochsBelow(l *log.Log, end int64) (e epochs, err error) {
	for b, err := range l.Batches(l.Start()) {
		if err != nil {
			return nil, err
		}
		h := b.Header()
		if h.BaseOffset >= end {
			break
		}
		if h.LeaderEpoch > e.latest() {
			e = e.assign(h.LeaderEpoch, h.BaseOffset)
		}
	}
	return e, nil
}
