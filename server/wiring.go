package server

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/doctor/host"
	"oncelog/faults"
	"oncelog/internal/loglevel"
	"oncelog/network"
	"oncelog/protocol"
	"oncelog/reconcile"
	"oncelog/security/access"
	"oncelog/server/internal/adminapi"
	"oncelog/server/internal/dataapi"
	"oncelog/server/internal/groupapi"
	"oncelog/server/internal/mirror"
	"oncelog/server/internal/shareapi"
	"oncelog/server/internal/txnapi"
)

// wireAdminHandlers wires the handlers that a controller listener serves before the logs are open.
func (s *Server) wireAdminHandlers() {
	n := s.node
	h := &s.handlers
	h.admin = adminapi.Handler{
		Node: n, Controller: s.controller, Loggers: s.loggers, ProcessID: protocol.NewUUID(),
	}
	h.management = adminapi.Management{
		Node: n, Controller: s.controller, Control: s.operations.Client(),
	}
	h.process = adminapi.Process{Node: n, Version: s.opts.Version, Started: time.Now()}
	h.versions = adminapi.Versions{Node: n, Advertised: s.apis.advertised}
	relay := &adminapi.Relay{Node: n, Network: s.network, Serves: s.apis.serves, Ready: &s.ready}
	h.voter = adminapi.Voter{Forwarded: s.apis.forwarded, Relay: relay}
}

// openCoordinators creates the coordinators and the reconciler that will load their partitions, and
// wires the remaining handlers.
func (s *Server) openCoordinators() {
	c := &s.coordinators
	c.keepOutcome = s.deleted.KeepOutcome
	c.open(&s.role, s.replicas, s.creator, s.Request)
	s.reconciler = reconcile.New(s.node.NodeID, s.controller, s.replicas, reconcile.Hooks{
		Load:   c.Load,
		Unload: c.Unload,
		TopicsDeleted: func(names []string) {
			s.metrics.ForgetTopics(names)
			c.forgetTopics(names)
		},
		TopicsKept:     c.parkOffsets,
		DeletionsEnded: c.followUndeletions,
		HasOnlyCopy:    s.handlers.mirror.HasOnlyCopy,
		GuardsTrimmed:  s.handlers.mirror.GuardsTrimmed,
		SetConfig:      s.setConfig,
		TopicConfig:    s.node.TopicConfig,
		Assign:         s.assignDirectories,
		Cordon:         s.role.reportCordons,
	}, s.loggers.Logger(loglevel.StateChanges))
	s.controller.Reconciler = s.reconciler
	s.handlers.mirror.Init(mirror.Options{
		Node: s.node, Replicas: s.replicas, Dial: s.opts.Dial, Applied: s.reconciler.Progress,
		Control: s.operations.Client(), AdmitCopy: s.budget.AdmitCopy, DiskUsage: s.budget.Report,
		Logger: s.loggers.Logger(loglevel.Replicas), Registerer: s.opts.Registry,
		Fail:    s.fail,
		History: func() *cluster.Controller { return s.controller.Controller },
	})
	s.wireHandlers()
}

func (s *Server) wireHandlers() {
	n := s.node
	h := &s.handlers
	c := &s.coordinators
	verifier := &txnapi.Verifier{Node: n, Host: c.Transactions}
	h.data = dataapi.Handler{
		Node: n, Replicas: s.replicas, Sessions: s.sessions, Verifier: verifier,
		Budget: s.budget, Metrics: s.metrics, TrimTier: s.tiers.Tiering.TrimTier,
	}
	h.logDirs = dataapi.LogDirs{Node: n, Replicas: s.replicas, FS: s.opts.FS, Mover: &dataapi.Mover{
		Context: s.ctx, Replicas: s.replicas, Log: n.Log,
		Assign: s.assignDirectories, Moved: s.reconciler.Revisit,
	}}
	h.txns = txnapi.Handler{
		Node: n, Host: c.Transactions, ProducerIDs: c.producerIDs, Replicas: s.replicas,
	}
	h.groups = groupapi.Handler{
		Node: n, Groups: c.Groups, ShareState: c.persister,
		CreateTopics: s.creator.CreateForStreams, HighWatermark: h.data.HighWatermark,
		VerifyOffsets: func(req *kmsg.TxnOffsetCommitRequest, i int32) (any, error) {
			return verifier.VerifyOffsets(s.ctx, req, s.replicas.Get(cluster.ConsumerOffsets, i))
		},
	}
	h.shareState = shareapi.Handler{Node: n, Persister: c.persister}
	h.delivery = shareapi.Delivery{
		Node: n, Replicas: s.replicas, Host: c.sharePartitions, Groups: c.shareConfigs,
		Sent: s.metrics.CountSent,
	}
	h.discovery = adminapi.Discovery{Node: n, Creator: s.creator, Coordinators: &c.Coordinators}
	h.reports = adminapi.NodeReports{
		Node: n, Network: s.network, Tracker: s.tracker, Prober: &host.Prober{FS: s.opts.FS},
		Budget: s.budget, Counters: s.metrics.Traffic, Latency: s.latency, Version: s.opts.Version,
		Stranded: s.monitor.Stranded, Completed: c.txnMetrics.Completed, Started: time.Now(),
	}
}

// attachFaults passes the injector the parts that its events act on.
func (s *Server) attachFaults() {
	n := s.node
	c := &s.coordinators
	n.Log.Warn("test.faults.enable is set: whoever can use /faults on the HTTP port can fail " +
		"requests and expire data; use this broker only for tests")
	s.opts.Faults.Attach(faults.Node{
		ID:              n.NodeID,
		Controller:      s.controller.Controller,
		Replicas:        s.replicas,
		Groups:          c.Groups,
		Transactions:    c.Transactions,
		ShareState:      c.Shares,
		SharePartitions: c.sharePartitions,
		Request:         n.Peers.Request,
		PeerListener:    n.Config().InterBrokerListener(),
		Settle: func(ctx context.Context) error {
			if err := n.Barrier(ctx); err != nil {
				return err
			}
			return s.reconciler.Await(ctx, n.Image().Index)
		},
		MayCommand: func(r *network.Request) bool {
			return n.Authorized(r, kmsg.ACLOperationClusterAction, access.Cluster)
		},
	})
}

// assignDirectories records the log directories of replicas in the metadata.
func (s *Server) assignDirectories(placements []cluster.Placement) error {
	ctx, cancel := context.WithTimeout(s.assigning, s.node.RequestTimeout())
	defer cancel()
	return s.role.assignDirectories(ctx, placements)
}

// setConfig replaces the dynamic configs and returns the resulting configuration.
func (s *Server) setConfig(clusterDefault, perBroker map[string]string) *config.Broker {
	cfg := s.opts.Config.WithDynamic(clusterDefault, perBroker)
	s.node.Settings.Store(cfg)
	s.network.SetLimits(connectionLimits(cfg))
	s.logins.Update(cfg)
	s.budget.Reconsider()
	return cfg
}
