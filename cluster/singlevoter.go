package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster/quorum"
	"oncelog/cluster/raftstore"
	"oncelog/protocol/report"
)

// A single voter has no peers to monitor, so raft's timers are effectively disabled. To start an
// election, a second in-memory transport sends TimeoutNow, the message of a leadership transfer.
const (
	disabledTimeout = time.Hour
	electionTimeout = 5 * time.Second // limits one election, including its disk writes
)

// Bounds of the exponential backoff between failed elections. The usual cause is a full disk.
const (
	minElectionBackoff = 100 * time.Millisecond
	maxElectionBackoff = 5 * time.Second
)

// openSingle makes this node the leader.
func (c *Controller) openSingle(ctx context.Context) (voting, error) {
	v, err := openVoter(c.options.NodeID, c.machine, c.stores,
		raftLogger(c.options.Logger, slog.LevelError))
	if err != nil {
		return nil, err
	}
	c.raft = v.raft
	s := &onlyVoter{c: c, voter: v}
	if quorum.IsCluster(c.raft.GetConfiguration().Configuration()) {
		err = errClustered
	} else {
		err = s.elect(ctx)
		if err == nil {
			err = c.checkImage()
		}
	}
	if err != nil {
		return nil, errors.Join(err, v.close())
	}
	return s, nil
}

var errClustered = errors.New(
	"it belongs to a node of a cluster: list all voters in controller.quorum.voters, or restore " +
		"quorum.properties with the line member=true")

// onlyVoter implements voting for a single node.
type onlyVoter struct {
	c     *Controller
	voter *voter
	term  uint64
}

func (s *onlyVoter) voters() []int32 { return []int32{s.c.options.NodeID} }

func (s *onlyVoter) nodes() []quorum.Node {
	o := &s.c.options
	n := quorum.Node{ID: o.NodeID, Voter: true}
	if id := o.Membership.DirectoryID; id != nil && s.c.Image().dynamic() {
		n.DirectoryID = id()
	}
	return []quorum.Node{n}
}

// addVoter fails, because a node that was running would have made this one a member.
func (s *onlyVoter) addVoter(_ context.Context, key voterKey) error {
	if key.id == s.c.options.NodeID {
		return s.unlessStatic(quorum.ErrIsVoter)
	}
	return s.unlessStatic(quorum.ErrUnreachable)
}

func (*onlyVoter) management(bool) (report.Management, error) { return report.Management{}, nil }

func (*onlyVoter) manage(context.Context, func(*decider) ([]record, error)) error {
	return reject(kerr.InvalidRequest,
		`This is a single node: run "oncelog invite" on its machine to make it a cluster.`)
}

func (s *onlyVoter) removeVoter(context.Context, voterKey) error {
	return s.unlessStatic(quorum.ErrNoVoter)
}

func (s *onlyVoter) unlessStatic(err error) error {
	if !s.c.Image().dynamic() && len(s.c.options.Config.Voters()) > 0 {
		return quorum.ErrStatic
	}
	return err
}

func (*onlyVoter) suspects() []quorum.Suspect                  { return nil }
func (*onlyVoter) collectors() []prometheus.Collector          { return nil }
func (*onlyVoter) confirm(context.Context) error               { return nil }
func (*onlyVoter) forget(context.Context, int32) (bool, error) { return false, nil }
func (*onlyVoter) prepare(*decider)                            {}
func (*onlyVoter) committed(_, _ uint64)                       {}

func (s *onlyVoter) close() error {
	<-s.c.stopped
	return s.voter.close()
}

// run processes proposals until ctx is done. After a failed write it retries the election with
// backoff.
func (s *onlyVoter) run(ctx context.Context) {
	for c := s.c; ctx.Err() == nil; {
		err := c.lead(ctx, s.term, new(duties))
		if err != nil {
			c.reportFailure()
		}
		for backoff := minElectionBackoff; err != nil && ctx.Err() == nil; {
			c.options.Logger.Error("metadata cannot be written",
				slog.Any("error", err), slog.Duration("retry_in", backoff))
			c.rejectFor(ctx, backoff, err)
			err = s.elect(ctx)
			backoff = min(2*backoff, maxElectionBackoff)
		}
	}
}

// elect makes this node the active controller and blocks until the image includes every committed
// entry.
func (s *onlyVoter) elect(ctx context.Context) (err error) {
	s.term, err = s.voter.elect(ctx)
	if err == nil {
		s.c.publishLeader(s.c.options.NodeID)
	}
	return err
}

// rejectFor fails all proposals with a retriable error for the duration of backoff.
func (c *Controller) rejectFor(ctx context.Context, backoff time.Duration, err error) {
	elapsed := time.After(backoff)
	for {
		select {
		case p := <-c.proposals:
			p.done <- storageError(err)
		case <-elapsed:
			return
		case <-ctx.Done():
			return
		}
	}
}

// voter runs raft with this node as the only voter.
type voter struct {
	raft            *raft.Raft
	id              raft.ServerID
	stores          Stores
	transport       *raft.InmemTransport // raft's own transport
	electionTrigger *raft.InmemTransport // sends TimeoutNow to transport
}

func openVoter(nodeID int32, machine raft.FSM, stores Stores, logger hclog.Logger) (*voter, error) {
	v := &voter{id: raft.ServerID(strconv.Itoa(int(nodeID))), stores: stores}
	_, v.transport = raft.NewInmemTransport(raft.ServerAddress(v.id))
	_, v.electionTrigger = raft.NewInmemTransport("")
	v.electionTrigger.Connect(v.transport.LocalAddr(), v.transport)

	conf := raftConfig(logger)
	conf.LocalID = v.id
	conf.HeartbeatTimeout = disabledTimeout
	conf.ElectionTimeout = disabledTimeout
	conf.LeaderLeaseTimeout = disabledTimeout
	conf.CommitTimeout = disabledTimeout

	bootstrapped, err := raft.HasExistingState(stores.Log, stores.Stable, stores.Snapshots)
	if err == nil && !bootstrapped {
		self := raft.Server{Suffrage: raft.Voter, ID: v.id, Address: v.transport.LocalAddr()}
		err = raft.BootstrapCluster(conf, stores.Log, stores.Stable, stores.Snapshots, v.transport,
			raft.Configuration{Servers: []raft.Server{self}})
	}
	if err == nil {
		v.raft, err = raft.NewRaft(conf, machine, stores.Log, stores.Stable,
			stores.Snapshots, v.transport)
	}
	if err != nil {
		return nil, errors.Join(v.cause(err), v.close())
	}
	return v, nil
}

// cause returns the error of the store's last write, or err if that write succeeded. Raft itself
// reports a failed write only as text or as lost leadership.
func (v *voter) cause(err error) error {
	if s, ok := v.stores.Stable.(*raftstore.Store); ok {
		return cmp.Or(s.LastWriteError(), err)
	}
	return err
}

// elect makes the voter the leader and blocks until every committed entry is applied.
func (v *voter) elect(ctx context.Context) (term uint64, err error) {
	for len(v.raft.LeaderCh()) > 0 {
		<-v.raft.LeaderCh() // discard notifications from earlier terms
	}
	if v.raft.State() != raft.Leader {
		req := raft.TimeoutNowRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax},
		}
		err := v.electionTrigger.TimeoutNow(v.id, v.transport.LocalAddr(), &req,
			&raft.TimeoutNowResponse{})
		if err != nil {
			return 0, fmt.Errorf("starting an election: %w", err)
		}
		ctx, cancel := context.WithTimeout(ctx, electionTimeout)
		defer cancel()
		select {
		case <-v.raft.LeaderCh():
		case <-ctx.Done():
			return 0, v.cause(fmt.Errorf("election: %w", ctx.Err()))
		}
	}
	// The voter leads, so a timeout could only end the start of a slow or frozen machine.
	if err := v.raft.Barrier(0).Error(); err != nil {
		return 0, v.cause(fmt.Errorf("barrier: %w", err))
	}
	return v.raft.CurrentTerm(), nil
}

func (v *voter) close() error {
	var err error
	if v.raft != nil {
		err = v.raft.Shutdown().Error()
	}
	return errors.Join(err, v.transport.Close(), v.electionTrigger.Close(), v.stores.Close())
}
