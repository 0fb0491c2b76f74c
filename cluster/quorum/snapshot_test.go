package quorum

import (
	"bytes"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"oncelog/cluster/raftstore"
	"oncelog/protocol"
)

// A scriptedLeader is voter 3 in term 3. Its messages take the whole way into a member.
type scriptedLeader struct {
	t      *testing.T
	m      *Member
	wire   *raft.NetworkTransport
	header raft.RPCHeader
}

func newScriptedLeader(t *testing.T, m *Member) *scriptedLeader {
	l := &scriptedLeader{t: t, m: m, header: m.header()}
	l.header.ID = []byte(serverID(3))
	l.header.Addr = []byte(address(3, protocol.UUID{3}))
	l.wire = raft.NewNetworkTransportWithLogger(&streams{
		closed: make(chan struct{}), open: map[*stream]struct{}{},
		dial: func(int32, protocol.UUID) (net.Conn, error) {
			near, far := net.Pipe()
			m.streams.accepted <- far
			return near, nil
		},
	}, 0, 0, hclog.NewNullLogger())
	t.Cleanup(func() { l.wire.Close() })
	return l
}

func (l *scriptedLeader) sendSnapshot(index uint64) {
	l.t.Helper()
	var resp raft.InstallSnapshotResponse
	err := l.wire.InstallSnapshot("1", l.m.transport.LocalAddr(), &raft.InstallSnapshotRequest{
		RPCHeader: l.header, SnapshotVersion: 1, Term: 3, Size: 1,
		LastLogIndex: index, LastLogTerm: 3, ConfigurationIndex: 1,
		Configuration: raft.EncodeConfiguration(l.m.raft.GetConfiguration().Configuration()),
	}, &resp, bytes.NewReader([]byte{0x90}))
	if err != nil || !resp.Success {
		l.t.Fatalf("snapshot %d: %+v, %v", index, resp, err)
	}
}

// sendEntries sends the entries from prev up to last. The leader has committed more than those.
func (l *scriptedLeader) sendEntries(prev Position, last uint64) (accepted bool) {
	l.t.Helper()
	var resp raft.AppendEntriesResponse
	if err := l.wire.AppendEntries("1", l.m.transport.LocalAddr(), &raft.AppendEntriesRequest{
		RPCHeader: l.header, Term: 3, PrevLogEntry: prev.Index, PrevLogTerm: prev.Term,
		Entries: entriesOf(3, prev.Index+1, last), LeaderCommitIndex: 100,
	}, &resp); err != nil {
		l.t.Fatal(err)
	}
	return resp.Success
}

func openStore(t *testing.T) *raftstore.Store {
	s, err := raftstore.OpenMember(
		t.TempDir(), slog.New(slog.DiscardHandler), hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func entriesOf(term, first, last uint64) (entries []*raft.Log) {
	for i := first; i <= last; i++ {
		entries = append(entries, &raft.Log{Index: i, Term: term})
	}
	return entries
}

func TestSnapshotTakesNoAppliedEntryBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := openAlone(t, raft.NewInmemStore())
		leader := newScriptedLeader(t, m)
		for _, step := range []struct{ index, applied uint64 }{{9, 9}, {5, 9}, {12, 12}} {
			leader.sendSnapshot(step.index)
			if m.raft.AppliedIndex() != step.applied {
				t.Errorf("snapshot %d: %d applied", step.index, m.raft.AppliedIndex())
			}
		}
	})
}

// The follower's log ends before the snapshot, with it, or after it, in an overruled term.
func TestEntriesContinueASnapshot(t *testing.T) {
	for _, end := range []uint64{1, 9, 20} {
		synctest.Test(t, func(t *testing.T) {
			log := openStore(t)
			m := openAlone(t, log.Log())
			m.appendFrom3(2, entriesOf(2, 2, end)...)
			leader := newScriptedLeader(t, m)
			leader.sendSnapshot(9)
			for _, step := range []struct {
				name          string
				prev          Position
				last, applied uint64
				accepted      bool
			}{
				{"without entries", Position{3, 9}, 9, 9, true},
				{"the first", Position{3, 9}, 10, 10, true},
				{"repeated", Position{3, 9}, 11, 11, true},
				{"within the snapshot", Position{3, 4}, 6, 11, true},
				{"across its end", Position{3, 6}, 12, 12, true},
				{"after another snapshot", Position{2, 9}, 13, 12, false},
				{"after another entry", Position{2, 10}, 13, 12, false},
			} {
				accepted := leader.sendEntries(step.prev, step.last)
				if got := m.raft.AppliedIndex(); accepted != step.accepted || got != step.applied {
					t.Errorf("end %d, %s: accepted %t, %d applied", end, step.name, accepted, got)
				}
			}
			for i := range end + 1 {
				if l := new(raft.Log); log.GetLog(i, l) == nil && l.Term == 2 {
					t.Errorf("end %d: the overruled entry %d remains", end, i)
				}
			}
		})
	}
}

// lateSnapshot holds back the snapshot of entry 5.
type lateSnapshot struct {
	raft.LogStore
	raft.SnapshotStore
	released chan struct{}
}

func (s lateSnapshot) Snapshots() raft.SnapshotStore { return s }

func (s lateSnapshot) Create(
	v raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport,
) (raft.SnapshotSink, error) {
	if index == 5 {
		<-s.released
	}
	return s.SnapshotStore.Create(v, index, term, c, at, t)
}

func TestOwnSnapshotDoesNotHideALaterOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openStore(t)
		released := make(chan struct{})
		m := openAlone(t, lateSnapshot{s.Log(), s.Snapshots(), released})
		leader := newScriptedLeader(t, m)
		leader.sendEntries(Position{1, 1}, 5)
		synctest.Wait()
		own := m.raft.Snapshot()
		synctest.Wait()
		leader.sendSnapshot(9)
		close(released)
		if err := own.Error(); err != nil || !leader.sendEntries(Position{3, 9}, 10) {
			t.Errorf("the log ends at %v: %v", m.position(), err)
		}
	})
}

func TestRecoveryIgnoresAnOverruledLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := openAlone(t, openStore(t).Log())
		want := Position{3, 9}
		m.appendFrom3(2, entriesOf(2, 2, 20)...)
		leader := newScriptedLeader(t, m)
		leader.sendSnapshot(want.Index)
		for range 2 { // the append removes a part of that log
			stopped := &Stopped{opts: m.opts}
			stopped.opts.Machine = &raft.MockFSM{}
			_, err := stopped.replay()
			if running := *m.position(); err != nil || stopped.End != want || running != want {
				t.Errorf("ends at %v while stopped, at %v while running: %v",
					stopped.End, running, err)
			}
			leader.sendEntries(want, want.Index)
		}
	})
}
