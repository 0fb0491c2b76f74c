package quorum

import (
	"context"
	"log/slog"
	"net"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"oncelog/config"
	"oncelog/protocol"
)

// openAlone returns voter 1 of three in term 1. The test sends the messages of the others, which
// are not running.
func openAlone(t *testing.T, log raft.LogStore) *Member {
	t.Helper()
	return openWith(t, log, func(context.Context, int32) (net.Conn, error) {
		return nil, syscall.ECONNREFUSED
	})
}

func openWith(
	t *testing.T, log raft.LogStore, dial func(context.Context, int32) (net.Conn, error),
) *Member {
	t.Helper()
	conf := raft.DefaultConfig()
	conf.Logger = hclog.NewNullLogger()
	var snapshots raft.SnapshotStore = raft.NewInmemSnapshotStore()
	if s, ok := log.(interface{ Snapshots() raft.SnapshotStore }); ok {
		snapshots = s.Snapshots()
	}
	m, err := Open(Options{
		NodeID: 1, Voters: []config.Voter{{ID: 1}, {ID: 2}, {ID: 3}},
		ClusterID: func() string { return "" }, Raft: conf, Machine: &raft.MockFSM{},
		Log: log, Stable: raft.NewInmemStore(), Snapshots: snapshots,
		Dial: dial, RequestTimeout: time.Second, Failed: func(err error) { t.Error(err) },
		Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	var c raft.Configuration
	for i, directory := range []protocol.UUID{m.Directory(), {2}, {3}} {
		id := int32(i + 1)
		c.Servers = append(c.Servers,
			raft.Server{ID: serverID(id), Address: address(id, directory)})
	}
	if err := m.raft.BootstrapCluster(c).Error(); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	return m
}

// appendFrom3 delivers entries that follow the first one, from voter 3 as the leader of term.
func (m *Member) appendFrom3(term uint64, entries ...*raft.Log) (accepted bool) {
	req := &raft.AppendEntriesRequest{
		RPCHeader: m.header(), Term: term, PrevLogEntry: 1, PrevLogTerm: 1, Entries: entries,
	}
	req.ID = []byte(serverID(3))
	req.Addr = []byte(address(3, protocol.UUID{3}))
	answer := make(chan raft.RPCResponse, 1)
	m.transport.deliver(m.ctx, raft.RPC{Command: req, RespChan: answer})
	return (<-answer).Response.(*raft.AppendEntriesResponse).Success
}

func TestCandidateForgetsAWinnerThatHasFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := openAlone(t, raft.NewInmemStore())
		m.startElection()
		synctest.Wait()
		if !m.appendFrom3(m.raft.CurrentTerm()) {
			t.Fatal("the winner is rejected")
		}
		time.Sleep(time.Minute)
		if leader := m.Leader(); leader >= 0 {
			t.Errorf("a %v still follows %d", m.raft.State(), leader)
		}
	})
}

// A paused process accepts connections and never answers.
func TestConfirmationsDoNotPileUpAtASilentVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int32
		silent := func(ctx context.Context, id int32) (net.Conn, error) {
			if id == 3 {
				dials.Add(1)
			}
			<-ctx.Done()
			return nil, ctx.Err()
		}
		m := openWith(t, raft.NewInmemStore(), silent)
		before := dials.Load()
		goroutines := runtime.NumGoroutine()
		for range 200 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			if m.Confirm(ctx, 1) == nil {
				t.Fatal("confirmed without a majority")
			}
			cancel()
		}
		synctest.Wait()
		if n := dials.Load() - before; n != maxConfirmations {
			t.Errorf("%d connections to the silent voter", n)
		}
		if n := runtime.NumGoroutine() - goroutines; n > 50 {
			t.Errorf("%d more goroutines", n)
		}
	})
}

type fullLog struct {
	raft.LogStore
	full  atomic.Bool
	delay atomic.Int64 // of the next append, in nanoseconds
}

func (l *fullLog) StoreLogs(logs []*raft.Log) error {
	time.Sleep(time.Duration(l.delay.Swap(0)))
	if l.full.Load() {
		return syscall.ENOSPC
	}
	return l.LogStore.StoreLogs(logs)
}

func TestFollowerRecoversFromAFullDiskAfterATruncation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &fullLog{LogStore: raft.NewInmemStore()}
		m := openAlone(t, log)
		m.appendFrom3(2, &raft.Log{Index: 2, Term: 2})
		log.full.Store(true)
		time.AfterFunc(100*time.Millisecond, func() { log.full.Store(false) })
		replacement := &raft.Log{Index: 2, Term: 3}
		m.appendFrom3(3, replacement)
		time.Sleep(200 * time.Millisecond)
		if !m.appendFrom3(3, replacement, &raft.Log{Index: 3, Term: 3}) {
			t.Error("entries are rejected although the disk has space")
		}
	})
}

// A voter that lags takes the gaps of the others as proof that a disk has gone back.
func TestStatusHasNoGapThatIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := openAlone(t, raft.NewInmemStore())
		entry := &raft.Log{Index: 2, Term: 2, Type: raft.LogCommand, AppendedAt: time.Now()}
		m.memory.noteGap(&gap{Holder: 3, Entry: idOf(entry)})
		if m.status().Gap == nil {
			t.Error("the status lacks the open gap")
		}
		if !m.appendFrom3(2, entry) {
			t.Fatal("the entry is rejected")
		}
		if g := m.status().Gap; g != nil {
			t.Errorf("the status still has the gap %+v", g)
		}
	})
}

// The watches of a node that was paused fail while it looks for the reason of its wait. A voter
// without a gap is no proof that a disk has gone back, whenever it stops answering.
func TestLaggingVoterIsNotStuckWhileAWatchFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := openAlone(t, raft.NewInmemStore())
		g := &gap{Holder: 3, Entry: idOf(&raft.Log{Index: 2, Term: 2})}
		m.memory.noteGap(g)
		p := m.peer(3)
		report := func(g *gap, err error) {
			m.mu.Lock()
			defer m.mu.Unlock()
			p.last.Directory = protocol.UUID{3}
			p.last.Gap = g
			p.err = err
		}
		var done atomic.Bool
		go func() {
			for !done.Load() {
				report(nil, nil)
				report(nil, syscall.ETIMEDOUT)
			}
		}()
		for range 100_000 {
			if m.stuckOn() != nil {
				t.Error("the voter is stuck, although no other has a gap")
				break
			}
		}
		done.Store(true)
		synctest.Wait()
		report(g, nil)
		if m.stuckOn() == nil {
			t.Error("the voter is not stuck, although a majority has a gap")
		}
	})
}
