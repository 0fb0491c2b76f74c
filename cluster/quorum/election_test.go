package quorum

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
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

// A testVoter is a member with a disk that can be slow, and dials that can be dropped.
type testVoter struct {
	*raft.InmemStore
	member atomic.Pointer[Member]
	fsync  atomic.Int64
	cut    atomic.Bool
	cutTo  atomic.Int32 // like cut, for one voter
	resets atomic.Int32 // a new value breaks the connections that it has dialed
}

func (v *testVoter) Set(key, value []byte) error {
	time.Sleep(time.Duration(v.fsync.Load()))
	return v.InmemStore.Set(key, value)
}

func (v *testVoter) SetUint64(key []byte, value uint64) error {
	time.Sleep(time.Duration(v.fsync.Load()))
	return v.InmemStore.SetUint64(key, value)
}

func (v *testVoter) StoreLogs(logs []*raft.Log) error {
	time.Sleep(time.Duration(v.fsync.Load()))
	return v.InmemStore.StoreLogs(logs)
}

type cutConn struct {
	net.Conn
	*testVoter
	to         int32
	generation int32 // the value of resets
}

func (c cutConn) Write(b []byte) (int, error) {
	if c.cut.Load() || c.cutTo.Load() == c.to || c.resets.Load() != c.generation {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (c cutConn) Read(b []byte) (int, error) {
	for c.resets.Load() == c.generation {
		if n, err := c.Conn.Read(b); err != nil || !c.cut.Load() {
			return n, err
		}
	}
	return 0, &net.OpError{Op: "read", Err: syscall.ETIMEDOUT}
}

// startVoters returns three voters that have a leader. Raft's timers are too slow to help them.
func startVoters(t *testing.T) map[int32]*testVoter {
	voters := map[int32]*testVoter{1: {}, 2: {}, 3: {}}
	var accepting sync.WaitGroup
	t.Cleanup(accepting.Wait)
	for id, v := range voters {
		v.InmemStore = raft.NewInmemStore()
		conf := raft.DefaultConfig()
		conf.Logger = hclog.NewNullLogger()
		conf.CommitTimeout = 200 * time.Millisecond
		conf.HeartbeatTimeout = time.Minute
		conf.ElectionTimeout = time.Minute
		conf.LeaderLeaseTimeout = time.Minute
		m, err := Open(Options{
			NodeID: id, Voters: []config.Voter{{ID: 1}, {ID: 2}, {ID: 3}},
			ClusterID: func() string { return "" }, Raft: conf, Machine: &raft.MockFSM{},
			Log: v, Stable: v, Snapshots: raft.NewInmemSnapshotStore(),
			Dial: func(_ context.Context, to int32) (net.Conn, error) {
				peer := voters[to].member.Load()
				if peer == nil && v.cut.Load() {
					return nil, syscall.ETIMEDOUT
				}
				if peer == nil {
					return nil, syscall.ECONNREFUSED
				}
				near, far := net.Pipe()
				accepting.Go(func() {
					defer far.Close()
					io.ReadFull(far, make([]byte, len(protocol.StreamMagic)))
					peer.Accept(t.Context(), far, nil)
				})
				return cutConn{near, v, to, v.resets.Load()}, nil
			},
			RequestTimeout: 2 * time.Second, Failed: func(err error) { t.Error(err) },
			Logger: slog.New(slog.DiscardHandler), SuspicionTimeout: 750 * time.Millisecond,
			Examine: func(time.Duration) Findings { return Findings{Serving: true} },
		})
		if err != nil {
			t.Fatal(err)
		}
		v.member.Store(m)
		t.Cleanup(func() { m.Close() })
	}
	time.Sleep(time.Second)
	return voters
}

func TestLateVoteRequestOfTheWinnerStartsNoElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		voters := startVoters(t)
		id := voters[1].member.Load().Leader()
		winner := voters[id].member.Load()
		other := id%3 + 1
		term := winner.raft.CurrentTerm()
		for range 10 { // some come just after a heartbeat
			err := winner.transport.RequestVote(serverID(other),
				address(other, voters[other].member.Load().Directory()), &raft.RequestVoteRequest{
					RPCHeader: winner.header(), Term: term, LastLogIndex: 1,
					LeadershipTransfer: true,
				}, new(raft.RequestVoteResponse))
			time.Sleep(time.Second)
			if err != nil || !winner.Leads(term) {
				t.Fatalf("leads: %t, %v", winner.Leads(term), err)
			}
		}
	})
}

// The voter with the first turn to campaign does not notice that the leader has died.
func TestDeposedLeaderSendsNoEntryOfALaterTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		voters := startVoters(t)
		m := voters[1].member.Load()
		term := m.raft.CurrentTerm()
		err := m.transport.AppendEntries(serverID(2),
			address(2, voters[2].member.Load().Directory()), &raft.AppendEntriesRequest{
				RPCHeader: m.header(), Term: term - 1, Entries: []*raft.Log{{Term: term}},
			}, new(raft.AppendEntriesResponse))
		if !errors.Is(err, raft.ErrLeadershipLost) {
			t.Errorf("the request was sent: %v", err)
		}
	})
}

func TestLastEntryOfALostLeaderCancelsNoTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		voters := startVoters(t)
		id := voters[1].member.Load().Leader()
		rest := slices.DeleteFunc([]int32{1, 2, 3}, func(other int32) bool { return other == id })
		first := voters[rest[0]]
		second := voters[rest[1]]
		unaware := first.member.Load()
		second.fsync.Store(int64(50 * time.Millisecond))
		voters[id].member.Load().raft.Apply([]byte("x"), 0)
		synctest.Wait()
		first.cut.Store(true)
		voters[id].member.Swap(nil).Disconnect()
		time.Sleep(time.Second / 2)
		if unaware.Leader() != rest[1] {
			t.Errorf("the leader is %d, want %d", unaware.Leader(), rest[1])
		}
	})
}

// The voter with the first turn lacks an entry that the other is still storing.
func TestVoterThatRefusesACandidateCampaigns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		voters := startVoters(t)
		id := voters[1].member.Load().Leader()
		rest := slices.DeleteFunc([]int32{1, 2, 3}, func(other int32) bool { return other == id })
		voters[rest[1]].fsync.Store(int64(5 * time.Millisecond))
		voters[id].cutTo.Store(rest[0])
		voters[id].member.Load().raft.Apply([]byte("x"), 0)
		synctest.Wait()
		voters[id].member.Swap(nil).Disconnect()
		time.Sleep(time.Second / 2)
		if leader := voters[rest[0]].member.Load().Leader(); leader != rest[1] {
			t.Errorf("the leader is %d, want %d", leader, rest[1])
		}
	})
}

// The old leader has the longest log, and can respond but not dial.
func TestOneElectionSufficesOnSlowDisks(t *testing.T) {
	for name, fsync := range map[string]struct{ leader, others time.Duration }{
		"leader": {300 * time.Millisecond, 0},
		"all":    {30 * time.Millisecond, 30 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				voters := startVoters(t)
				id := voters[1].member.Load().Leader()
				old := voters[id]
				other := voters[id%3+1].member.Load()
				term := other.raft.CurrentTerm()
				for _, v := range voters {
					v.fsync.Store(int64(fsync.others))
				}
				old.fsync.Store(int64(fsync.leader))
				old.cut.Store(true)
				old.member.Load().raft.Apply([]byte("x"), 0)
				time.Sleep(3 * time.Second)
				if now := other.raft.CurrentTerm(); now != term+1 ||
					other.Leader() == id || other.Leader() < 0 {
					t.Errorf("%d leads in term %d, after %d in %d", other.Leader(), now, id, term)
				}
			})
		})
	}
}

func TestBrokenIdleConnectionsCostNoElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		voters := startVoters(t)
		id := voters[1].member.Load().Leader()
		next := id%3 + 1
		first := voters[next].member.Load()
		to := next%3 + 1
		if to < next {
			first, next, to = voters[to].member.Load(), to, next
		}
		voters[to].fsync.Store(int64(time.Millisecond))
		voters[id].member.Load().raft.Apply([]byte("x"), 0) // the answers wait for its fsync
		synctest.Wait()
		var idle sync.WaitGroup
		for range maxIdle {
			idle.Go(func() { first.sendEmpty(to, commit{}) })
		}
		idle.Wait()
		voters[next].resets.Add(1)
		time.Sleep(time.Second)
		voters[id].member.Swap(nil).Disconnect()
		time.Sleep(campaignStep / 2)
		if leader := voters[to].member.Load().Leader(); leader != next {
			t.Errorf("the leader is %d, want %d", leader, next)
		}
	})
}
