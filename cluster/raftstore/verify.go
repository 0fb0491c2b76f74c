package raftstore

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
)

// storeSummary describes a store file that has been verified.
type storeSummary struct {
	blank       bool        // no transaction was ever committed
	first, last uint64      // 0 if the log is empty
	unlinked    []*raft.Log // trailing entries found outside the tree
	lastTerm    uint64
	stable      map[string][]byte
	corrected   map[int64]metaPage // meta pages to write back, by offset
}

// verifyStore verifies an entire store file and calls do, if not nil, for each entry.
func verifyStore(file *os.File, do func(*raft.Log) error) (storeSummary, error) {
	st, err := file.Stat()
	if err != nil {
		return storeSummary{}, err
	}
	f := &pageFile{r: file, size: st.Size()}
	err = f.readMeta()
	if f.meta.tx() <= initialTx {
		interrupted := errors.Is(err, ErrCorrupt) && f.size <= int64(initialPages*os.Getpagesize())
		if err == nil || interrupted && !wasInitialized(filepath.Dir(file.Name())) {
			return storeSummary{blank: true}, nil
		}
	}
	if err != nil {
		return storeSummary{}, err
	}
	return f.verify(do)
}

func (f *pageFile) verify(do func(*raft.Log) error) (storeSummary, error) {
	s := storeSummary{corrected: f.corrected}
	buckets, err := f.buckets()
	if err != nil {
		return s, err
	}
	for name := range buckets {
		if name != string(bucketLog) && name != string(bucketStable) {
			return s, corruptf("unknown bucket %.20q", name)
		}
	}
	var sealed *seal
	s.stable, sealed, err = f.readStable(buckets[string(bucketStable)])
	if err != nil {
		return s, err
	}
	var l raft.Log
	err = f.each(buckets[string(bucketLog)], func(e element) error {
		index := indexOf(e.key)
		if index == 0 || s.last > 0 && index != s.last+1 {
			return corruptf("log entry %d follows %d", index, s.last)
		}
		if err := decodeLog(e.value, index, &l); err != nil {
			return corruptf("log entry %d has a wrong checksum or version", index)
		}
		s.last = index
		s.lastTerm = l.Term
		if s.first == 0 {
			s.first = index
		}
		if do == nil {
			return nil
		}
		return do(&l)
	})
	switch {
	case err != nil:
	case sealed == nil:
		err = s.rollForward(f, &l, do)
	case s.first != sealed.First || s.last != sealed.Last:
		err = corruptf("it has the log entries %d to %d instead of %d to %d",
			s.first, s.last, sealed.First, sealed.Last)
	case sumStable(s.stable) != sealed.Stable:
		err = corruptf("term and vote have a wrong checksum")
	}
	return s, err
}

// rollForward searches a file without a seal for entries that follow last but are not in the tree.
// Either a damaged reference hides them, or a crash interrupted their commit. A single voter can
// safely keep them in both cases.
func (s *storeSummary) rollForward(f *pageFile, last *raft.Log, do func(*raft.Log) error) error {
	found := salvagedLog{entries: map[uint64]*raft.Log{}, after: s.last}
	err := found.search(f)
	for err == nil && s.last > 0 {
		l := found.entries[s.last+1]
		if l == nil || l.Term < last.Term || l.Term > indexOf(s.stable[keyTerm]) ||
			l.AppendedAt.Before(last.AppendedAt) {
			break
		}
		s.last = l.Index
		s.lastTerm = l.Term
		s.unlinked = append(s.unlinked, l)
		if do != nil {
			err = do(l)
		}
	}
	return err
}

// wasInitialized reports whether dir once had a complete store file: the snapshot directory is
// created only after that file is durable.
func wasInitialized(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, snapshotsDir))
	return err == nil
}

// checkPresent returns an error if the store file is lost or about to be replaced.
func checkPresent(dir string) error {
	name := filepath.Join(dir, storeFile)
	if _, err := os.Stat(filepath.Join(dir, repairedFile)); err == nil {
		return wrapDamage(name, corruptf("a repair was interrupted"))
	}
	if _, err := os.Stat(name); errors.Is(err, fs.ErrNotExist) && wasInitialized(dir) {
		return wrapDamage(name, corruptf("the file is missing"))
	}
	return nil
}

// checkComplete returns an error unless the newest intact snapshot and the log of dir together hold
// every entry that was committed.
func (s storeSummary) checkComplete(dir string, snapshots snapshotSet) error {
	name := filepath.Join(dir, storeFile)
	base := snapshots.intact(0).index
	term := indexOf(s.stable[keyTerm])
	// A leader may have sent the snapshot, even one that it took as a single node.
	received := len(snapshots) > 0 && snapshots[0].damage == nil && s.stable[keyMember] != nil
	switch {
	case len(snapshots) > 0 && s.last < snapshots[0].index && !received:
		return wrapDamage(name,
			corruptf("the log ends at entry %d, before the snapshot of entry %d",
				s.last, snapshots[0].index))
	case term < s.lastTerm || term > math.MaxInt32:
		return wrapDamage(name,
			corruptf("invalid term %d; the last entry has term %d", term, s.lastTerm))
	case s.first <= base+1:
		return nil
	case len(snapshots) > 0 && snapshots[0].damage != nil:
		return snapshots[0].damage
	}
	return wrapDamage(filepath.Join(dir, snapshotsDir),
		corruptf("no snapshot holds the entries %d to %d", base+1, s.first-1))
}
