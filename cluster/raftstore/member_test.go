package raftstore

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

func openMember(dir string) (*Store, error) {
	return OpenMember(dir, slog.New(slog.DiscardHandler), hclog.NewNullLogger())
}

func reopenMember(t *testing.T, s *Store, dir string) *Store {
	t.Helper()
	noError(t, s.Close())
	s, err := openMember(dir)
	noError(t, err)
	return s
}

// A voter may vote before it has any entry, and must not vote again in that term.
func TestMemberKeepsItsTermWithoutEntries(t *testing.T) {
	dir := t.TempDir()
	s, err := openMember(dir)
	noError(t, err)
	noError(t, s.SetUint64([]byte(keyTerm), 5))
	if onDisk(t, s, keyTerm) == nil {
		t.Error("the term is not on disk")
	}
	s = reopenMember(t, s, dir)
	defer s.Close()
	if term, _ := s.GetUint64([]byte(keyTerm)); term != 5 {
		t.Errorf("term %d, want 5", term)
	}
}

// A recovery leaves a snapshot and no entries. A start without the cluster's settings is refused,
// and must not set the term back.
func TestSingleVoterKeepsTheTermOfASnapshot(t *testing.T) {
	dir := t.TempDir()
	s, err := openMember(dir)
	noError(t, err)
	noError(t, s.Set([]byte(keyMember), []byte("{}")))
	noError(t, s.SetUint64([]byte(keyTerm), 5))
	writeSnapshot50(t, s, raft.Configuration{Servers: []raft.Server{{ID: "1", Address: "1/a"}}})
	noError(t, s.Close())
	s, err = Open(dir, discard, hclog.NewNullLogger())
	noError(t, err)
	defer s.Close()
	if term, _ := s.GetUint64([]byte(keyTerm)); term != 5 {
		t.Errorf("term %d, want 5", term)
	}
}

func TestSnapshotFromTheLeaderRestartsTheLog(t *testing.T) {
	for name, servers := range map[string][]raft.Server{
		"voters":   {{ID: "1", Address: "1/first"}, {ID: "2", Address: "2/second"}},
		"observer": {{ID: "1", Address: "1/a"}, {Suffrage: raft.Nonvoter, ID: "2", Address: "2/b"}},
		"grown":    {{ID: "1", Address: "1"}},
	} {
		t.Run(name, func(t *testing.T) { receiveSnapshot(t, raft.Configuration{Servers: servers}) })
	}
}

func writeSnapshot50(t *testing.T, s *Store, members raft.Configuration) (id string) {
	_, transport := raft.NewInmemTransport("")
	sink, err := s.Snapshots().Create(raft.SnapshotVersionMax, 50, 3, members, 1, transport)
	noError(t, err)
	noError(t, sink.Close())
	return sink.ID()
}

func receiveSnapshot(t *testing.T, members raft.Configuration) {
	dir := t.TempDir()
	s, err := openMember(dir)
	noError(t, err)
	noError(t, s.Set([]byte(keyMember), []byte("{}")))
	noError(t, s.SetUint64([]byte(keyTerm), 5))
	noError(t, s.StoreLogs(entries(1, 3)))
	id := writeSnapshot50(t, s, members)

	s = reopenMember(t, s, dir) // the log ends before the snapshot
	noError(t, s.StoreLogs(entries(51, 52)))
	s = reopenMember(t, s, dir)
	if s.first != 51 || s.last != 52 {
		t.Errorf("entries %d to %d, want 51 to 52", s.first, s.last)
	}
	noError(t, s.Close())

	meta := filepath.Join(dir, snapshotsDir, id, snapshotMetaFile)
	first := members.Servers[0].Address
	damaged := bytes.Replace(fileContent(t, meta), []byte(first+`"}`), []byte(first+`x"}`), 1)
	noError(t, os.WriteFile(meta, damaged, 0o644))
	if _, err := openMember(dir); !errors.As(err, new(*DamageError)) {
		t.Errorf("a snapshot with a damaged voter: %v", err)
	}
}
