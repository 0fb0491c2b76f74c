package mirror

import (
	"bytes"
	"errors"
	"iter"
	"slices"

	"oncelog/protocol"
)

// A source that is put back from an earlier copy uses its offsets and leader epochs again, so only
// the records show whether it still has what was copied. A batch holds timestamps and a producer's
// state. So if the last batch of a copy is equal on the source, the earlier ones are too.

// firstStride is how many offsets a comparison first goes back if compaction has left no common
// batch. Each further stride is four times as long.
const firstStride = 16

// batchesFrom iterates over the batches of a copy, from the one that holds an offset.
type batchesFrom func(offset int64) iter.Seq2[protocol.Batch, error]

// A comparison looks for the last batch that both a copy and the source have. It is pure.
type comparison struct {
	start, end int64 // of the offsets that both may have
	own        batchesFrom

	next int64 // the offset of the next fetch
	// The current stride covers the offsets in [from, to).
	from, to int64
	matched  int64 // the end of the last equal batch, or 0
	// short means that the source's high watermark is below end. A fetch at end then tells whether
	// its log is shorter too.
	short bool
}

// errDiffers means that the source has other records than the copy.
var errDiffers = errors.New("the records differ")

// newComparison returns nil if the copy is empty.
func newComparison(start, end int64, own batchesFrom) *comparison {
	if start >= end {
		return nil
	}
	return &comparison{start: start, end: end, own: own, next: end - 1, from: end - 1, to: end}
}

// proves reports whether the source has the very last batch of the copy.
func (c *comparison) proves() bool { return c != nil && c.matched == c.end }

// offset returns where to fetch.
func (c *comparison) offset() int64 {
	if c.short {
		return c.end
	}
	return c.next
}

// step takes the response to a fetch at offset, and reports whether the comparison is complete.
func (c *comparison) step(records []byte, highWatermark int64) (done bool, err error) {
	if c.short || highWatermark < c.end {
		c.short = highWatermark < c.end
		return false, nil
	}
	for c.next < c.to {
		var theirs protocol.Batch
		theirs, records, err = protocol.SplitBatch(records)
		if errors.Is(err, protocol.ErrShort) {
			return false, nil
		}
		if errors.Is(err, protocol.ErrMagic) { // No such batch was copied, so it is a later one.
			break
		}
		if err == nil {
			err = c.compare(theirs)
		}
		if err != nil {
			return false, err
		}
	}
	if c.matched > 0 || c.from <= c.start {
		return true, nil
	}
	c.to = c.from
	c.from = max(c.start, c.end-max(4*(c.end-c.from), firstStride))
	c.next = c.from
	return false, nil
}

// compare compares a batch of the source with the one that the copy has at its offsets, if any.
func (c *comparison) compare(theirs protocol.Batch) error {
	h := theirs.Header()
	if h.LastOffset() < c.next {
		return errors.New("the source sends a batch from before the requested offset")
	}
	from := max(h.BaseOffset, c.next)
	c.next = h.LastOffset() + 1
	if from >= c.to {
		return nil
	}
	if err := theirs.CheckCRC(); err != nil {
		return err
	}
	for ours, err := range c.own(from) {
		if err != nil || ours.Header().BaseOffset > h.LastOffset() { // The copy has compacted it.
			return err
		}
		same, proven := sameBatch(ours, theirs)
		if !same {
			return errDiffers
		}
		if proven {
			c.matched = h.LastOffset() + 1
		}
		break
	}
	return nil
}

// outOfRange takes the source's start after OFFSET_OUT_OF_RANGE, and reports whether the comparison
// is complete.
func (c *comparison) outOfRange(start int64) (done bool, err error) {
	if start <= c.offset() {
		return false, errDiffers
	}
	c.short = false
	c.raiseStart(start)
	return start >= c.to, nil
}

// raiseStart leaves out the offsets that the source has deleted.
func (c *comparison) raiseStart(start int64) {
	c.start = max(c.start, start)
	c.from = max(c.from, start)
	c.next = max(c.next, start)
}

// sameBatch reports whether two batches can result from the compaction of one. A source that was
// put back repeats the rest of a header, so only a common record or timestamp proves that they do.
func sameBatch(a, b protocol.Batch) (same, proven bool) {
	if bytes.Equal(a, b) {
		return true, true
	}
	ha := a.Header()
	hb := b.Header()
	if identityOf(&ha) != identityOf(&hb) {
		return false, false
	}
	proven = ha.MaxTimestamp == hb.MaxTimestamp // An emptied batch keeps it.
	ra := a.Records(maxRecordBytes)
	defer ra.Close()
	rb := b.Records(maxRecordBytes)
	defer rb.Close()
	more := rb.Next()
	for ra.Next() {
		for more && rb.Record().OffsetDelta < ra.Record().OffsetDelta {
			more = rb.Next()
		}
		if !more || rb.Record().OffsetDelta != ra.Record().OffsetDelta {
			continue
		}
		if !sameRecord(&ha, &hb, ra.Record(), rb.Record()) {
			return false, false
		}
		proven = true
	}
	return ra.Err() == nil && rb.Err() == nil, proven
}

// identityOf returns the fields of a header that compaction keeps.
func identityOf(h *protocol.BatchHeader) protocol.BatchHeader {
	return protocol.BatchHeader{
		BaseOffset: h.BaseOffset, LastOffsetDelta: h.LastOffsetDelta, LeaderEpoch: h.LeaderEpoch,
		ProducerID: h.ProducerID, ProducerEpoch: h.ProducerEpoch, BaseSequence: h.BaseSequence,
	}
}

func sameRecord(ha, hb *protocol.BatchHeader, a, b protocol.Record) bool {
	return ha.Timestamp(a.TimestampDelta) == hb.Timestamp(b.TimestampDelta) &&
		bytes.Equal(a.Key, b.Key) &&
		bytes.Equal(a.Value, b.Value) && (a.Value == nil) == (b.Value == nil) &&
		slices.EqualFunc(a.Headers, b.Headers, func(x, y protocol.Header) bool {
			return x.Key == y.Key && bytes.Equal(x.Value, y.Value)
		})
}
