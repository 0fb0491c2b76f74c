package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
	"oncelog/cluster/quorum"
	"oncelog/network"
	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/replication"
	"oncelog/server/internal/adminapi"
)

// singleRole returns the role of a node that is the only voter and the only broker. Its controller
// is always the active one, so its image never lags and its requests are plain calls.
func (s *Server) singleRole() role {
	n := s.node
	c := s.controller
	n.Barrier = func(context.Context) error { return nil }
	n.Suspect = func(int32) bool { return false }
	n.Leaders = noFollowers{}
	n.AwaitAcks = network.Await
	n.Voters = adminapi.OnlyVoter
	return role{
		steps: []step{
			{"listeners", s.openListeners, s.closeListeners},
			{"log directories", s.checkNeverMember, nil},
			{"log directories", s.dirs.check, nil},
			{"replicas", s.openReplicas, s.closeReplicas},
			{"metadata", s.openMetadata, s.closeMetadata},
			{"responses", nil, s.awaitResponses},
			{"coordinators", always(s.openCoordinators), always(s.coordinators.close)},
			{"registration", s.register, nil},
			s.settingsStep(),
			{"topics", always(s.noteTopics), nil},
			{"security", s.secureListeners, always(s.closeLogins)},
			s.custodian.followStep(),
			s.custodian.keepStep(),
			{"mirror", s.beginMirror, nil},
			{"partitions", s.startReconciler, always(s.stopReconciler)},
			s.cleanupStep(),
			s.clientsStep(),
			{"create.topics", s.createInitialTopics, nil},
			{"disk budget", always(s.startBudget), always(s.stopBudget)},
			{"bucket", always(s.tiers.Start), s.tiers.Stop},
			{"connections", always(s.serve), s.stopServing},
			{"copying", always(s.startMirror), always(s.stopMirror)},
		},
		replicaOptions: func(o *partition.Options) (err error) {
			o.ClusterID, err = s.dirs.lostClusterID(o.Logger)
			return err
		},
		loginSeed: func() []byte {
			return fmt.Append(nil, s.replicas.ClusterID(), s.replicas.IDs())
		},
		membership:   func() quorum.Membership { return quorum.Membership{} },
		acceptVoter:  s.acceptJoiner,
		answerRecall: s.answerRecall,
		register: func(ctx context.Context, r cluster.Registration) error {
			s.replicas.EndAcceptance()
			r.Incarnation = protocol.NewUUID()
			epoch, err := c.Register(ctx, r)
			s.brokerEpoch.Store(epoch)
			return err
		},
		allocateProducerIDs: func(ctx context.Context) (int64, int32, error) {
			return c.AllocateProducerIDs(ctx, n.NodeID, s.brokerEpoch.Load())
		},
		assignDirectories: func(ctx context.Context, placements []cluster.Placement) error {
			return c.AssignDirectories(ctx, n.NodeID, placements)
		},
		reportCordons: s.recordCordons,
		reportLogDirs: func(remaining [][16]byte) {
			epoch := s.brokerEpoch.Load()
			if epoch < 0 {
				return // the registration will list them
			}
			ctx, cancel := context.WithTimeout(s.ctx, n.RequestTimeout())
			defer cancel()
			if err := c.SetLogDirs(ctx, n.NodeID, epoch, remaining); err != nil {
				n.Log.Error("cannot record failed log directory in the metadata", "error", err)
			}
		},
	}
}

func (s *Server) recordCordons(dirs [][16]byte) {
	ctx, cancel := context.WithTimeout(s.assigning, s.node.RequestTimeout())
	defer cancel()
	if err := s.controller.SetCordons(ctx, s.node.NodeID, dirs); err != nil {
		s.node.Log.Error("cannot record cordoned log directories in the metadata", "error", err)
	}
}

// acceptJoiner answers a node that dials the controller listener. The first one that may join
// makes this node restart as a member.
func (s *Server) acceptJoiner(ctx context.Context, from *network.Session, conn net.Conn) {
	n := s.node
	im := s.node.Image()
	single := quorum.Single{
		NodeID: n.NodeID, ClusterID: im.ClusterID, Voters: s.opts.Config.Voters(),
		Dynamic: im.Features()[cluster.KRaftVersion] > 0,
		Grow: func() error {
			if s.opts.Restart == nil {
				return errors.New("its program cannot restart it")
			}
			next := asMember(s.opts.Config)
			if err := next.Supported(); err != nil {
				return err
			}
			return s.opts.Restart(next)
		},
	}
	if err := single.Accept(conn, n.Guard.AdmitVoter(from)); errors.Is(err, quorum.ErrOutgrown) {
		s.fail(s.ranAlone(quorum.ErrOutgrown, im.ClusterID, n.NodeID))
	} else if err != nil {
		n.Log.Log(ctx, n.Warnings.Level(from.IP.String()), "refused a node",
			slog.String("from", conn.RemoteAddr().String()), slog.String("reason", err.Error()))
	}
}

// noFollowers implements handler.Leaders for partitions that have one replica.
type noFollowers struct{}

func (noFollowers) PreferredReplica(*partition.Partition, string, int64) int32 { return -1 }

func (noFollowers) Throttles(*partition.Partition, int32, int64) bool { return false }

func (noFollowers) Throttle() *replication.Throttle { return nil }

func (noFollowers) Fetched(*partition.Partition, partition.Progress) (bool, error) {
	return false, kerr.NotLeaderForPartition
}

func (noFollowers) AwaitLowWatermark(
	_ context.Context, p *partition.Partition, _ int64, _ func() <-chan struct{},
) (int64, error) {
	return p.Offsets().Start, nil
}
