package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster/quorum"
	"oncelog/cluster/raftstore"
	"oncelog/config"
	"oncelog/internal/clock"
	"oncelog/protocol/report"
)

// Options configure a Controller. NodeID, Dir and Config are required.
type Options struct {
	NodeID     int32
	ClusterID  string         // from meta.properties; if set, it must match the metadata
	Dir        string         // holds raft's log, vote and snapshots; created if missing
	Stores     StoresFunc     // nil: on disk in Dir
	Config     *config.Broker // static settings of this node
	Logger     *slog.Logger   // nil: slog.Default()
	Registerer prometheus.Registerer
	Clock      *clock.Clock // the time of delegation tokens; nil: real time
	// Failed, if not nil, is called when the stores have failed permanently, or when the other
	// voters refuse this node.
	Failed func(error)
	// CheckConfig, if not nil, may reject this node's next configuration, in which a request has
	// set or removed keys.
	CheckConfig func(next *config.Broker, keys []string) error
	// Dial connects to the controller listener of a voter. A clustered node needs either this or
	// Membership.DialAddress.
	Dial func(ctx context.Context, voter int32) (net.Conn, error)
	// Examine returns a clustered node's health; see quorum.Options. If it is nil, the node takes
	// no part in suspicion.
	Examine func(elapsed time.Duration) quorum.Findings
	// Membership describes a node that is more than a static voter. A single node uses DirectoryID.
	Membership quorum.Membership
	// Recovery is used only by Recover.
	Recovery RecoveryOptions
}

// Stores holds raft's log, its term and vote, and its snapshots.
type Stores struct {
	Log       raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore

	// Room, if not nil, is called before each new entry is proposed. An error fails the requests
	// without involving raft.
	Room func() error
	// Err, if not nil, returns the stores' permanent failure, or nil.
	Err func() error
	// Interrupt, if not nil, ends the writes that wait for disk space.
	Interrupt func()
	// Close releases the stores.
	Close func() error
}

// StoresFunc opens the stores in dir.
type StoresFunc func(dir string, logger *slog.Logger) (Stores, error)

// openStores opens the on-disk stores of a single voter.
func openStores(dir string, logger *slog.Logger) (Stores, error) {
	return diskStores(raftstore.Open(dir, logger, raftLogger(logger, slog.LevelError)))
}

// UnsyncedStores opens the on-disk stores of a single voter for a test, which needs no fsyncs.
func UnsyncedStores(dir string, logger *slog.Logger) (Stores, error) {
	s, err := raftstore.Open(dir, logger, raftLogger(logger, slog.LevelError))
	if err == nil {
		s.SkipSyncs()
	}
	return diskStores(s, err)
}

// openMemberStores opens the on-disk stores of one of several voters.
func openMemberStores(dir string, logger *slog.Logger) (Stores, error) {
	return diskStores(raftstore.OpenMember(dir, logger, raftLogger(logger, slog.LevelError)))
}

func diskStores(s *raftstore.Store, err error) (Stores, error) {
	if err != nil {
		return Stores{}, err
	}
	return Stores{
		Log: s.Log(), Stable: s, Snapshots: s.Snapshots(),
		Room: s.CheckSpace, Err: s.Err, Interrupt: s.Interrupt, Close: s.Close,
	}, nil
}

// open fills in the defaults of o and opens its stores.
func (o *Options) open() (Stores, error) {
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	if o.Stores == nil && o.Config.Clustered() {
		o.Stores = openMemberStores
	} else if o.Stores == nil {
		o.Stores = openStores
	}
	stores, err := o.Stores(o.Dir, o.Logger)
	if _, damaged := errors.AsType[*DamageError](err); err != nil && !damaged {
		err = fmt.Errorf("metadata in %s: %w", o.Dir, err)
	}
	return stores, err
}

// maxProposals limits the number of proposals that share one raft entry.
const maxProposals = 64

// Controller serves and changes the cluster's metadata on this node. It is safe for concurrent use.
//
// One goroutine decides requests in order, each against the image that the previous one produced.
// Requests that arrive during a write are batched into the next raft entry.
type Controller struct {
	options   Options
	publisher *imagePublisher
	machine   *fsm
	stores    Stores
	raft      *raft.Raft
	voting    voting
	member    *quorum.Member // nil on a single node, which serves no requests of other nodes
	metrics   *metrics

	manager       atomic.Pointer[manager] // nil unless this is the active controller of a cluster
	managing      sync.WaitGroup
	balancerMoves *prometheus.CounterVec

	proposals chan *proposal // unbuffered; senders block until it is received or they time out
	stop      context.CancelFunc
	stopped   chan struct{} // closed when the controller's goroutine returns

	// Owned by the controller's goroutine.
	tokenLimitLogged time.Time
	sessions         sessions
	fullAt           time.Time // when a write last found no room

	inheritedProducerID int64 // see decider
}

// voting is the part of a controller that differs between a single node and a member of a cluster.
type voting interface {
	run(ctx context.Context) // is the controller's goroutine
	close() error            // waits for run, whose context is done

	voters() []int32
	nodes() []quorum.Node
	suspects() []quorum.Suspect
	collectors() []prometheus.Collector
	confirm(ctx context.Context) error // see Controller.Confirm
	// forget frees the id of a dead node, so that a node with a new disk can take it. It reports
	// whether the id was taken.
	forget(ctx context.Context, id int32) (wasVoter bool, err error)
	// addVoter and removeVoter return the errors of package quorum.
	addVoter(ctx context.Context, key voterKey) error
	removeVoter(ctx context.Context, key voterKey) error
	// manage commits a decision about the cluster's nodes, and tells the manager.
	manage(ctx context.Context, decide func(*decider) ([]record, error)) error
	management(preview bool) (report.Management, error)

	prepare(d *decider)           // adds the controller's view of the other nodes
	committed(term, index uint64) // is called after each entry that this node commits
}

// proposal is a request that waits for a decision.
type proposal struct {
	// decide runs on the controller's goroutine. The records that it returns are committed before
	// done receives nil.
	decide func(d *decider) []record
	done   chan error // capacity 1
}

// Open loads the stored metadata and starts the controller. A single node is the leader when it
// returns, and its image is up to date. A clustered node does not wait for the other voters, and
// its image is incomplete until it has heard from their leader.
func Open(o Options) (*Controller, error) {
	stores, err := o.open()
	if err != nil {
		return nil, err
	}
	c := &Controller{
		options:   o,
		stores:    stores,
		publisher: newImagePublisher(),
		proposals: make(chan *proposal),
		stopped:   make(chan struct{}),
	}
	c.machine = &fsm{publisher: c.publisher}
	ctx, cancel := context.WithCancel(context.Background())
	c.stop = cancel
	open := c.openSingle
	if o.Config.Clustered() {
		open = c.openMember
	}
	c.voting, err = open(ctx)
	if err != nil {
		cancel()
		return nil, fmt.Errorf("metadata in %s: %w", o.Dir, err)
	}
	c.metrics = newMetrics(o.Registerer, c)
	go func() {
		defer close(c.stopped)
		c.voting.run(ctx)
	}()
	return c, nil
}

// checkImage returns an error if the image is unusable or belongs to another cluster.
func (c *Controller) checkImage() error {
	if id, own := c.Image().ClusterID, c.options.ClusterID; id != "" && own != "" && id != own {
		return fmt.Errorf("it belongs to cluster %s, but this node belongs to %s", id, own)
	}
	return c.machine.Err()
}

// Image returns this node's latest image, which is never nil.
func (c *Controller) Image() *Image { return c.publisher.image.Load() }

// Changed returns a channel that is closed when the next image is published. Call it before Image
// to avoid missing a change.
func (c *Controller) Changed() <-chan struct{} { return c.publisher.nextChange() }

// Close stops the controller. Waiting requests fail with NOT_CONTROLLER.
func (c *Controller) Close() error {
	c.stop()
	c.metrics.close()
	return c.voting.close()
}

// reportFailure calls Options.Failed if the stores have failed permanently.
func (c *Controller) reportFailure() {
	if c.stores.Err == nil {
		return
	}
	if err := c.stores.Err(); err != nil {
		c.fail(err)
	}
}

// publishLeader puts the id of the active controller into the image.
func (c *Controller) publishLeader(id int32) {
	c.publisher.update(func(im *Image) *Image {
		if im.ControllerID == id {
			return nil
		}
		next := *im
		next.ControllerID = id
		return &next
	})
}

// lead processes proposals until ctx is done, a write fails or another node leads. The outcome of a
// failed write is unknown until the next barrier.
func (c *Controller) lead(ctx context.Context, term uint64, duties *duties) error {
	c.inheritedProducerID = c.Image().nextProducerID
	var sweep <-chan time.Time
	for {
		if sweep == nil {
			sweep = c.nextSweep()
		}
		var p *proposal
		select {
		case <-ctx.Done():
			return nil
		case p = <-c.proposals:
		case <-sweep:
			p = newProposal(c.sweepTokens)
			sweep = nil
		case <-duties.changed:
			duties.changed = c.member.Changed()
			if !c.member.Leads(term) {
				return raft.ErrLeadershipLost
			}
			p = newProposal(duties.decide)
		case <-duties.imageChanged:
			// The channel stays closed, and decide may return before renewing it.
			duties.imageChanged = nil
			p = newProposal(duties.decide)
		case <-duties.due:
			p = newProposal(duties.decide)
		}
		if err := c.commitBatch(term, c.collectBatch(p)); err != nil {
			return err
		}
	}
}

func newProposal(decide func(d *decider) []record) *proposal {
	return &proposal{decide: decide, done: make(chan error, 1)}
}

// collectBatch returns p and the proposals that are already waiting.
func (c *Controller) collectBatch(p *proposal) []*proposal {
	ps := []*proposal{p}
	for len(ps) < maxProposals {
		select {
		case p := <-c.proposals:
			ps = append(ps, p)
		default:
			return ps
		}
	}
	return ps
}

// commitBatch decides the proposals in order and writes their records as one entry. It returns an
// error only if this node must stop leading.
func (c *Controller) commitBatch(term uint64, ps []*proposal) error {
	start := time.Now()
	d := decider{
		im: c.Image(), static: c.options.Config, nodeID: c.options.NodeID, newID: newTopicID,
		checkConfig: c.options.CheckConfig, index: int64(c.raft.LastIndex()) + 1,
		now: start, inheritedProducerID: c.inheritedProducerID,
	}
	c.voting.prepare(&d)
	var all []record
	results := make([]error, len(ps))
	err := c.machine.Err()
	for i := 0; i < len(ps) && err == nil; i++ {
		var records []record
		records, results[i] = c.decideOne(ps[i], d)
		if results[i] != nil {
			continue
		}
		all = append(all, records...)
		if len(records) > 0 && i+1 < len(ps) {
			d.im, err = d.im.replay(d.im.Index+1, records)
		}
	}
	stepDown := false
	if checkSpace := c.stores.Room; err == nil && len(all) > 0 && checkSpace != nil {
		err = checkSpace()
		if err != nil {
			c.fullAt = start
			stepDown = len(c.voting.voters()) > 1 // another voter can take over
		}
	}
	if err == nil && len(all) > 0 {
		f := c.raft.Apply(encodeEntry(term, all), 0)
		err = f.Error()
		if err != nil {
			stepDown = true
		} else if applyErr, ok := f.Response().(error); ok {
			err = applyErr
			stepDown = true
		} else {
			c.voting.committed(term, f.Index())
		}
		c.metrics.writes.Observe(time.Since(start).Seconds())
	}
	for i, p := range ps {
		p.done <- cmp.Or(results[i], storageError(err))
	}
	if stepDown {
		return err
	}
	return nil
}

// decideOne decides one proposal. Nothing has been written yet, so a panic fails only that request.
func (c *Controller) decideOne(p *proposal, d decider) (records []record, err error) {
	defer func() {
		if bug := recover(); bug != nil {
			c.options.Logger.Error("panic while handling a metadata request",
				slog.Any("panic", bug), slog.String("stack", string(debug.Stack())))
			records = nil
			err = kerr.UnknownServerError
		}
	}()
	return p.decide(&d), nil
}

// propose runs decide on the controller's goroutine and blocks until its records are committed and
// applied. After an error decide may still be running, so the caller must not access variables that
// decide writes.
func (c *Controller) propose(ctx context.Context, decide func(d *decider) []record) error {
	if ctx.Err() != nil {
		return kerr.RequestTimedOut
	}
	p := newProposal(decide)
	select {
	case c.proposals <- p:
	case <-c.stopped:
		return kerr.NotController
	case <-ctx.Done():
		return kerr.RequestTimedOut
	}
	select {
	case err := <-p.done:
		return err
	case <-ctx.Done():
		return kerr.RequestTimedOut
	}
}

// proposeResult is like Controller.propose for a decision that has a result. The result is
// returned only on success, so a decision that outlives its caller shares no variable with it.
func proposeResult[T any](
	ctx context.Context, c *Controller, decide func(*decider) (T, []record),
) (T, error) {
	var result, zero T
	err := c.propose(ctx, func(d *decider) (records []record) {
		result, records = decide(d)
		return records
	})
	if err != nil {
		return zero, err
	}
	return result, nil
}

// proposeOrReject is like propose for a decision that can reject the entire request.
func (c *Controller) proposeOrReject(
	ctx context.Context, decide func(*decider) ([]record, error),
) error {
	var rejected error
	err := c.propose(ctx, func(d *decider) (records []record) {
		records, rejected = decide(d)
		if rejected != nil {
			return nil
		}
		return records
	})
	if err != nil {
		return err
	}
	return rejected
}
