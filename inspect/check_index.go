package inspect

import (
	"bytes"

	"oncelog/log"
	"oncelog/protocol"
)

// An offsetCursor advances through an offset index in step with the segment's batches.
type offsetCursor struct {
	name    string
	entries []offsetEntry
	i       int // the next entry
}

// A timeCursor advances through a time index in step with the segment's batches.
type timeCursor struct {
	name    string
	entries []timeEntry
	i       int
}

func (s *segmentCheck) loadIndexes() {
	s.index.name = log.FileName(s.base, log.ExtIndex)
	s.times.name = log.FileName(s.base, log.ExtTimeIndex)
	offsets := s.readIndex(s.index.name, log.ExtIndex, offsetEntryLen)
	times := s.readIndex(s.times.name, log.ExtTimeIndex, timeEntryLen)
	s.index.entries = parseOffsetIndex(offsets, s.base)
	s.times.entries = parseTimeIndex(times, s.base)
	if !s.clean && !s.o.Live && s.unfinished() {
		// A killed recovery leaves old entries after the new ones. The next recovery ignores them
		// too.
		s.index.entries = ascending(s.index.entries, func(e offsetEntry) int64 { return e.offset })
		s.times.entries = ascending(s.times.entries, func(e timeEntry) int64 { return e.timestamp })
	}
}

// ascending returns the longest prefix of entries whose keys ascend.
func ascending[E any](entries []E, key func(E) int64) []E {
	for i := 1; i < len(entries); i++ {
		if key(entries[i]) <= key(entries[i-1]) {
			return entries[:i]
		}
	}
	return entries
}

// readIndex returns the entries of an index file without trailing zeros. Kafka preallocates
// megabytes for active indexes, so it reads only as many entries as the segment can have.
func (s *segmentCheck) readIndex(name, ext string, entryLen int64) []byte {
	size, ok := s.files[s.base][ext]
	logSize := s.files[s.base][log.ExtLog]
	switch {
	case !ok && logSize > 0 && !(s.last() && !s.clean):
		severity := s.unlessInterrupted(Warning, s.unfinished())
		s.reportf(severity, name, "missing: the next start rebuilds it")
	case ok && size%entryLen != 0:
		severity := s.unlessInterrupted(Warning, s.unfinished() && size%pageSize == 0)
		s.reportf(severity, name,
			"%d bytes are not a whole number of entries: the next start rebuilds it", size)
	}
	if !ok {
		return nil
	}
	data := s.readPrefix(name, min(size/entryLen, logSize/protocol.BatchHeaderLen+1)*entryLen)
	entries := data
	for len(entries) >= int(entryLen) && isZero(entries[len(entries)-int(entryLen):]) {
		entries = entries[:len(entries)-int(entryLen)]
	}
	if size == entryLen && ext == log.ExtTimeIndex {
		entries = data // a single zero entry is valid for timestamp 0
	}
	if zeros := size - int64(len(entries)); zeros > entryLen && s.last() && !s.clean {
		if !s.o.Live {
			s.reportf(Note, name, "%d bytes after its entries, as expected after a kill", zeros)
		}
	} else if zeros >= entryLen {
		s.reportf(Warning, name, "%d bytes after its entries", zeros)
	}
	return entries
}

func isZero(b []byte) bool { return bytes.Count(b, []byte{0}) == len(b) }

// readPrefix reads up to n bytes from the start of a file.
func (p *partitionCheck) readPrefix(name string, n int64) []byte {
	f, err := p.open(name)
	if err != nil {
		p.reportf(Error, name, "%v", err)
		return nil
	}
	defer f.Close()
	data := make([]byte, n)
	got, err := f.ReadAt(data, 0)
	if err != nil && !isEOF(err) {
		p.reportf(Error, name, "%v", err)
	}
	return data[:got]
}

// check consumes the entries up to the batch at pos and verifies them against it.
func (x *offsetCursor) check(s *segmentCheck, h *protocol.BatchHeader, pos int64) {
	for ; x.i < len(x.entries); x.i++ {
		switch e := x.entries[x.i]; {
		case e.position > pos:
			return
		case e.position < pos:
			s.reportf(Warning, x.name, "entry %d: no batch begins at %d", x.i, e.position)
		case e.offset != h.LastOffset():
			s.reportf(Warning, x.name, "entry %d: offset %d, the batch at %d ends with %d",
				x.i, e.offset, pos, h.LastOffset())
		}
	}
}

func (x *offsetCursor) finish(s *segmentCheck) {
	if n := len(x.entries) - x.i; n > 0 && !(s.o.Live && s.last()) && !s.damaged {
		s.reportf(Warning, x.name, "%d entries point beyond the end of the log", n)
	}
}

func (x *timeCursor) check(s *segmentCheck, h *protocol.BatchHeader) {
	for ; x.i < len(x.entries); x.i++ {
		e := x.entries[x.i]
		switch last := h.LastOffset(); {
		case e.offset > last:
			return
		case e.offset < last:
			s.reportf(Warning, x.name, "entry %d: no batch ends with offset %d", x.i, e.offset)
		case e.timestamp != h.MaxTimestamp:
			s.reportf(Warning, x.name, "entry %d: timestamp %d, the batch that ends with %d has %d",
				x.i, e.timestamp, last, h.MaxTimestamp)
		}
		if x.i > 0 && e.timestamp <= x.entries[x.i-1].timestamp {
			s.reportf(Warning, x.name, "entry %d: timestamp %d after %d",
				x.i, e.timestamp, x.entries[x.i-1].timestamp)
		}
	}
}

func (x *timeCursor) finish(s *segmentCheck) {
	if s.damaged {
		return
	}
	if n := len(x.entries) - x.i; n > 0 && !(s.o.Live && s.last()) {
		s.reportf(Warning, x.name, "%d entries point beyond the end of the log", n)
	}
	// A sealed segment has an entry for its largest timestamp.
	n := len(x.entries)
	if !s.last() && s.maxTimestamp >= 0 && (n == 0 || x.entries[n-1].timestamp < s.maxTimestamp) {
		if _, ok := s.files[s.base][log.ExtTimeIndex]; ok {
			s.reportf(Warning, x.name, "the largest timestamp of the segment, %d, is missing",
				s.maxTimestamp)
		}
	}
}
