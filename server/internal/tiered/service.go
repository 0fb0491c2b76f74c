package tiered

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/partition"
	"oncelog/protocol/report"
	"oncelog/server/internal/handler"
)

const (
	urlSetting       = "remote.log.storage.url"
	intervalSetting  = "backup.interval.ms"
	retentionSetting = "backup.retention.ms"
	// taskSetting is how often the token is checked, and the longest wait after a failure.
	taskSetting = "remote.log.manager.task.interval.ms"

	tick     = time.Second
	stopTime = 3 * time.Second
)

// Options connect a Service to its broker.
type Options struct {
	*handler.Node
	Store        objstore.Store // nil: the one that the settings name, if any
	Replicas     func() *partition.LogDirs
	Coordinators *handler.Coordinators
	// Send has the active controller run a command, and decodes its result.
	Send       func(ctx context.Context, cmd report.Command, result any) error
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// A Service is one broker's part in tiered storage and backups. Without a bucket it is idle. It is
// safe for concurrent use.
type Service struct {
	Options
	store    objstore.Store // nil without a bucket
	metrics  metrics
	problems problems
	cache    cache
	searches chan struct{} // a semaphore
	owns     atomic.Bool   // the latest check has found this cluster's token
	recheck  chan struct{} // capacity 1; asks for the next check at once
	checking chan struct{} // held during a check or a take-over
	director director
	backlog  atomic.Pointer[backlog]

	pinning  chan struct{} // held while one round replaces another
	round    atomic.Pointer[round]
	lastPins atomic.Int64 // Unix nanoseconds

	mu      sync.Mutex
	logs    map[bucket.LogID]*remoteLog
	running sync.WaitGroup // added to under mu, while ctx is not done

	ctx  context.Context
	stop context.CancelFunc
}

var errNoBucket = errors.New(urlSetting + " is not set")

// New returns a Service that only reads until Start.
func New(o Options) (*Service, error) {
	s := &Service{
		Options: o, logs: map[bucket.LogID]*remoteLog{}, pinning: make(chan struct{}, 1),
		searches: make(chan struct{}, maxSearches), recheck: make(chan struct{}, 1),
		checking: make(chan struct{}, 1),
	}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.director.wake = make(chan struct{}, 1)
	s.problems.log = o.Logger
	s.backlog.Store(new(backlog))
	if text := o.Config().String(urlSetting); text != "" && o.Store == nil {
		u, err := objstore.ParseURL(text)
		if err == nil {
			s.Store, err = bucket.Open(u)
		}
		if err != nil {
			return nil, errors.New(urlSetting + ": " + err.Error())
		}
	}
	s.metrics.register(s)
	if s.Store != nil {
		s.store = meteredStore{bucket.WithHome(s.Store, s.home), &s.metrics}
	}
	return s, nil
}

// Start begins the work in the background.
func (s *Service) Start() {
	if s.store != nil {
		s.spawn(s.keepToken)
		s.spawn(s.keepTiers)
		s.spawn(s.makePoints)
		s.spawn(s.keepCollecting)
	}
}

// Stop waits for all goroutines, but only for stopTime: a directory on a server that hangs may
// block them forever, and the logs must still be closed in time.
func (s *Service) Stop(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stopTime)
	defer cancel()
	s.mu.Lock()
	s.stop()
	s.mu.Unlock()
	stopped := make(chan struct{})
	go func() {
		s.running.Wait()
		close(stopped)
	}()
	select {
	case <-stopped:
	case <-ctx.Done():
	}
	if c, ok := s.Store.(io.Closer); ok {
		return c.Close()
	}
	return nil
}

// spawn runs f on a goroutine that Stop waits for, and reports false after Stop.
func (s *Service) spawn(f func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return false
	}
	s.running.Go(f)
	return true
}

func (s *Service) home() bucket.Home { return bucket.HomeOf(s.Image().ClusterID) }

// sleep reports whether d has passed before ctx is done.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// backoff returns the wait after a number of failures in a row.
func (s *Service) backoff(failures int) time.Duration {
	return min(100*time.Millisecond<<min(failures, 16), s.Duration(taskSetting))
}

// acquire takes a place in a semaphore.
func acquire(ctx context.Context, semaphore chan struct{}) error {
	select {
	case semaphore <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// change has the controller decide c. Whatever the answer, it then reports whether this node's
// image is as done expects, because a repetition of a successful change is refused.
func (s *Service) change(
	ctx context.Context, c cluster.BucketChange, done func(*cluster.Image) bool,
) error {
	ctx, cancel := context.WithTimeout(ctx, s.RequestTimeout())
	defer cancel()
	payload, err := json.Marshal(c)
	if err != nil {
		return err
	}
	err = s.Send(ctx, report.Command{Op: report.OpBucket, Payload: payload}, new(json.RawMessage))
	if done(s.Image()) {
		return nil
	}
	failed := s.Barrier(ctx)
	if done(s.Image()) {
		return nil
	}
	if err == nil && failed == nil {
		return errOvertaken
	}
	if err == nil {
		return failed
	}
	return err
}

var errOvertaken = errors.New("the metadata has changed meanwhile")

// directorOf returns the broker that makes points and deletes, or -1.
func directorOf(im *cluster.Image) int32 {
	for _, b := range im.Brokers() {
		if !b.Fenced && !b.InControlledShutdown {
			return b.ID
		}
	}
	return -1
}

// directs reports whether this node is the director, and may write.
func (s *Service) directs() bool { return directorOf(s.Image()) == s.NodeID && s.owns.Load() }

// pointsExpired reports whether no point is needed: none is due, and all have expired.
func (s *Service) pointsExpired(im *cluster.Image) bool {
	retention := s.Duration(retentionSetting)
	return s.Duration(intervalSetting) == 0 && time.Since(im.Bucket().Registered) > retention &&
		time.Since(time.Unix(0, s.lastPins.Load())) > retention && !s.inRound()
}
