package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster/raftstore"
	"oncelog/config"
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
	// Failed, if not nil, is called when the stores have failed permanently.
	Failed func(error)
	// CheckConfig, if not nil, may reject this node's next configuration, in which a request has
	// set or removed keys.
	CheckConfig func(next *config.Broker, keys []string) error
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
	// Close releases the stores.
	Close func() error
}

// StoresFunc opens the stores in dir.
type StoresFunc func(dir string, logger *slog.Logger) (Stores, error)

// openStores opens the on-disk stores of a single voter.
func openStores(dir string, logger *slog.Logger) (Stores, error) {
	s, err := raftstore.Open(dir, logger, raftLogger(logger))
	if err != nil {
		return Stores{}, err
	}
	return Stores{
		Log: s.Log(), Stable: s, Snapshots: s.Snapshots(),
		Room: s.CheckSpace, Err: s.Err, Close: s.Close,
	}, nil
}

// Bounds of the exponential backoff between failed elections. The usual cause is a full disk.
const (
	minElectionBackoff = 100 * time.Millisecond
	maxElectionBackoff = 5 * time.Second
)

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
	voter     *voter
	metrics   *metrics

	proposals chan *proposal // unbuffered; senders block until run receives or they time out
	stop      context.CancelFunc
	stopped   chan struct{} // closed when run returns

	tokenLimitLogged time.Time // owned by run
}

// proposal is a request that waits for a decision.
type proposal struct {
	// decide runs on the controller's goroutine. The records that it returns are committed before
	// done receives nil.
	decide func(d *decider) []record
	done   chan error // capacity 1
}

// Open loads the stored metadata and starts the controller. When it returns, this node is the
// leader and its image is up to date.
func Open(o Options) (*Controller, error) {
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	if o.Stores == nil {
		o.Stores = openStores
	}
	stores, err := o.Stores(o.Dir, o.Logger)
	if _, damaged := errors.AsType[*DamageError](err); damaged {
		return nil, err
	}
	if err != nil {
		return nil, fmt.Errorf("metadata in %s: %w", o.Dir, err)
	}
	c := &Controller{
		options:   o,
		publisher: newImagePublisher(),
		proposals: make(chan *proposal),
		stopped:   make(chan struct{}),
	}
	c.machine = &fsm{publisher: c.publisher}
	if c.voter, err = openVoter(o.NodeID, c.machine, stores, raftLogger(o.Logger)); err != nil {
		return nil, fmt.Errorf("metadata in %s: %w", o.Dir, err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	c.stop = cancel
	term, err := c.elect(ctx)
	if err == nil {
		err = c.machine.Err()
	}
	if id := c.Image().ClusterID; err == nil && id != "" && o.ClusterID != "" && id != o.ClusterID {
		err = fmt.Errorf("it belongs to cluster %s, but this node belongs to %s", id, o.ClusterID)
	}
	if err != nil {
		cancel()
		return nil, errors.Join(fmt.Errorf("metadata in %s: %w", o.Dir, err), c.voter.close())
	}
	c.metrics = newMetrics(o.Registerer, c)
	go c.run(ctx, term)
	return c, nil
}

// Image returns this node's latest image, which is never nil.
func (c *Controller) Image() *Image { return c.publisher.image.Load() }

// Changed returns a channel that is closed when the next image is published. Call it before Image
// to avoid missing a change.
func (c *Controller) Changed() <-chan struct{} { return c.publisher.nextChange() }

// Close stops the controller. Waiting requests fail with NOT_CONTROLLER.
func (c *Controller) Close() error {
	c.stop()
	<-c.stopped
	c.metrics.close()
	return c.voter.close()
}

// run processes proposals until ctx is done. After a failed write it retries the election with
// backoff.
func (c *Controller) run(ctx context.Context, term uint64) {
	defer close(c.stopped)
	for ctx.Err() == nil {
		err := c.lead(ctx, term)
		if err != nil {
			c.reportFailure()
		}
		for backoff := minElectionBackoff; err != nil && ctx.Err() == nil; {
			c.options.Logger.Error("metadata cannot be written",
				slog.Any("error", err), slog.Duration("retry_in", backoff))
			c.rejectFor(ctx, backoff, err)
			term, err = c.elect(ctx)
			backoff = min(2*backoff, maxElectionBackoff)
		}
	}
}

// reportFailure calls Options.Failed if the stores have failed permanently.
func (c *Controller) reportFailure() {
	failure := c.voter.stores.Err
	if failure == nil || c.options.Failed == nil {
		return
	}
	if err := failure(); err != nil {
		c.options.Failed(err)
	}
}

// elect makes this node the active controller and blocks until the image includes every committed
// entry.
func (c *Controller) elect(ctx context.Context) (term uint64, err error) {
	if term, err = c.voter.elect(ctx); err != nil {
		return 0, err
	}
	c.publisher.update(func(im *Image) *Image {
		if im.ControllerID == c.options.NodeID {
			return nil
		}
		next := *im
		next.ControllerID = c.options.NodeID
		return &next
	})
	return term, nil
}

// rejectFor fails all proposals with a retriable error for the duration of backoff.
func (c *Controller) rejectFor(ctx context.Context, backoff time.Duration, err error) {
	timer := time.NewTimer(backoff)
	defer timer.Stop()
	for {
		select {
		case p := <-c.proposals:
			p.done <- storageError(err)
		case <-timer.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// lead processes proposals until ctx is done or a write fails. The outcome of a failed write is
// unknown until the next barrier.
func (c *Controller) lead(ctx context.Context, term uint64) error {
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
		case now := <-sweep:
			decide := func(d *decider) []record { return d.sweepTokens(now.UnixMilli()) }
			p, sweep = &proposal{decide: decide, done: make(chan error, 1)}, nil
		}
		if err := c.commitBatch(term, c.collectBatch(p)); err != nil {
			return err
		}
	}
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
// error only if raft failed to commit or apply that entry.
func (c *Controller) commitBatch(term uint64, ps []*proposal) error {
	start := time.Now()
	d := decider{
		im: c.Image(), static: c.options.Config, nodeID: c.options.NodeID, newID: newTopicID,
		checkConfig: c.options.CheckConfig,
	}
	var all []record
	results := make([]error, len(ps))
	err := c.machine.Err()
	for i := 0; i < len(ps) && err == nil; i++ {
		var records []record
		if records, results[i] = c.decideOne(ps[i], d); results[i] != nil {
			continue
		}
		all = append(all, records...)
		if len(records) > 0 && i+1 < len(ps) {
			d.im, err = d.im.replay(d.im.Index+1, records)
		}
	}
	raftFailed := false
	if checkSpace := c.voter.stores.Room; err == nil && len(all) > 0 && checkSpace != nil {
		err = checkSpace()
	}
	if err == nil && len(all) > 0 {
		f := c.voter.raft.Apply(encodeEntry(term, all), 0)
		if err = f.Error(); err != nil {
			raftFailed = true
		} else if applyErr, ok := f.Response().(error); ok {
			err, raftFailed = applyErr, true
		}
		c.metrics.observeWrite(time.Since(start))
	}
	for i, p := range ps {
		if results[i] == nil {
			results[i] = storageError(err)
		}
		p.done <- results[i]
	}
	if raftFailed {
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
			records, err = nil, kerr.UnknownServerError
		}
	}()
	return p.decide(&d), nil
}

// propose runs decide on the controller's goroutine and blocks until its records are committed and
// applied. After an error decide may still be running, so the caller must not access variables that
// decide writes.
func (c *Controller) propose(ctx context.Context, decide func(d *decider) []record) error {
	p := &proposal{decide: decide, done: make(chan error, 1)}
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
		return records
	})
	if err != nil {
		return err
	}
	return rejected
}
