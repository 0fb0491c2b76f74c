package tiered

import (
	"context"
	"maps"
	"slices"
	"time"

	"oncelog/internal/bucket"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/server/internal/control"
)

func (s *Service) ownProblems() []report.BucketProblem {
	id := s.link.node.NodeID
	return slices.Concat(s.link.problems.current(id), s.janitor.problems(), s.restorer.problems())
}

func (s *Service) nodeStatus() *report.BucketStatus {
	b := s.Tiering.backlog()
	r := &report.BucketStatus{
		URL: s.link.node.Config().String(urlSetting), TieredBytes: b.tiered,
		WaitingBytes:  b.waiting,
		WaitingMillis: age(b.since).Milliseconds(), Problems: s.ownProblems(), TierSizes: b.sizes,
		Held: b.held, Kept: s.Tiering.describeHeld(),
	}
	for _, restore := range s.link.node.Image().Restores() {
		_, bytes := s.restorer.progress(restore.TopicID)
		r.Restores = append(r.Restores,
			report.TopicRestore{TopicID: restore.TopicID, CopiedBytes: bytes})
	}
	r.Histories, r.Verified = s.janitor.findings()
	s.backups.locked(func(schedule *schedule) {
		r.Requested = !schedule.requested.IsZero()
		r.Failed = schedule.failed
		r.Running = schedule.running
	})
	if r.Running {
		r.CopiedBytes = s.backups.copied.Load()
	}
	return r
}

func age(t time.Time) time.Duration {
	if t.IsZero() {
		return 0
	}
	return max(0, time.Since(t))
}

// Status serves report.KindBucket.
func (s *Service) Status(
	ctx context.Context, r *network.Request, topic string,
) (*report.BucketStatus, error) {
	n := s.link.node
	im := n.Image()
	t := im.Topic(topic)
	usesBucket := t != nil && (im.Tiered(topic) || im.Restoring(t.ID) != nil)
	if topic != "" && (!usesBucket || n.Guard.Hides(r, topic)) {
		return new(report.BucketStatus), nil
	}
	all := &report.BucketStatus{
		URL: n.Config().String(urlSetting), Problems: []report.BucketProblem{},
		IntervalMillis: n.Limit(intervalSetting), RetentionMillis: n.Limit(retentionSetting),
		TierSizes: map[string]int64{}, Empty: true, KeyID: im.Bucket().KeyID,
		History: bucket.History(im.Bucket().History).Name(), Restores: slices.Clone(im.Restores()),
	}
	for t := range im.Topics() {
		all.Empty = all.Empty && t.Internal
		if im.Tiered(t.Name) {
			all.TieredTopics++
		}
	}
	all.Empty = all.Empty && im.NumDeletedTopics() == 0
	if all.URL == "" && all.TieredTopics == 0 && all.IntervalMillis == 0 {
		return all, nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*pollTime)
	defer cancel()
	brokers := control.LiveBrokers(im)
	for _, reply := range control.ToBrokers[answer](ctx, s.link.control, brokers, Call, call{}) {
		if status := reply.Result.Status; status != nil {
			merge(all, status, reply.Broker, reply.Broker == directorOf(im))
		}
	}
	maps.DeleteFunc(all.TierSizes, func(name string, _ int64) bool {
		return n.Guard.Hides(r, name)
	})
	all.Held = slices.DeleteFunc(all.Held,
		func(h report.HeldTier) bool { return n.Guard.Hides(r, h.Topic) })
	all.Kept = slices.DeleteFunc(all.Kept,
		func(k report.KeptSegments) bool { return n.Guard.Hides(r, k.Topic) })
	all.Restores = slices.DeleteFunc(all.Restores, func(t report.TopicRestore) bool {
		return n.Guard.Hides(r, t.Topic) || n.Guard.Hides(r, t.Source)
	})
	for i := range all.Problems {
		if p := &all.Problems[i]; p.Topic != "" && n.Guard.Hides(r, p.Topic) {
			p.Topic = ""
			p.Why = "it concerns a topic that you may not describe"
		}
	}
	all.LastPoint = n.Image().Bucket().Written // last, so that it is not older than Running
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
	all.Held = append(all.Held, node.Held...)
	all.Kept = append(all.Kept, node.Kept...)
	for i := range all.Restores {
		for _, r := range node.Restores {
			if r.TopicID == all.Restores[i].TopicID {
				all.Restores[i].CopiedBytes += r.CopiedBytes
			}
		}
	}
	if node.URL == "" {
		all.Problems = append(all.Problems,
			report.BucketProblem{Node: id, What: failures[checkWork], Why: errNoBucket.Error()})
	}
	if directs {
		all.Running = node.Running
		all.Requested = node.Requested
		all.CopiedBytes = node.CopiedBytes
		all.Failed = node.Failed
		all.Histories = node.Histories
		all.Verified = node.Verified
	}
}
