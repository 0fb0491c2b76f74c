package log

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strconv"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// SuffixCut marks data that recovery removed from the log although it contains valid batches: the
// rest of a segment after a damaged batch, or a later segment. These files are kept for the
// operator. The log never serves or deletes them.
const SuffixCut = ".cut"

// maxSalvageFiles bounds the number of .cut files for one offset.
const maxSalvageFiles = 1000

// salvageTail durably copies the data after the valid part of s to a .cut file, if it contains
// valid batches.
func (d *directory) salvageTail(s *segment, good extent, cut *Cut) error {
	size := s.size.Load()
	if good.size == size {
		return nil
	}
	f, err := d.fs.OpenFile(s.data.path(), os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	batches, records, err := SearchBatches(f, good.size, size, good.next, s.base)
	if err != nil || batches == 0 {
		return err
	}
	name, err := d.copyToCutFile(f, good.size, size, d.path(good.next, ExtLog))
	if err != nil {
		return err
	}
	cut.addFile(name, batches, records)
	return nil
}

func (c *Cut) addFile(name string, batches, records int64) {
	c.Kept = append(c.Kept, filepath.Base(name))
	c.Batches += batches
	c.Records += records
}

// copyToCutFile copies f[from:to] to a new .cut file and returns its name. It reuses an identical
// copy left by an interrupted recovery.
func (d *directory) copyToCutFile(f io.ReaderAt, from, to int64, path string) (string, error) {
	for i := range maxSalvageFiles {
		name := cutName(path, i)
		existing, err := d.fs.OpenFile(name, os.O_RDONLY, 0)
		switch {
		case isNotExist(err):
			return name, d.copyTo(name, f, from, to)
		case err != nil:
			return name, err
		}
		same, err := sameContent(existing, io.NewSectionReader(f, from, to-from))
		existing.Close()
		if err != nil || same {
			return name, err
		}
	}
	return "", fmt.Errorf("%s: limit of %d salvage files reached",
		cutName(path, 0), maxSalvageFiles)
}

func cutName(path string, i int) string {
	if i == 0 {
		return path + SuffixCut
	}
	return path + SuffixCut + "." + strconv.Itoa(i)
}

// copyTo atomically and durably creates a file with the contents of f[from:to].
func (d *directory) copyTo(name string, f io.ReaderAt, from, to int64) error {
	fsys := d.fs
	tmp := name + ".tmp"
	out, err := fsys.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	buf := copyPool.Get().(*[copyLen]byte)
	defer copyPool.Put(buf)
	for at := from; at < to && err == nil; at += copyLen {
		part := buf[:min(copyLen, to-at)]
		_, err = io.ReadFull(io.NewSectionReader(f, at, to-at), part)
		if err == nil {
			_, err = out.WriteAt(part, at-from)
		}
	}
	if err == nil {
		err = out.Sync()
	}
	closeErr := out.Close()
	if err == nil {
		err = closeErr
	}
	if err != nil {
		_ = fsys.Remove(tmp)
		return err
	}
	if err := fsys.Rename(tmp, name); err != nil {
		return err
	}
	return d.sync()
}

func sameContent(a vfs.File, b *io.SectionReader) (bool, error) {
	st, err := a.Stat()
	if err != nil || st.Size() != b.Size() {
		return false, err
	}
	var x, y [4096]byte
	for at := int64(0); at < b.Size(); at += int64(len(x)) {
		n := min(int64(len(x)), b.Size()-at)
		if _, err := a.ReadAt(x[:n], at); err != nil && err != io.EOF {
			return false, err
		}
		if _, err := b.ReadAt(y[:n], at); err != nil && err != io.EOF {
			return false, err
		}
		if !bytes.Equal(x[:n], y[:n]) {
			return false, nil
		}
	}
	return true, nil
}

// salvageSegment retires s. If its .log contains valid batches, that becomes a .cut file.
func (d *directory) salvageSegment(s *segment, cut *Cut) (Removed, error) {
	f, err := d.fs.OpenFile(s.data.path(), os.O_RDONLY, 0)
	if err != nil {
		return Removed{}, err
	}
	batches, records, err := SearchBatches(f, 0, s.size.Load(), s.base, s.base)
	f.Close()
	if err != nil {
		return Removed{}, err
	}
	if batches > 0 {
		name, err := d.unusedCutName(s.data.path())
		if err == nil {
			err = d.fs.Rename(s.data.path(), name)
		}
		if err != nil {
			return Removed{}, err
		}
		cut.addFile(name, batches, records)
	}
	return s.retire()
}

// unusedCutName returns the first .cut name for path that does not exist.
func (d *directory) unusedCutName(path string) (string, error) {
	for i := range maxSalvageFiles {
		name := cutName(path, i)
		_, err := d.fs.Stat(name)
		if isNotExist(err) {
			return name, nil
		}
		if err != nil {
			return "", err
		}
	}
	return "", fmt.Errorf("%s: limit of %d salvage files reached",
		cutName(path, 0), maxSalvageFiles)
}

// SearchBatches counts the batches that recovery would salvage from f[from:to], where f is the .log
// of the segment at base. A batch may start at any byte. It counts if its CRC is valid and its
// offsets ascend from next. The record count excludes control records.
func SearchBatches(f io.ReaderAt, from, to, next, base int64) (batches, records int64, err error) {
	buf := copyPool.Get().(*[copyLen]byte)
	defer copyPool.Put(buf)
	w := walker{f: f, pos: from, end: to, buf: buf[:]}
	for {
		w.pos, err = nextCandidate(f, w.pos, to, next, base)
		if err != nil || w.pos < 0 {
			return batches, records, err
		}
		pos := w.pos
		hdr, _, err := w.checkNext()
		switch {
		case err == nil:
			batches++
			if !hdr.Control() {
				records += int64(hdr.NumRecords)
			}
			next = hdr.LastOffset() + 1
		case isBadData(err) || err == io.EOF:
			w.pos = pos + 1
		default:
			return batches, records, err
		}
	}
}

// nextCandidate returns the first position at or after pos that looks like a batch header, or -1.
// Such a header has magic 2, an offset of at least next, and a length that fits in the file.
func nextCandidate(f io.ReaderAt, pos, end, next, base int64) (int64, error) {
	buf := copyPool.Get().(*[copyLen]byte)
	defer copyPool.Put(buf)
	for pos+protocol.BatchHeaderLen <= end {
		part := buf[:min(copyLen, end-pos)]
		if n, err := f.ReadAt(part, pos); n < len(part) {
			return -1, unexpectedEOF(err)
		}
		last := len(part) - protocol.BatchHeaderLen
		for i := 0; i <= last; i++ {
			if part[i+16] != 2 {
				continue
			}
			offset := int64(binary.BigEndian.Uint64(part[i:]))
			length := int64(int32(binary.BigEndian.Uint32(part[i+8:])))
			fits := length >= protocol.BatchHeaderLen-12 && pos+int64(i)+12+length <= end
			if fits && offset >= next && offset-base <= math.MaxInt32 {
				return pos + int64(i), nil
			}
		}
		pos += int64(last) + 1
	}
	return -1, nil
}
