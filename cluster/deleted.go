package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"time"

	iradix "github.com/hashicorp/go-immutable-radix"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
	"oncelog/protocol/report"
)

// With deleted.topic.retention.ms, a deletion removes the topic as usual, and adds a DeletedTopic.
// While that exists, the nodes keep the topic's replicas closed. It ends with a purge, or when a
// topic with its id is created again; see undelete.go.

// DeletedRetention is the setting that says how long a deleted topic can be undeleted.
const DeletedRetention = "deleted.topic.retention.ms"

const (
	// maxDeletedTopics bounds the metadata of a cluster that creates and deletes topics all day.
	maxDeletedTopics = 10000
	// maxOutcomes bounds the outcomes of one topic. Only a transaction that began before the
	// deletion, or under an earlier coordinator, has one.
	maxOutcomes = 10000
)

// A DeletedTopic is what the metadata keeps of a topic that can be undeleted. It is immutable.
type DeletedTopic struct {
	ID         protocol.UUID      `json:"id"`
	Name       string             `json:"name"`
	Index      int64              `json:"index"` // of the raft entry; a topic may be deleted again
	Deleted    time.Time          `json:"deleted"`
	Expires    time.Time          `json:"expires"`
	Configs    map[string]string  `json:"configs,omitempty"`
	Partitions []DeletedPartition `json:"partitions"`
	Outcomes   []Outcome          `json:"outcomes,omitempty"`
	// Endings are those of the topic's last undelete. A partition may have had no leader since.
	Endings []Ending `json:"endings,omitempty"`
}

// A DeletedPartition is the state of a partition at the deletion of its topic.
type DeletedPartition struct {
	Replicas    []int32         `json:"replicas"` // the target, during a reassignment
	Directories []protocol.UUID `json:"directories"`
	// Complete has the replicas with all committed records, unless they have crashed. Compared has
	// the further replicas among which the longest log would then have been elected.
	Complete []int32 `json:"complete,omitempty"`
	Compared []int32 `json:"compared,omitempty"`
	// Withdrawn has the replicas that were about to be copied again. They are not kept.
	Withdrawn      []int32 `json:"withdrawn,omitempty"`
	LeaderEpoch    int32   `json:"leaderEpoch"`
	PartitionEpoch int32   `json:"partitionEpoch"`
}

// An Outcome stands for the markers of a transaction that has ended after the deletion of a topic.
// Transactions list topics by name, so it may also be of a later topic with that name.
type Outcome struct {
	ProducerID int64 `json:"producerId"`
	// ProducerEpoch is that of the markers. If Bumped is set, the records have the epoch before it.
	ProducerEpoch int16 `json:"producerEpoch"`
	Bumped        bool  `json:"bumped,omitempty"`
	Commit        bool  `json:"commit,omitempty"`
	// Overtakable means that the topic may already have the producer's next transaction.
	Overtakable bool `json:"overtakable,omitempty"`
}

// Settled reports whether t has the outcome of every transaction that a producer may have left open
// in it.
func (t *DeletedTopic) Settled(producerID int64) bool {
	return len(t.Outcomes) >= maxOutcomes || slices.ContainsFunc(t.Outcomes,
		func(o Outcome) bool { return o.ProducerID == producerID && !o.Overtakable })
}

// Needs reports whether o must be recorded before its transaction completes.
func (t *DeletedTopic) Needs(o Outcome) bool {
	return !t.Settled(o.ProducerID) && !slices.Contains(t.Outcomes, o)
}

// deletedRecord changes the deleted topics. It has one of Keep, Outcome, Purge and Undeleted.
type deletedRecord struct {
	ID        protocol.UUID   `json:"id"`
	Keep      *DeletedTopic   `json:"keep,omitempty"`
	Outcome   *Outcome        `json:"outcome,omitempty"`
	Purge     bool            `json:"purge,omitempty"`
	Undeleted *UndeletedTopic `json:"undeleted,omitempty"`
}

func (r deletedRecord) encode(w *writer) {
	data, _ := json.Marshal(r) // The setting's bounds keep the times below the year 9999.
	w.plain(keyDeleted, func() { w.Text(string(data)) })
}

// deletions is the part of an image that concerns deleted topics. It is immutable.
type deletions struct {
	byID      *iradix.Tree // topic id -> *DeletedTopic
	byName    *iradix.Tree // name, a zero byte and topic id -> *DeletedTopic
	undeleted *iradix.Tree // topic id -> *UndeletedTopic
}

func deletedKey(t *DeletedTopic) []byte { return append([]byte(t.Name+"\x00"), t.ID[:]...) }

func (s *deletions) put(t *DeletedTopic) {
	s.byID, _, _ = s.byID.Insert(t.ID[:], t)
	s.byName, _, _ = s.byName.Insert(deletedKey(t), t)
}

func (s *deletions) remove(id [16]byte) {
	if t := treeValue[*DeletedTopic](s.byID, id[:]); t != nil {
		s.byID, _, _ = s.byID.Delete(id[:])
		s.byName, _, _ = s.byName.Delete(deletedKey(t))
	}
}

// forgetUndeleted follows the removal of a topic.
func (s *deletions) forgetUndeleted(id [16]byte) {
	if _, found := s.undeleted.Get(id[:]); found {
		s.undeleted, _, _ = s.undeleted.Delete(id[:])
	}
}

func (s *deletions) replay(rec deletedRecord) {
	switch t := treeValue[*DeletedTopic](s.byID, rec.ID[:]); {
	case rec.Keep != nil:
		s.put(rec.Keep)
	case rec.Undeleted != nil:
		s.undeleted, _, _ = s.undeleted.Insert(rec.ID[:], rec.Undeleted)
	case rec.Purge:
		s.remove(rec.ID)
	case rec.Outcome != nil && t != nil:
		next := *t
		next.Outcomes = append(slices.Clip(t.Outcomes), *rec.Outcome)
		s.put(&next)
	}
}

func (s *deletions) records() (rs []record) {
	for t := range treeValues[*DeletedTopic](s.byID.Root()) {
		rs = append(rs, deletedRecord{ID: t.ID, Keep: t})
	}
	it := s.undeleted.Root().Iterator()
	for id, u, ok := it.Next(); ok; id, u, ok = it.Next() {
		rs = append(rs, deletedRecord{ID: protocol.UUID(id), Undeleted: u.(*UndeletedTopic)})
	}
	return rs
}

// DeletedTopic returns the deleted topic with an id, or nil unless it can be undeleted.
func (im *Image) DeletedTopic(id [16]byte) *DeletedTopic {
	return treeValue[*DeletedTopic](im.deletions.byID, id[:])
}

// DeletedTopics yields the topics that can be undeleted, sorted by name.
func (im *Image) DeletedTopics() iter.Seq[*DeletedTopic] {
	return treeValues[*DeletedTopic](im.deletions.byName.Root())
}

// NumDeletedTopics returns the number of topics that can be undeleted.
func (im *Image) NumDeletedTopics() int { return im.deletions.byID.Len() }

// UsesUndelete reports whether a topic can be undeleted, or has been.
func (im *Image) UsesUndelete() bool {
	return im.deletions.byID.Len()+im.deletions.undeleted.Len() > 0
}

// DeletedChanged reports whether the deleted topics of two images may differ.
func (im *Image) DeletedChanged(old *Image) bool { return im.deletions != old.deletions }

// DeletedNamed returns the deleted topics that had a name, in the order of their deletion.
func (im *Image) DeletedNamed(name string) (found []*DeletedTopic) {
	if im.NumDeletedTopics() == 0 {
		return nil
	}
	im.deletions.byName.Root().WalkPrefix([]byte(name+"\x00"), func(_ []byte, t any) bool {
		found = append(found, t.(*DeletedTopic))
		return false
	})
	slices.SortStableFunc(found,
		func(a, b *DeletedTopic) int { return cmp.Compare(a.Index, b.Index) })
	return found
}

// A deleter decides which of the topics that one request deletes are kept.
type deleter struct {
	d       *decider
	kept    int
	records []record
}

// remove adds the records that delete t.
func (x *deleter) remove(t *Topic) report.Deletion {
	d := x.d
	level, reason := x.whyFinal(t)
	if reason != "" {
		x.records = append(x.records, removeTopicRecord{t.ID})
		return report.Deletion{Final: reason}
	}
	now := d.now.UTC().Truncate(time.Millisecond)
	kept := &DeletedTopic{
		ID: t.ID, Name: t.Name, Index: cmp.Or(d.index, d.im.Index+1), Deleted: now,
		Expires: now.Add(millis(d.broker(), DeletedRetention)),
		Configs: d.im.Config(kmsg.ConfigResourceTypeTopic, t.Name),
	}
	if u := d.im.Undeleted(t.ID); u != nil {
		kept.Endings = u.Endings
	}
	for i := range t.Partitions {
		kept.Partitions = append(kept.Partitions, deletedPartition(&t.Partitions[i]))
	}
	if x.kept == 0 {
		x.records = append(x.records, level...)
	}
	x.kept++
	x.records = append(x.records, removeTopicRecord{t.ID}, deletedRecord{ID: t.ID, Keep: kept})
	return report.Deletion{Until: kept.Expires}
}

// whyFinal returns the reason why t cannot be kept, or else the records that must precede that.
func (x *deleter) whyFinal(t *Topic) (level []record, reason string) {
	d := x.d
	switch {
	case d.broker().Int(DeletedRetention) == 0:
		return nil, DeletedRetention + " is 0"
	case t.Internal || t.Name == MirrorSamples:
		return nil, "it is an internal topic"
	case d.im.Tiered(t.Name):
		return nil, `it is tiered; "oncelog restore --topic" brings it back from a backup`
	case d.im.Restoring(t.ID) != nil:
		return nil, "it was still being restored"
	case d.im.NumDeletedTopics()+x.kept >= maxDeletedTopics:
		return nil, fmt.Sprintf("the cluster keeps %d deleted topics already", maxDeletedTopics)
	}
	level, err := d.requireSecurityLevel()
	if err != nil {
		return nil, "a node runs an earlier release"
	}
	return level, ""
}

func deletedPartition(p *Partition) DeletedPartition {
	kept := DeletedPartition{
		Replicas: p.target(), Complete: union(p.ISR, p.ELR),
		Withdrawn:   filter(p.Replicas, p.Withdrawn),
		LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch,
	}
	for _, id := range kept.Replicas {
		kept.Directories = append(kept.Directories, p.Directory(id))
	}
	kept.Compared = p.LastKnownELR
	if len(kept.Complete)+len(kept.Compared) == 0 {
		kept.Compared = p.original()
	}
	return kept
}

// An OutcomeReport is a transaction coordinator's request to record an outcome.
type OutcomeReport struct {
	TopicID protocol.UUID `json:"topicId"`
	Index   int64         `json:"index"` // see DeletedTopic
	Outcome Outcome       `json:"outcome"`
	// The coordinator leads this partition of TransactionState at this epoch.
	Shard            int32 `json:"shard"`
	CoordinatorEpoch int32 `json:"coordinatorEpoch"`
}

// RecordOutcome adds an outcome to a deleted topic, if that needs it.
func (c *Controller) RecordOutcome(ctx context.Context, r OutcomeReport) error {
	return c.proposeOrReject(ctx, func(d *decider) ([]record, error) { return d.recordOutcome(r) })
}

func (d *decider) recordOutcome(r OutcomeReport) ([]record, error) {
	// A deposed coordinator may report a transaction whose successor is the open one.
	state := d.im.Topic(TransactionState)
	if state == nil || uint(r.Shard) >= uint(len(state.Partitions)) ||
		state.Partitions[r.Shard].LeaderEpoch != r.CoordinatorEpoch {
		return nil, kerr.NotCoordinator
	}
	if t := d.im.DeletedTopic(r.TopicID); t == nil || t.Index != r.Index || !t.Needs(r.Outcome) {
		return nil, nil
	}
	return []record{deletedRecord{ID: r.TopicID, Outcome: &r.Outcome}}, nil
}

// A PurgeOrder makes the deletion of a topic final.
type PurgeOrder struct {
	TopicID protocol.UUID `json:"topicId"`
	Index   int64         `json:"index"` // see DeletedTopic
	// IfExpired leaves the decision to the controller's clock.
	IfExpired bool `json:"ifExpired,omitempty"`
}

// Purge carries out an order. After it has succeeded, the topic is gone for good.
func (c *Controller) Purge(ctx context.Context, o PurgeOrder) error {
	return c.proposeOrReject(ctx, func(d *decider) ([]record, error) { return d.purge(o) })
}

func (d *decider) purge(o PurgeOrder) ([]record, error) {
	switch t := d.im.DeletedTopic(o.TopicID); {
	case d.im.TopicByID(o.TopicID) != nil, t != nil && t.Index != o.Index:
		return nil, reject(kerr.InvalidRequest, "the topic has been undeleted meanwhile")
	case t == nil:
		return nil, nil
	case o.IfExpired && d.now.Before(t.Expires):
		return nil, reject(kerr.InvalidRequest, "the topic has not expired yet")
	}
	return []record{deletedRecord{ID: o.TopicID, Purge: true}}, nil
}
