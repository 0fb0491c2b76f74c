package cleanedtxns

import (
	"cmp"
	"slices"

	"oncelog/controlmarkers"
	"oncelog/protocol"
)

// A Tracker follows transactions batch by batch during a compaction, like Kafka's
// CleanedTransactionMetadata. It identifies aborted batches, and markers whose transaction has no
// batches left.
type Tracker struct {
	upcoming  []controlmarkers.Aborted // not reached yet, sorted by first offset
	aborted   map[int64]*abortedTxn    // in progress, by producer ID
	committed map[int64]bool           // producers with non-aborted data since their last marker
	Index     controlmarkers.Index     // for the new segment: aborts that still have batches
}

type abortedTxn struct {
	controlmarkers.Aborted
	seen bool // at least one of its batches was read
}

// New returns a Tracker without transactions.
func New() *Tracker {
	return &Tracker{aborted: map[int64]*abortedTxn{}, committed: map[int64]bool{}}
}

// Expect registers upcoming aborted transactions. Duplicates are allowed.
func (c *Tracker) Expect(list []controlmarkers.Aborted) {
	c.upcoming = append(c.upcoming, list...)
	slices.SortStableFunc(c.upcoming, func(a, b controlmarkers.Aborted) int {
		return cmp.Compare(a.First, b.First)
	})
}

// advanceTo activates the aborted transactions that start at or below offset.
func (c *Tracker) advanceTo(offset int64) {
	n := 0
	for ; n < len(c.upcoming) && c.upcoming[n].First <= offset; n++ {
		a := c.upcoming[n]
		if c.aborted[a.ProducerID] == nil {
			c.aborted[a.ProducerID] = &abortedTxn{Aborted: a}
		}
	}
	c.upcoming = c.upcoming[n:]
}

// ObserveData records a data batch and reports whether it was aborted.
func (c *Tracker) ObserveData(h *protocol.BatchHeader) bool {
	c.advanceTo(h.LastOffset())
	if !h.Transactional() {
		return false
	}
	if a := c.aborted[h.ProducerID]; a != nil {
		a.seen = true
		return true
	}
	c.committed[h.ProducerID] = true
	return false
}

// ObserveControl records a control batch and reports whether it is obsolete: a marker whose
// transaction has no batches left.
func (c *Tracker) ObserveControl(b protocol.Batch, h *protocol.BatchHeader) (bool, error) {
	c.advanceTo(h.LastOffset())
	if h.NumRecords == 0 {
		return true, nil // emptied by an earlier compaction
	}
	m, ok, err := controlmarkers.Decode(b)
	if err != nil || !ok {
		return false, err
	}
	if m.Commit {
		seen := c.committed[h.ProducerID]
		delete(c.committed, h.ProducerID)
		return !seen, nil
	}
	a := c.aborted[h.ProducerID]
	delete(c.aborted, h.ProducerID)
	if a == nil || !a.seen {
		return true, nil
	}
	c.Index, err = c.Index.Add(a.Aborted)
	return false, err
}
