package cluster

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
)

const (
	// maxRestores bounds the running restores of topics, together with the finished ones.
	maxRestores = 32
	// maxLosses is the number in a restore from which those of a partition are joined.
	maxLosses = 100
)

// restores is the record of all restores of topics, oldest first. It is immutable.
type restores []report.TopicRestore

func (r restores) encode(w *writer) {
	data, _ := json.Marshal(r) // The value was decoded from JSON.
	w.plain(keyRestores, func() { w.Text(string(data)) })
}

// Restores returns the running restores of topics, and the last finished ones. The caller must not
// change them.
func (im *Image) Restores() []report.TopicRestore { return im.restores }

// Restoring returns the restore of a topic unless that is finished. It returns nil for most.
func (im *Image) Restoring(topicID [16]byte) *report.TopicRestore {
	for i := range im.restores {
		if r := &im.restores[i]; r.TopicID == topicID && r.Phase != report.Restored {
			return r
		}
	}
	return nil
}

func (e *edit) removeRestore(topicID [16]byte) {
	e.im.restores = slices.DeleteFunc(slices.Clone(e.im.restores),
		func(r report.TopicRestore) bool { return r.TopicID == topicID })
}

// A RestoreChange begins or advances the restore of a topic. It has one of its last five fields.
type RestoreChange struct {
	TopicID [16]byte

	Begin   *RestoredTopic `json:",omitempty"`
	Partial bool           `json:",omitempty"` // losses are accepted from now on
	// Groups is the number of groups whose offsets are restored.
	Groups *int         `json:",omitempty"`
	Loss   *report.Loss `json:",omitempty"`
	// Finish has the leader epoch at which each partition is complete.
	Finish []int32 `json:",omitempty"`
}

// A RestoredTopic is what the controller creates for a restore.
type RestoredTopic struct {
	report.TopicRestore
	Replicas    int16 // -1 for the default
	LeaderEpoch int32
	Configs     map[string]string
}

func (d *decider) changeRestore(c *RestoreChange) ([]record, error) {
	if c.Begin != nil {
		return d.beginRestore(c.Begin)
	}
	current := d.im.Restoring(c.TopicID)
	t := d.im.TopicByID(c.TopicID)
	if current == nil || t == nil {
		return nil, reject(kerr.InvalidUpdateVersion, "The restore has ended.")
	}
	r := *current
	var records []record
	switch {
	case c.Partial:
		r.Partial = true
	case c.Groups != nil && r.Phase == report.RestoringOffsets:
		r.Groups = *c.Groups
		r.Phase = report.RestoringRecords
	case c.Loss != nil:
		r.Losses = withLoss(r.Losses, *c.Loss)
	case c.Finish != nil && r.Phase == report.RestoringRecords:
		for i, p := range t.Partitions {
			if i >= len(c.Finish) || c.Finish[i] != p.LeaderEpoch {
				return nil, reject(kerr.InvalidUpdateVersion, "A leader has changed meanwhile.")
			}
			// The new epoch makes each replica look at the topic again.
			records = append(records, partitionChangeRecord{
				topicID: t.ID, index: int32(i), leader: p.Leader, recovery: sameRecovery,
			})
		}
		r.Phase = report.Restored
	default:
		return nil, reject(kerr.InvalidUpdateVersion, "The restore has advanced meanwhile.")
	}
	all := slices.Clone(d.im.restores)
	all[slices.IndexFunc(all,
		func(o report.TopicRestore) bool { return o.TopicID == r.TopicID })] = r
	return append(records, all), nil
}

// withLoss returns a new slice, in which l may have been joined with another loss.
func withLoss(losses []report.Loss, l report.Loss) []report.Loss {
	losses = slices.Clone(losses)
	for i, other := range slices.Backward(losses) {
		adjoins := l.From <= other.To && other.From <= l.To
		if other.Partition == l.Partition && (adjoins || len(losses) >= maxLosses) {
			losses[i].From = min(other.From, l.From)
			losses[i].To = max(other.To, l.To)
			if l.Aborted > 0 && (other.Aborted == 0 || l.AbortedFrom < other.AbortedFrom) {
				losses[i].AbortedFrom = l.AbortedFrom
			}
			if l.From >= other.To { // otherwise it is a repetition
				losses[i].Aborted += l.Aborted
			}
			return losses
		}
	}
	return append(losses, l)
}

func (d *decider) beginRestore(t *RestoredTopic) ([]record, error) {
	if err := d.checkNotMirror(); err != nil {
		return nil, err
	}
	if err := d.checkNoCut(t.Topic); err != nil && d.im.mirror.CutIDs == nil {
		return nil, err
	}
	all := slices.Clone(d.im.restores)
	finished := func(r report.TopicRestore) bool { return r.Phase == report.Restored }
	switch oldest := slices.IndexFunc(all, finished); {
	case d.im.TopicByID(t.TopicID) != nil, t.Partitions > maxRecordsPerRequest:
		return nil, reject(kerr.InvalidRequest, "The topic cannot be created.")
	case len(all) < maxRestores:
	case oldest < 0:
		return nil, reject(kerr.PolicyViolation,
			"%d topics are being restored. Wait until one has finished.", len(all))
	default:
		all = slices.Delete(all, oldest, oldest+1)
	}
	level, err := d.requireHistoryLevel()
	if err != nil {
		return nil, err
	}
	req := kmsg.CreateTopicsRequestTopic{
		Topic: t.Topic, NumPartitions: t.Partitions, ReplicationFactor: t.Replicas,
	}
	for _, key := range slices.Sorted(maps.Keys(t.Configs)) {
		req.Configs = append(req.Configs,
			kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: new(t.Configs[key])})
	}
	defer func(newID func() [16]byte) { d.newID = newID }(d.newID)
	d.newID = func() [16]byte { return t.TopicID }
	created, err := d.createTopic(&req, new(kmsg.CreateTopicsResponseTopic), 0, d.newGrowth())
	if err != nil {
		return nil, err
	}
	partitions := created[0].(topicRecord).partitions
	for i := range partitions {
		partitions[i].LeaderEpoch = t.LeaderEpoch
	}
	return slices.Concat(level, created, []record{append(all, t.TopicRestore)}), nil
}
