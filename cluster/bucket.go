package cluster

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"iter"
	"strings"
	"time"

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
	Version int64 `json:"version,omitempty"` // counts the changes

	// History is the directory to which the cluster writes, with its slash. Origin is a catalog, or
	// the directory, of the history that it continues.
	History string `json:"history,omitempty"`
	Origin  string `json:"origin,omitempty"`
	// Next is the last catalog whose upload has begun, and Last the last that is known to exist.
	Next string `json:"next,omitempty"`
	Last string `json:"last,omitempty"`
	// Parted is set from a repair or a recovery, which may have lost entries, until the first
	// catalog of a new history.
	Parted bool   `json:"parted,omitempty"`
	KeyID  string `json:"keyId,omitempty"` // of the key that encrypts the uploads, or ""

	Written time.Time `json:"written,omitzero"` // of the last backup
	// Owed means that the last backup is in a history which another copy of the cluster has kept.
	Owed bool `json:"owed,omitempty"`

	// Break is the time of the last takeover. It keeps BucketIndex rising after a repair or a
	// recovery. It is in Unix microseconds.
	Break int64 `json:"break,omitempty"`

	// In v0.5.0, Token named the owner marker, an object that only the cluster's latest state
	// wrote. Confirmed named an earlier marker that was seen in the bucket. Only v0.5.0 uses Point
	// and Registered.
	Token      string    `json:"token"`
	Confirmed  string    `json:"confirmed,omitempty"`
	Point      int64     `json:"point,omitempty"`
	Registered time.Time `json:"registered,omitzero"`
}

// BucketIndex returns the index of the image, as the bucket knows it. It rises even across a
// takeover.
func (im *Image) BucketIndex() int64 { return im.bucket.Break + im.Index }

func (im *Image) usesBucket() bool { return im.bucket != (Bucket{}) || im.remote.Len() > 0 }

// afterTakeover returns the state of the bucket after a repair or a recovery takes it over at now.
func (im *Image) afterTakeover(now time.Time) Bucket {
	b := im.bucket
	b.Break = max(now.UnixMicro(), im.BucketIndex()+1)
	b.Version++
	b.Parted = true
	b.Origin = cmp.Or(b.Last, b.Origin)
	b.History = ""
	b.Next = ""
	b.Last = ""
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
	return EnablesTier(im.Config(kmsg.ConfigResourceTypeTopic, topic))
}

// EnablesTier reports whether the settings of a topic have remote.storage.enable.
func EnablesTier(configs map[string]string) bool {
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

// dropTier empties the tier of a topic. In v0.5.0, its manifest served the backup too.
func (e *edit) dropTier(topic string) {
	if v, ok := e.topics.Get([]byte(topic)); ok && e.im.usesBucket() {
		for t, i := v.(*Topic), int32(0); int(i) < len(t.Partitions); i++ {
			l := RemoteLog{TopicID: t.ID, Partition: i, Passed: ownIndex}
			if e.im.bucket.Version == 0 {
				l.Manifest = e.im.RemoteLog(t.ID, i).Manifest
			}
			e.replayRemoteLog(l)
		}
	}
}

func (e *edit) removeRemoteLogs(t *Topic) {
	for i := 0; i < len(t.Partitions) && e.im.remote.Len() > 0; i++ {
		e.im.remote, _, _ = e.im.remote.Delete(remoteKey(t.ID, int32(i)))
	}
}
