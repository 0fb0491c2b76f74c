package tiered

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"oncelog/cluster"
	"oncelog/internal/bucket"
)

const (
	// A hold lasts for at most minHold. That doubles with each cut that it was too short for, so
	// that nodes which are far apart get points too.
	minHold = 100 * time.Millisecond
	maxHold = 16 * minHold
	// A request for a point ends after requestAttempts failures in a row, but not before
	// requestTime, in which new leaders become ready. The backoff may be much shorter.
	requestAttempts = 6
	requestTime     = 5 * time.Second
)

// director is the state of the node that makes points.
type director struct {
	wake   chan struct{} // capacity 1; a signal is dropped if one is pending
	copied atomic.Int64  // bytes of the current attempt

	mu        sync.Mutex
	requested time.Time // of the latest request that no point has answered, or zero
	full      bool      // it asks to upload everything again
	busy      bool
	failed    time.Time // when a request was last given up
}

// request asks for a point, and returns a time that precedes it.
func (d *director) request(full bool) time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.requested = time.Now()
	d.full = d.full || full
	select {
	case d.wake <- struct{}{}:
	default:
	}
	return d.requested.Truncate(time.Millisecond)
}

func (d *director) locked(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
}

// isCurrentLocked reports whether the request made at that time is the one that still waits.
func (d *director) isCurrentLocked(requested time.Time) bool {
	return !requested.IsZero() && d.requested.Equal(requested)
}

func (d *director) clearRequestLocked() {
	d.requested = time.Time{}
	d.full = false
}

// makePoints makes a point whenever one is due or requested, while this node directs.
func (s *Service) makePoints() {
	d := &s.director
	hold := minHold
	failures := 0
	var wait time.Duration
	for {
		select {
		case <-time.After(wait):
		case <-d.wake:
			failures = 0
		case <-s.ctx.Done():
			return
		}
		var requested time.Time
		var full bool
		d.locked(func() {
			requested = d.requested
			full = d.full
		})
		im := s.Image()
		interval := s.Duration(intervalSetting)
		// A point from the future is that of a wrong clock.
		age := time.Since(im.Bucket().Written).Abs()
		if directorOf(im) != s.NodeID {
			d.locked(d.clearRequestLocked)
			s.problems.set(pointWork, "", nil)
		}
		wait = tick
		if directorOf(im) != s.NodeID ||
			requested.IsZero() && (interval == 0 || im.Mirroring()) {
			continue
		}
		if requested.IsZero() && age < interval {
			wait = min(tick, interval-age)
			continue
		}
		if !s.owns.Load() && s.notOwned() == errUnchecked { // a slow start is no failure
			wait = s.backoff(0)
			continue
		}
		d.locked(func() { d.busy = true })
		err := s.makePoint(s.ctx, hold, full)
		if err == nil {
			failures = 0
			wait = 0
			hold = max(minHold, hold*15/16)
		} else {
			wait = s.backoff(failures)
			failures++
			if errors.Is(err, errHold) {
				hold = min(2*hold, maxHold)
			}
		}
		// A leader that changes at the wrong moment is no problem.
		if s.ctx.Err() == nil && (err == nil || failures > 2) {
			s.problems.set(pointWork, topicOf(err), err)
		}
		ended := err == nil || failures >= requestAttempts && time.Since(requested) >= requestTime
		d.locked(func() {
			d.busy = false
			if ended && d.isCurrentLocked(requested) {
				d.clearRequestLocked()
				if err != nil {
					d.failed = time.Now()
				}
			}
		})
	}
}

// errHold marks the failures that a longer hold may avoid.
var errHold = errors.New("the cut has failed")

// An attempt is the director's side of a round.
type attempt struct {
	*Service
	id    string
	nodes []int32
	point bucket.Point
}

func (s *Service) makePoint(ctx context.Context, hold time.Duration, full bool) error {
	before := s.Image()
	if before.Mirroring() {
		return errors.New("a mirror has no backups before its promotion")
	}
	a := &attempt{Service: s, id: rand.Text()}
	leaders := map[int32]bool{}
	for t := range before.Topics() {
		for i, p := range t.Partitions {
			leaders[p.Leader] = true
			if p.Leader < 0 {
				return partitionError{t.Name, int32(i), errors.New("it has no leader")}
			}
		}
	}
	a.nodes = slices.Sorted(maps.Keys(leaders))
	s.director.copied.Store(0)
	im, err := a.cut(ctx, hold, full)
	if err == nil {
		err = a.copyLogs(ctx, im)
	}
	if err != nil {
		ending, cancel := context.WithTimeout(ctx, pollTime)
		defer cancel()
		_, _ = a.callAll(ending, call{Step: stepEnd}) // their leases end too
		return err
	}
	if !s.owns.Load() {
		return s.notOwned()
	}
	id := bucket.PointID{
		Cluster: im.ClusterID, Number: before.Bucket().Point + 1, Time: a.point.Time,
	}
	err = s.change(ctx, cluster.BucketChange{Point: id.Number, Time: id.Time},
		func(im *cluster.Image) bool {
			return im.Bucket().Point == id.Number && im.Bucket().Registered.Equal(id.Time)
		})
	if err == nil {
		err = bucket.WriteDocument(ctx, s.store, id.Key(), &a.point)
	}
	if err == nil {
		err = s.change(ctx, cluster.BucketChange{Written: id.Time},
			func(im *cluster.Image) bool { return im.Bucket().Written.Equal(id.Time) })
	}
	return err
}

// callAll takes one step on all leaders.
func (a *attempt) callAll(ctx context.Context, c call) ([]*answer, error) {
	ctx, cancel := context.WithTimeout(ctx, a.RequestTimeout())
	defer cancel()
	c.Round = a.id
	answers := make([]*answer, len(a.nodes))
	var calls errgroup.Group
	for i, node := range a.nodes {
		calls.Go(func() (err error) {
			answers[i], err = a.call(ctx, node, &c)
			return err
		})
	}
	return answers, calls.Wait()
}

// cut has the leaders note where the point ends, and returns its metadata.
func (a *attempt) cut(ctx context.Context, hold time.Duration, full bool) (*cluster.Image, error) {
	led := map[leadership]bool{}
	for step := stepPin; step <= stepRelease; step++ {
		answers, err := a.callAll(ctx, call{Step: step, Hold: hold, Full: full})
		if err != nil && (step == stepHold || step == stepRelease) {
			return nil, fmt.Errorf("%w: %w", errHold, err)
		}
		if err != nil {
			return nil, err
		}
		for _, answer := range answers {
			a.point.Groups += int(answer.Groups)
			a.point.Open += answer.Open
			for _, l := range answer.Led {
				led[l] = true
			}
		}
	}
	a.point.Time = time.Now().UTC().Truncate(time.Millisecond)
	ctx, cancel := context.WithTimeout(ctx, a.RequestTimeout())
	defer cancel()
	if err := a.Barrier(ctx); err != nil {
		return nil, fmt.Errorf("the controller does not confirm the leaders: %w", err)
	}
	im := a.Image()
	for t := range im.Topics() {
		for i, p := range t.Partitions {
			id := bucket.LogID{Topic: t.ID, Partition: int32(i)}
			if !led[leadership{id, p.LeaderEpoch}] {
				return nil, partitionError{t.Name, int32(i), errors.New("its leader is not ready")}
			}
		}
	}
	return im, nil
}

// copyLogs waits for the uploads, and completes the point.
func (a *attempt) copyLogs(ctx context.Context, im *cluster.Image) error {
	answers, err := a.callAll(ctx, call{Step: stepCopy})
	for err == nil && slices.ContainsFunc(answers, func(a *answer) bool { return !a.Done }) {
		answers, err = a.callAll(ctx, call{Step: stepPoll})
		copied := int64(0)
		for i := 0; i < len(answers) && err == nil; i++ {
			copied += answers[i].Copied
		}
		a.director.copied.Store(copied)
	}
	if err != nil {
		return err
	}
	omitted := map[[16]byte]bool{}
	if t := im.Topic(cluster.MirrorSamples); t != nil { // it outlives a promotion for a while
		omitted[t.ID] = true
	}
	for _, answer := range answers {
		for _, l := range answer.Logs {
			if t := im.TopicByID(l.Topic); t == nil || l.End == deleted {
				omitted[l.Topic] = true
			}
		}
	}
	for i, answer := range answers {
		for _, l := range answer.Logs { // a deposed leader may have answered too
			if !omitted[l.Topic] &&
				im.TopicByID(l.Topic).Partitions[l.Partition].Leader == a.nodes[i] {
				a.point.Logs = append(a.point.Logs, l)
			}
		}
	}
	for t := range im.Topics() {
		if t.Name == cluster.MirrorSamples {
			continue
		}
		if omitted[t.ID] {
			a.point.Omitted = append(a.point.Omitted, t.Name)
		} else if !t.Internal {
			a.point.Topics++
		}
	}
	a.point.Index = im.BucketIndex()
	a.point.Metadata = im.EncodeBackup(omitted)
	return nil
}
