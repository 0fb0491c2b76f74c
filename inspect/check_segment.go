package inspect

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"oncelog/controlmarkers"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
)

// A segmentCheck holds the state of the check of one segment. It verifies the batches and both
// indexes in a single pass.
type segmentCheck struct {
	*partitionCheck
	base, nextBase int64 // nextBase is -1 for the last segment
	name           string

	expected     int64 // the lowest valid base offset of the next batch
	index        offsetCursor
	times        timeCursor
	markers      map[int64]int64 // abort markers: offset -> producer
	aborted      controlmarkers.Index
	maxTimestamp int64
}

func (p *partitionCheck) checkSegment(base, nextBase int64) {
	p.counts.segments++
	s := &segmentCheck{
		partitionCheck: p, base: base, nextBase: nextBase, name: log.FileName(base, log.ExtLog),
		expected: base, maxTimestamp: -1, markers: map[int64]int64{},
	}
	p.startSegment(base)
	s.loadIndexes()
	err := s.scan()
	if err != nil {
		p.reportf(Error, s.name, "%v", err)
		p.damaged = true
		return
	}
	s.finish()
}

// startSegment seeds the producer state at the first segment. At later segments it compares that
// state with the snapshot at base.
func (p *partitionCheck) startSegment(base int64) {
	if p.counts.segments == 1 {
		p.start = base
		p.seed(base)
	} else if !p.damaged {
		p.compareSnapshot(base)
	}
	p.end = base
}

func (s *segmentCheck) last() bool { return s.nextBase < 0 }

func (s *segmentCheck) scan() error {
	f, err := s.open(s.name)
	if err != nil {
		return err
	}
	defer f.Close()
	size := s.files[s.base][log.ExtLog]
	sc := newScanner(f, size)
	for {
		b, pos, err := sc.next()
		switch {
		case isEOF(err):
			return nil
		case errors.Is(err, errPartial), errors.Is(err, errBadHeader):
			s.reportBadData(f, pos, size, err)
			s.advance(size - pos)
			return nil
		case err != nil:
			return fmt.Errorf("batch at %d: %w", pos, err)
		}
		s.advance(int64(len(b)))
		if err := s.checkBatch(b, pos); err != nil {
			return err
		}
	}
}

// reportBadData reports that no complete batch starts at pos, and counts the valid batches after
// it.
func (s *segmentCheck) reportBadData(f io.ReaderAt, pos, size int64, cause error) {
	zeros := onlyZeros(f, pos, size)
	batches, records, err := log.SearchBatches(f, pos, size, s.expected, s.base)
	switch {
	case err != nil:
		s.reportf(Error, s.name, "%v", err)
	case batches > 0:
		s.reportf(Error, s.name,
			"batch at %d (offset %d): %v; followed by %d whole batches with %d records",
			pos, s.expected, cause, batches, records)
	case !s.last():
		s.reportf(Error, s.name, "batch at %d (offset %d): %v, before the end of the segment",
			pos, s.expected, cause)
	case s.o.Live && (zeros || errors.Is(cause, errPartial)):
		return
	case s.clean:
		s.reportf(Error, s.name,
			"%d bytes at the end, from position %d, are not a batch (%v), after a clean stop",
			size-pos, pos, cause)
	case zeros:
		s.reportf(Warning, s.name, "%d zeros at the end: the next start truncates them", size-pos)
	default:
		unacknowledged := errors.Is(cause, errPartial) && s.replayed(s.expected) &&
			s.expected >= s.offsets[logdir.HighWatermarkFile]
		s.reportf(s.unlessInterrupted(Warning, unacknowledged), s.name,
			"%d bytes at the end are not a whole batch: the next start truncates them", size-pos)
	}
	if batches > 0 || !s.last() {
		s.damaged = true
	}
}

func onlyZeros(f io.ReaderAt, from, to int64) bool {
	var buf [4096]byte
	for at := from; at < to; at += int64(len(buf)) {
		n, _ := f.ReadAt(buf[:min(int64(len(buf)), to-at)], at)
		if n == 0 || !isZero(buf[:n]) {
			return false
		}
	}
	return true
}

// checkBatch verifies a batch and updates the derived state.
func (s *segmentCheck) checkBatch(b protocol.Batch, pos int64) error {
	h := b.Header()
	where := fmt.Sprintf("batch at %d (offset %d)", pos, h.BaseOffset)
	if err := b.CheckCRC(); err != nil {
		s.reportf(Error, s.name, "%s: %v", where, err)
		s.damaged = true
		s.expected = max(s.expected, h.LastOffset()+1)
		return nil
	}
	s.counts.batches++
	switch {
	case h.LastOffsetDelta < 0 || h.LastOffset()-s.base > math.MaxInt32:
		return fmt.Errorf("%s: last offset %d is out of range for the segment at %d",
			where, h.LastOffset(), s.base)
	case h.BaseOffset < s.expected:
		return fmt.Errorf("%s: expected an offset of at least %d", where, s.expected)
	case h.BaseOffset > s.expected:
		s.addGap(s.expected, h.BaseOffset)
	}
	if s.nextBase >= 0 && h.LastOffset() >= s.nextBase {
		return fmt.Errorf("%s: it ends at %d, the next segment begins at %d",
			where, h.LastOffset(), s.nextBase)
	}
	if h.NumRecords < h.LastOffsetDelta+1 {
		s.compacted = true // a producer's batch has a record for each offset
	}
	_, present := slices.BinarySearch(s.snapshots, h.BaseOffset)
	if present && h.BaseOffset > s.base && !s.damaged {
		s.compareSnapshot(h.BaseOffset)
		s.compared[h.BaseOffset] = true
	}
	s.checkEpoch(&h, where)
	if err := s.checkRecords(b, &h); err != nil {
		s.reportf(Error, s.name, "%s: %v", where, err)
		s.damaged = true
	}
	s.maxTimestamp = max(s.maxTimestamp, h.MaxTimestamp)
	s.index.check(s, &h, pos)
	s.times.check(s, &h)
	s.expected = h.LastOffset() + 1
	return nil
}

// addGap records missing offsets. The report is deferred, because a later batch may show that the
// log is compacted.
func (p *partitionCheck) addGap(from, to int64) {
	p.gaps = append(p.gaps, Finding{
		Error, p.part.name, fmt.Sprintf("the offsets from %d to %d are missing", from, to-1),
	})
}

func (s *segmentCheck) checkEpoch(h *protocol.BatchHeader, where string) {
	if h.LeaderEpoch < s.lastEpoch {
		s.reportf(Error, s.name, "%s: leader epoch %d after %d", where, h.LeaderEpoch, s.lastEpoch)
	}
	s.lastEpoch = max(s.lastEpoch, h.LeaderEpoch)
	if s.epochReported || len(s.epochs) == 0 || h.BaseOffset < s.epochs[0].Start {
		return
	}
	if !s.clean && s.replayed(h.BaseOffset) && h.LeaderEpoch > s.epochs[len(s.epochs)-1].Epoch {
		return // the file is written when the recovery point passes the start of the epoch
	}
	if epoch := s.epochAt(h.BaseOffset); epoch != h.LeaderEpoch {
		s.reportf(Error, logdir.LeaderEpochsFile, "offset %d has epoch %d, the log has %d",
			h.BaseOffset, epoch, h.LeaderEpoch)
		s.epochReported = true
	}
}

// checkRecords parses every record, decodes those of coordinator topics, and replays the batch.
func (s *segmentCheck) checkRecords(b protocol.Batch, h *protocol.BatchHeader) error {
	if !h.Codec().Valid() {
		return fmt.Errorf("codec %d", h.Codec())
	}
	family := coordinatorTopics[s.part.topic]
	rr := b.Records(math.MaxInt32)
	defer rr.Close()
	before := int32(-1)
	for rr.Next() {
		r := rr.Record()
		s.counts.records++
		if r.OffsetDelta <= before || r.OffsetDelta > h.LastOffsetDelta {
			s.reportf(Note, s.name, "record at offset %d lies outside of its batch or out of "+
				"order, as its producer sent it", h.BaseOffset+int64(r.OffsetDelta))
		}
		before = r.OffsetDelta
		if family == "" || h.Control() {
			continue
		}
		c, err := decodeCoordinatorRecord(family, r.Key, r.Value)
		for _, id := range []string{"producerId", "previousProducerId", "nextProducerId"} {
			if n, ok := c.value.get(id).(int64); ok {
				s.maxProducerID = max(s.maxProducerID, n)
			}
		}
		offset := h.BaseOffset + int64(r.OffsetDelta)
		switch {
		case errors.Is(err, errUnknownType):
			s.reportf(Note, s.name, "record at offset %d: %v", offset, err)
		case err != nil:
			s.reportf(Error, s.name, "record at offset %d: %v", offset, err)
		}
	}
	if err := rr.Err(); err != nil {
		return err
	}
	return s.replay(b, h)
}

// coordinatorTopics maps each coordinator topic to the schema family of its records.
var coordinatorTopics = map[string]string{
	"__consumer_offsets": "group", "__transaction_state": "txn", "__share_group_state": "share",
}

// finish runs the checks that need the whole segment.
func (s *segmentCheck) finish() {
	s.end = max(s.end, s.expected)
	if s.nextBase > s.expected {
		s.addGap(s.expected, s.nextBase)
	}
	s.index.finish(s)
	s.times.finish(s)
	if !s.damaged {
		s.compareTxnIndex()
	}
}
