package sim

import (
	"bytes"
	"io"
	"log/slog"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"oncelog/cluster"
)

// A raftWrite is one durable change to raft's stores.
type raftWrite func(*raft.InmemStore, *raft.InmemSnapshotStore) error

// A raftDisk holds raft's stores for one process. Every write is synced, as in the real store, so
// a crash leaves exactly the writes before it.
type raftDisk struct {
	*raft.InmemStore
	snapshots *raft.InmemSnapshotStore
	room      func() error // fails if the disk is full
	sync      func()       // takes the time of an fsync

	mu      sync.Mutex
	journal []raftWrite
}

func newRaftDisk(journal []raftWrite, room func() error, sync func()) *raftDisk {
	d := &raftDisk{
		InmemStore: raft.NewInmemStore(), snapshots: raft.NewInmemSnapshotStore(),
		room: room, sync: sync, journal: slices.Clone(journal),
	}
	for _, w := range journal {
		w(d.InmemStore, d.snapshots)
	}
	return d
}

func (d *raftDisk) open(string, *slog.Logger) (cluster.Stores, error) {
	return cluster.Stores{
		Log: d, Stable: d, Snapshots: snapshotStore{d.snapshots, d},
		Room: d.room, Close: func() error { return nil },
	}, nil
}

func (d *raftDisk) write(w raftWrite) error {
	d.sync()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.journal = append(d.journal, w)
	return w(d.InmemStore, d.snapshots)
}

func (d *raftDisk) StoreLog(l *raft.Log) error { return d.StoreLogs([]*raft.Log{l}) }

func (d *raftDisk) StoreLogs(logs []*raft.Log) error {
	if err := d.room(); err != nil {
		return err
	}
	copies := make([]*raft.Log, len(logs))
	for i, l := range logs {
		copies[i] = new(*l)
		copies[i].Data = bytes.Clone(l.Data)
	}
	return d.write(func(s *raft.InmemStore, _ *raft.InmemSnapshotStore) error {
		return s.StoreLogs(copies)
	})
}

func (d *raftDisk) DeleteRange(first, last uint64) error {
	return d.write(func(s *raft.InmemStore, _ *raft.InmemSnapshotStore) error {
		return s.DeleteRange(first, last)
	})
}

func (d *raftDisk) Set(key, value []byte) error {
	key, value = bytes.Clone(key), bytes.Clone(value)
	return d.write(func(s *raft.InmemStore, _ *raft.InmemSnapshotStore) error {
		return s.Set(key, value)
	})
}

func (d *raftDisk) SetUint64(key []byte, value uint64) error {
	key = bytes.Clone(key)
	return d.write(func(s *raft.InmemStore, _ *raft.InmemSnapshotStore) error {
		return s.SetUint64(key, value)
	})
}

// A snapshotStore stores a snapshot in one write when its sink is closed.
type snapshotStore struct {
	raft.SnapshotStore
	disk *raftDisk
}

func (s snapshotStore) Create(
	version raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64,
	transport raft.Transport,
) (raft.SnapshotSink, error) {
	return &snapshotSink{disk: s.disk, create: func(to raft.SnapshotStore) (io.Writer, error) {
		return to.Create(version, index, term, c, cIndex, transport)
	}}, nil
}

type snapshotSink struct {
	bytes.Buffer
	disk   *raftDisk
	create func(raft.SnapshotStore) (io.Writer, error)
}

func (s *snapshotSink) ID() string    { return "latest" }
func (s *snapshotSink) Cancel() error { return nil }

func (s *snapshotSink) Close() error {
	return s.disk.write(func(_ *raft.InmemStore, to *raft.InmemSnapshotStore) error {
		w, err := s.create(to)
		if err == nil {
			_, err = w.Write(s.Bytes())
		}
		return err
	})
}

// Open ignores the id, because only the latest snapshot is kept.
func (s snapshotStore) Open(string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	list, _ := s.List()
	if len(list) == 0 {
		return nil, nil, io.ErrUnexpectedEOF
	}
	return s.SnapshotStore.Open(list[0].ID)
}
