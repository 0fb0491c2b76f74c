package relay

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
	"oncelog/internal/outbox"
	"oncelog/survey"
)

// One topic may have gone back in time
//
// The restore of a topic or of one node, and a promotion that keeps all records, lose records but
// not their receipts. So each receipt marks the last record in each partition. After a recovery, a
// relay checks a topic's marks before it writes there, and it watches all topics.

var (
	errUnsure    = errors.New("a partition has no leader that answers")
	errNewLeader = errors.New("a partition has got another leader during the round")
)

// A checkedTopic has all the records that its mark names.
type checkedTopic struct {
	id     string  // as in a mark
	epochs []int32 // of its leaders, by partition; a log goes back only with a new one
}

func (t checkedTopic) partitions() int32 { return int32(len(t.epochs)) }

// epochOf returns 0 for a partition that was added later.
func (t checkedTopic) epochOf(partition int32) int32 {
	if partition >= t.partitions() {
		return 0
	}
	return t.epochs[partition]
}

// hasLogOf reports whether a partition is the same, with the same leader, in another description.
func (t checkedTopic) hasLogOf(other checkedTopic, partition int32) bool {
	return t.id == other.id && partition < min(t.partitions(), other.partitions()) &&
		t.epochs[partition] == other.epochs[partition]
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

// mirrors reports whether the topic is the mark's, in another cluster.
func (v topicView) mirrors(mark outbox.Mark) bool {
	_, topic, _ := strings.Cut(v.id, "/")
	return v.id != mark.ID && strings.HasSuffix(mark.ID, "/"+topic)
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
	if err == nil && r.epochsChanged { // An idle relay would not store them otherwise.
		r.epochsChanged = false
		err = r.producer.commitReceipt(context.WithoutCancel(ctx), r.id, r.last)
		err = cmp.Or(err, r.producer.checkEnded())
	}
	r.showBlocked()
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
		wasUnsure := r.unsure[name]
		delete(r.unsure, name)
		v, exists := views[name]
		if !exists {
			delete(r.checked, name)
			continue
		}
		l, err := r.lossOf(ctx, v)
		if err == nil && l.lost != nil {
			err = r.checkCurrent(ctx, v)
		}
		switch {
		case err != nil && ctx.Err() != nil && !wasUnsure: // The next write has no such limit.
			delete(r.checked, name)
		case err != nil:
			r.noteUnsure(name, err)
		case l.lost != nil:
			delete(r.checked, name)
			losses = append(losses, l)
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
	r.showBlocked()
	const text = "The rows of topic %q wait until the relay can tell whether it has lost " +
		"records: %v"
	if errors.As(why, new(outbox.SetupError)) { // Each question has its own answer.
		r.remind(topic, text, topic, why)
	} else if time.Since(r.history.unsureSaid) > time.Minute {
		r.history.unsureSaid = time.Now()
		r.Notef(text, topic, why)
	}
}

// noteChecked gives a topic a mark that holds for it. The next receipt stores that.
func (r *relay) noteChecked(v topicView, mark outbox.Mark) {
	r.checked[v.name] = v.checkedTopic
	delete(r.history.overwritten, v.name)
	if !v.isReadable() && !r.history.unreadable {
		r.history.unreadable = true
		r.Notef("This user may not read topic %q, so the relay may not notice if it loses "+
			"records. Give the user the right read on the relay's topics.", v.name)
	}
	if mark.ID != "" && mark.ID != v.id {
		r.setMark(v.name, withID(mark, v.id, max(r.history.sent, r.received)))
	}
}

func (r *relay) setMark(topic string, mark outbox.Mark) {
	r.last.Marks = r.last.Marks.Clone()
	r.last.Marks[topic] = mark
}

func (r *relay) setEpoch(topic string, partition, epoch int32) {
	mark := r.last.Marks[topic]
	mark.Ends = slices.Clone(mark.Ends)
	mark.Ends[partition].Epoch = epoch
	r.epochsChanged = true
	r.setMark(topic, mark)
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
		views[*t.Topic] = topicView{checkedOf(m, t), *t.Topic, t, ends[*t.Topic]}
	}
	return views, nil
}

func checkedOf(m *kmsg.MetadataResponse, t kmsg.MetadataResponseTopic) checkedTopic {
	epochs := make([]int32, len(t.Partitions))
	for _, p := range t.Partitions {
		if p.Partition >= 0 && int(p.Partition) < len(epochs) {
			epochs[p.Partition] = p.LeaderEpoch
		}
	}
	return checkedTopic{digest(*cmp.Or(m.ClusterID, new(""))) + "/" + digest(t.TopicID), epochs}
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

// checkLeaders fails unless written records have gone to the logs that were checked. A new leader
// may lack the records of the old marks, which the new marks would hide.
func (r *relay) checkLeaders(ctx context.Context, records []*kgo.Record) error {
	written := map[survey.TopicPartition]bool{}
	for _, record := range records {
		written[kclient.PartitionOf(record.Topic, record.Partition)] = true
	}
	led := map[int32][]survey.TopicPartition{}
	for p := range written {
		leader, _, _ := r.producer.PartitionLeader(p.Topic, p.Partition)
		led[leader] = append(led[leader], p)
	}
	for _, leader := range slices.Sorted(maps.Keys(led)) {
		address := r.client.Brokers[leader]
		if address == "" {
			return errNewLeader
		}
		names := slices.Sorted(maps.Keys(kclient.ByTopic(led[leader])))
		m, err := kclient.NamedTopics(names...).RequestWith(ctx, r.client.At(address))
		if err != nil {
			return err
		}
		current := map[string]checkedTopic{}
		for _, t := range m.Topics {
			current[*cmp.Or(t.Topic, new(""))] = checkedOf(m, t)
		}
		for _, p := range led[leader] {
			if !r.checked[p.Topic].hasLogOf(current[p.Topic], p.Partition) {
				return errNewLeader
			}
		}
	}
	return nil
}
