package partition

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/log"
	"oncelog/logdir"
)

// To move a replica, its files are copied into a -future directory in the target log directory
// while it stays in use. When little remains to copy, the replica is closed, the rest is copied,
// and the copy replaces it:
//
//  1. The copy and its directory are synced.
//  2. The copy is durably renamed to the partition's name, and its log start offset is
//     checkpointed. There are now two identical replicas. A start after a crash keeps the one that
//     the cluster metadata refers to.
//  3. The old directory is durably renamed to end in -delete. This is the commit point. Nothing is
//     appended to the copy before it.
//
// A crash before step 2 leaves a -future directory. The next start warns of it, and an operator
// removes it.

const (
	moveChunkBytes   = 1 << 20  // size of the copy buffer
	maxLastPassBytes = 16 << 20 // a pass that copies less is the last before the swap
	maxCopyPasses    = 10       // limits the passes if appends outpace the copy
)

// move is the state of one replica move.
type move struct {
	p      *Partition
	to     *LogDir
	dir    string                 // the -future directory
	files  map[string]fileVersion // by name
	active string                 // file name of the active segment in the previous pass
	clean  bool                   // the replica was closed cleanly

	truncations int64 // the log's truncation count at the start of the previous pass

	bytes, end atomic.Int64 // see Move.Bytes and Move.End
}

// fileVersion is the size and modification time of a file when it was copied.
type fileVersion struct {
	size int64
	mod  time.Time
}

// errReplicaRemoved aborts the move of a replica that has been removed.
var errReplicaRemoved = errors.New("the replica was removed during the move")

// Move describes the progress of a replica move.
type Move struct {
	Partition *Partition
	Directory [16]byte
	Bytes     int64 // copied so far
	End       int64 // log end offset at the start of the last copy pass
}

// Moves returns the moves in progress, in no particular order.
func (d *LogDirs) Moves() []Move {
	d.mu.Lock()
	defer d.mu.Unlock()
	var moves []Move
	for m := range d.moving {
		moves = append(moves, Move{m.p, m.to.DirectoryID(), m.bytes.Load(), m.end.Load()})
	}
	return moves
}

// Move moves a replica to another log directory. It returns p if the replica is already there.
//
// Any other non-nil result replaces p, even if there is an error. The caller must give it its role;
// p fails with NOT_LEADER_OR_FOLLOWER from then on.
func (d *LogDirs) Move(
	ctx context.Context, p *Partition, dir [16]byte, now time.Time,
) (*Partition, error) {
	from := d.logDirOf(p)
	to, err := d.selectLogDir(dir)
	if err != nil {
		return nil, err
	}
	if from == nil || from.Get(p.Topic(), p.Index()) != p {
		return nil, errReplicaRemoved
	}
	if from == to {
		return p, nil
	}
	m := &move{
		p: p, to: to,
		dir:   filepath.Join(to.dir, p.suffixedName(logdir.FutureSuffix)),
		files: map[string]fileVersion{},
	}
	d.mu.Lock()
	d.moving[m] = true
	d.mu.Unlock()
	moved, err := m.run(ctx, d, from, now)
	d.mu.Lock()
	delete(d.moving, m)
	d.mu.Unlock()
	if err != nil {
		err = errors.Join(fmt.Errorf("move %s to %s: %w", p.key, to.dir, err),
			to.env.fsys.RemoveAll(m.dir))
	}
	return moved, err
}

func (m *move) run(
	ctx context.Context, d *LogDirs, from *LogDir, now time.Time,
) (*Partition, error) {
	if err := m.createDirs(); err != nil {
		return nil, err
	}
	for range maxCopyPasses {
		n, err := m.copyPass(ctx, true)
		if err != nil {
			return nil, err
		}
		if n < maxLastPassBytes {
			break
		}
	}
	d.placementMu.Lock() // Create and Delete must not see the replica in neither directory
	defer d.placementMu.Unlock()
	if from.Get(m.p.Topic(), m.p.Index()) != m.p {
		return nil, errReplicaRemoved
	}
	return m.swap(from, now)
}

// createDirs creates the directory of the copy, and the replica's own files if necessary.
func (m *move) createDirs() error {
	m.p.mu.Lock()
	err := m.p.Err()
	if err == nil {
		err = m.p.mu.dir.create(&m.p.storage)
	}
	m.p.mu.Unlock()
	if err != nil {
		return err
	}
	return m.to.env.fsys.MkdirAll(m.dir, 0o755)
}

// swap closes the replica, copies the rest and installs the copy. If that fails, it reopens the
// replica in its old directory.
func (m *move) swap(from *LogDir, now time.Time) (*Partition, error) {
	p := m.p
	highWatermark := p.Offsets().HW
	if err := p.Err(); err != nil {
		return nil, err
	}
	from.env.cleaner.exclude(p)
	from.unregister(p)
	p.syncMu.Lock() // wait for a background sync; later ones find the partition closed
	clean, err := p.close()
	p.syncMu.Unlock()
	if err == nil && !clean {
		err = fmt.Errorf("the replica failed before it was closed: %w", p.Err())
	}
	if err != nil {
		return m.afterFailedClose(from, err, highWatermark, now), err
	}
	m.clean = true
	_, err = m.copyPass(context.Background(), false)
	var moved *Partition
	if err == nil {
		moved, err = m.install(highWatermark, now)
	}
	if err != nil {
		return m.reopen(from, highWatermark, now), err
	}
	old := filepath.Join(from.dir, p.suffixedName(logdir.DeleteSuffix))
	err = from.env.fsys.Rename(p.dir, old)
	if err == nil {
		err = from.env.dirSync.sync(from.env.dirSync.changed())
	}
	if err != nil {
		return moved, moved.fail(fmt.Errorf("rename old directory %s: %w", p.dir, err))
	}
	from.markCheckpointsStale(p.key)
	from.env.scheduleCheckpoints()
	from.removeLater(old, p.cfg.Load().FileDeleteDelayMs)
	p.logger().Info("partition has moved", "from", from.dir, "to", m.to.dir)
	return moved, nil
}

// install renames the copy and opens it as a replica of the target log directory.
func (m *move) install(highWatermark int64, now time.Time) (*Partition, error) {
	fsys := m.to.env.fsys
	name := filepath.Join(m.to.dir, m.p.key.String())
	if err := m.to.makeWay(m.p.key); err != nil {
		return nil, err
	}
	if err := fsys.SyncDir(m.dir); err != nil {
		return nil, err
	}
	if err := fsys.Rename(m.dir, name); err != nil {
		return nil, err
	}
	if err := m.to.env.dirSync.sync(m.to.env.dirSync.changed()); err != nil {
		return nil, errors.Join(err, fsys.Rename(name, m.dir))
	}
	moved := m.open(m.to, highWatermark, now)
	if err := moved.Err(); err != nil {
		return nil, errors.Join(err, fsys.Rename(name, m.dir))
	}
	m.to.register(moved)
	if err := errors.Join(m.to.checkpointRecoveryPoints(), m.to.checkpointCleaned()); err != nil {
		m.to.unregister(moved)
		_ = moved.fail(err)
		return nil, errors.Join(err, fsys.Rename(name, m.dir))
	}
	return moved, nil
}

// reopen reopens the replica in its old log directory.
func (m *move) reopen(from *LogDir, highWatermark int64, now time.Time) *Partition {
	p := m.open(from, highWatermark, now)
	from.register(p)
	return p
}

// afterFailedClose re-registers a replica that did not close cleanly. It recovers the replica if
// the disk was only full, and takes it offline otherwise.
func (m *move) afterFailedClose(
	from *LogDir, cause error, highWatermark int64, now time.Time,
) *Partition {
	old := m.p.log
	defer old.Abandon()
	if isNoSpace(cause) && old.Failed() == nil {
		return m.reopen(from, highWatermark, now)
	}
	p := m.successor(from)
	p.log = old // for the checkpoints
	_ = p.fail(cause)
	from.register(p)
	return p
}

// successor returns an unopened partition in s that will replace the replica.
func (m *move) successor(s *LogDir) *Partition {
	old := m.p
	p := s.newPartition(old.key, old.id, old.cfg.Load())
	p.cleaning.setCheckpoint(old.cleaning.checkpoint())
	p.mirror.trimmed.Store(old.mirror.trimmed.Load())
	old.view.Lock()
	defer old.view.Unlock()
	p.view.replicas.settledAt = old.view.replicas.settledAt
	return p
}

// open opens the closed replica, or its copy, in s.
func (m *move) open(s *LogDir, highWatermark int64, now time.Time) *Partition {
	old := m.p
	p := m.successor(s)
	r := log.Recovery{
		Clean: m.clean, RecoveryPoint: old.log.RecoveryPoint(), LogStart: old.log.Start(),
		AllowGaps: true,
	}
	aborts := old.producers.txns.countsBelow(r.RecoveryPoint)
	if err := p.open(r, highWatermark, aborts, nil, now); err != nil {
		_ = p.fail(fmt.Errorf("load: %w", err))
	}
	return p
}

// copyPass copies the changes since the previous pass and returns the number of bytes copied. While
// the replica is in use, it copies only .log files.
func (m *move) copyPass(ctx context.Context, inUse bool) (n int64, err error) {
	m.p.mu.Lock() // a truncation is counted before it changes the files
	truncations := m.p.log.Truncations()
	m.p.mu.Unlock()
	if truncations != m.truncations { // a follower may have overwritten what was copied
		m.truncations = truncations
		for name := range m.files {
			m.files[name] = fileVersion{}
		}
	}
	list, err := m.p.env.fsys.ReadDir(m.p.dir)
	if err != nil {
		return 0, err
	}
	m.end.Store(m.p.Offsets().End)
	active := ""
	for _, f := range list {
		if strings.HasSuffix(f.Name(), log.ExtLog) {
			active = max(active, f.Name())
		}
	}
	present := map[string]bool{}
	for _, f := range list {
		name := f.Name()
		if !isReplicaFile(name) || inUse && !strings.HasSuffix(name, log.ExtLog) {
			continue
		}
		present[name] = true
		copied, err := m.copyFile(ctx, name, name == active && name == m.active)
		if err != nil && inUse && (isNotExist(err) || m.p.log.Truncations() != truncations) {
			m.files[name] = fileVersion{}
			continue // removed by retention, or truncated
		}
		if err != nil {
			return n, err
		}
		n += copied
	}
	m.active = active
	for name := range m.files {
		if present[name] {
			continue
		}
		if err := removeIfExists(m.to.env.fsys, filepath.Join(m.dir, name)); err != nil {
			return n, err
		}
		delete(m.files, name)
	}
	return n, nil
}

// isReplicaFile reports whether a move copies the file. It skips temporary and deleted files.
func isReplicaFile(name string) bool {
	switch _, ext, ok := log.ParseFileName(name); ext {
	case log.ExtLog, log.ExtIndex, log.ExtTimeIndex, log.ExtTxnIndex,
		log.ExtSnapshot, logdir.ExtWindow:
		return ok
	}
	return name == logdir.MetadataFile || name == logdir.LeaderEpochsFile ||
		name == logdir.HorizonFile || name == logdir.TrimmedFile ||
		name == logdir.SegmentGapsFile ||
		isReplacementFile(name) && name != partialReplacement
}

// copyFile copies a file if it has changed. For an append-only file it copies only the new bytes.
func (m *move) copyFile(ctx context.Context, name string, appendOnly bool) (int64, error) {
	m.p.mu.Lock() // do not observe a partial append
	st, err := m.p.env.fsys.Stat(filepath.Join(m.p.dir, name))
	m.p.mu.Unlock()
	if err != nil {
		return 0, err
	}
	previous, known := m.files[name]
	if known && previous.size == st.Size() && previous.mod.Equal(st.ModTime()) {
		return 0, nil
	}
	from := int64(0)
	if known && appendOnly && st.Size() >= previous.size {
		from = previous.size
	}
	if err := m.copyRange(ctx, name, from, st.Size()); err != nil {
		return 0, err
	}
	m.files[name] = fileVersion{st.Size(), st.ModTime()}
	return st.Size() - from, nil
}

var moveBuffers = sync.Pool{New: func() any {
	b := make([]byte, moveChunkBytes)
	return &b
}}

// copyRange copies the bytes [from, to) of a file and syncs the copy.
func (m *move) copyRange(ctx context.Context, name string, from, to int64) (err error) {
	src, err := m.p.env.fsys.OpenFile(filepath.Join(m.p.dir, name), os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer src.Close()
	flag := os.O_WRONLY | os.O_CREATE
	if from == 0 {
		flag |= os.O_TRUNC
	}
	dst, err := m.to.env.fsys.OpenFile(filepath.Join(m.dir, name), flag, 0o644)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dst.Close()) }()
	buffer := moveBuffers.Get().(*[]byte)
	defer moveBuffers.Put(buffer)
	for from < to {
		if err := ctx.Err(); err != nil {
			return err
		}
		n, err := src.ReadAt((*buffer)[:min(int64(len(*buffer)), to-from)], from)
		if n == 0 && err != nil {
			if errors.Is(err, io.EOF) {
				err = fmt.Errorf("%s shrank during the copy: %w", name, kerr.KafkaStorageError)
			}
			return err
		}
		if _, err := dst.WriteAt((*buffer)[:n], from); err != nil {
			return err
		}
		from += int64(n)
		m.bytes.Add(int64(n))
	}
	return dst.Sync()
}
