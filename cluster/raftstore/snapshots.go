package raftstore

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
)

// The layout of raft's snapshot store.
const (
	snapshotsDir      = "snapshots"
	snapshotMetaFile  = "meta.json"
	snapshotStateFile = "state.bin"
	unfinishedSuffix  = ".tmp"

	maxSnapshotMetaBytes = 1 << 20
)

// storedSnapshot is a snapshot on disk. The zero value stands for the empty state before entry 1.
type storedSnapshot struct {
	dir         string
	term, index uint64       // from the name of dir
	damage      *DamageError // nil if it is intact
}

// snapshotSet lists snapshots, the newest first.
type snapshotSet []storedSnapshot

// intact returns the nth newest intact snapshot, counted from 0, or the zero value.
func (set snapshotSet) intact(n int) storedSnapshot {
	for _, s := range set {
		if s.damage == nil {
			n--
			if n < 0 {
				return s
			}
		}
	}
	return storedSnapshot{}
}

// verifySnapshots reads all snapshots of a metadata directory.
func verifySnapshots(dir string) (snapshotSet, error) {
	entries, err := os.ReadDir(filepath.Join(dir, snapshotsDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var set snapshotSet
	for _, e := range entries {
		s := storedSnapshot{dir: filepath.Join(dir, snapshotsDir, e.Name())}
		_, err := fmt.Sscanf(e.Name(), "%d-%d-%d\n", &s.term, &s.index, new(int64))
		if err != nil || !e.IsDir() {
			continue
		}
		if err := s.verify(); err != nil && !errors.As(err, &s.damage) {
			return nil, err
		}
		set = append(set, s)
	}
	slices.SortFunc(set, func(a, b storedSnapshot) int { return cmp.Compare(b.index, a.index) })
	return set, nil
}

// verify checks both files. meta.json has no checksum, but every field that raft uses can be
// cross-checked.
func (s *storedSnapshot) verify() error {
	var m struct {
		raft.SnapshotMeta
		CRC []byte
	}
	err := s.read(snapshotMetaFile, func(f *os.File) error {
		if err := json.NewDecoder(io.LimitReader(f, maxSnapshotMetaBytes)).Decode(&m); err != nil {
			return corruptf("%v", err)
		}
		if m.Version != raft.SnapshotVersionMax || m.ID != filepath.Base(s.dir) ||
			m.Term != s.term || m.Index != s.index {
			return corruptf("it does not match the name of its directory")
		}
		if !(isSingleVoter(m.Configuration) && m.ConfigurationIndex == 1) &&
			!isQuorum(&m.SnapshotMeta) {
			return corruptf("invalid list of voters")
		}
		return nil
	})
	if err != nil {
		return err
	}
	return s.read(snapshotStateFile, func(f *os.File) error {
		sum := crc64.New(crc64.MakeTable(crc64.ECMA))
		n, err := io.Copy(sum, f)
		if err == nil && (n != m.Size || !bytes.Equal(sum.Sum(nil), m.CRC)) {
			err = corruptf("its size or checksum does not match %s", snapshotMetaFile)
		}
		return err
	})
}

func (s storedSnapshot) read(file string, do func(*os.File) error) error {
	name := filepath.Join(s.dir, file)
	f, err := os.Open(name)
	if err == nil {
		defer f.Close()
		err = do(f)
	} else if errors.Is(err, fs.ErrNotExist) {
		err = corruptf("the file is missing")
	}
	return wrapDamage(name, err)
}

// isSingleVoter reports whether c consists of one voter whose address is its id.
func isSingleVoter(c raft.Configuration) bool {
	if len(c.Servers) != 1 {
		return false
	}
	s := c.Servers[0]
	return s.Suffrage == raft.Voter && s.ID != "" && string(s.ID) == string(s.Address)
}

// isQuorum reports whether the members of a snapshot are those of a cluster. Each address begins
// with the node's id, and raft repeats those of the voters in Peers.
func isQuorum(m *raft.SnapshotMeta) bool {
	invalid := func(s raft.Server) bool {
		return s.Suffrage != raft.Voter && s.Suffrage != raft.Nonvoter ||
			!strings.HasPrefix(string(s.Address), string(s.ID)+"/") ||
			bytes.Contains(m.Peers, []byte(s.Address)) != (s.Suffrage == raft.Voter)
	}
	servers := m.Configuration.Servers
	return len(servers) > 0 && !slices.ContainsFunc(servers, invalid) &&
		m.ConfigurationIndex > 0 && m.ConfigurationIndex <= m.Index
}

// restore loads the snapshot into machine. It does nothing for the zero value.
func (s storedSnapshot) restore(machine StateMachine) error {
	if s.dir == "" {
		return nil
	}
	f, err := os.Open(filepath.Join(s.dir, snapshotStateFile))
	if err == nil {
		err = machine.Restore(f)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", s.dir, err)
	}
	return nil
}

// prune removes unfinished and damaged snapshots, so that raft neither restores them nor retains
// them in place of an intact one. The metadata must be complete without them.
func (set snapshotSet) prune(dir string, logger *slog.Logger) error {
	entries, err := os.ReadDir(filepath.Join(dir, snapshotsDir))
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), unfinishedSuffix) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, snapshotsDir, e.Name())))
		}
	}
	for _, s := range set {
		if s.damage != nil {
			logger.Warn("removing a damaged metadata snapshot; nothing is lost, but check the disk",
				slog.String("file", s.damage.File), slog.Any("error", s.damage.Err))
			err = errors.Join(err, os.RemoveAll(s.dir))
		}
	}
	return err
}

// prepareSnapshots creates and prunes the snapshot directory. It fails unless the snapshots and the
// log together hold every committed entry.
func prepareSnapshots(dir string, log storeSummary, logger *slog.Logger) error {
	set, err := verifySnapshots(dir)
	if err != nil {
		return err
	}
	if err := log.checkComplete(dir, set); err != nil {
		return err
	}
	// Raft also creates and probes the directory, but its errors drop the errno.
	if err := os.MkdirAll(filepath.Join(dir, snapshotsDir), snapshotsMode); err != nil {
		return err
	}
	err = os.WriteFile(filepath.Join(dir, snapshotsDir, "probe"+unfinishedSuffix), nil, 0o644)
	if err != nil {
		return err
	}
	return set.prune(dir, logger)
}

// fallbackLog is a store that keeps the entries since the older snapshot, so that the metadata
// survives the loss of either snapshot.
type fallbackLog struct{ *Store }

// DeleteRange limits the compaction that raft requests after a snapshot.
func (l fallbackLog) DeleteRange(lo, hi uint64) error {
	if last, _ := l.LastIndex(); hi >= last {
		return l.Store.DeleteRange(lo, hi) // a truncation
	}
	set, err := verifySnapshots(filepath.Dir(l.file.Name()))
	newest := set.intact(0)
	base := set.intact(1)
	if e := new(raft.Log); l.GetLog(newest.index, e) == nil && e.Term != newest.term {
		base = newest // a leader's snapshot has overruled the log, which cannot replace it
	}
	hi = min(hi, base.index)
	if err != nil || hi < lo {
		return err
	}
	// Compaction makes bbolt read pages that may have been on disk for months.
	l.mu.Lock()
	_, err = verifyStore(l.file, nil)
	l.mu.Unlock()
	if err != nil {
		return wrapDamage(l.file.Name(), err)
	}
	return l.Store.DeleteRange(lo, hi)
}
