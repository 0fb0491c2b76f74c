package quorum

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestAddressChangeWaitsForAReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		leader := c.start(1, founder)
		c.start(2)
		move := func(address string) time.Duration {
			n, _ := leader.config().node(2)
			n.Address = address
			start := time.Now()
			wantError(t, leader.raft.AddNonvoter(serverID(2), n.raftAddress(), 0, 0).Error(), nil)
			took := time.Since(start)
			synctest.Wait()
			return took
		}
		read := func(term uint64) {
			synctest.Wait()
			wantError(t, leader.transport.readers.begin(serverID(2), term,
				leader.transport.awaitMainLoop), nil)
		}
		if took := move("a:1"); took != 0 {
			t.Errorf("without a reader, the change took %v", took)
		}
		r := &leader.transport.readers
		r.mu.Lock()
		if r.stored == 0 || r.finished != r.stored {
			t.Errorf("the follower's goroutine has waited for %d of %d steps", r.finished, r.stored)
		}
		r.mu.Unlock()
		read(leader.raft.CurrentTerm() - 1)
		if took := move("b:1"); took != 0 {
			t.Errorf("with a reader of an earlier term, the change took %v", took)
		}
		read(leader.raft.CurrentTerm())
		if took := move("c:1"); took != maxReadWait {
			t.Errorf("with a reader, the change took %v, want %v", took, maxReadWait)
		}
	})
}

// Raft logs the entry of a follower that has a later term, which the race detector watches.
func TestLeaderIsDeposedWhileItStoresAnAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		leader := c.start(1, founder)
		log := c.log
		follower := c.start(2)
		term := leader.raft.CurrentTerm()
		n, _ := leader.config().node(2)
		n.Address = "a:1"
		log.delay.Store(int64(time.Second))
		leader.raft.AddNonvoter(serverID(2), n.raftAddress(), 0, 0)
		follower.transport.deliver(t.Context(), raft.RPC{
			Command:  &raft.AppendEntriesRequest{RPCHeader: leader.header(), Term: term + 1},
			RespChan: make(chan raft.RPCResponse, 1),
		})
		time.Sleep(2 * time.Second)
		if leader.Leads(term) {
			t.Error("the leader has ignored the later term")
		}
	})
}

func TestReaderWaitsOnceForANewConfiguration(t *testing.T) {
	var r readers
	waits := 0
	await := func() error {
		waits++
		return nil
	}
	r.exclude(nil, 1)
	wantError(t, r.begin("2", 1, func() error { return context.Canceled }), context.Canceled)
	for _, id := range []raft.ServerID{"2", "3"} {
		wantError(t, r.begin(id, 1, await), nil)
		if waits != 1 {
			t.Errorf("%d waits after the read for %s, want 1", waits, id)
		}
	}
}
