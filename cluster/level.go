package cluster

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster/quorum"
)

// A release before level 1 cannot move replicas, and knows only static voters that are brokers. The
// first operation that needs more writes a level record, which such a release refuses to replay.
// Until then, a cluster can return to it. Level 2 adds the intentions in the same way, level 3 the
// bucket, level 4 its histories, and level 5 the security policy.

// levelRecord raises the level of the metadata.
type levelRecord struct{ level int16 }

func (l levelRecord) encode(w *writer) { w.plain(keyLevel, func() { w.Int16(l.level) }) }

func (r *reader) level() record {
	level := r.Int16()
	if level < 1 || level > quorum.SecurityLevel {
		r.failNewer("level", level)
	}
	return levelRecord{level}
}

// requireLevel returns the records that must precede those of an operation which changes replicas
// or members. It fails while a node of an earlier release runs. A stopped one is refused when it
// returns.
func (d *decider) requireLevel() ([]record, error) {
	if d.im.level >= quorum.Level || !d.clustered {
		return nil, nil
	}
	return raiseLevel(quorum.Level, d.outdated)
}

// requireManagedLevel is like requireLevel, for an operation that writes intentions.
func (d *decider) requireManagedLevel() ([]record, error) {
	if d.im.level >= quorum.ManagedLevel {
		return nil, nil
	}
	return raiseLevel(quorum.ManagedLevel, d.below(quorum.ManagedLevel))
}

// requireBucketLevel is like requireLevel, for an operation that uses the bucket.
func (d *decider) requireBucketLevel() ([]record, error) {
	if d.im.level >= quorum.BucketLevel || !d.clustered {
		return nil, nil
	}
	return raiseLevel(quorum.BucketLevel, d.below(quorum.BucketLevel))
}

// requireHistoryLevel is like requireLevel, for the first catalog or epochRecord.
func (d *decider) requireHistoryLevel() ([]record, error) {
	if d.im.level >= quorum.HistoryLevel || !d.clustered {
		return nil, nil
	}
	return raiseLevel(quorum.HistoryLevel, d.below(quorum.HistoryLevel))
}

func raiseLevel(level int16, outdated []int32) ([]record, error) {
	if len(outdated) > 0 {
		return nil, reject(kerr.UnsupportedVersion,
			"The cluster cannot change while a node runs an earlier release. Upgrade node %s.",
			strings.ReplaceAll(strings.Trim(fmt.Sprint(outdated), "[]"), " ", " and node "))
	}
	return []record{levelRecord{level}}, nil
}
