package sim

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"oncelog/cluster"
	"oncelog/cluster/raftstore"
	"oncelog/internal/vfs"
)

// A raftDisk runs the real raft store of one process in a temporary directory. The store syncs
// every write, so a crash of any kind leaves exactly the writes before it.
type raftDisk struct {
	raft.LogStore
	raft.StableStore
	process *process
	dir     string
	single  bool // the node runs alone; set before each open

	mu sync.Mutex // held while the store is opened, written or copied
}

func (d *raftDisk) open(_ string, logger *slog.Logger) (cluster.Stores, error) {
	open := raftstore.OpenMember
	if d.single {
		open = raftstore.Open
	}
	var s *raftstore.Store
	err := d.write(func() (err error) {
		s, err = open(d.dir, logger, hclog.NewNullLogger())
		return err
	})
	if err != nil {
		return cluster.Stores{}, err
	}
	s.SkipSyncs()
	d.LogStore = s.Log()
	d.StableStore = s
	snapshots := &countedSnapshots{SnapshotStore: s.Snapshots(), node: d.process.node}
	return cluster.Stores{
		Log: d, Stable: d, Snapshots: snapshots,
		Room: d.process.raftRoom, Err: s.Err, Interrupt: s.Interrupt, Close: s.Close,
	}, nil
}

func (d *raftDisk) write(change func() error) error {
	if err := d.process.diskFault(vfs.Op{Kind: vfs.OpSync, Name: "/raft"}); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return change()
}

func (d *raftDisk) StoreLog(l *raft.Log) error { return d.StoreLogs([]*raft.Log{l}) }

func (d *raftDisk) StoreLogs(logs []*raft.Log) error {
	if err := d.process.raftRoom(); err != nil {
		return err
	}
	for _, l := range logs {
		if !d.process.ended.Load() && d.process.node.outcome == nil {
			d.process.checkEntry(l)
		}
	}
	if last, _ := d.LastIndex(); logs[0].Index > last+1 {
		defer d.process.loseRaftResponses() // the leader repeats its first append after a snapshot
	}
	return d.write(func() error { return d.LogStore.StoreLogs(logs) })
}

func (p *process) loseRaftResponses() {
	if s := p.node.sim; s.on["reset"] && !s.on["lasting"] && !p.ended.Load() {
		s.net.resetIf(p.node.id, func(r route) bool { return r.port == controllerPort })
	}
}

// maxSnapshotSends is far more than raft's backoff allows within a second.
const maxSnapshotSends = 200

// countedSnapshots finds a loop that the next snapshot would end before it floods the network.
type countedSnapshots struct {
	raft.SnapshotStore
	node          *node
	second, sends atomic.Int64
}

func (c *countedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if now := time.Now().Unix(); c.second.Swap(now) != now {
		c.sends.Store(0)
	}
	if c.sends.Add(1) == maxSnapshotSends {
		c.node.sim.failf("node %d sends its snapshot in a loop", c.node.id)
	}
	return c.SnapshotStore.Open(id)
}

func (d *raftDisk) DeleteRange(first, last uint64) error {
	return d.write(func() error { return d.LogStore.DeleteRange(first, last) })
}

func (d *raftDisk) Set(key, value []byte) error {
	return d.set(func() error { return d.StableStore.Set(key, value) })
}

func (d *raftDisk) SetUint64(key []byte, value uint64) error {
	return d.set(func() error { return d.StableStore.SetUint64(key, value) })
}

// set changes a stable value. A single voter's store writes it only with the next entry.
func (d *raftDisk) set(change func() error) error {
	if d.single {
		return change()
	}
	return d.write(change)
}

// copyLocked copies the store to dir, without its reserve file. A snapshot may vanish meanwhile.
func (d *raftDisk) copyLocked(dir string) error {
	return fs.WalkDir(os.DirFS(d.dir), ".", func(name string, e fs.DirEntry, err error) error {
		var data []byte
		if err == nil && e.IsDir() {
			return os.MkdirAll(filepath.Join(dir, name), 0o750)
		}
		if err == nil && name != "reserve" {
			data, err = os.ReadFile(filepath.Join(d.dir, name))
			if err == nil {
				err = os.WriteFile(filepath.Join(dir, name), data, 0o640)
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

// takeSnapshots compacts raft's log every second, so that a node that was away needs a snapshot.
// The server has no setting for the thresholds.
func (p *process) takeSnapshots() {
	r := p.controller().Member().Raft()
	c := r.ReloadableConfig()
	c.TrailingLogs = 1
	if err := r.ReloadConfig(c); err != nil {
		panic(err)
	}
	for last := uint64(0); sleep(p.ctx, time.Second) && p.serving.Load(); {
		if applied := r.AppliedIndex(); applied > last && r.Snapshot().Error() == nil {
			last = applied
		}
	}
}

// newRaftDir returns the name of a directory for one process.
func (s *sim) newRaftDir() string {
	return filepath.Join(s.tempDir, fmt.Sprint(s.raftDirs.Add(1)))
}
