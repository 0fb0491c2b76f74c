package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
)

const (
	// pollInterval separates the heartbeats of a broker that waits for a change of its state.
	// During a shutdown it is also the time in which clients still get leader hints.
	pollInterval = 100 * time.Millisecond
	// shutdownTimeout bounds a controlled shutdown. The controller fences the broker in any case.
	shutdownTimeout = 5 * time.Second
	// formingTimeout bounds the wait for the other brokers of a new cluster.
	formingTimeout = 2 * time.Second
)

// LifecycleOptions configure a [Lifecycle]. Registered, Pending, Registering, LogEnd, Cordoned,
// Load and Holding are optional.
type LifecycleOptions struct {
	Link         *Link
	Registration cluster.Registration // Incarnation is set by Register
	Epoch        *atomic.Int64        // receives the broker epoch of each registration
	Interval     time.Duration        // broker.heartbeat.interval.ms
	// Applied returns the index of the image that is in effect on this broker, and a channel that
	// is closed when that changes.
	Applied func() (int64, <-chan struct{})
	// Registering is called before the first registration is sent, and Registered as soon as the
	// controller has granted an epoch. If the process ends in between, the next one passes that
	// registration's incarnation as Pending, provided that it has lost no records.
	Registering func(cluster.Registration)
	Registered  func(epoch int64)
	Pending     [16]byte
	// LogEnd returns the end of a replica's log.
	LogEnd func(topicID [16]byte, index int32) cluster.LogEnd
	// LogDirs returns the log directories that are usable now, and Cordoned those that the applied
	// image cordons.
	LogDirs, Cordoned func() [][16]byte
	// Load returns what the balancer has not been sent yet, or nil. It must not block.
	Load func() *cluster.Load
	// Holding reports whether the broker may have tiered segments. It must not block.
	Holding func() bool
	Logger  *slog.Logger
}

// A Lifecycle keeps one broker process registered.
type Lifecycle struct {
	opts     LifecycleOptions
	wake     chan struct{} // capacity 1; asks for a heartbeat now
	released chan struct{} // closed when the controller lets the broker stop
	cancel   context.CancelFunc
	running  sync.WaitGroup

	serving, stopping atomic.Bool
}

// Register registers the broker, which stays fenced, and starts its heartbeats. It blocks until
// this node's image holds the registration.
func Register(ctx context.Context, o LifecycleOptions) (*Lifecycle, error) {
	o.Registration.Incarnation = o.Link.Controller.Member().Peer(o.Link.NodeID).Incarnation
	if o.Pending != [16]byte{} {
		if err := o.Link.Barrier(ctx); err != nil {
			return nil, err
		}
		b := o.Link.Controller.Image().Broker(o.Link.NodeID)
		if b != nil && b.Incarnation == o.Pending {
			o.Registration.PreviousEpoch = b.Epoch
		}
	}
	if o.Registering != nil {
		o.Registering(o.Registration)
	}
	lc := &Lifecycle{opts: o, wake: make(chan struct{}, 1), released: make(chan struct{})}
	if err := lc.register(ctx); err != nil {
		return nil, err
	}
	if err := o.Link.awaitIndex(ctx, o.Epoch.Load()); err != nil {
		return nil, err
	}
	ctx, lc.cancel = context.WithCancel(context.Background())
	lc.running.Go(func() { lc.run(ctx) })
	return lc, nil
}

func (lc *Lifecycle) register(ctx context.Context) error {
	l := lc.opts.Link
	r := &lc.opts.Registration
	r.LogDirs = lc.opts.LogDirs()
	resp, err := call(ctx, l, r.Request(), l.Controller.RegisterBroker,
		func(resp *kmsg.BrokerRegistrationResponse) int16 {
			if resp.ErrorCode == kerr.DuplicateBrokerRegistration.Code ||
				resp.ErrorCode == kerr.BrokerIDNotRegistered.Code {
				// The controller has not noticed this process yet. The quorum refuses a duplicate.
				return kerr.RequestTimedOut.Code
			}
			return resp.ErrorCode
		})
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return fmt.Errorf("refused by the controller: %w", err)
	}
	lc.opts.Epoch.Store(resp.BrokerEpoch)
	if lc.opts.Registered != nil {
		lc.opts.Registered(resp.BrokerEpoch)
	}
	return nil
}

// Serve asks the controller to unfence the broker, and blocks until this node's image shows that.
// In a cluster without topics it briefly waits for the other brokers too, so that the first topics
// get all their replicas.
func (lc *Lifecycle) Serve(ctx context.Context) error {
	lc.serving.Store(true)
	lc.Wake()
	l := lc.opts.Link
	serves := func(im *cluster.Image, id int32) bool {
		b := im.Broker(id)
		return b != nil && !b.Fenced
	}
	err := l.await(ctx, func(im *cluster.Image) bool { return serves(im, l.NodeID) })
	if err != nil || l.Controller.Image().NumTopics() > 0 {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, formingTimeout)
	defer cancel()
	l.await(ctx, func(im *cluster.Image) bool {
		return !slices.ContainsFunc(l.Controller.Member().BrokerVoters(),
			func(id int32) bool { return !serves(im, id) })
	})
	return nil
}

// Shutdown has the controller move the broker's leaderships away, and blocks until the other
// brokers have applied that. It gives up if no controller can be elected.
func (lc *Lifecycle) Shutdown(ctx context.Context) error {
	lc.stopping.Store(true)
	lc.Wake()
	ctx, cancel := context.WithTimeout(ctx, shutdownTimeout)
	defer cancel()
	for member := lc.opts.Link.Controller.Member(); ; {
		changed := member.Changed()
		if !member.HasMajority() {
			return errors.New("too few voters are running")
		}
		select {
		case <-lc.released:
			return nil
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Close ends the heartbeats.
func (lc *Lifecycle) Close() {
	lc.cancel()
	lc.running.Wait()
}

// Wake sends a heartbeat now, which reports the failed and the cordoned log directories.
func (lc *Lifecycle) Wake() {
	select {
	case lc.wake <- struct{}{}:
	default:
	}
}

// run sends heartbeats until ctx is done or the controller lets the broker stop.
func (lc *Lifecycle) run(ctx context.Context) {
	for ctx.Err() == nil {
		applied, changed := lc.opts.Applied()
		reported := lc.opts.Link.Controller.Image()
		req := lc.request(applied, reported)
		resp, err := lc.heartbeat(ctx, req)
		pause := lc.opts.Interval
		switch {
		case err == nil && resp.ShouldShutdown:
			close(lc.released)
			return
		case req.WantShutdown:
			pause = pollInterval
			changed = nil
		case err != nil || resp.IsFenced != req.WantFence:
			pause = min(pause, pollInterval)
		}
		lc.pause(ctx, pause, reported, changed)
	}
}

// pause waits for the next heartbeat. That is due at once if an image after seen shows that this
// broker is fenced, that another one waits to hear that it may stop, or that an election waits for
// the end of a log.
func (lc *Lifecycle) pause(
	ctx context.Context, d time.Duration, seen *cluster.Image, changed <-chan struct{},
) {
	l := lc.opts.Link
	due := time.After(d)
	urgent := func(b *cluster.Broker) bool {
		return b.ID == l.NodeID && b.Fenced || b.InControlledShutdown && !b.Fenced
	}
	for {
		select {
		case <-changed:
			_, changed = lc.opts.Applied()
			im := l.Controller.Image()
			if !slices.ContainsFunc(im.Brokers(), urgent) && !im.NeedsLogEnds(seen, l.NodeID) {
				seen = im
				continue
			}
		case <-due:
		case <-lc.wake:
		case <-ctx.Done():
		}
		return
	}
}

func (lc *Lifecycle) request(applied int64, im *cluster.Image) *kmsg.BrokerHeartbeatRequest {
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	req.Version = 1
	req.BrokerID = lc.opts.Link.NodeID
	req.BrokerEpoch = lc.opts.Epoch.Load()
	req.CurrentMetadataOffset = applied
	cluster.DeclareFeatures(req)
	if lc.opts.LogEnd != nil {
		cluster.ReportLogEnds(req, im, lc.opts.LogEnd)
	}
	if lc.opts.Cordoned != nil {
		req.CordonedLogDirs = lc.opts.Cordoned()
	}
	if lc.opts.Holding != nil {
		cluster.DeclareHolding(req, lc.opts.Holding())
	}
	if lc.opts.Load != nil {
		if load := lc.opts.Load(); load != nil {
			load.Put(req)
		}
	}
	usable := lc.opts.LogDirs()
	for _, dir := range lc.opts.Registration.LogDirs {
		if !slices.Contains(usable, dir) {
			req.OfflineLogDirs = append(req.OfflineLogDirs, dir)
		}
	}
	req.WantFence = !lc.serving.Load()
	req.WantShutdown = lc.stopping.Load()
	return req
}

// heartbeat sends req. If the broker has been unregistered meanwhile, it registers again.
func (lc *Lifecycle) heartbeat(
	ctx context.Context, req *kmsg.BrokerHeartbeatRequest,
) (*kmsg.BrokerHeartbeatResponse, error) {
	l := lc.opts.Link
	ctx, cancel := context.WithTimeout(ctx, max(lc.opts.Interval, time.Second))
	defer cancel()
	resp, err := call(ctx, l, req, l.Controller.Heartbeat,
		func(r *kmsg.BrokerHeartbeatResponse) int16 { return r.ErrorCode })
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if errors.Is(err, kerr.StaleBrokerEpoch) && lc.register(ctx) == nil {
		lc.opts.Logger.Warn("this broker was unregistered while it ran, and has registered again")
	} else if err != nil {
		lc.opts.Logger.Debug("heartbeat failed", slog.Any("error", err))
	}
	return resp, err
}
