package tiered

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/internal/objstore"
	"oncelog/network"
	"oncelog/protocol/report"
)

// The kinds of work, each of which has at most one problem.
const (
	tokenWork = iota
	tieringWork
	pointWork
	collectingWork
	readingWork
)

var failures = [...]string{
	tokenWork: "cannot use the bucket", tieringWork: "cannot copy segments to the bucket",
	pointWork: "cannot write a backup point", collectingWork: "cannot delete old objects",
	readingWork: "cannot read tiered records",
}

// problemTime is how long a problem is reported after it has last occurred, and how often it is
// logged.
const problemTime = 5 * time.Minute

type problems struct {
	log *slog.Logger

	mu   sync.Mutex
	list [len(failures)]struct {
		err          error
		topic        string
		seen, logged time.Time
	}
}

// set records the outcome of a kind of work. Damage is not undone by a success elsewhere.
func (ps *problems) set(work int, topic string, err error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := &ps.list[work]
	now := time.Now()
	if err == nil && work == readingWork && errors.Is(p.err, objstore.ErrDamaged) {
		return
	}
	damaged := errors.Is(err, objstore.ErrDamaged)
	if since := now.Sub(p.logged); err != nil && (since > problemTime ||
		since > tick && (p.err == nil || damaged && p.err.Error() != err.Error())) {
		level := map[bool]slog.Level{false: slog.LevelWarn, true: slog.LevelError}[damaged]
		ps.log.Log(context.Background(), level, failures[work], "error", err)
		p.logged = now
	}
	p.err = err
	p.topic = topic
	p.seen = now
}

func (ps *problems) current(node int32) (all []report.BucketProblem) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for work, p := range ps.list {
		lasts := work == tokenWork || work == tieringWork
		if p.err != nil && (lasts || time.Since(p.seen) < problemTime) {
			all = append(all, report.BucketProblem{
				Node: node, Topic: p.topic, What: failures[work],
				Why: fmt.Sprintf("%.1000v", p.err),
			})
		}
	}
	return all
}

var errUnchecked = errors.New("the bucket has not been checked yet")

// notOwned returns why this node does not write.
func (s *Service) notOwned() error {
	s.problems.mu.Lock()
	defer s.problems.mu.Unlock()
	if err := s.problems.list[tokenWork].err; err != nil {
		return err
	}
	return errUnchecked
}

func (s *Service) nodeStatus() *report.BucketStatus {
	b := s.backlog.Load()
	d := &s.director
	r := &report.BucketStatus{
		URL: s.Config().String(urlSetting), TieredBytes: b.tiered, WaitingBytes: b.waiting,
		WaitingMillis: age(b.since).Milliseconds(), Problems: s.problems.current(s.NodeID),
		TierSizes: b.sizes,
	}
	d.locked(func() {
		r.Requested = !d.requested.IsZero()
		r.Failed = d.failed
		r.Running = d.busy
		if d.busy {
			r.CopiedBytes = d.copied.Load()
		}
	})
	return r
}

func age(t time.Time) time.Duration {
	if t.IsZero() {
		return 0
	}
	return max(0, time.Since(t))
}

// Status serves report.KindBucket.
func (s *Service) Status(ctx context.Context, r *network.Request, topic string) (any, error) {
	im := s.Image()
	if topic != "" && (!im.Tiered(topic) || s.Guard.Hides(r, topic)) {
		return new(report.BucketStatus), nil
	}
	all := &report.BucketStatus{
		URL: s.Config().String(urlSetting), Problems: []report.BucketProblem{},
		IntervalMillis: s.Limit(intervalSetting), RetentionMillis: s.Limit(retentionSetting),
		TierSizes: map[string]int64{},
	}
	for t := range im.Topics() {
		if im.Tiered(t.Name) {
			all.TieredTopics++
		}
	}
	if all.URL == "" && all.TieredTopics == 0 && all.IntervalMillis == 0 {
		return all, nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*pollTime)
	defer cancel()
	var calls sync.WaitGroup
	answers := make([]*answer, len(im.Brokers()))
	for i, b := range im.Brokers() {
		if !b.Fenced {
			calls.Go(func() { answers[i], _ = s.call(ctx, b.ID, new(call)) })
		}
	}
	calls.Wait()
	for i, b := range im.Brokers() {
		if answers[i] != nil && answers[i].Status != nil {
			merge(all, answers[i].Status, b.ID, b.ID == directorOf(im))
		}
	}
	maps.DeleteFunc(all.TierSizes, func(name string, _ int64) bool {
		return s.Guard.Hides(r, name)
	})
	for i := range all.Problems {
		if p := &all.Problems[i]; p.Topic != "" && s.Guard.Hides(r, p.Topic) {
			p.Topic = ""
			p.Why = "it concerns a topic that you may not describe"
		}
	}
	all.LastPoint = s.Image().Bucket().Written // last, so that it is not older than Running
	all.AgeMillis = age(all.LastPoint).Milliseconds()
	return all, nil
}

func merge(all, node *report.BucketStatus, id int32, directs bool) {
	all.TieredBytes += node.TieredBytes
	for topic, size := range node.TierSizes {
		all.TierSizes[topic] += size
	}
	all.WaitingBytes += node.WaitingBytes
	all.WaitingMillis = max(all.WaitingMillis, node.WaitingMillis)
	all.Problems = append(all.Problems, node.Problems...)
	if node.URL == "" {
		all.Problems = append(all.Problems,
			report.BucketProblem{Node: id, What: failures[tokenWork], Why: errNoBucket.Error()})
	}
	if directs {
		all.Running = node.Running
		all.Requested = node.Requested
		all.CopiedBytes = node.CopiedBytes
		all.Failed = node.Failed
	}
}

type metrics struct{ errors, uploaded, downloaded prometheus.Counter }

func (m *metrics) register(s *Service) {
	counter := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
		s.Registerer.MustRegister(c)
		return c
	}
	gauge := func(name, help string, value func() float64) {
		s.Registerer.MustRegister(
			prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value))
	}
	m.errors = counter("oncelog_bucket_errors_total", "Requests to the bucket that have failed.")
	m.uploaded = counter("oncelog_bucket_uploaded_bytes_total", "Bytes written to the bucket.")
	m.downloaded = counter("oncelog_bucket_downloaded_bytes_total", "Bytes read from the bucket.")
	gauge("oncelog_bucket_problems", `Problems of this node that "oncelog backup" shows.`,
		func() float64 { return float64(len(s.problems.current(s.NodeID))) })
	gauge("oncelog_backup_interval_seconds", "The value of backup.interval.ms.",
		func() float64 { return s.Duration(intervalSetting).Seconds() })
	started := time.Now()
	gauge("oncelog_backup_age_seconds", "Age of the last backup point; before the first, the time "+
		"since this node started if one is due, and otherwise 0.", func() float64 {
		c := s.Metadata.Load()
		if c != nil && c.Image().Mirroring() {
			return 0
		}
		if c != nil && !c.Image().Bucket().Written.IsZero() {
			return age(c.Image().Bucket().Written).Seconds()
		}
		if s.Duration(intervalSetting) > 0 {
			return age(started).Seconds()
		}
		return 0
	})
	gauge("oncelog_tiered_bytes", "Size of the tiers of the partitions that this node leads.",
		func() float64 { return float64(s.backlog.Load().tiered) })
	gauge("oncelog_tiered_waiting_bytes", "Size of the closed segments that this node has to copy.",
		func() float64 { return float64(s.backlog.Load().waiting) })
	gauge("oncelog_tiered_waiting_seconds",
		"Longest time for which a partition has had a closed segment and copied none.",
		func() float64 { return age(s.backlog.Load().since).Seconds() })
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
	return func(yield func(string, error) bool) {
		m.Store.List(ctx, dir)(func(key string, err error) bool {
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
