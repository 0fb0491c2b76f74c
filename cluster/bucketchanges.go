package cluster

import (
	"context"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// A BucketChange is the payload of report.OpBucket. It has Log, State or Restore.
type BucketChange struct {
	// Log is a leader's change of a partition. Start and End only rise. A manifest replaces the
	// current one, unless that is newer than Passed, the index of the image at which the upload
	// began.
	Log         *RemoteLog `json:",omitempty"`
	LeaderEpoch int32      `json:",omitempty"`

	State   *BucketState   `json:",omitempty"`
	Restore *RestoreChange `json:",omitempty"`

	// Only v0.5.0 sends these, and it is refused.
	Token, Confirmed, Replaces string    `json:",omitempty"`
	Point                      int64     `json:",omitempty"`
	Time                       time.Time `json:",omitzero"`
	Written, Break             time.Time `json:",omitzero"`
}

// A BucketState replaces the state of the bucket, whose version it must follow.
type BucketState struct {
	Bucket
	// Found are the manifests and the starts that a new history takes from the old one.
	Found []RemoteLog `json:"found,omitempty"`
}

var errUploadsPause = reject(kerr.UnsupportedVersion,
	"Uploads pause until every node runs the new release.")

// ChangeBucket commits a change to the metadata about the bucket. The image keeps parts of change.
func (c *Controller) ChangeBucket(ctx context.Context, change BucketChange) error {
	return c.proposeOrReject(ctx, func(d *decider) ([]record, error) {
		switch {
		case change.Log != nil:
			return d.changeRemoteLog(*change.Log, change.LeaderEpoch)
		case change.Restore != nil:
			return d.changeRestore(change.Restore)
		case change.State != nil:
			return d.replaceBucket(change.State.Bucket, change.State.Found)
		}
		return nil, errUploadsPause
	})
}

func (d *decider) replaceBucket(next Bucket, found []RemoteLog) ([]record, error) {
	old := d.im.bucket
	if next.Version != old.Version+1 || next.Break != old.Break {
		return nil, reject(kerr.InvalidUpdateVersion, "Another node has used the bucket meanwhile.")
	}
	records, err := d.requireHistoryLevel()
	if err != nil {
		return nil, err
	}
	if old.History == "" { // a manifest of v0.5.0 may have only the pieces of a backup
		for l := range d.im.RemoteLogs() {
			if l.Start >= l.End && l.Manifest != "" {
				emptied := *l
				emptied.Manifest = ""
				emptied.Passed = ownIndex
				records = append(records, emptied)
			}
		}
	}
	for _, f := range found {
		t := d.im.TopicByID(f.TopicID)
		if t == nil || !d.im.Tiered(t.Name) || uint(f.Partition) >= uint(len(t.Partitions)) {
			continue
		}
		l := d.im.RemoteLog(f.TopicID, f.Partition)
		l.Manifest = f.Manifest
		l.Passed = ownIndex
		l.Start = max(l.Start, f.Start)
		l.End = max(l.End, l.Start)
		records = append(records, l)
	}
	return append(records, next), nil
}

func (d *decider) changeRemoteLog(l RemoteLog, leaderEpoch int32) ([]record, error) {
	t := d.im.TopicByID(l.TopicID)
	next := d.im.RemoteLog(l.TopicID, l.Partition)
	b := d.im.bucket
	switch {
	case t == nil || l.Partition < 0 || int(l.Partition) >= len(t.Partitions):
		return nil, kerr.UnknownTopicOrPartition
	case t.Partitions[l.Partition].LeaderEpoch != leaderEpoch:
		return nil, kerr.NotLeaderForPartition
	case l.Manifest == "":
	case b.History == "":
		return nil, errUploadsPause
	case l.Passed < next.Passed, !strings.HasPrefix(l.Manifest, b.History), !d.im.Tiered(t.Name):
		return nil, reject(kerr.InvalidUpdateVersion, "The partition has changed meanwhile.")
	default:
		next.Manifest = l.Manifest
		next.Passed = ownIndex
	}
	if d.im.Tiered(t.Name) {
		if l.End > next.End {
			next.End = l.End
			next.LastEpoch = l.LastEpoch
		}
		next.Start = max(next.Start, l.Start)
		next.End = max(next.End, next.Start)
	}
	records, err := d.requireBucketLevel()
	return append(records, next), err
}
