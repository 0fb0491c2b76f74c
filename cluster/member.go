package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"
	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster/quorum"
	"oncelog/protocol"
)

const (
	// memberTrailingLogs lets a voter that was away catch up without a snapshot.
	memberTrailingLogs = 10240
	// commitTimeout is how often the leader repeats its commit index. Commits are also announced.
	commitTimeout = 200 * time.Millisecond
	// minQuorumTimeout is the lower bound of the configurable timeouts.
	minQuorumTimeout = 50 * time.Millisecond
	// checkInterval is how often a follower looks for a failure of its stores.
	checkInterval = time.Second
)

// seedKey holds, beside raft's vote, the users and ACLs with which a new cluster starts.
var seedKey = []byte("seed")

// Seed stores users and ACLs for the first start of a clustered node. They become part of the
// metadata if this node is the cluster's first leader, so every voter needs the same.
func Seed(o Options, a Access) error {
	if err := a.Check(); err != nil {
		return err
	}
	stores, err := o.open()
	if err != nil {
		return err
	}
	joined, err := raft.HasExistingState(stores.Log, stores.Stable, stores.Snapshots)
	if err == nil && joined {
		err = errors.New("the cluster is formed: change its users and ACLs while it runs")
	} else if err == nil {
		err = stores.Stable.Set(seedKey, a.Encode())
	}
	return errors.Join(err, stores.Close())
}

// openMember starts this node as a voter or an observer.
func (c *Controller) openMember(context.Context) (_ voting, err error) {
	o := &c.options
	timeout := func(key string) time.Duration {
		return max(time.Duration(o.Config.Int(key))*time.Millisecond, 2*minQuorumTimeout)
	}
	// Raft's errors are mostly about peers that are away, which the member reports once.
	conf := raftConfig(raftLogger(o.Logger, slog.LevelDebug))
	// Raft waits between one and two heartbeat timeouts.
	conf.HeartbeatTimeout = timeout("controller.quorum.fetch.timeout.ms") / 2
	conf.ElectionTimeout = max(timeout("controller.quorum.election.timeout.ms"),
		conf.HeartbeatTimeout)
	conf.LeaderLeaseTimeout = conf.HeartbeatTimeout
	conf.CommitTimeout = commitTimeout
	conf.TrailingLogs = memberTrailingLogs
	conf.ShutdownOnRemove = false
	var suspicion time.Duration
	if o.Examine != nil {
		suspicion = SuspicionTimeout(o.Config)
	}
	c.member, err = quorum.Open(quorum.Options{
		NodeID: o.NodeID, Voters: o.Config.Voters(),
		ClusterID: func() string { return cmp.Or(o.ClusterID, c.Image().ClusterID) },
		Raft:      conf, Machine: c.machine,
		Log: c.stores.Log, Stable: c.stores.Stable, Snapshots: c.stores.Snapshots,
		Dial: o.Dial, RequestTimeout: timeout("controller.quorum.request.timeout.ms"),
		Failed: c.fail, Logger: o.Logger, SuspicionTimeout: suspicion, Examine: o.Examine,
		Dynamic: func() bool { return c.Image().dynamic() }, Prepare: c.prepareChange,
		Unwanted:   func(id int32) bool { return c.Image().RemovedBeforeStart(id) },
		Retired:    func(id protocol.UUID) bool { return c.Image().retiredDirectory(id) },
		Barred:     func(n quorum.Node) bool { return c.Image().retired(n) },
		Membership: o.Membership, CheckVacant: c.checkVacant,
	})
	if err != nil {
		return nil, errors.Join(err, c.stores.Close())
	}
	c.raft = c.member.Raft()
	c.balancerMoves = newBalancerMoves()
	return memberVoter{c}, nil
}

func (c *Controller) fail(err error) {
	if c.options.Failed != nil {
		c.options.Failed(err)
	}
}

// CheckRemoved returns quorum.ErrRemoved if the image says so. The node must be a member.
func (c *Controller) CheckRemoved() error {
	if c.Image().retiredDirectory(c.member.Directory()) {
		return quorum.ErrRemoved
	}
	return nil
}

// memberVoter implements voting for a member of a cluster.
type memberVoter struct{ *Controller }

func (c memberVoter) voters() []int32              { return c.member.Voters() }
func (c memberVoter) nodes() []quorum.Node         { return c.member.Nodes() }
func (c memberVoter) committed(term, index uint64) { c.member.Announce(term, index) }

func (c memberVoter) prepare(d *decider) {
	d.clustered = true
	d.sessions = &c.sessions
	d.suspects = c.member.Suspects()
	d.outdated = c.member.Outdated()
	d.brokerVoters = c.member.BrokerVoters()
	d.members = c.member.Nodes
	d.below = c.member.Below
	d.running = func(id int32) bool { return c.member.Peer(id).Reachable }
	d.runningBroker = func(id int32) bool {
		p := c.member.Peer(id)
		return p.Reachable && !p.ControllerOnly
	}
}

func (c memberVoter) addVoter(ctx context.Context, key voterKey) error {
	return c.member.AddVoter(ctx, key.id, key.directory)
}

func (c memberVoter) removeVoter(ctx context.Context, key voterKey) error {
	return c.member.RemoveVoter(ctx, key.id, key.directory)
}

func (c memberVoter) confirm(ctx context.Context) error {
	term, err := proposeResult(ctx, c.Controller, func(*decider) (uint64, []record) {
		return c.sessions.term, nil
	})
	if err == nil && c.member.Confirm(ctx, term) != nil {
		err = kerr.NotController
	}
	return err
}

func (c memberVoter) forget(ctx context.Context, id int32) (wasVoter bool, err error) {
	if err := c.confirm(ctx); err != nil {
		return false, err
	}
	b := c.Image().Broker(id)
	p := c.member.Peer(id)
	if b != nil && (!b.Fenced || p.Reachable && !p.ControllerOnly) {
		// Reject it now. If it were fenced before unregister runs, its voter would be left behind.
		return false, errRunning(id)
	}
	if b != nil && p.Reachable {
		return false, nil // The node has given up its broker, and stays in the quorum.
	}
	wasVoter, err = c.member.Forget(id)
	if errors.Is(err, quorum.ErrNotRemovable) {
		return false, reject(kerr.InvalidRequest, "%s", err.Error())
	}
	return wasVoter, storageError(err)
}

// close stops raft last, because a shutdown can leave a write without a result forever.
// Without its connections, raft fails the write when its lease ends.
func (c memberVoter) close() error {
	if c.stores.Interrupt != nil {
		c.stores.Interrupt()
	}
	c.member.Disconnect()
	<-c.stopped
	c.managing.Wait()
	return errors.Join(c.member.Close(), c.stores.Close())
}

// run leads whenever raft makes this node the leader, until ctx is done.
func (c memberVoter) run(ctx context.Context) {
	for c.follow(ctx) {
		term := c.raft.CurrentTerm()
		err := c.becomeActive(term)
		if err == nil {
			c.options.Logger.Info("this node is the active controller", slog.Uint64("epoch", term))
			stopManager := c.startManager(ctx)
			c.publishLeader(c.options.NodeID)
			duties := c.newDuties()
			err = c.lead(ctx, term, duties)
			stopManager()
			duties.timer.Stop()
		}
		c.publishLeader(-1)
		if ctx.Err() == nil && c.member.Leads(term) {
			c.options.Logger.Warn("this node cannot be the active controller",
				slog.Any("error", err))
			c.member.Resign()
			c.rejectFor(ctx, minElectionBackoff, raft.ErrNotLeader)
		}
	}
}

// follow rejects proposals and tracks the leader. It returns true when this node has been elected,
// and false when ctx is done.
func (c memberVoter) follow(ctx context.Context) bool {
	check := time.NewTicker(checkInterval)
	defer check.Stop()
	for ctx.Err() == nil {
		changed := c.member.Changed()
		c.reportFailure()
		if err := c.checkImage(); err != nil {
			c.fail(fmt.Errorf("metadata in %s: %w", c.options.Dir, err))
		}
		if err := c.CheckRemoved(); err != nil {
			c.fail(err)
		}
		leader := c.member.Leader()
		if leader == c.options.NodeID {
			return true
		}
		c.publishLeader(leader)
		select {
		case p := <-c.proposals:
			p.done <- kerr.NotController
		case <-changed:
		case <-check.C:
		case <-ctx.Done():
		}
	}
	return false
}

// becomeActive blocks until the image includes every committed entry, and formats a new cluster.
func (c memberVoter) becomeActive(term uint64) error {
	if err := cmp.Or(c.raft.Barrier(0).Error(), c.checkImage()); err != nil {
		return err
	}
	if !c.member.Leads(term) {
		return raft.ErrLeadershipLost
	}
	c.member.Announce(term, c.raft.CommitIndex())
	c.sessions = sessions{term: term, began: time.Now(), byBroker: map[int32]*session{}}
	if c.Image().ClusterID != "" {
		return nil
	}
	data, _ := c.stores.Stable.Get(seedKey) // a missing key is an error
	seed, err := DecodeAccess(data)
	if err != nil {
		return err
	}
	id := cmp.Or(c.member.ClusterID(), protocol.NewUUID().String())
	return c.commitBatch(term, []*proposal{newProposal(func(d *decider) []record {
		records := append(d.format(id), seed.records()...)
		if c.member.Dynamic() {
			more, _ := d.allowChanges(true) // no earlier release founds a dynamic quorum
			records = append(records, more...)
		}
		return records
	})})
}

// Member returns this node's part in the quorum, or nil on a single node.
func (c *Controller) Member() *quorum.Member { return c.member }
