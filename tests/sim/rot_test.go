package sim

import (
	"context"
	"strings"
	"time"

	"oncelog/internal/bucket"
)

// With "lost-objects", the nodes miss some tiered pieces of firstTopic from their first upload
// until their second, or until the faults end. The ledger and other clusters still see them.

// noteUpload loses a new piece, or finds an old one again.
func (l bucketLink) noteUpload(key string) {
	s := l.process.node.sim
	of, tiered := bucket.HistoryOf(key).ParseKey(key)
	if !s.on["lost-objects"] || !tiered || !strings.HasSuffix(key, bucket.ExtPiece) {
		return
	}
	t := s.image().Topic(firstTopic)
	l.mu.Lock()
	defer l.mu.Unlock()
	_, repeated := l.lost[key]
	l.lost[key] = !repeated && t != nil && t.ID == of.Topic && oneIn(l.rng, 3)
	if l.lost[key] {
		s.trace.notef("the bucket loses %s", key)
	}
}

func (l bucketLink) misses(key string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.process.node.sim
	return l.lost[key] && s.on["lost-objects"] && time.Since(s.trace.start) < faultTime
}

// checkNotLost fails if a replica has removed the records before an offset although their piece is
// lost. Whoever removes records must first have uploaded them again.
func (p *process) checkNotLost(tp topicPartition, start int64) {
	s := p.node.sim
	t := s.image().Topic(tp.topic)
	if !s.on["lost-objects"] || t == nil {
		return
	}
	r := s.image().RemoteLog(t.ID, tp.partition)
	m, _ := bucket.ReadManifest(context.Background(), s.bucket.store(), r.Manifest)
	for _, piece := range m.Pieces {
		if piece.InTier(r.Start, r.End) && piece.Base < start && start <= piece.Next &&
			(bucketLink{s.bucket, p}).misses(piece.Key) {
			s.failf("node %d: %v starts at %d, and %s is lost", p.node.id, tp, start, piece.Key)
		}
	}
}
