package survey

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
)

// A TierError means that records are only in the bucket, and that their leader does not get them.
// It wraps the broker's error, whose own text would blame an election or a disk.
type TierError struct {
	Node    int32
	Damaged bool   // an object is missing, corrupt, archived or without its key
	Why     string // "" if the node has not reported a cause, or the caller may not see it
	Err     error
}

func (e TierError) Unwrap() error { return e.Err }

func (e TierError) Error() string {
	const start = "the records are only in the bucket, "
	switch {
	case e.Why != "":
		return fmt.Sprintf(start+"and node %d cannot read them: %s", e.Node, e.Why)
	case e.Damaged:
		return fmt.Sprintf(start+`and node %d cannot read them; "oncelog backup" shows why`, e.Node)
	}
	return fmt.Sprintf(start+`which has not delivered them to node %d yet; "oncelog backup" `+
		"shows its problems", e.Node)
}

// TierFailure returns the reported problem that may keep a node from reading the tier of a topic.
// Damage may be limited to some offsets, and a failed read may since have become possible.
func TierFailure(b *report.BucketStatus, node int32, topic string) (TierError, bool) {
	type problem = report.BucketProblem
	reads := func(p problem) bool { return p.Node == node && p.What == report.CannotReadTier }
	for _, matches := range []func(problem) bool{
		func(p problem) bool { return p.Node == node && isCutOff(p) },
		func(p problem) bool { return reads(p) && p.Topic == topic },
		func(p problem) bool { return p.What == report.TierIncomplete && p.Topic == topic },
		func(p problem) bool { return reads(p) && p.Kind == report.BucketDown },
	} {
		if i := slices.IndexFunc(b.Problems, matches); i >= 0 {
			p := b.Problems[i]
			if p.What == report.TierIncomplete { // A remedy for the operator follows the cause.
				p.Why, _, _ = strings.Cut(p.Why, "; ")
			}
			return TierError{Node: node, Damaged: p.Kind != report.BucketDown, Why: p.Why}, true
		}
	}
	return TierError{}, false
}

// CutOffFromBucket reports whether a node's last check of the bucket has failed, so that the node
// can neither read nor write any object.
func CutOffFromBucket(b *report.BucketStatus, node int32) bool {
	return slices.ContainsFunc(b.Problems, func(p report.BucketProblem) bool {
		return p.Node == node && isCutOff(p)
	})
}

func isCutOff(p report.BucketProblem) bool {
	return p.What == report.CannotUseBucket && p.Kind == report.BucketDown
}

// LocalStarts returns the first offset that a leader has on its disk, for each of its partitions
// that does not fail. Earlier records are only in the bucket.
func LocalStarts(
	ctx context.Context, leader kmsg.Requestor, led []TopicPartition,
) (map[TopicPartition]int64, error) {
	const earliestLocal = -4
	starts, _, err := ListOffsetsWithin(ctx, leader, led, earliestLocal, time.Second)
	return starts, err
}

// blameBucket replaces the errors of the fetches that began below their leader's local log.
func blameBucket(ctx context.Context, c Cluster, cursors []*partitionCursor) {
	var failed []*partitionCursor
	work := map[int32][]TopicPartition{}
	for _, l := range cursors {
		if l.err != errBehind && (errors.Is(l.err, kerr.OffsetNotAvailable) ||
			errors.Is(l.err, kerr.KafkaStorageError)) {
			failed = append(failed, l)
			work[l.leader] = append(work[l.leader], l.TopicPartition)
		}
	}
	if failed == nil {
		return
	}
	starts, _ := Each(ctx, work, func( // Without an answer, the broker's error stands.
		ctx context.Context, node int32, led []TopicPartition,
	) (map[TopicPartition]int64, error) {
		return LocalStarts(ctx, At(c, node), led)
	})
	failed = slices.DeleteFunc(failed, func(l *partitionCursor) bool {
		return l.from >= starts[l.leader][l.TopicPartition]
	})
	if len(failed) == 0 {
		return
	}
	b := tierStatus(ctx, c, failed[0].Topic)
	for _, l := range failed {
		e, _ := TierFailure(b, l.leader, l.Topic)
		damaged := errors.Is(l.err, kerr.KafkaStorageError)
		if e.Damaged != damaged { // The report is about another read.
			e.Why = ""
		}
		l.err = TierError{Node: l.leader, Damaged: damaged, Why: e.Why, Err: l.err}
	}
}

// blameSearch returns the error of a leader's search by time, which may have needed the bucket.
func blameSearch(b *report.BucketStatus, node int32, topic string, err error) error {
	e, found := TierFailure(b, node, topic)
	waited := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, kerr.RequestTimedOut)
	fits := waited && !e.Damaged || errors.Is(err, kerr.KafkaStorageError) && e.Damaged
	if !found || !fits {
		return err
	}
	e.Err = err
	return e
}

// blameDamage replaces the errors of the searches by time that have met a damaged object.
func (x offsetRanges) blameDamage(ctx context.Context, c Cluster) {
	byTopic := map[string]*report.BucketStatus{}
	for p, e := range x.known {
		if !errors.Is(e.err, kerr.KafkaStorageError) {
			continue
		}
		if byTopic[p.Topic] == nil {
			byTopic[p.Topic] = tierStatus(ctx, c, p.Topic)
		}
		e.err = blameSearch(byTopic[p.Topic], e.leader, p.Topic, e.err)
	}
}

// tierStatus returns an empty status if the topic is not tiered, or the caller may not see it.
func tierStatus(ctx context.Context, c Cluster, topic string) *report.BucketStatus {
	ctx, cancel := context.WithTimeout(ctx, NodeTimeout)
	defer cancel()
	b, _ := Report[report.BucketStatus](ctx, c, AnyNode, report.KindBucket, topic)
	return &b
}
