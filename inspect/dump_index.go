package inspect

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"sort"

	"oncelog/internal/vfs"
	"oncelog/log"
)

// Entry sizes in bytes.
const (
	offsetEntryLen = 8
	timeEntryLen   = 12
)

// Decoded entries of an .index and a .timeindex.
type (
	offsetEntry struct{ offset, position int64 }
	timeEntry   struct{ timestamp, offset int64 }
)

func parseOffsetIndex(data []byte, base int64) []offsetEntry {
	entries := make([]offsetEntry, 0, len(data)/offsetEntryLen)
	for ; len(data) >= offsetEntryLen; data = data[offsetEntryLen:] {
		entries = append(entries, offsetEntry{
			base + int64(int32(binary.BigEndian.Uint32(data))),
			int64(int32(binary.BigEndian.Uint32(data[4:]))),
		})
	}
	return entries
}

func parseTimeIndex(data []byte, base int64) []timeEntry {
	entries := make([]timeEntry, 0, len(data)/timeEntryLen)
	for ; len(data) >= timeEntryLen; data = data[timeEntryLen:] {
		entries = append(entries, timeEntry{
			int64(binary.BigEndian.Uint64(data)),
			base + int64(int32(binary.BigEndian.Uint32(data[8:]))),
		})
	}
	return entries
}

func (d *dumper) offsetIndex(name string) error {
	base, err := baseOf(name)
	if err != nil {
		return err
	}
	data, err := vfs.ReadFile(d.fsys, name, maxIndexBytes)
	if err != nil {
		return err
	}
	f, size, err := openSized(d.fsys, withExt(name, log.ExtLog))
	if err != nil {
		return err
	}
	defer f.Close()
	entries := parseOffsetIndex(data, base)
	if len(entries) == 0 {
		fmt.Fprintf(d.out, "%s is empty.\n", name)
		return nil
	}
	if d.o.SanityOnly {
		return d.sanityCheck(name, int64(len(data)), offsetEntryLen,
			"Index", entries[len(entries)-1].offset < base)
	}
	for i, e := range entries {
		// Kafka pads the index of an active segment with zeros.
		if e.offset == base && i > 0 {
			return nil
		}
		if e.position < 0 || e.position > size {
			return fmt.Errorf("entry %d: %w: position %d, the log has %d bytes",
				i, ErrDump, e.position, size)
		}
		s := newScanner(f, min(size, e.position+d.o.BatchBytes))
		s.pos = e.position
		b, _, err := s.next()
		if err != nil {
			return fmt.Errorf("entry %d: %w: position %d: %w", i, ErrDump, e.position, err)
		}
		if last := b.Header().LastOffset(); last != e.offset {
			d.problems.index.add(javaAbs(name), e.offset, last)
		}
		if !d.o.VerifyOnly {
			fmt.Fprintf(d.out, "offset: %d position: %d\n", e.offset, e.position)
		}
	}
	return nil
}

// sanityCheck prints or returns the result of Kafka's index sanity check.
func (d *dumper) sanityCheck(name string, size, entryLen int64, what string, below bool) error {
	if below {
		return fmt.Errorf("%w: corrupt index, its last offset is less than the base offset",
			ErrDump)
	}
	if size%entryLen != 0 {
		return fmt.Errorf("%w: %s file %s is corrupt, found %d bytes which is neither positive "+
			"nor a multiple of %d",
			ErrDump, what, javaAbs(name), size, entryLen)
	}
	fmt.Fprintf(d.out, "%s passed sanity check.\n", name)
	return nil
}

func (d *dumper) timeIndex(name string) error {
	base, err := baseOf(name)
	if err != nil {
		return err
	}
	data, err := vfs.ReadFile(d.fsys, name, maxIndexBytes)
	if err != nil {
		return err
	}
	offsets, err := vfs.ReadFile(d.fsys, withExt(name, log.ExtIndex), maxIndexBytes)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, size, err := openSized(d.fsys, withExt(name, log.ExtLog))
	if err != nil {
		return err
	}
	defer f.Close()
	entries := parseTimeIndex(data, base)
	index := parseOffsetIndex(offsets, base)
	if d.o.SanityOnly {
		n := len(entries)
		below := n > 0 &&
			(entries[n-1].offset < base || entries[n-1].timestamp < entries[0].timestamp)
		return d.sanityCheck(name, int64(len(data)), timeEntryLen, "Time index", below)
	}
	before := int64(-1)
	for i, e := range entries {
		if e.offset == base && i > 0 {
			return nil
		}
		s := newScanner(f, size)
		s.pos = floorPosition(index, e.offset)
		if err := d.verifyTimeEntry(s, name, e, before); err != nil {
			return fmt.Errorf("entry %d: %w: %w", i, ErrDump, err)
		}
		if !d.o.VerifyOnly {
			fmt.Fprintf(d.out, "timestamp: %d offset: %d\n", e.timestamp, e.offset)
		}
		before = e.timestamp
	}
	return nil
}

// floorPosition returns the position at which to start searching for offset.
func floorPosition(index []offsetEntry, offset int64) int64 {
	i := sort.Search(len(index), func(i int) bool { return index[i].offset > offset })
	if i == 0 {
		return 0
	}
	return index[i-1].position
}

// verifyTimeEntry scans for the batch of e and records any inconsistency. before is the timestamp
// of the previous entry.
func (d *dumper) verifyTimeEntry(s *scanner, name string, e timeEntry, before int64) error {
	file := javaAbs(name)
	for {
		b, _, err := s.next()
		if err == io.EOF || errors.Is(err, errPartial) {
			d.problems.notFound.add(file, e.offset, -1)
			return nil
		}
		if err != nil {
			return err
		}
		h := b.Header()
		switch last := h.LastOffset(); {
		case last < e.offset:
			continue
		case last > e.offset:
			d.problems.notFound.add(file, e.offset, last)
			return nil
		}
		largest := int64(-1)
		rr := b.Records(math.MaxInt32)
		for rr.Next() {
			largest = max(largest, h.Timestamp(rr.Record().TimestampDelta))
		}
		rr.Close()
		if err := rr.Err(); err != nil {
			return err
		}
		if largest != e.timestamp {
			d.problems.mismatch.add(file, e.timestamp, largest)
		}
		if before >= e.timestamp {
			d.problems.outOfOrder.add(file, e.timestamp, before)
		}
		return nil
	}
}
