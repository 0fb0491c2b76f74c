package raftstore

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"
)

// Names that Replace uses in the metadata directory.
const (
	rebuildDir    = "repair.tmp"
	repairedFile  = storeFile + ".repaired"
	damagedPrefix = "damaged-"
)

// Salvage reads a damaged directory without modifying it. It restores the newest intact snapshot
// into machine and returns, in order, the later commands that have a valid checksum. complete
// reports whether no entry is missing.
func Salvage(dir string, machine StateMachine) (commands []*raft.Log, complete bool, err error) {
	var snapshots snapshotSet
	file, err := openLocked(filepath.Join(dir, repairedFile), os.O_RDONLY)
	if errors.Is(err, fs.ErrNotExist) {
		snapshots, err = verifySnapshots(dir)
		if err != nil {
			return nil, false, err
		}
		file, err = openLocked(filepath.Join(dir, storeFile), os.O_RDONLY)
	}
	found := salvagedLog{entries: map[uint64]*raft.Log{}}
	if err == nil {
		err = errors.Join(found.scan(file), file.Close())
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, false, err
	}
	base := snapshots.intact(0)
	if err := base.restore(machine); err != nil {
		return nil, false, err
	}
	commands, complete = found.commandsAfter(base.index)
	return commands, complete && (len(snapshots) == 0 || found.last >= snapshots[0].index), nil
}

// salvagedLog holds the entries found in a damaged store file.
type salvagedLog struct {
	entries map[uint64]*raft.Log
	after   uint64 // entries up to this index are ignored
	last    uint64 // the log's last index, or 0 if it is uncertain
}

// scan reads the seal and the entries of a file.
func (s *salvagedLog) scan(file *os.File) error {
	st, err := file.Stat()
	if err != nil {
		return err
	}
	f := &pageFile{r: file, size: st.Size(), pageSize: int64(os.Getpagesize())}
	if f.readMeta() == nil {
		buckets, _ := f.buckets() // after an error the seal is simply not found
		if _, sealed, _ := f.readStable(buckets[string(bucketStable)]); sealed != nil {
			s.last = sealed.Last
		}
	}
	return s.search(f)
}

// search reads every page regardless of the tree: free pages hold earlier copies of many entries.
func (s *salvagedLog) search(f *pageFile) error {
	for id := range uint64(f.size / f.pageSize) {
		p, err := f.page(id)
		if isDamage(err) {
			p, err = f.read(int64(id)*f.pageSize, f.pageSize) // perhaps only the header is wrong
		}
		if err == nil {
			s.collect(p)
			if e, _ := p.element(0); string(e.key) == string(bucketLog) && e.inlinePage() != nil {
				s.collect(e.inlinePage())
			}
		} else if !isDamage(err) {
			return err
		}
	}
	return nil
}

// collect treats p as a leaf of the log bucket and adds the valid entries that it contains.
func (s *salvagedLog) collect(p page) {
	indexAt := func(i int) uint64 {
		e, _ := p.element(max(i, 0))
		return indexOf(e.key)
	}
	for i := range min(p.count(), len(p)/elementSize) {
		e, _ := p.element(i)
		// The checksum does not cover the index, so a neighbor has to confirm it.
		index := indexOf(e.key)
		if index <= s.after || p.count() > 1 && indexAt(i-1) != index-1 && indexAt(i+1) != index+1 {
			continue
		}
		l := new(raft.Log)
		if decodeLog(e.value, index, l) != nil || e.value[0] != logEntryVersion {
			continue
		}
		// After a failed write, a later term reuses the index.
		if other := s.entries[index]; other == nil || other.Term < l.Term {
			s.entries[index] = l
		} else if other.Term == l.Term && !slices.Equal(other.Data, l.Data) {
			s.last = 0
		}
	}
}

// commandsAfter returns the commands that follow index at. complete reports whether the entries
// reach the end of the log without a gap.
func (s *salvagedLog) commandsAfter(at uint64) (commands []*raft.Log, complete bool) {
	complete = true
	for _, index := range slices.Sorted(maps.Keys(s.entries)) {
		if index <= at || s.last > 0 && index > s.last {
			continue
		}
		complete = complete && index == at+1
		at = index
		if l := s.entries[index]; l.Type == raft.LogCommand {
			commands = append(commands, l)
		}
	}
	return commands, complete && at == s.last
}

// Replace calls build to create and close a store in a temporary directory, and moves that store
// into dir. It returns the directory that now holds the old files.
//
// The commit point is the rename to repairedFile. While that file exists, Open fails and Salvage
// reads nothing else, so an interrupted repair can be run again.
func Replace(dir string, build func(tmp string) error) (kept string, err error) {
	tmp := filepath.Join(dir, rebuildDir)
	// Delete the old ballast to make space for that of the new store.
	err = errors.Join(os.RemoveAll(tmp), os.RemoveAll(filepath.Join(dir, ballastFile)))
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(tmp)
	if err := build(tmp); err != nil {
		return "", err
	}
	kept, err = os.MkdirTemp(dir, damagedPrefix)
	if err != nil {
		return "", err
	}
	for _, move := range [][2]string{
		{filepath.Join(tmp, storeFile), filepath.Join(dir, repairedFile)},
		{filepath.Join(dir, storeFile), filepath.Join(kept, storeFile)},
		{filepath.Join(dir, snapshotsDir), filepath.Join(kept, snapshotsDir)},
		{filepath.Join(tmp, snapshotsDir), filepath.Join(dir, snapshotsDir)},
		{filepath.Join(dir, repairedFile), filepath.Join(dir, storeFile)},
	} {
		if err := os.Rename(move[0], move[1]); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", err
		}
		if err := errors.Join(syncDir(kept), syncDir(dir)); err != nil {
			return "", err
		}
	}
	return kept, syncDir(filepath.Dir(dir))
}
