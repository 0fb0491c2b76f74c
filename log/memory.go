package log

import (
	"io"
	"os"

	"oncelog/internal/vfs"
)

// MemorySlice returns a Slice of batches that are not in a log. Its Release calls release. It
// supports neither UpperBound nor TrimPartialBatch.
func MemorySlice(batches *io.SectionReader, release func()) Slice {
	h := &handle{File: &memoryFile{batches: batches, release: release}}
	h.refs.Store(1)
	return Slice{Len: int(batches.Size()), handle: h}
}

// A memoryFile has only the methods that a Slice and its readers call.
type memoryFile struct {
	vfs.File
	batches io.ReaderAt
	release func()
}

func (f *memoryFile) ReadAt(p []byte, off int64) (int, error) { return f.batches.ReadAt(p, off) }
func (f *memoryFile) Name() string                            { return "tiered records" }
func (f *memoryFile) OS() *os.File                            { return nil }

func (f *memoryFile) Close() error {
	f.release()
	return nil
}
