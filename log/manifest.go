package log

import (
	"cmp"
	"fmt"
	"io/fs"
	"slices"

	"oncelog/protocol"
)

// At a clean shutdown the owner stores Log.Segments as a manifest, which it passes to the next Open
// in Recovery.Segments. No crash can explain a difference between the manifest and the files, so a
// difference is damage.

// manifestEntry returns the recorded state of the segment at base, which is empty if the segment is
// not listed. ok is false if there is no manifest.
func (o *opener) manifestEntry(base int64) (s Segment, ok bool) {
	if !o.recovery.Clean || o.recovery.Segments == nil {
		return s, false
	}
	i := slices.IndexFunc(o.recovery.Segments, func(s Segment) bool { return s.Base == base })
	if i < 0 {
		return Segment{Base: base}, true
	}
	return o.recovery.Segments[i], true
}

// checkManifest returns ErrLost if the .log files differ from the manifest. It allows extra bytes
// at the end of the last segment, which recovery handles.
func (o *opener) checkManifest() error {
	segments := o.recovery.Segments
	if !o.recovery.Clean || segments == nil {
		return nil
	}
	for i, s := range segments {
		size, err := o.logSize(s.Base)
		path := o.dir.path(s.Base, ExtLog)
		switch {
		case err != nil:
			return err
		case size < 0 && s.Size > 0:
			return fmt.Errorf("%s is missing, it had %d bytes with the offsets from %d to %d: %w",
				path, s.Size, s.Base, s.Next-1, ErrLost)
		case size < s.Size && s.Size > 0, size > s.Size && i < len(segments)-1:
			return fmt.Errorf("%s has %d bytes, it had %d when it was closed: %w",
				path, size, s.Size, ErrLost)
		}
	}
	for base := range o.found {
		size, err := o.logSize(base)
		if err != nil {
			return err
		}
		_, known := slices.BinarySearchFunc(segments, base, func(s Segment, base int64) int {
			return cmp.Compare(s.Base, base)
		})
		if !known && size > 0 {
			return fmt.Errorf("%s has %d bytes, and wasn't there when the log was closed: %w",
				o.dir.path(base, ExtLog), size, ErrLost)
		}
	}
	return nil
}

// logSize returns the size of a segment's .log, or -1 if the file is missing.
func (o *opener) logSize(base int64) (int64, error) {
	f := o.found[base]
	if f == nil || f.log == nil {
		return -1, nil
	}
	return entrySize(f.log)
}

func entrySize(e fs.DirEntry) (int64, error) {
	st, err := e.Info()
	if err != nil {
		return 0, err
	}
	return st.Size(), nil
}

// checkTruncation returns ErrLost if truncating s to good would remove data that the manifest
// lists.
func (o *opener) checkTruncation(s *segment, good extent, cause error) error {
	recorded, known := o.manifestEntry(s.base)
	if !known || good.size >= recorded.Size {
		return nil
	}
	return fmt.Errorf("%s at %d of %d bytes, offset %d: %w: %w",
		s.data.path(), good.size, recorded.Size, good.next, ErrLost, cause)
}

// indexSizeProblem describes why size is invalid for the index file, or returns "" if it is
// plausible.
func (o *opener) indexSizeProblem(s *segment, x *index, size int64) string {
	recorded, known := o.manifestEntry(s.base)
	expected := recorded.OffsetIndexSize
	if x.width == timeEntryLen {
		expected = recorded.TimeIndexSize
	}
	switch n := size / int64(x.width); {
	case size%int64(x.width) != 0:
		return fmt.Sprintf("%s has %d bytes, which is not a whole number of entries", x.ext, size)
	case n > s.size.Load()/protocol.BatchHeaderLen+1:
		return fmt.Sprintf("%s has more entries than there are batches", x.ext)
	case known && size != expected:
		return fmt.Sprintf("%s has %d bytes, it had %d when it was closed", x.ext, size, expected)
	}
	return ""
}
