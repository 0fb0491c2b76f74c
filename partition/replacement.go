package partition

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/protocol"
)

// A mirror that may have missed tombstones copies a log again. The source may fail meanwhile, so
// the leader keeps the old log until it has the whole new one:
//
//  1. The batches are written to a temporary file in the partition's directory.
//  2. The file gets its header, and is durably renamed to "replacement.<end of the log>". The copy
//     is now ready. It takes further batches, but no gap, so it stays whole if a crash shortens it.
//  3. The file is verified, the removal horizon is raised, and the file is durably renamed to
//     logdir.ReplacementFile. This is the commit point (install.go).
//  4. The log is emptied, and filled from the file. After a crash, this step is repeated.
//  5. The file is removed once the in-sync replicas have all its records.
//
// The followers empty their logs in step 4 too. Like the leader, they set the old log aside.
//
// From step 2 on, the file may have records that no log has. So a forced promotion makes its
// replica the leader again, and a file that will not become the log is set aside (unused.go).

const (
	readyPrefix        = logdir.ReplacementFile + "."
	partialReplacement = readyPrefix + "tmp"
)

func isReplacementFile(name string) bool { return strings.HasPrefix(name, logdir.ReplacementFile) }

func readyName(logEnd int64) string { return readyPrefix + strconv.FormatInt(logEnd, 10) }

// noteReplacements takes the names of the files that a start has found.
func (s *mirrorState) noteReplacements(names []string) {
	s.staged.Store(slices.ContainsFunc(names, isReplacementFile))
	for _, name := range names {
		logEnd, err := strconv.ParseInt(strings.TrimPrefix(name, readyPrefix), 10, 64)
		if err == nil && name == readyName(logEnd) {
			s.readyFor.Store(&logEnd)
		}
	}
}

// A replacementHeader precedes the batches in the file, as three big-endian int64 values.
type replacementHeader struct {
	Start int64
	End   int64 // before step 3, a crash may leave more or fewer batches
	// Horizon is End as of step 2, and again of step 3. A shorter copy lacks keys. The followers
	// learn it as the removal horizon, so each replica knows whether it has the whole copy.
	Horizon int64
}

const replacementHeaderSize = 24

func (h replacementHeader) writeTo(file vfs.File) error {
	return binary.Write(io.NewOffsetWriter(file, 0), binary.BigEndian, h)
}

// A Replacement is the next copy of a mirrored log. The caller serializes the calls. It uses at
// most one Replacement that is ready, and one that is not.
type Replacement struct {
	f      *Follower // for its leader epoch
	name   string    // of the file
	header replacementHeader
	size   int64 // of the file
	last   protocol.Batch
	index  []batchPosition // of a batch in about each rescueBuffer bytes
}

// A batchPosition is the place of a batch in the file of a Replacement.
type batchPosition struct{ position, base int64 }

// NewReplacement begins a copy at start.
func (m Mirror) NewReplacement(epoch int32, start int64) *Replacement {
	return &Replacement{
		f: m.Follower(epoch), name: partialReplacement, size: replacementHeaderSize,
		header: replacementHeader{Start: start, End: start},
	}
}

// Start returns the log start offset of the copy.
func (r *Replacement) Start() int64 { return r.header.Start }

// End returns the offset after the last batch.
func (r *Replacement) End() int64 { return r.header.End }

// Last returns the last batch, or nil. It is immutable.
func (r *Replacement) Last() protocol.Batch { return r.last }

// Append adds batches to the copy. After an error, the copy has its earlier end.
func (r *Replacement) Append(batches []byte) error {
	var last protocol.Batch
	for rest := batches; len(rest) > 0; {
		var err error
		last, rest, err = protocol.SplitBatch(rest)
		if err == nil {
			err = last.CheckCRC()
		}
		if err != nil {
			return fmt.Errorf("%w: %w", kerr.CorruptMessage, err)
		}
	}
	if last == nil {
		return nil
	}
	header := r.header
	header.End = last.Header().LastOffset() + 1
	file, err := r.write(header, batches)
	if err == nil {
		err = file.Close()
	}
	if err != nil {
		return err
	}
	for rest := batches; len(rest) > 0; {
		last, rest, _ = protocol.SplitBatch(rest) // It has succeeded above.
		r.advance(last)
	}
	r.last = slices.Clone(last)
	return nil
}

// advance takes the next batch of the file.
func (r *Replacement) advance(b protocol.Batch) {
	h := b.Header()
	if n := len(r.index); n == 0 || r.size-r.index[n-1].position >= rescueBuffer {
		r.index = append(r.index, batchPosition{r.size, h.BaseOffset})
	}
	r.size += int64(len(b))
	r.header.End = h.LastOffset() + 1
}

// Batches returns a function like [Partition.Batches] for the batches that the copy has now. The
// copy must not be empty. The function may be called during later appends.
func (r *Replacement) Batches() func(offset int64) iter.Seq2[protocol.Batch, error] {
	snapshot := *r
	return func(offset int64) iter.Seq2[protocol.Batch, error] {
		return func(yield func(protocol.Batch, error) bool) {
			if err := snapshot.read(offset, yield); err != nil {
				yield(nil, err)
			}
		}
	}
}

func (r *Replacement) read(offset int64, yield func(protocol.Batch, error) bool) error {
	p := r.f.p
	if offset >= r.last.Header().BaseOffset && offset < r.header.End {
		yield(r.last, nil)
		return nil
	}
	file, err := p.env.fsys.OpenFile(filepath.Join(p.dir, r.name), os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	after := sort.Search(len(r.index), func(i int) bool { return r.index[i].base > offset })
	position := r.index[max(after-1, 0)].position
	from := bufio.NewReaderSize(restOf(file, position), rescueBuffer)
	for b := protocol.Batch(nil); position < r.size; position += int64(len(b)) {
		b, err = appendNextBatch(b[:0], from)
		if err != nil || b.Header().LastOffset() >= offset && !yield(b, b.CheckCRC()) {
			break
		}
	}
	return err
}

// write appends batches and replaces the header. It returns the file for the caller to close.
func (r *Replacement) write(header replacementHeader, batches []byte) (file vfs.File, err error) {
	p := r.f.p
	flags := os.O_WRONLY
	if r.last == nil {
		flags |= os.O_CREATE | os.O_TRUNC
	}
	err = r.whileLeading(func() error {
		p.mirror.staged.Store(true)
		file, err = p.env.fsys.OpenFile(filepath.Join(p.dir, r.name), flags, 0o644)
		if err != nil {
			return err
		}
		_, err = file.WriteAt(batches, r.size)
		if err == nil {
			err = header.writeTo(file)
		}
		if err != nil {
			return errors.Join(err, file.Truncate(r.size), file.Close())
		}
		return nil
	})
	return file, err
}

// sync makes the batches durable, and then a header that requires all of them.
func (r *Replacement) sync() error {
	for _, horizon := range []int64{r.header.Horizon, r.header.End} {
		r.header.Horizon = horizon
		file, err := r.write(r.header, nil)
		if err == nil {
			err = cmp.Or(file.Sync(), file.Close())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// whileLeading calls f unless the files may belong to the Replacement of a later leader epoch.
func (r *Replacement) whileLeading(f func() error) error {
	return r.f.p.inOwnDirectory(func() error {
		if err := r.f.checkEpochLocked(); err != nil { // It needs only the view's lock.
			return err
		}
		return f()
	})
}

// inOwnDirectory calls f while the partition's directory exists, and is not that of a successor.
func (p *Partition) inOwnDirectory(f func() error) error {
	p.syncMu.Lock()
	defer p.syncMu.Unlock()
	p.mu.Lock()
	err := p.Err()
	if err == nil {
		err = p.mu.dir.create(&p.storage)
	}
	p.mu.Unlock()
	if err != nil {
		return err
	}
	return f()
}

// Complete performs step 2. The copy must be longer than the log. An earlier ready copy is set
// aside, because the source may have lost some of its records. After an error, both Replacements
// are unusable, and [Mirror.LoadReady] finds the one that is ready.
func (r *Replacement) Complete() error {
	p := r.f.p
	if err := r.sync(); err != nil {
		return err
	}
	logEnd := p.Offsets().End
	return r.whileLeading(func() error {
		if err := p.supersedeReady(); err != nil {
			return err
		}
		r.name = readyName(logEnd)
		return p.renameReplacement(partialReplacement, r.name, &logEnd)
	})
}

// renameReplacement renames a file durably, and sets mirrorState.readyFor. The caller holds syncMu.
func (p *Partition) renameReplacement(from, to string, readyFor *int64) error {
	if err := p.env.fsys.Rename(filepath.Join(p.dir, from), filepath.Join(p.dir, to)); err != nil {
		return err
	}
	p.mirror.readyFor.Store(readyFor)
	return p.env.fsys.SyncDir(p.dir)
}

// HasReplacement reports whether the replica may have the files of a Replacement. It does no I/O.
func (m Mirror) HasReplacement() bool { return m.p.mirror.staged.Load() }

// openReplacement returns a file after its header, or nil if the file does not exist. A file that
// is too short has the zero header.
func (p *Partition) openReplacement(name string) (file vfs.File, h replacementHeader, err error) {
	file, err = p.env.fsys.OpenFile(filepath.Join(p.dir, name), os.O_RDONLY, 0)
	if isNotExist(err) {
		return nil, h, nil
	}
	if err != nil {
		return nil, h, err
	}
	err = binary.Read(file, binary.BigEndian, &h)
	if err != nil && !isDamage(err) {
		return nil, h, errors.Join(err, file.Close())
	}
	return file, h, nil
}

// replacementHeaderOf returns the zero header if the file does not exist.
func (p *Partition) replacementHeaderOf(name string) (replacementHeader, error) {
	file, h, err := p.openReplacement(name)
	if file != nil {
		err = file.Close()
	}
	return h, err
}

// ReadyEnd returns the end of the ready copy, or 0.
func (m Mirror) ReadyEnd() int64 {
	readyFor := m.p.mirror.readyFor.Load()
	if readyFor == nil {
		return 0
	}
	h, _ := m.p.replacementHeaderOf(readyName(*readyFor)) // An unreadable file is of no use.
	return h.End
}

// LoadReady verifies the ready copy and returns it, or nil. The replica must lead at the mirrored
// epoch. A copy that is damaged below its horizon is set aside. Of one that is damaged later, only
// the rest is. No other Replacement may be in use.
func (m Mirror) LoadReady(ctx context.Context, epoch int32) (*Replacement, error) {
	p := m.p
	readyFor := p.mirror.readyFor.Load()
	if readyFor == nil {
		return nil, nil
	}
	r := m.NewReplacement(epoch, 0)
	r.name = readyName(*readyFor)
	if err := r.scan(ctx); err != nil {
		return nil, err
	}
	if r.header.End < r.header.Horizon || r.last == nil || r.header.End <= p.Offsets().End {
		p.logger().Warn("the new copy of the log is damaged", "offset", r.header.End)
		return nil, r.SetAside()
	}
	if err := r.whileLeading(r.setAsideRest); err != nil {
		return nil, err
	}
	return r, nil
}

// scan reads the header, and the batches up to the first that is torn or does not belong there.
func (r *Replacement) scan(ctx context.Context) error {
	file, header, err := r.f.p.openReplacement(r.name)
	if file == nil {
		return err
	}
	defer file.Close()
	r.header = header
	r.header.End = 0
	from := bufio.NewReaderSize(file, rescueBuffer)
	for b := protocol.Batch(nil); ctx.Err() == nil; b, r.last = r.last, b {
		b, err = appendNextBatch(b[:0], from)
		if err != nil && !isDamage(err) {
			return err
		}
		if err != nil || b.CheckCRC() != nil {
			return nil
		}
		h := b.Header()
		if next := r.header.End; h.BaseOffset < next || h.LastOffset() < header.Start ||
			h.BaseOffset > next && h.BaseOffset >= header.Horizon {
			return nil
		}
		r.advance(b)
	}
	return ctx.Err()
}

// isDamage reports whether an error means that a file has wrong or too few bytes.
func isDamage(err error) bool {
	return errors.Is(err, kerr.CorruptMessage) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, io.EOF)
}

// appendNextBatch reads a batch, and appends it to buf. It does not check the CRC.
func appendNextBatch(buf []byte, from *bufio.Reader) ([]byte, error) {
	head, err := from.Peek(protocol.BatchHeaderLen)
	if err != nil {
		return nil, err
	}
	size, err := protocol.BatchSize(head)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", kerr.CorruptMessage, err)
	}
	for size > 0 { // The buffer grows only as data arrives, because the size may be damaged.
		part, err := from.Peek(min(size, rescueBuffer))
		if err != nil {
			return nil, err
		}
		buf = append(buf, part...)
		size -= len(part)
		_, _ = from.Discard(len(part)) // The bytes are in the buffer.
	}
	return buf, nil
}
