package memraft

import (
	"log/slog"

	"github.com/hashicorp/raft"

	"oncelog/cluster"
)

// New returns a function that returns the same stores at every call. They start empty and survive
// a restart of the controller.
func New() cluster.StoresFunc {
	log := raft.NewInmemStore()
	snapshots := raft.NewInmemSnapshotStore()
	return func(string, *slog.Logger) (cluster.Stores, error) {
		return cluster.Stores{
			Log: log, Stable: log, Snapshots: snapshots, Close: func() error { return nil },
		}, nil
	}
}
