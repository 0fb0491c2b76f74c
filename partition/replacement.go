package partition

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/protocol"
)

// A mirror that may have missed tombstones copies a log again. The source may fail meanwhile, so
// the leader keeps the old log until it has the whole new one:
//
//  1. The batches are written to a temporary file in the partition's directory.
//  2. The file gets its header, and is durably renamed to logdir.ReplacementFile.
//  3. The removal horizon is raised. This is the commit point.
//  4. The log is emptied, and filled from the file. After a crash, this step is repeated.
//  5. The file is removed once the in-sync replicas have all its records.
//
// The followers discard their logs in step 4. If the leader fails then, only its file has all
// records, so a forced promotion makes that replica the leader again.

const (
	partialReplacement = logdir.ReplacementFile + ".tmp"
	replacementChunk   = 1 << 20 // the bytes of one append in step 4
)

func isReplacementFile(name string) bool { return strings.HasPrefix(name, logdir.ReplacementFile) }

// A replacementHeader precedes the batches in the file, as three big-endian int64 values.
type replacementHeader struct {
	Start, End int64
	Horizon    int64 // the removal horizon of the new log
}

const replacementHeaderSize = 24

// A Replacement is the next copy of a mirrored log. The caller serializes the calls, and has at
// most one for each leader epoch.
type Replacement struct {
	f      *Follower // for its leader epoch
	header replacementHeader
	size   int64 // of the file
	last   protocol.Batch
}

// NewReplacement begins a copy at start. horizon must be above the end of the log.
func (m Mirror) NewReplacement(epoch int32, start, horizon int64) *Replacement {
	header := replacementHeader{Start: start, End: start, Horizon: horizon}
	return &Replacement{f: m.Follower(epoch), header: header, size: replacementHeaderSize}
}

// End returns the offset after the last batch.
func (r *Replacement) End() int64 { return r.header.End }

// Last returns the last batch, or nil. It is immutable.
func (r *Replacement) Last() protocol.Batch { return r.last }

// Append performs step 1. After an error, the Replacement is unusable.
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
	file, err := r.writeAt(batches, r.size)
	if err == nil {
		err = file.Close()
	}
	if err != nil || last == nil {
		return err
	}
	r.size += int64(len(batches))
	r.last = slices.Clone(last)
	r.header.End = last.Header().LastOffset() + 1
	// The followers learn the horizon, so each replica knows whether it has the whole copy.
	r.header.Horizon = max(r.header.Horizon, r.header.End)
	return nil
}

// writeAt writes to the temporary file, and returns it for the caller to close.
func (r *Replacement) writeAt(data []byte, at int64) (file vfs.File, err error) {
	p := r.f.p
	flags := os.O_WRONLY
	if r.last == nil {
		flags |= os.O_CREATE | os.O_TRUNC
	}
	err = r.whileLeading(func() error {
		p.mirror.staged.Store(true)
		file, err = p.env.fsys.OpenFile(filepath.Join(p.dir, partialReplacement), flags, 0o644)
		if err != nil {
			return err
		}
		if _, err := file.WriteAt(data, at); err != nil {
			return errors.Join(err, file.Close())
		}
		return nil
	})
	return file, err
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

// Commit performs steps 2 and 3. After it has succeeded, the caller must call [Mirror.Replace].
func (r *Replacement) Commit() error {
	p := r.f.p
	fsys := p.env.fsys
	// Step 4 must not run out of room, because the old log is gone by then.
	needed := r.size - p.Size() + rescueReserve
	if _, usable, err := fsys.Usage(p.env.dir.dir); err == nil && usable < needed {
		return fmt.Errorf("%d bytes must be free: %w", needed, syscall.ENOSPC)
	}
	header, _ := binary.Append(nil, binary.BigEndian, r.header) // The type has a fixed size.
	file, err := r.writeAt(header, 0)
	if err != nil {
		return err
	}
	err = cmp.Or(file.Sync(), file.Close())
	if err != nil {
		return err
	}
	return r.whileLeading(func() error {
		err := fsys.Rename(filepath.Join(p.dir, partialReplacement),
			filepath.Join(p.dir, logdir.ReplacementFile))
		if err == nil {
			err = fsys.SyncDir(p.dir)
		}
		if err != nil {
			return err
		}
		defer p.horizon.EndRemoval()
		return p.horizon.BeginRemoval(r.header.Horizon)
	})
}

// HasReplacement reports whether the replica may have the files of a Replacement. It does no I/O.
func (m Mirror) HasReplacement() bool { return m.p.mirror.staged.Load() }

// openReplacement returns the file of a committed Replacement, or nil.
func (m Mirror) openReplacement() (file vfs.File, h replacementHeader, err error) {
	p := m.p
	file, err = p.env.fsys.OpenFile(filepath.Join(p.dir, logdir.ReplacementFile), os.O_RDONLY, 0)
	if isNotExist(err) {
		return nil, h, nil
	}
	if err != nil {
		return nil, h, err
	}
	err = binary.Read(file, binary.BigEndian, &h)
	if err != nil || p.horizon.Since(0).Horizon < h.Horizon {
		return nil, h, cmp.Or(err, file.Close())
	}
	return file, h, nil
}

// ReplacementEnd returns the end of a committed Replacement, or 0.
func (m Mirror) ReplacementEnd() int64 {
	file, h, _ := m.openReplacement() // A file that cannot be read is of no use.
	if file == nil {
		return 0
	}
	defer file.Close()
	return h.End
}

// Replace performs step 4, if it is due. The replica must lead at the mirrored epoch. If the file
// is damaged, the log keeps the batches before the damage, and the file is removed.
func (m Mirror) Replace(ctx context.Context, epoch int32) error {
	f := m.Follower(epoch)
	at, err := f.Position()
	if err != nil {
		return err
	}
	file, h, err := m.openReplacement()
	if file != nil {
		defer file.Close()
	}
	// The old log may end where the new copy does, but never at the horizon.
	if file != nil && at.End < h.Horizon {
		err = f.refill(ctx, bufio.NewReaderSize(file, rescueBuffer), h)
	}
	if errors.Is(err, kerr.CorruptMessage) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, io.EOF) {
		m.p.logger().Warn("the new copy of the log is damaged", "err", err)
		return m.DropReplacement()
	}
	return err
}

func (f *Follower) refill(ctx context.Context, from *bufio.Reader, h replacementHeader) error {
	err := f.Recopy(h.Start, h.Horizon, time.Now())
	var chunk []byte
	for err == nil && f.end < h.End {
		chunk, err = readBatches(from, chunk[:0])
		if err == nil {
			_, err = f.Append(Fetched{Records: chunk}, time.Now())
		}
		err = cmp.Or(err, ctx.Err())
	}
	if err != nil {
		return err
	}
	return f.sync()
}

// readBatches appends at least one batch, and stops after replacementChunk bytes.
func readBatches(from *bufio.Reader, chunk []byte) ([]byte, error) {
	for len(chunk) < replacementChunk {
		head, err := from.Peek(protocol.BatchHeaderLen)
		if err == io.EOF && len(chunk) > 0 {
			break
		}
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
			chunk = append(chunk, part...)
			size -= len(part)
			_, _ = from.Discard(len(part)) // The bytes are in the buffer.
		}
	}
	return chunk, nil
}

// ExpireReplacement performs step 5, if it is due. It also removes the files of a Replacement that
// was never committed, so none may be in progress.
func (m Mirror) ExpireReplacement() error {
	if !m.HasReplacement() {
		return nil
	}
	file, h, err := m.openReplacement()
	if file != nil {
		err = file.Close()
	}
	if err != nil || file != nil && m.p.Offsets().HW < h.End {
		return err
	}
	if err := m.p.Tier().Sync(min(h.End, m.p.Offsets().End)); err != nil {
		return err
	}
	return m.DropReplacement()
}

// DropReplacement removes the files of a Replacement.
func (m Mirror) DropReplacement() error {
	p := m.p
	if !m.HasReplacement() {
		return nil
	}
	return p.inOwnDirectory(func() error {
		err := errors.Join(
			removeIfExists(p.env.fsys, filepath.Join(p.dir, partialReplacement)),
			removeIfExists(p.env.fsys, filepath.Join(p.dir, logdir.ReplacementFile)))
		p.mirror.staged.Store(err != nil)
		return err
	})
}
