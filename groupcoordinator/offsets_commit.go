package groupcoordinator

import (
	"cmp"
	"time"
	"unicode/utf16"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/coordinator"
)

// OffsetCommit commits offsets and replies with a *kmsg.OffsetCommitResponse. Every topic in r must
// exist and have both its name and id set.
func (m *Machine) OffsetCommit(
	now time.Time, to coordinator.Token, r *kmsg.OffsetCommitRequest,
) coordinator.Output {
	from := committer{
		memberID: r.MemberID, instanceID: r.InstanceID, generation: r.Generation,
		supportsGroupNotFound: r.Version >= 9,
	}
	return m.commitOffsets(now, to, r, from)
}

func (m *Machine) commitOffsets(
	now time.Time, to coordinator.Token, r *kmsg.OffsetCommitRequest, from committer,
) coordinator.Output {
	fence, err := m.checkCommit(now, r.Group, from)
	fence = m.guardSuccessors(fence, r.Group, -1)
	for i := 0; fence != nil && i < len(r.Topics); i++ {
		for _, p := range r.Topics[i].Partitions {
			err = cmp.Or(err, fence(r.Topics[i].Topic, r.Topics[i].TopicID, p.Partition))
		}
	}
	batch := commitBatch{group: r.Group, err: err, maxMetadata: int(m.settings.MetadataMaxBytes)}
	batch.preallocate(r)
	c := commit{commitTime: millis(now), expireTime: noTimestamp}
	if r.RetentionTimeMillis != -1 && r.Version >= 2 && r.Version <= 4 {
		c.expireTime = c.commitTime + r.RetentionTimeMillis
	}

	resp := kmsg.NewPtrOffsetCommitResponse()
	resp.Version = r.Version
	resp.Topics = make([]kmsg.OffsetCommitResponseTopic, len(r.Topics))
	for i := range r.Topics {
		t := &r.Topics[i]
		rows := make([]kmsg.OffsetCommitResponseTopicPartition, len(t.Partitions))
		for j := range t.Partitions {
			p := &t.Partitions[j]
			c.offset = p.Offset
			c.leaderEpoch = p.LeaderEpoch
			c.metadata = stringOrEmpty(p.Metadata)
			c.topicID = t.TopicID
			rows[j].Partition = p.Partition
			rows[j].ErrorCode = batch.add(t.Topic, p.Partition, &c)
		}
		resp.Topics[i] = kmsg.OffsetCommitResponseTopic{
			Topic: t.Topic, TopicID: t.TopicID, Partitions: rows,
		}
	}
	m.noteCommits(now, len(batch.records))
	out := to.Reply(resp)
	out.Batch.Records = batch.records
	return out
}

// TxnOffsetCommit commits offsets within a transaction and replies with a
// *kmsg.TxnOffsetCommitResponse. Every topic in r must exist and have both its name and id set. The
// caller must have verified the transaction; guard is the result, and is passed to the log.
func (m *Machine) TxnOffsetCommit(
	now time.Time, to coordinator.Token, r *kmsg.TxnOffsetCommitRequest, guard any,
) coordinator.Output {
	from := committer{generation: -1, transactional: true, supportsGroupNotFound: r.Version >= 6}
	if r.Version >= 3 {
		from.memberID = r.MemberID
		from.instanceID = r.InstanceID
		from.generation = r.Generation
	}
	fence, err := m.checkCommit(now, r.Group, from)
	fence = m.guardSuccessors(fence, r.Group, r.ProducerID)
	for i := 0; fence != nil && i < len(r.Topics); i++ {
		for _, p := range r.Topics[i].Partitions {
			err = cmp.Or(err, fence(r.Topics[i].Topic, r.Topics[i].TopicID, p.Partition))
		}
	}
	if err == kerr.StaleMemberEpoch && r.Version < 6 {
		err = kerr.IllegalGeneration
	}
	batch := commitBatch{group: r.Group, err: err, maxMetadata: int(m.settings.MetadataMaxBytes)}
	c := commit{commitTime: millis(now), expireTime: noTimestamp}

	resp := kmsg.NewPtrTxnOffsetCommitResponse()
	resp.Version = r.Version
	resp.Topics = make([]kmsg.TxnOffsetCommitResponseTopic, len(r.Topics))
	for i := range r.Topics {
		t := &r.Topics[i]
		rows := make([]kmsg.TxnOffsetCommitResponseTopicPartition, len(t.Partitions))
		for j := range t.Partitions {
			p := &t.Partitions[j]
			c.offset = p.Offset
			c.leaderEpoch = p.LeaderEpoch
			c.metadata = stringOrEmpty(p.Metadata)
			c.topicID = t.TopicID
			rows[j].Partition = p.Partition
			rows[j].ErrorCode = batch.add(t.Topic, p.Partition, &c)
		}
		resp.Topics[i] = kmsg.TxnOffsetCommitResponseTopic{
			Topic: t.Topic, TopicID: t.TopicID, Partitions: rows,
		}
	}
	m.noteCommits(now, len(batch.records))
	out := to.Reply(resp)
	out.Batch.Records = batch.records
	if len(batch.records) > 0 {
		out.Batch.Transactional = true
		out.Batch.ProducerID = r.ProducerID
		out.Batch.ProducerEpoch = r.ProducerEpoch
		out.Batch.Guard = guard
	}
	return out
}

// committer describes the sender of an OffsetCommit or TxnOffsetCommit request.
type committer struct {
	memberID   string
	instanceID *string
	generation int32 // negative if the sender is not a member

	transactional         bool
	supportsGroupNotFound bool // the request version allows GROUP_ID_NOT_FOUND
}

func (c committer) anonymous() bool {
	return c.generation < 0 && c.memberID == "" && c.instanceID == nil
}

// checkCommit checks that the sender may commit offsets for a group. If it returns a fence, every
// partition must also pass that. A transactional commit may be anonymous in any state.
func (m *Machine) checkCommit(
	now time.Time, groupID string, from committer,
) (commitFence, *kerr.Error) {
	switch g := m.groups[groupID]; {
	case g == nil || g.modern == nil:
		return nil, m.checkClassicCommit(now, groupID, from)
	case g.kind == kindShare:
		return nil, kerr.GroupIDNotFound
	case from.anonymous() && from.transactional:
		return nil, nil
	default:
		return g.modern.checkCommit(from)
	}
}

// checkClassicCommit is checkCommit for a classic or absent group. A member's plain commit also
// renews its session. A transactional one is accepted while the group waits for its assignment.
func (m *Machine) checkClassicCommit(now time.Time, groupID string, from committer) *kerr.Error {
	g := m.groups[groupID]
	if g == nil {
		switch {
		case len(groupID) > maxStringBytes:
			return kerr.InvalidGroupID
		case from.generation < 0 && !m.hasRoom(groupID):
			return kerr.PolicyViolation
		case from.generation < 0:
			return nil // the commit creates an empty group
		case from.supportsGroupNotFound:
			return kerr.GroupIDNotFound
		default:
			return kerr.IllegalGeneration
		}
	}
	anonymous := from.anonymous()
	switch {
	case anonymous && from.transactional:
		return nil
	case from.generation < 0 && g.state == stateEmpty:
		return nil
	case anonymous:
		return kerr.UnknownMemberID
	}
	if err := g.checkMember(from.memberID, from.instanceID); err != nil {
		return err
	}
	switch {
	case from.generation != g.generation:
		return kerr.IllegalGeneration
	case from.transactional:
		return nil
	case g.state == stateCompletingRebalance:
		return kerr.RebalanceInProgress
	}
	g.renewSession(now, g.members[from.memberID])
	return nil
}

// commitBatch collects the records of one commit request.
type commitBatch struct {
	group       string
	maxMetadata int         // offset.metadata.max.bytes
	err         *kerr.Error // if set, every partition is rejected with it
	buffer      []byte      // backs the keys and values of records
	records     []coordinator.KeyValue
}

// preallocate makes room for all offsets of r.
func (b *commitBatch) preallocate(r *kmsg.OffsetCommitRequest) {
	size := 0
	count := 0
	for i := range r.Topics {
		t := &r.Topics[i]
		for j := range t.Partitions {
			size += maxCommitSize(r.Group, t.Topic, stringOrEmpty(t.Partitions[j].Metadata))
		}
		count += len(t.Partitions)
	}
	b.buffer = make([]byte, 0, size)
	b.records = make([]coordinator.KeyValue, 0, count)
}

// add adds the record of c unless it is rejected. It returns the partition's error code.
func (b *commitBatch) add(topic string, partition int32, c *commit) int16 {
	switch {
	case b.err != nil:
		return b.err.Code
	case metadataTooLong(c.metadata, b.maxMetadata):
		return kerr.OffsetMetadataTooLarge.Code
	}
	var record coordinator.KeyValue
	b.buffer, record = appendCommit(b.buffer, b.group, topic, partition, c)
	b.records = append(b.records, record)
	return 0
}

// metadataTooLong reports whether metadata exceeds offset.metadata.max.bytes. Like Kafka, it counts
// UTF-16 code units.
func metadataTooLong(metadata string, limit int) bool {
	if len(metadata) <= limit {
		return false
	}
	units := 0
	for _, r := range metadata {
		units += max(utf16.RuneLen(r), 1)
	}
	return units > limit
}

// noteCommits counts n committed offsets and ensures that the expiry sweep is scheduled.
func (m *Machine) noteCommits(now time.Time, n int) {
	if n > 0 {
		m.metrics.committed(n)
		m.sweeper.arm(now)
	}
}
