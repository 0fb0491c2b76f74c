package cluster

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"iter"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const remoteStorageEnable = "remote.storage.enable"

// A RemoteLog is what the bucket holds of one partition. Its record is the commit point of an
// upload.
type RemoteLog struct {
	TopicID   [16]byte
	Partition int32
	Manifest  string // the key of the list of its objects; "" if there is none
	// Passed is the BucketIndex at which the manifest was last replaced or the tier dropped.
	// An upload that began at an earlier image can no longer be recorded.
	Passed int64
	// The tier has the offsets in [Start, End). No record below Start exists in either tier.
	Start, End int64
	LastEpoch  int32 // of the batch that ends at End, unless the tier is empty
}

// Bucket is the state of the cluster's bucket apart from the partitions.
type Bucket struct {
	// Token names an object that only this cluster's latest state writes. Confirmed is an earlier
	// one that was seen in the bucket.
	Token     string `json:"token"`
	Confirmed string `json:"confirmed,omitempty"`

	Point      int64     `json:"point,omitempty"`     // the last number that was taken
	Registered time.Time `json:"registered,omitzero"` // of the last point that may exist
	Written    time.Time `json:"written,omitzero"`    // of the last point that is known to

	// Break is when the metadata last parted from the bucket's history, in Unix microseconds: by a
	// take-over, a repair or the recovery of a quorum. Later numbers and indexes lie above it.
	Break int64 `json:"break,omitempty"`
}

// BucketIndex returns the index of the image, as the bucket knows it. It rises even across a break.
func (im *Image) BucketIndex() int64 { return im.bucket.Break + im.Index }

func (im *Image) usesBucket() bool { return im.bucket != (Bucket{}) || im.remote.Len() > 0 }

// afterBreak returns the state of the bucket after a break at now.
func (im *Image) afterBreak(now time.Time) Bucket {
	b := im.bucket
	b.Break = max(now.UnixMicro(), im.BucketIndex()+1)
	b.Point = b.Break
	return b
}

// RemoteLog returns the entry of a partition, which is empty for most.
func (im *Image) RemoteLog(topicID [16]byte, partition int32) RemoteLog {
	if l := treeValue[*RemoteLog](im.remote, remoteKey(topicID, partition)); l != nil {
		return *l
	}
	return RemoteLog{TopicID: topicID, Partition: partition}
}

// RemoteLogs yields the entries that exist.
func (im *Image) RemoteLogs() iter.Seq[*RemoteLog] {
	return treeValues[*RemoteLog](im.remote.Root())
}

// Bucket returns the state of the bucket, which is zero if the cluster has never used one.
func (im *Image) Bucket() Bucket { return im.bucket }

// Tiered reports whether a topic has remote.storage.enable.
func (im *Image) Tiered(topic string) bool {
	return enablesTier(im.Config(kmsg.ConfigResourceTypeTopic, topic))
}

func enablesTier(configs map[string]string) bool {
	return strings.EqualFold(strings.TrimSpace(configs[remoteStorageEnable]), "true")
}

func remoteKey(topicID [16]byte, partition int32) []byte {
	return binary.BigEndian.AppendUint32(append(make([]byte, 0, 20), topicID[:]...),
		uint32(partition))
}

func (l RemoteLog) encode(w *writer) {
	w.plain(keyRemoteLog, func() {
		w.ID(l.TopicID)
		w.Int32(l.Partition)
		w.Text(l.Manifest)
		w.Int64(l.Passed)
		w.Int64(l.Start)
		w.Int64(l.End)
		w.Int32(l.LastEpoch)
	})
}

func (r *reader) remoteLog() RemoteLog {
	return RemoteLog{r.ID(), r.Int32(), r.Text(), r.Int64(), r.Int64(), r.Int64(), r.Int32()}
}

func (b Bucket) encode(w *writer) {
	data, _ := json.Marshal(b) // its times were decoded from JSON
	w.plain(keyBucket, func() { w.Text(string(data)) })
}

// ownIndex, as RemoteLog.Passed of a record, stands for the index of its entry.
const ownIndex = -1

func (e *edit) replayRemoteLog(l RemoteLog) {
	if l.Passed == ownIndex {
		l.Passed = e.im.BucketIndex()
	}
	e.im.remote, _, _ = e.im.remote.Insert(remoteKey(l.TopicID, l.Partition), &l)
}

// dropTier empties the tier of a topic. Its objects remain for the backup.
func (e *edit) dropTier(topic string) {
	if v, ok := e.topics.Get([]byte(topic)); ok && e.im.usesBucket() {
		for t, i := v.(*Topic), int32(0); int(i) < len(t.Partitions); i++ {
			manifest := e.im.RemoteLog(t.ID, i).Manifest
			e.replayRemoteLog(
				RemoteLog{TopicID: t.ID, Partition: i, Manifest: manifest, Passed: ownIndex})
		}
	}
}

func (e *edit) removeRemoteLogs(t *Topic) {
	for i := 0; i < len(t.Partitions) && e.im.remote.Len() > 0; i++ {
		e.im.remote, _, _ = e.im.remote.Delete(remoteKey(t.ID, int32(i)))
	}
}

// A BucketChange is the payload of report.OpBucket. It has one of Log, Token, Point, Written and
// Break.
type BucketChange struct {
	// Log is a leader's change of a partition. Start and End only rise. A manifest replaces the
	// current one, unless that is newer than Passed, the index of the image at which the upload
	// began.
	Log         *RemoteLog `json:",omitempty"`
	LeaderEpoch int32      `json:",omitempty"`

	Token, Confirmed, Replaces string `json:",omitempty"`

	// Point must follow the last number. Without a time it only takes the number, which fences the
	// points that are being made.
	Point int64     `json:",omitempty"`
	Time  time.Time `json:",omitzero"`

	Written, Break time.Time `json:",omitzero"`
}

func (c *Controller) changeBucket(ctx context.Context, payload []byte) error {
	var change BucketChange
	if err := json.Unmarshal(payload, &change); err != nil {
		return reject(kerr.InvalidRequest, "The change is malformed: %v", err)
	}
	return c.proposeOrReject(ctx, func(d *decider) ([]record, error) {
		records, err := d.requireBucketLevel()
		if err != nil {
			return nil, err
		}
		rec, err := d.changeBucket(&change)
		if err != nil {
			return nil, err
		}
		return append(records, rec), nil
	})
}

func (d *decider) changeBucket(c *BucketChange) (record, error) {
	b := d.im.bucket
	switch {
	case c.Log != nil:
		return d.changeRemoteLog(*c.Log, c.LeaderEpoch)
	case c.Token != "" && c.Replaces == b.Token:
		b.Token = c.Token
		b.Confirmed = c.Confirmed
	case c.Point == b.Point+1:
		b.Point++
		if !c.Time.IsZero() {
			b.Registered = c.Time
		}
	case !c.Written.IsZero():
		b.Written = c.Written
	case !c.Break.IsZero():
		b = d.im.afterBreak(c.Break)
	default:
		return nil, reject(kerr.InvalidUpdateVersion, "Another node has used the bucket meanwhile.")
	}
	return b, nil
}

func (d *decider) changeRemoteLog(l RemoteLog, leaderEpoch int32) (record, error) {
	t := d.im.TopicByID(l.TopicID)
	next := d.im.RemoteLog(l.TopicID, l.Partition)
	switch {
	case t == nil || l.Partition < 0 || int(l.Partition) >= len(t.Partitions):
		return nil, kerr.UnknownTopicOrPartition
	case t.Partitions[l.Partition].LeaderEpoch != leaderEpoch:
		return nil, kerr.NotLeaderForPartition
	case l.Manifest != "" && l.Passed < next.Passed:
		return nil, reject(kerr.InvalidUpdateVersion, "The partition has changed meanwhile.")
	case l.Manifest != "":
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
	return next, nil
}
