package inspect

import (
	"fmt"
	"maps"
	"slices"

	"oncelog/controlmarkers"
	"oncelog/idempotence"
	"oncelog/log"
	"oncelog/logdir"
	"oncelog/protocol"
)

// producerState is the producer state derived from the batches read so far. It starts at the first
// segment, from a snapshot if there is one, and otherwise lacks what retention has deleted.
type producerState struct {
	table  *idempotence.Table
	from   int64 // the first offset that was replayed
	seeded bool  // a snapshot supplied the state before from
}

// complete reports whether the state covers the partition's whole history.
func (f *producerState) complete() bool { return f.seeded || f.from == 0 }

// seed initializes the producer state at the first segment.
func (p *partitionCheck) seed(base int64) {
	p.producers.from = base
	entries, windows, ok := p.readSnapshot(base)
	if ok {
		p.producers.table.Restore(entries, windows, 0)
		p.producers.seeded = true
	}
}

// replay applies a batch to the producer state.
func (s *segmentCheck) replay(b protocol.Batch, h *protocol.BatchHeader) error {
	if h.ProducerID < 0 {
		return nil
	}
	s.maxProducerID = max(s.maxProducerID, h.ProducerID)
	if !h.Control() {
		s.producers.table.Apply(h, 0)
		return nil
	}
	m, ok, err := controlmarkers.Decode(b)
	if err != nil || !ok {
		return err
	}
	if !m.Commit {
		s.markers[h.BaseOffset] = h.ProducerID
	}
	if e, ended := s.producers.table.ApplyMarker(h, m, 0); ended && !e.Commit {
		s.aborted, err = s.aborted.Add(e.Aborted)
	}
	return err
}

// readSnapshot reads a snapshot and its window file. ok is false if the snapshot is missing or
// unreadable.
func (p *partitionCheck) readSnapshot(
	offset int64,
) (entries []idempotence.Entry, windows []idempotence.Window, ok bool) {
	if !slices.Contains(p.snapshots, offset) {
		return nil, nil, false
	}
	name := log.FileName(offset, log.ExtSnapshot)
	data := p.readFile(name)
	entries, err := idempotence.ParseSnapshot(data)
	for _, e := range entries {
		p.maxProducerID = max(p.maxProducerID, e.ProducerID)
	}
	if err != nil {
		torn := p.replayed(offset) && len(data)%pageSize == 0
		p.reportf(p.unlessInterrupted(Warning, torn), name, "%v: the next start ignores it", err)
		return nil, nil, false
	}
	if _, present := p.files[offset][logdir.ExtWindow]; present {
		name := log.FileName(offset, logdir.ExtWindow)
		windows, err = idempotence.ParseWindows(p.readFile(name), data)
		if err != nil {
			p.reportf(Warning, name, "%v: the next start ignores it", err)
		}
	}
	return entries, windows, true
}

// compareSnapshot compares the snapshot at offset, if any, with the derived producer state.
func (p *partitionCheck) compareSnapshot(offset int64) {
	entries, _, ok := p.readSnapshot(offset)
	if !ok {
		return
	}
	name := log.FileName(offset, log.ExtSnapshot)
	inLog := map[int64]idempotence.Entry{}
	for e := range p.producers.table.Entries() {
		inLog[e.ProducerID] = e
	}
	for _, e := range entries {
		f, known := inLog[e.ProducerID]
		delete(inLog, e.ProducerID)
		if !known {
			if e.LastOffset >= p.producers.from && !p.compacted {
				p.reportf(Error, name,
					"producer %d, whose last batch ends with offset %d, isn't in the log",
					e.ProducerID, e.LastOffset)
			}
			continue
		}
		if what := p.producerMismatch(e, f); what != "" {
			p.reportf(Error, name, "producer %d: %s", e.ProducerID, what)
		}
	}
	// A producer may have expired, unless it has an open transaction.
	for _, id := range slices.Sorted(maps.Keys(inLog)) {
		if f := inLog[id]; f.TxnFirstOffset >= p.start && !p.compacted {
			p.reportf(Error, name,
				"producer %d, which has a transaction open since offset %d, is missing",
				id, f.TxnFirstOffset)
		}
	}
}

// producerMismatch describes how the snapshot entry e contradicts the derived entry f, or returns
// "". The derived state never expires producers, whereas a producer that expired and returned has
// lost its last batch or coordinator epoch.
func (p *partitionCheck) producerMismatch(e, f idempotence.Entry) string {
	switch {
	// Compaction removed the producer's last batch after it expired.
	case p.compacted && e.LastOffset != f.LastOffset:
		return ""
	case e.LastOffset >= 0 && e.LastOffset < p.producers.from:
		return ""
	case f.TxnFirstOffset != e.TxnFirstOffset && !p.producers.complete() &&
		e.TxnFirstOffset < p.producers.from:
		return ""
	case p.compacted && e.Epoch > f.Epoch: // the marker that raised the epoch was removed
		return ""
	case e.Epoch != f.Epoch:
		return fmt.Sprintf("epoch %d, but the log has %d", e.Epoch, f.Epoch)
	case e.LastOffset >= 0 && (e.LastSequence != f.LastSequence || e.LastOffset != f.LastOffset ||
		e.OffsetDelta != f.OffsetDelta):
		return fmt.Sprintf("last sequence %d at offset %d, but the log has %d at %d",
			e.LastSequence, e.LastOffset, f.LastSequence, f.LastOffset)
	case e.TxnFirstOffset != f.TxnFirstOffset && !p.compacted:
		return fmt.Sprintf("transaction open since %d, but the log has %d",
			e.TxnFirstOffset, f.TxnFirstOffset)
	case e.CoordinatorEpoch != f.CoordinatorEpoch && e.CoordinatorEpoch >= 0 &&
		(p.producers.from == 0 || f.CoordinatorEpoch >= 0) && !p.compacted:
		return fmt.Sprintf("coordinator epoch %d, but the log has %d",
			e.CoordinatorEpoch, f.CoordinatorEpoch)
	}
	return ""
}

// checkSnapshots compares the snapshot at the log end and reports those at unexpected offsets.
func (p *partitionCheck) checkSnapshots(bases []int64) {
	for _, offset := range p.snapshots {
		name := log.FileName(offset, log.ExtSnapshot)
		switch {
		case slices.Contains(bases, offset), p.compared[offset]: // compared during the scan
		case offset == p.end && !p.damaged:
			p.compareSnapshot(offset)
		case offset > p.end && !p.damaged && !p.o.Live:
			p.reportf(Warning, name,
				"lies beyond the end of the log, %d: the next start removes it", p.end)
		default:
			p.reportf(Note, name, "no segment begins there")
		}
	}
	for _, offset := range slices.Sorted(maps.Keys(p.files)) {
		if _, ok := p.files[offset][logdir.ExtWindow]; ok && !slices.Contains(p.snapshots, offset) {
			p.reportf(Note, log.FileName(offset, logdir.ExtWindow), "its snapshot is missing")
		}
	}
}

// compareTxnIndex compares the segment's transaction index with its abort markers.
func (s *segmentCheck) compareTxnIndex() {
	name := log.FileName(s.base, log.ExtTxnIndex)
	var entries controlmarkers.Index
	if _, ok := s.files[s.base][log.ExtTxnIndex]; ok {
		var err error
		data := s.readFile(name)
		entries, err = controlmarkers.ParseIndex(data, s.base)
		if err != nil {
			severity := s.unlessInterrupted(Warning, s.unfinished() && len(data)%pageSize == 0)
			s.reportf(severity, name, "%v: it is rebuilt on demand", err)
			return
		}
	}
	byMarker := map[int64]controlmarkers.Aborted{}
	for _, a := range s.aborted {
		byMarker[a.Last] = a
	}
	for _, a := range entries {
		f, known := byMarker[a.Last]
		delete(byMarker, a.Last)
		if what := s.txnMismatch(a, f, known); what != "" {
			s.reportf(Error, name, "producer %d, marker at %d: %s", a.ProducerID, a.Last, what)
		}
	}
	for _, marker := range slices.Sorted(maps.Keys(byMarker)) {
		if !s.clean && s.unfinished() && s.replayed(marker) {
			continue // the entry is written after the marker
		}
		a := byMarker[marker]
		s.reportf(Error, name, "the transaction of producer %d from offset %d, aborted at %d, is "+
			"missing: read_committed consumers would see it",
			a.ProducerID, a.First, a.Last)
	}
}

// txnMismatch describes how the index entry a contradicts the derived entry f, or returns "". known
// is false if there is no derived entry.
func (s *segmentCheck) txnMismatch(a, f controlmarkers.Aborted, known bool) string {
	producer, marked := s.markers[a.Last]
	switch {
	case s.o.Live && s.last() && a.Last >= s.expected:
		return ""
	case !marked && s.compacted:
		return ""
	case !marked || producer != a.ProducerID:
		return "there is no abort marker of that producer"
	case !known && (a.First < s.producers.from || s.compacted):
		return ""
	case !known:
		return fmt.Sprintf(
			"no transaction of that producer was open, but the index has one from offset %d",
			a.First)
	case f.First != a.First && !(s.compacted && a.First < f.First):
		return fmt.Sprintf("it began at %d, but the index has %d", f.First, a.First)
	case f.LastStable != a.LastStable && s.producers.complete() && !s.compacted:
		return fmt.Sprintf("the last stable offset was %d, but the index has %d",
			f.LastStable, a.LastStable)
	}
	return ""
}
