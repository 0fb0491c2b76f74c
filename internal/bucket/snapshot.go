package bucket

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/protocol"
)

// A Snapshot describes a cluster at one moment. In that of a backup, each transaction is whole or
// has no commit marker. It is immutable once a catalog has it.
type Snapshot struct {
	Moment
	Metadata []byte // see cluster.Image.EncodeSettings
	// Defaults are the settings of a topic that has none of its own, and keptSettings. They are
	// nil in a backup of v0.5.0.
	Defaults map[string]string
	Topics   map[protocol.UUID]*Topic
	// Logs has the partitions of a backup that have ever had a record, apart from the transaction
	// log. In the snapshot of the tiers, it has the partitions of the tiered topics.
	Logs map[LogID]*Log

	legacy bool // its manifests list all pieces
}

// A Moment is the part of a snapshot that each catalog repeats.
type Moment struct {
	Time           time.Time `json:"time"`
	Index          int64     `json:"index"` // see cluster.Image.BucketIndex
	NextProducerID int64     `json:"nextProducerId,omitempty"`
	Groups         int       `json:"groups,omitempty"`
	Open           int       `json:"openTransactions,omitempty"`
	// Omitted has the topics that were deleted before they were copied, or were being restored.
	Omitted []string `json:"omitted,omitempty"`
}

// A Topic is one topic in a Snapshot.
type Topic struct {
	ID          protocol.UUID     `json:"id"`
	Name        string            `json:"name"`
	Partitions  int32             `json:"partitions"`
	Replicas    int16             `json:"replicas,omitempty"`
	LeaderEpoch int32             `json:"leaderEpoch"` // the highest
	Configs     map[string]string `json:"configs,omitempty"`
}

// A Log is one partition in a Snapshot.
type Log struct {
	Bounds
	Pieces []Piece `json:"pieces,omitempty"` // of the offsets above the tier, sorted
}

// Bounds are the fields of a Log that each change repeats. It has the offsets in [Start, End).
type Bounds struct {
	LogID
	Start     int64 `json:"start,omitempty"`
	End       int64 `json:"end,omitempty"`
	Bytes     int64 `json:"bytes,omitempty"`
	Compacted bool  `json:"compacted,omitempty"`
	// Whole is when the pieces of a compacted log were last all replaced, in Unix milliseconds.
	Whole int64 `json:"whole,omitempty"`

	// The tier holds [Start, TieredEnd).
	Manifest    string `json:"manifest,omitempty"`
	TieredEnd   int64  `json:"tieredEnd,omitempty"`
	TieredBytes int64  `json:"tieredBytes,omitempty"`
	LastEpoch   int32  `json:"lastEpoch,omitempty"`

	// Only the snapshot of the tiers has these. They tell which uploads can still be recorded.
	Passed      int64 `json:"passed,omitempty"` // see cluster.RemoteLog
	LeaderEpoch int32 `json:"leaderEpoch,omitempty"`
}

// BoundsOf returns those of a log that has only a tier.
func BoundsOf(r cluster.RemoteLog) Bounds {
	return Bounds{
		LogID: LogID{r.TopicID, r.Partition}, Start: r.Start, End: r.End, Manifest: r.Manifest,
		TieredEnd: r.End, LastEpoch: r.LastEpoch,
	}
}

// Record returns the tier as the metadata has it.
func (b Bounds) Record() cluster.RemoteLog {
	return cluster.RemoteLog{
		TopicID: b.Topic, Partition: b.Partition, Manifest: b.Manifest, Start: b.Start,
		End: b.TieredEnd, LastEpoch: b.LastEpoch,
	}
}

// keptSettings are the settings of a broker that decide how long it keeps groups and producers.
var keptSettings = []string{
	"offsets.retention.minutes", "producer.id.expiration.ms", "transactional.id.expiration.ms",
}

// NewSnapshot returns a snapshot of im without logs. cfg are the settings in force.
func NewSnapshot(im *cluster.Image, cfg *config.Broker, now time.Time) *Snapshot {
	s := &Snapshot{
		Moment: Moment{
			Time: now.UTC().Truncate(time.Millisecond), Index: im.BucketIndex(),
			NextProducerID: im.NextProducerID(),
		},
		Metadata: im.EncodeSettings(), Defaults: map[string]string{},
		Topics: topicsOf(im), Logs: map[LogID]*Log{},
	}
	for _, d := range config.TopicDefs() {
		if e, ok := cfg.DescribeTopic(d.Name, nil); ok && !e.Null {
			s.Defaults[d.Name] = e.Value
		}
	}
	for _, name := range keptSettings {
		s.Defaults[name] = fmt.Sprint(cfg.Int(name))
	}
	return s
}

func topicsOf(im *cluster.Image) map[protocol.UUID]*Topic {
	topics := make(map[protocol.UUID]*Topic, im.NumTopics())
	for t := range im.Topics() {
		if t.Name == cluster.MirrorSamples { // The topic outlives a promotion for a while.
			continue
		}
		topic := &Topic{
			ID: t.ID, Name: t.Name, Partitions: int32(len(t.Partitions)),
			Replicas: int16(len(t.Partitions[0].Replicas) - len(t.Partitions[0].Removing)),
			Configs:  im.Config(kmsg.ConfigResourceTypeTopic, t.Name),
		}
		for i := range t.Partitions {
			topic.LeaderEpoch = max(topic.LeaderEpoch, t.Partitions[i].LeaderEpoch)
		}
		topics[t.ID] = topic
	}
	return topics
}

// SnapshotTiers returns the snapshot of the tiers of im.
func SnapshotTiers(im *cluster.Image, cfg *config.Broker, now time.Time) *Snapshot {
	s := NewSnapshot(im, cfg, now)
	for t := range im.Topics() {
		if !im.Tiered(t.Name) {
			continue
		}
		for i := range t.Partitions {
			r := im.RemoteLog(t.ID, int32(i))
			b := BoundsOf(r)
			b.Passed = r.Passed
			b.LeaderEpoch = t.Partitions[i].LeaderEpoch
			s.Logs[b.LogID] = &Log{Bounds: b}
		}
	}
	return s
}

// SortedTopics returns the topics by name.
func (s *Snapshot) SortedTopics() []*Topic {
	return slices.SortedFunc(maps.Values(s.Topics),
		func(a, b *Topic) int { return bytes.Compare([]byte(a.Name), []byte(b.Name)) })
}

// TopicNamed returns nil if s is nil or has no such topic.
func (s *Snapshot) TopicNamed(name string) *Topic {
	if s == nil {
		return nil
	}
	for _, t := range s.Topics {
		if t.Name == name {
			return t
		}
	}
	return nil
}

// SizeOf returns the bytes of a topic.
func (s *Snapshot) SizeOf(topic protocol.UUID) (bytes int64) {
	for id, l := range s.Logs {
		if id.Topic == topic {
			bytes += l.Bytes
		}
	}
	return bytes
}

// SortedLogs returns the logs in a fixed order.
func (s *Snapshot) SortedLogs() []*Log {
	return slices.SortedFunc(maps.Values(s.Logs),
		func(a, b *Log) int { return a.Compare(b.LogID) })
}

// NameOf returns the name of a partition.
func (s *Snapshot) NameOf(id LogID) string {
	if t := s.Topics[id.Topic]; t != nil {
		return fmt.Sprintf("%s-%d", t.Name, id.Partition)
	}
	return fmt.Sprintf("%s-%d", id.Topic, id.Partition)
}

// A Summary has the figures of a backup.
type Summary struct {
	Topics      int   `json:"topics,omitempty"` // without the internal ones
	Groups      int   `json:"groups,omitempty"`
	Bytes       int64 `json:"bytes,omitempty"`
	TieredBytes int64 `json:"tieredBytes,omitempty"` // among Bytes
}

// Summary returns the figures of s, which may be nil.
func (s *Snapshot) Summary() (sum Summary) {
	if s == nil {
		return sum
	}
	sum.Groups = s.Groups
	for _, t := range s.Topics {
		if !cluster.IsInternal(t.Name) {
			sum.Topics++
		}
	}
	for _, l := range s.Logs {
		sum.Bytes += l.Bytes
		sum.TieredBytes += l.TieredBytes
	}
	return sum
}

// maxPartitions bounds those of a topic in a catalog.
const maxPartitions = 1 << 20

// check returns an error if s could not be that of a cluster.
func (s *Snapshot) check() error {
	for _, t := range s.Topics {
		if cluster.CheckTopicName(t.Name) != nil || t.Partitions < 1 ||
			t.Partitions > maxPartitions {
			return errors.New("it has an impossible topic")
		}
	}
	for _, l := range s.Logs {
		t := s.Topics[l.Topic]
		if t == nil || uint32(l.Partition) >= uint32(t.Partitions) || l.Start < 0 ||
			l.End < l.Start {
			return errors.New("it has an impossible partition")
		}
		if err := checkPieces(l.Pieces); err != nil {
			return err
		}
	}
	return nil
}
