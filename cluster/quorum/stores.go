package quorum

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"oncelog/internal/diskwatch"
)

// guardedStable cuts the member off if a term or vote cannot be stored. Raft would panic. It goes
// on in memory instead, where no peer can hear it.
type guardedStable struct {
	raft.StableStore
	m *Member
}

var errMayNotLead = errors.New("this node may not lead")

// Set also fails this node's vote for itself unless it may lead. Raft would elect it alone if its
// id was once the only voter's.
func (g guardedStable) Set(key, value []byte) error {
	if string(key) == "LastVoteCand" && string(value) == string(g.m.streams.local) {
		<-g.m.started
		if !g.m.mayLead() && !g.m.lagsAmongVoters() {
			return errMayNotLead
		}
	}
	g.m.disk.Begin(diskwatch.Sync)
	return g.check(g.StableStore.Set(key, value))
}

func (g guardedStable) SetUint64(key []byte, value uint64) error {
	g.m.disk.Begin(diskwatch.Sync)
	return g.check(g.StableStore.SetUint64(key, value))
}

func (g guardedStable) check(err error) error {
	if g.m.disk.End(diskwatch.Sync, err) != nil {
		g.m.fail(fmt.Errorf("storing a vote: %w", err))
	}
	return nil
}

const storeRetryInterval = 200 * time.Millisecond

// guardedLog repeats two kinds of append until they succeed, as on a full disk. If the one after a
// truncation failed, raft would go on with its old last index and reject every further entry. If a
// leader's new configuration failed, raft would use it although no log has it.
type guardedLog struct {
	raft.LogStore
	closing <-chan struct{}
	disk    *diskwatch.Disk
	leads   func() bool
	cut     atomic.Uint64 // the first index of a truncation that no append has followed, or 0
	// reconfigures is called before the leader of term begins to use a new configuration.
	reconfigures func(term uint64)
}

func (g *guardedLog) DeleteRange(lo, hi uint64) error {
	last, err := g.LastIndex()
	if err == nil {
		g.disk.Begin(diskwatch.Sync)
		err = g.disk.End(diskwatch.Sync, g.LogStore.DeleteRange(lo, hi))
	}
	if err == nil && hi >= last {
		g.cut.Store(lo)
	}
	return err
}

func (g *guardedLog) StoreLogs(logs []*raft.Log) error {
	repeat := logs[0].Index == g.cut.Swap(0)
	if isConfiguration(logs[0]) && g.leads() {
		repeat = true
		defer g.reconfigures(logs[0].Term)
	}
	for {
		g.disk.Begin(diskwatch.Sync)
		err := g.disk.End(diskwatch.Sync, g.LogStore.StoreLogs(logs))
		if err == nil || !repeat {
			return err
		}
		select {
		case <-time.After(storeRetryInterval):
		case <-g.closing:
			return err
		}
	}
}
