package tiered

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"oncelog/internal/bucket"
	"oncelog/server/internal/control"
)

// A conductor is the director's side of a round.
type conductor struct {
	link  *link
	id    string
	nodes []int32
}

func newConductor(l *link, nodes []int32) *conductor {
	return &conductor{link: l, id: rand.Text(), nodes: nodes}
}

// takeStep has all leaders take one step. It returns the error of the first leader that has failed.
func (r *conductor) takeStep(ctx context.Context, c call) (answers []answer, err error) {
	ctx, cancel := context.WithTimeout(ctx, r.link.node.RequestTimeout())
	defer cancel()
	c.Round = r.id
	c.Catalogs = true
	for _, reply := range control.ToBrokers[answer](ctx, r.link.control, r.nodes, Call, c) {
		answers = append(answers, reply.Result)
		err = cmp.Or(err, reply.Err)
	}
	return answers, err
}

// end releases the pins and the holds after a failure. Their leases end too.
func (r *conductor) end(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, pollTime)
	defer cancel()
	_, _ = r.takeStep(ctx, call{Step: stepEnd})
}

// findConsistentPoint has the leaders note where the backup ends, and returns its snapshot without
// logs. No leader uses an image before index.
func (r *conductor) findConsistentPoint(
	ctx context.Context, hold time.Duration, index int64,
) (*bucket.Snapshot, error) {
	var led leaderships
	groups := 0
	open := 0
	for step := stepPin; step <= stepRelease; step++ {
		answers, err := r.takeStep(ctx, call{Step: step, Hold: hold, Index: index})
		if err != nil && (step == stepHold || step == stepRelease) {
			return nil, fmt.Errorf("%w: %w", errHold, err)
		}
		if err != nil {
			return nil, err
		}
		for _, a := range answers {
			groups += int(a.Groups)
			open += a.Open
			led += a.Leaderships
		}
	}
	at := time.Now()
	im, err := r.link.barrier(ctx)
	if err != nil {
		return nil, err
	}
	s := bucket.NewSnapshot(r.link.forBackup(im), r.link.node.Config(), at)
	for t := range im.Topics() {
		if im.Restoring(t.ID) != nil { // a part of it must not pass for the topic
			delete(s.Topics, t.ID)
			s.Omitted = append(s.Omitted, t.Name)
			continue
		}
		for i, p := range t.Partitions {
			led -= leadership(bucket.LogID{Topic: t.ID, Partition: int32(i)}, p.LeaderEpoch)
		}
	}
	if led != 0 {
		return nil, errors.New("a leader has changed, or is not ready")
	}
	s.Groups = groups
	s.Open = open
	return s, nil
}

// copy waits for the uploads, and adds the logs to s.
func (r *conductor) copy(
	ctx context.Context, s *bucket.Snapshot, base *bucket.State, o *copyOrder, copied *atomic.Int64,
) error {
	answers, err := r.takeStep(ctx, call{Step: stepCopy, Copy: o})
	for err == nil && slices.ContainsFunc(answers, func(a answer) bool { return !a.Done }) {
		answers, err = r.takeStep(ctx, call{Step: stepPoll})
		bytes := int64(0)
		for i := 0; i < len(answers) && err == nil; i++ {
			bytes += answers[i].Copied
		}
		copied.Store(bytes)
	}
	if err != nil {
		return err
	}
	if base.Backup != nil {
		maps.Copy(s.Logs, base.Backup.Logs)
	}
	for _, a := range answers {
		for i := range a.Changes {
			c := &a.Changes[i]
			s.Logs[c.LogID] = c.Apply(s.Logs[c.LogID])
			if t := s.Topics[c.Topic]; t != nil && c.End == deleted {
				s.Omitted = append(s.Omitted, t.Name)
				delete(s.Topics, c.Topic)
			}
		}
	}
	slices.Sort(s.Omitted)
	maps.DeleteFunc(s.Logs,
		func(id bucket.LogID, _ *bucket.Log) bool { return s.Topics[id.Topic] == nil })
	return nil
}
