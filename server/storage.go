package server

import (
	"cmp"
	"context"
	"errors"

	"oncelog/budget"
	"oncelog/internal/loglevel"
	"oncelog/partition"
	"oncelog/server/internal/tiered"
	"oncelog/server/internal/undelete"
)

// storage holds the log directories and their disk budget.
type storage struct {
	*env
	dirs     dataDirs
	budget   *budget.Keeper
	tiers    *tiered.Service
	deleted  *undelete.Service
	replicas *partition.LogDirs // nil until open
}

func (s *storage) init(e *env) {
	o := &e.opts
	n := e.node
	s.env = e
	s.dirs = dataDirs{o.Config, o.FS, o.RaftStores != nil}
	s.budget = budget.New(budget.Options{
		NodeID: n.NodeID, FS: o.FS, Config: n.Config, TopicConfig: n.TopicConfig,
		Replicas: func() *partition.LogDirs { return s.replicas },
		Logger:   e.loggers.Logger(loglevel.Replicas), Registerer: o.Registry,
	})
}

// open recovers the replicas. If a log directory fails later, the role reports the remaining
// ones to the controller. If none remains, the server fails.
func (s *storage) open(r *role) (err error) {
	o := partition.Options{
		FS:          s.opts.FS,
		NodeID:      s.node.NodeID,
		RaftDir:     raftDirName(s.opts.Config),
		BrokerEpoch: s.brokerEpoch.Load,
		Config:      s.opts.Config,
		TopicConfig: s.node.TopicConfig,
		Logger:      s.loggers.Logger(loglevel.Replicas),
		Registerer:  s.opts.Registry,
		Progress:    s.opts.Progress,
		ObserveSync: registerDiskMetrics(s.opts),
		Clock:       s.node.Clock,
		Tier:        s.tiers.Tiering,
		DirectoryFailed: func(remaining [][16]byte) {
			if len(remaining) == 0 {
				s.fail(errors.New("all log directories have failed"))
			} else {
				r.reportLogDirs(remaining)
			}
		},
	}
	if err := r.replicaOptions(&o); err != nil {
		return err
	}
	o.ClusterID = cmp.Or(o.ClusterID, s.dirs.newClusterID())
	s.replicas, err = partition.OpenLogDirs(o, s.opts.Config.LogDirs(), s.node.Clock.Now())
	id := s.opts.Config.String("cluster.id")
	if err == nil && id != "" && id != s.replicas.ClusterID() {
		s.node.Log.Warn("cluster.id is ignored: the log directories are already formatted",
			"configured", id, "clusterId", s.replicas.ClusterID())
	}
	return err
}

// startBudget begins to free space: that of deleted topics, and then that of old segments.
func (s *storage) startBudget() {
	s.deleted.Start()
	s.budget.Start()
}

func (s *storage) stopBudget() {
	s.budget.Stop()
	s.deleted.Stop()
}

func (s *storage) closeReplicas(context.Context) error { return s.replicas.Close() }

func (s *Server) newUndeleter() *undelete.Service {
	return undelete.New(undelete.Options{
		Node: s.node, Control: s.operations.Client(), Coordinators: &s.coordinators.Coordinators,
		Replicas: func() *partition.LogDirs { return s.replicas },
		AwaitApplied: func(ctx context.Context, index int64) error {
			return s.reconciler.Await(ctx, index)
		},
		Crowded: s.budget.Crowded,
		Logger:  s.loggers.Logger(loglevel.Replicas), Registerer: s.opts.Registry,
	})
}
