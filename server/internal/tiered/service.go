package tiered

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/partition"
	"oncelog/server/internal/control"
	"oncelog/server/internal/handler"
)

const (
	urlSetting       = "remote.log.storage.url"
	intervalSetting  = "backup.interval.ms"
	retentionSetting = "backup.retention.ms"
	// taskSetting is how often the bucket is checked, and the longest wait after a failure.
	taskSetting = "remote.log.manager.task.interval.ms"
)

// Options connect a Service to its broker.
type Options struct {
	Node         *handler.Node
	Store        objstore.Store // nil: the one that the settings name, if any
	Replicas     func() *partition.LogDirs
	Coordinators *handler.Coordinators
	Control      control.Client
	// AdmitCopy fails if the disk has no room. EnsureTopic creates an internal topic.
	AdmitCopy   func(p *partition.Partition, bytes int) error
	EnsureTopic func(ctx context.Context, name string) (*cluster.Topic, error)
	// ForBackup, if not nil, returns an image with the security policy that a backup has.
	ForBackup  func(*cluster.Image) *cluster.Image
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// A Service is one broker's part in tiered storage and backups. Without a bucket it is idle. It is
// safe for concurrent use.
type Service struct {
	Tiering *Tiering

	link    *link
	closer  io.Closer // of the store; may be nil
	copier  *copier
	history *historyWriter
	backups *backups
	janitor *janitor

	restorer *restorer
	restores *restoreDirector
}

var errNoBucket = errors.New(urlSetting + " is not set")

// New returns a Service that only reads until Start.
func New(o Options) (*Service, error) {
	l := newLink(o)
	s := &Service{link: l, Tiering: newTiering(l, o.Replicas)}
	s.history = newHistoryWriter(l)
	s.copier = newCopier(l, s.Tiering, o.Replicas, o.Coordinators)
	s.janitor = newJanitor(l, s.history)
	s.backups = newBackups(l, s.history, s.janitor)
	s.restorer = newRestorer(l, s.Tiering, o)
	s.restores = &restoreDirector{l, s.restorer, o.EnsureTopic}
	counters := s.registerMetrics(o.Registerer)
	store := o.Store
	if text := o.Node.Config().String(urlSetting); text != "" && store == nil {
		u, err := objstore.ParseURL(text)
		if err == nil {
			err = bucket.CheckLasting(u.Dir, o.Node.Config(), false)
		}
		if err == nil {
			store, err = bucket.OpenAs(u, bucket.StoredLogin(o.Node.Config()))
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %v", urlSetting, err)
		}
	}
	if store == nil {
		return s, nil
	}
	s.closer, _ = store.(io.Closer)
	l.store = meteredStore{objstore.Encrypted(bucket.WithHome(store, l.history), l.keys.Load),
		counters}
	return s, l.readKeys()
}

// Start begins the work in the background.
func (s *Service) Start() {
	l := s.link
	if l.store == nil {
		return
	}
	l.tasks.spawn(func() { l.watch(s.history.wakeUp, s.copier.cancelRound) })
	l.tasks.spawn(s.Tiering.run)
	l.tasks.spawn(s.Tiering.guard.run)
	l.tasks.spawn(s.Tiering.skips.run)
	l.tasks.spawn(s.Tiering.runHeld)
	l.tasks.spawn(func() { s.history.run(s.janitor.wakeUp) })
	l.tasks.spawn(s.history.followAccess)
	l.tasks.spawn(s.backups.run)
	l.tasks.spawn(s.janitor.run)
	l.tasks.spawn(s.restorer.run)
	l.tasks.spawn(s.restores.run)
}

// Stop ends that work.
func (s *Service) Stop(ctx context.Context) error {
	s.link.tasks.stop(ctx)
	if s.closer != nil {
		return s.closer.Close()
	}
	return nil
}
