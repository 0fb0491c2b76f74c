package relay

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
	"oncelog/internal/outbox"
	"oncelog/internal/request"
	"oncelog/protocol"
	"oncelog/survey"
)

// One topic may have gone back in time
//
// The restore of a topic or of one node, and a promotion that keeps all records, lose records but
// not their receipts. So each receipt marks the last record in each partition. After a recovery, a
// relay checks a topic's marks before it writes there, and it watches all topics.

// appendSkew is by how much a broker's clock may differ from the relay's.
const appendSkew = time.Minute

var errUnsure = errors.New("a partition has no leader that answers")

// A checkedTopic has all the records that its mark names.
type checkedTopic struct {
	id         string // as in a mark
	partitions int32
	epochs     string // of its leaders; a log goes back only with a new one
}

// A topicView is what the brokers say about a topic.
type topicView struct {
	checkedTopic
	name     string
	metadata kmsg.MetadataResponseTopic
	ends     map[int32]int64 // of the partitions whose leaders have answered
}

func (v topicView) isReadable() bool {
	return v.metadata.AuthorizedOperations&(1<<kmsg.ACLOperationRead) != 0
}

// replaces reports whether the topic has taken the place of the mark's, in the same cluster.
func (v topicView) replaces(mark outbox.Mark) bool {
	cluster, _, _ := strings.Cut(v.id, "/")
	return v.id != mark.ID && strings.HasPrefix(mark.ID, cluster+"/")
}

// checkTopicsOf checks the topics of records, and reports whether the records must wait, because
// one of those topics has lost records or may have.
func (r *relay) checkTopicsOf(ctx context.Context, records []*kgo.Record) (wait bool, _ error) {
	var names []string
	for _, record := range records {
		_, checked := r.checked[record.Topic]
		if !checked && !slices.Contains(names, record.Topic) {
			names = append(names, record.Topic)
		}
	}
	losses, err := r.findLosses(ctx, names)
	if err == nil {
		err = r.mend(ctx, losses)
	}
	isUnsure := func(name string) bool { return r.unsure[name] }
	return len(losses) > 0 || slices.ContainsFunc(names, isUnsure), err
}

// watchTopics checks all topics with a mark, and reports whether it could.
func (r *relay) watchTopics(ctx context.Context) (complete bool, _ error) {
	briefly, cancel := context.WithTimeout(ctx, watchInterval)
	defer cancel()
	names := slices.AppendSeq(slices.Collect(maps.Keys(r.last.Marks)), maps.Keys(r.unsure))
	losses, failed := r.findLosses(briefly, slices.Compact(slices.Sorted(slices.Values(names))))
	failed = cmp.Or(failed, briefly.Err())
	err := r.mend(ctx, losses)
	return failed == nil && len(r.unsure) == 0, err
}

// findLosses notes the topics that have their last records as checked, and returns the losses of
// the others. It passes over topics that do not exist.
func (r *relay) findLosses(ctx context.Context, names []string) (losses []loss, _ error) {
	views, err := r.view(ctx, names)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		delete(r.unsure, name)
		v, exists := views[name]
		if !exists {
			delete(r.checked, name)
			continue
		}
		partitions, err := r.lostPartitions(ctx, v)
		if err == nil && partitions != nil {
			err = r.checkCurrent(ctx, v)
		}
		switch {
		case err != nil && ctx.Err() != nil: // The next write checks it without that limit.
			delete(r.checked, name)
		case err != nil:
			r.noteUnsure(name, err)
		case partitions != nil:
			delete(r.checked, name)
			losses = append(losses, loss{v, partitions})
		default:
			r.noteChecked(v, r.last.Marks[name])
		}
	}
	return losses, nil
}

// noteUnsure holds up the rows of a topic until a watch has checked it.
func (r *relay) noteUnsure(topic string, why error) {
	delete(r.checked, topic)
	r.unsure[topic] = true
	r.say("The rows of topic %q wait until the relay can tell whether it has lost records: %v",
		topic, why)
}

// noteChecked gives a topic a mark that holds for it. The next receipt stores that.
func (r *relay) noteChecked(v topicView, mark outbox.Mark) {
	r.checked[v.name] = v.checkedTopic
	delete(r.history.overwritten, v.name)
	if mark.ID != "" && mark.ID != v.id {
		mark.ID = v.id
		r.setMark(v.name, mark)
	}
}

func (r *relay) setMark(topic string, mark outbox.Mark) {
	r.last.Marks = r.last.Marks.Clone()
	r.last.Marks[topic] = mark
}

// view describes those of the topics that exist.
func (r *relay) view(ctx context.Context, names []string) (map[string]topicView, error) {
	if len(names) == 0 {
		return nil, nil
	}
	req := kclient.NamedTopics(names...)
	req.IncludeTopicAuthorizedOperations = true
	m, err := r.client.Metadata(ctx, req)
	if err != nil {
		return nil, err
	}
	m.Topics = slices.DeleteFunc(m.Topics, func(t kmsg.MetadataResponseTopic) bool {
		return t.ErrorCode != 0 || len(t.Partitions) == 0
	})
	ends := r.endsOf(ctx, kclient.PartitionsOf(m.Topics...))
	views := map[string]topicView{}
	for _, t := range m.Topics {
		id := digest(*cmp.Or(m.ClusterID, new(""))) + "/" + digest(t.TopicID)
		checked := checkedTopic{id, int32(len(t.Partitions)), digest(epochsOf(t))}
		views[*t.Topic] = topicView{checked, *t.Topic, t, ends[*t.Topic]}
	}
	return views, nil
}

func epochsOf(t kmsg.MetadataResponseTopic) map[int32]int32 {
	epochs := map[int32]int32{}
	for _, p := range t.Partitions {
		epochs[p.Partition] = p.LeaderEpoch
	}
	return epochs
}

// endsOf returns the high watermarks in the topics with a mark, as far as their leaders answer.
func (r *relay) endsOf(
	ctx context.Context, partitions []survey.TopicPartition,
) map[string]map[int32]int64 {
	led := map[string][]survey.TopicPartition{}
	ends := map[string]map[int32]int64{}
	for _, p := range partitions {
		_, marked := r.last.Marks[p.Topic]
		if leader := r.client.Leader(p); marked && leader != "" {
			led[leader] = append(led[leader], p)
			ends[p.Topic] = map[int32]int64{}
		}
	}
	for leader, partitions := range led {
		found, _, _ := survey.ListOffsets(ctx, r.client.At(leader), partitions, kclient.Latest,
			kclient.ReadUncommitted)
		for p, end := range found {
			ends[p.Topic][p.Partition] = end
		}
	}
	return ends
}

// lostPartitions returns the partitions of a topic that lack their last record.
func (r *relay) lostPartitions(ctx context.Context, v topicView) (partitions []int32, _ error) {
	mark := r.last.Marks[v.name]
	overwritten := r.history.overwritten[v.name]
	checked := r.checked[v.name] == v.checkedTopic && !overwritten
	var newest sighting
	for i, marked := range mark.Ends {
		partition := int32(i)
		end, answered := v.ends[partition]
		isLost := false
		switch {
		case marked == 0:
		case partition >= v.partitions:
			isLost = true
		case !answered:
			return nil, errUnsure
		case end < marked:
			isLost = true
		case checked:
		case !v.isReadable(): // Only the marker may follow, unless others have written since.
			isLost = overwritten || v.replaces(mark) && end > marked+1
		default:
			found, err := r.findMarked(ctx, v, partition, mark)
			if err != nil {
				return nil, err
			}
			isLost = found.presence == lost
			if found.millis > newest.millis {
				newest = found
			}
		}
		if isLost {
			partitions = append(partitions, partition)
		}
	}
	// A backup from before rows were sent again has other records at their offsets.
	if partitions == nil && v.replaces(mark) && newest.millis > 0 && newest.millis < mark.Time {
		return []int32{newest.partition}, nil
	}
	return partitions, nil
}

// A sighting is what a partition has at the offset of its mark.
type sighting struct {
	presence
	partition int32
	millis    int64 // the latest time at which the record there may have been written, or 0
}

// findMarked looks for the last record of a partition whose log reaches beyond it.
func (r *relay) findMarked(
	ctx context.Context, v topicView, partition int32, mark outbox.Mark,
) (sighting, error) {
	offset := mark.Ends[partition] - 1
	leader := r.client.At(r.client.Leader(kclient.PartitionOf(v.name, partition)))
	for _, committed := range []bool{true, false} {
		req := request.Fetch(1, committed)
		request.AddPartition(req, v.name, partition, offset, 1)
		resp, err := req.RequestWith(ctx, leader)
		if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return sighting{}, cmp.Or(err, errUnsure)
		}
		p := &resp.Topics[0].Partitions[0]
		if committed && p.ErrorCode == 0 && p.LastStableOffset <= offset {
			continue // An open transaction hides the offset.
		}
		found, err := sightingIn(p, offset, mark.Time)
		if found.presence == compacted && v.replaces(mark) {
			found.presence = lost // What compaction has removed may have followed the restore.
		}
		return found, err
	}
	return sighting{}, errUnsure
}

// sightingIn judges the result of a fetch at the offset of a record that had been written by a
// time. The restore of a topic changes the epochs of its producers, so those are not compared.
func sightingIn(p *kmsg.FetchResponseTopicPartition, offset, millis int64) (sighting, error) {
	found := sighting{presence: present, partition: p.Partition}
	batch, _, err := protocol.SplitBatch(p.RecordBatches)
	switch {
	case p.ErrorCode == kerr.OffsetOutOfRange.Code: // Retention has removed the record.
		return found, nil
	case p.ErrorCode != 0:
		return found, kerr.ErrorForCode(p.ErrorCode)
	case p.HighWatermark <= offset: // The log has just been longer.
		return found, errUnsure
	case err != nil: // Compaction has left nothing from there on.
		found.presence = compacted
		return found, nil
	}
	h := batch.Header()
	skew := int64(0)
	if h.LogAppendTime() {
		skew = appendSkew.Milliseconds()
	}
	isAborted := slices.ContainsFunc(p.AbortedTransactions,
		func(t kmsg.FetchResponseTopicPartitionAbortedTransaction) bool {
			return t.ProducerID == h.ProducerID && t.FirstOffset <= offset
		})
	switch {
	case h.BaseOffset > offset || h.LastOffset() < offset:
		found.presence = compacted
	case isAborted || h.Control() || !h.Transactional() || h.MaxTimestamp > millis+skew:
		found.presence = lost
	default:
		found.millis = h.MaxTimestamp + skew
	}
	return found, nil
}

// checkCurrent returns an error unless most brokers confirm a view, and none knows later leaders.
// A deposed leader reports an end of the log that is before the last record.
func (r *relay) checkCurrent(ctx context.Context, v topicView) error {
	epochs := epochsOf(v.metadata)
	isLater := func(p kmsg.MetadataResponseTopicPartition) bool {
		epoch, known := epochs[p.Partition]
		return !known || p.LeaderEpoch > epoch
	}
	agreeing := 0
	for _, address := range r.client.Brokers {
		briefly, cancel := context.WithTimeout(ctx, watchInterval/4)
		m, err := kclient.NamedTopics(v.name).RequestWith(briefly, r.client.At(address))
		cancel()
		if err != nil || len(m.Topics) != 1 {
			continue
		}
		t := m.Topics[0]
		if t.TopicID != v.metadata.TopicID || slices.ContainsFunc(t.Partitions, isLater) {
			return errUnsure
		}
		agreeing++
	}
	if 2*agreeing <= len(r.client.Brokers) {
		return errUnsure
	}
	return nil
}
