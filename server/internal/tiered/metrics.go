package tiered

import (
	"context"
	"errors"
	"io"
	"iter"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/internal/objstore"
)

type metrics struct{ errors, uploaded, downloaded, puts prometheus.Counter }

func (s *Service) registerMetrics(to prometheus.Registerer) *metrics {
	n := s.link.node
	m := new(metrics)
	counter := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
		to.MustRegister(c)
		return c
	}
	gauge := func(name, help string, value func() float64) {
		to.MustRegister(
			prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value))
	}
	m.errors = counter("oncelog_bucket_errors_total", "Requests to the bucket that have failed.")
	m.uploaded = counter("oncelog_bucket_uploaded_bytes_total", "Bytes written to the bucket.")
	m.downloaded = counter("oncelog_bucket_downloaded_bytes_total", "Bytes read from the bucket.")
	m.puts = counter("oncelog_bucket_uploaded_objects_total", "Objects written to the bucket.")
	gauge("oncelog_bucket_damaged_objects",
		"Missing or corrupt objects that the last backup or a tier needs; one node counts them.",
		func() float64 { return float64(len(s.janitor.damagedKeys())) })
	gauge("oncelog_bucket_problems", `Problems of this node that "oncelog backup" shows.`,
		func() float64 { return float64(len(s.ownProblems())) })
	gauge("oncelog_backup_interval_seconds", "The value of backup.interval.ms.",
		func() float64 { return n.Duration(intervalSetting).Seconds() })
	started := time.Now()
	gauge("oncelog_backup_age_seconds", "Age of the last backup; before the first, the time "+
		"since this node started if one is due, and otherwise 0.", func() float64 {
		c := n.Metadata.Load()
		if c != nil && c.Image().Mirroring() {
			return 0
		}
		if c != nil && !c.Image().Bucket().Written.IsZero() {
			return age(c.Image().Bucket().Written).Seconds()
		}
		if n.Duration(intervalSetting) > 0 {
			return age(started).Seconds()
		}
		return 0
	})
	gauge("oncelog_tiered_bytes", "Size of the tiers of the partitions that this node leads.",
		func() float64 { return float64(s.Tiering.backlog().tiered) })
	gauge("oncelog_tiered_waiting_bytes", "Size of the closed segments that this node has to copy.",
		func() float64 { return float64(s.Tiering.backlog().waiting) })
	gauge("oncelog_tiered_waiting_seconds",
		"Longest time for which a partition has had a closed segment and copied none.",
		func() float64 { return age(s.Tiering.backlog().since).Seconds() })
	return m
}

// A bucketError comes from the store.
type bucketError struct{ error }

func (e bucketError) Unwrap() error { return e.error }

// A meteredStore counts requests, and marks their errors.
type meteredStore struct {
	objstore.Store
	*metrics
}

func (m meteredStore) count(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if !errors.Is(ctx.Err(), context.Canceled) {
		m.errors.Inc()
	}
	return bucketError{err}
}

func (m meteredStore) Put(ctx context.Context, key string, body *io.SectionReader) error {
	err := m.Store.Put(ctx, key, body)
	if err == nil {
		m.uploaded.Add(float64(body.Size()))
		m.puts.Inc()
	}
	return m.count(ctx, err)
}

func (m meteredStore) Get(
	ctx context.Context, key string, offset, length int64,
) (io.ReadCloser, int64, error) {
	r, size, err := m.Store.Get(ctx, key, offset, length)
	m.downloaded.Add(float64(max(0, size)))
	return r, size, m.count(ctx, err)
}

func (m meteredStore) List(ctx context.Context, dir string) iter.Seq2[string, error] {
	return m.ListAfter(ctx, dir, "")
}

func (m meteredStore) ListAfter(ctx context.Context, dir, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		objstore.ListAfter(ctx, m.Store, dir, after)(func(key string, err error) bool {
			if !errors.Is(err, objstore.ErrNoDir) { // as at the first use
				err = m.count(ctx, err)
			}
			return yield(key, err)
		})
	}
}

func (m meteredStore) Delete(ctx context.Context, key string) error {
	return m.count(ctx, m.Store.Delete(ctx, key))
}

func (m meteredStore) Dirs(ctx context.Context) ([]string, error) {
	names, err := m.Store.Dirs(ctx)
	return names, m.count(ctx, err)
}

func (m meteredStore) MakeDir(dir string) error {
	return m.count(context.Background(), objstore.MakeDir(m.Store, dir))
}
