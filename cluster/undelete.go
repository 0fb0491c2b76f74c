package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/prose"
	"oncelog/protocol"
	"oncelog/protocol/report"
)

// An undelete creates the topic again with its old id, in one entry. Nothing is replicated while a
// topic is deleted, so the ISR is chosen from what the brokers report of their copies:
//
//   - A copy has all committed records if its replica was complete at the deletion, and the same
//     process has synced and closed it. All such copies form the ISR.
//   - Any other copy may have lost its tail in a crash. Without a copy of the first kind, the
//     longest leads alone, provided that all replicas that were complete have reported theirs.
//   - Otherwise the partition has a gap, which the operator must accept.
//
// The other replicas follow the leader, from their own copies if they have any.

// An UndeletedTopic tells the leaders of a topic how to end the transactions that were open in it.
type UndeletedTopic struct {
	// LeaderEpoch is the first one after the undelete. A transaction that began before it is
	// aborted, unless it has an ending that commits it.
	LeaderEpoch int32     `json:"leaderEpoch"`
	Endings     []Ending  `json:"endings,omitempty"`
	Time        time.Time `json:"time,omitzero"`
	// Empty has the partitions that begin anew, because no intact copy was available.
	Empty []int32 `json:"empty,omitempty"`
	// Renamed means that a mirror has only given its copy the source's new name. The source has
	// ended the transactions.
	Renamed bool `json:"renamed,omitempty"`
}

// An Ending is the outcome of one transaction in one partition.
type Ending struct {
	Partition   int32 `json:"partition"`
	ProducerID  int64 `json:"producerId"`
	FirstOffset int64 `json:"firstOffset"`
	Commit      bool  `json:"commit,omitempty"`
}

// Undeleted returns nil unless a topic has been undeleted.
func (im *Image) Undeleted(id [16]byte) *UndeletedTopic {
	u := treeValue[*UndeletedTopic](im.deletions.undeleted, id[:])
	if u == nil || im.TopicByID(id) == nil { // A repair may have left the topic out.
		return nil
	}
	return u
}

// leastEpoch returns the lowest leader epoch that a partition of a topic may get. With a lower one,
// its transactions would count as open at the topic's deletion, and be aborted.
func (im *Image) leastEpoch(id [16]byte) int32 {
	if u := treeValue[*UndeletedTopic](im.deletions.undeleted, id[:]); u != nil {
		return u.LeaderEpoch
	}
	return 0
}

// A KeptCopy is what a broker reports of its intact replica of a deleted topic.
type KeptCopy struct {
	Broker      int32         `json:"broker"`
	BrokerEpoch int64         `json:"brokerEpoch"`
	Partition   int32         `json:"partition"`
	Directory   protocol.UUID `json:"directory"`
	// Witnessed is the Index of the deletion, if the replica was running when it was deleted.
	Witnessed int64 `json:"witnessed,omitempty"`
	Doubtful  bool  `json:"doubtful,omitempty"` // the broker has found records missing on its disk
	Trimmed   bool  `json:"trimmed,omitempty"`  // a disk budget has deleted more than the leader's

	Start     int64             `json:"start"`
	End       int64             `json:"end"`
	LastEpoch int32             `json:"lastEpoch"` // of the last batch; -1 if there is none
	Bytes     int64             `json:"bytes"`
	Open      []OpenTransaction `json:"open,omitempty"`
}

// An OpenTransaction has no marker in a kept copy.
type OpenTransaction struct {
	ProducerID    int64 `json:"producerId"`
	ProducerEpoch int16 `json:"producerEpoch"`
	FirstOffset   int64 `json:"firstOffset"`
}

// An UndeletePlan is the choice among the copies of a deleted topic.
type UndeletePlan struct {
	// Chosen has the copies that form the ISR of each partition, with the leader's first.
	Chosen [][]KeptCopy
	Bytes  int64 // of the leaders' copies
	Gaps   []report.Gap
}

// PlanUndelete chooses among the copies that the brokers have reported.
func (im *Image) PlanUndelete(t *DeletedTopic, copies []KeptCopy) UndeletePlan {
	usable := map[int32]map[int32]KeptCopy{} // by partition and broker
	for _, c := range copies {
		if b := im.Broker(c.Broker); b != nil && b.Epoch == c.BrokerEpoch && b.active() &&
			b.canUse(c.Directory) {
			if usable[c.Partition] == nil {
				usable[c.Partition] = map[int32]KeptCopy{}
			}
			usable[c.Partition][c.Broker] = c
		}
	}
	var plan UndeletePlan
	for i := range t.Partitions {
		chosen, gap := t.Partitions[i].choose(t.Index, usable[int32(i)])
		plan.Chosen = append(plan.Chosen, chosen)
		if len(chosen) > 0 {
			plan.Bytes += chosen[0].Bytes
		}
		if gap != "" {
			plan.Gaps = append(plan.Gaps, report.Gap{Partition: int32(i), Text: gap})
		}
	}
	return plan
}

// choose returns the copies for the ISR, and says what the first of them may lack.
func (p *DeletedPartition) choose(
	deletion int64, copies map[int32]KeptCopy,
) (chosen []KeptCopy, gap string) {
	sources := union(p.Complete, p.Compared)
	var all, whole []KeptCopy
	for _, id := range union(p.Replicas, slices.Sorted(maps.Keys(copies))) {
		c, ok := copies[id]
		if ok {
			all = append(all, c)
		}
		if ok && c.Witnessed == deletion && slices.Contains(p.Complete, id) {
			whole = append(whole, c)
		}
	}
	missing := filter(sources, func(id int32) bool {
		c, ok := copies[id]
		return !ok || c.Doubtful
	})
	switch {
	case len(whole) > 0:
		chosen = bestFirst(whole)
	case len(all) == 0:
		return nil, "all its records are missing: " + withoutCopy(missing)
	case len(missing) > 0:
		chosen = bestFirst(all)[:1]
		gap = fmt.Sprintf("records from offset %d on may be missing: %s", chosen[0].End,
			withoutCopy(missing))
	default:
		all = slices.DeleteFunc(all,
			func(c KeptCopy) bool { return !slices.Contains(sources, c.Broker) })
		chosen = []KeptCopy{all[longestCopy(all)]}
	}
	if c := chosen[0]; gap == "" && c.Trimmed {
		gap = fmt.Sprintf("the disk budget of node %d has deleted the records before offset %d",
			c.Broker, c.Start)
	}
	return chosen, gap
}

func withoutCopy(nodes []int32) string {
	var names []string
	for _, id := range nodes {
		names = append(names, fmt.Sprint("node ", id))
	}
	return "no intact copy is available from " + prose.Abridge(names)
}

// bestFirst moves the longest copy to the front. A copy that is not trimmed is preferred.
func bestFirst(copies []KeptCopy) []KeptCopy {
	candidates := slices.DeleteFunc(slices.Clone(copies),
		func(c KeptCopy) bool { return c.Trimmed })
	if len(candidates) == 0 {
		candidates = copies
	}
	best := candidates[longestCopy(candidates)]
	others := slices.DeleteFunc(slices.Clone(copies),
		func(c KeptCopy) bool { return c.Broker == best.Broker })
	return append([]KeptCopy{best}, others...)
}

func longestCopy(copies []KeptCopy) int {
	var ends []LogEnd
	for _, c := range copies {
		ends = append(ends, LogEnd{Epoch: c.LastEpoch, Offset: c.End})
	}
	return max(longest(ends), 0)
}

// EndingOf returns the ending of a transaction. Unless its outcome is known, that is an abort.
func (t *DeletedTopic) EndingOf(partition int32, txn OpenTransaction) (e Ending, known bool) {
	e = Ending{Partition: partition, ProducerID: txn.ProducerID, FirstOffset: txn.FirstOffset}
	for _, earlier := range t.Endings {
		if earlier.Partition == partition && earlier.ProducerID == e.ProducerID &&
			earlier.FirstOffset == e.FirstOffset {
			return earlier, true
		}
	}
	for _, o := range t.Outcomes {
		epoch := o.ProducerEpoch
		if o.Bumped {
			epoch--
		}
		if o.ProducerID != txn.ProducerID || epoch < txn.ProducerEpoch {
			continue
		}
		// An abort may raise the epoch to fence the producer, but a commit is of its own epoch.
		e.Commit = o.Commit && epoch == txn.ProducerEpoch
		return e, e.Commit || !o.Commit
	}
	return e, false
}

// endings returns those of the open transactions in the chosen copies. A transaction without a
// known outcome is a gap.
func (t *DeletedTopic) endings(chosen [][]KeptCopy) (all []Ending, gaps []report.Gap) {
	seen := map[Ending]bool{}
	for _, c := range slices.Concat(chosen...) {
		for _, txn := range c.Open {
			e, known := t.EndingOf(c.Partition, txn)
			if seen[e] {
				continue
			}
			seen[e] = true
			all = append(all, e)
			if !known {
				gaps = append(gaps, report.Gap{Partition: c.Partition, Text: fmt.Sprintf(
					"the outcome of the transaction of producer %d from offset %d on is unknown, "+
						"so it counts as aborted", txn.ProducerID, txn.FirstOffset)})
			}
		}
	}
	return all, gaps
}

// An UndeleteOrder is an operator's request, with the copies that the brokers have reported.
type UndeleteOrder struct {
	TopicID     protocol.UUID `json:"topicId"`
	As          string        `json:"as"`
	Partial     bool          `json:"partial,omitempty"`
	DryRun      bool          `json:"dryRun,omitempty"`
	Index       int64         `json:"index"` // see DeletedTopic
	Copies      []KeptCopy    `json:"copies"`
	KeepRecords bool          `json:"keepRecords,omitempty"` // sets retention.ms to -1
}

// Undelete brings back a deleted topic, unless that has gaps which the order does not accept.
func (c *Controller) Undelete(ctx context.Context, o UndeleteOrder) (report.Undeletion, error) {
	type result struct {
		report.Undeletion
		err error
	}
	r, err := proposeResult(ctx, c, func(d *decider) (result, []record) {
		u, records, err := d.undelete(o)
		return result{u, err}, records
	})
	if err != nil {
		return report.Undeletion{}, err
	}
	return r.Undeletion, r.err
}

func (d *decider) undelete(o UndeleteOrder) (report.Undeletion, []record, error) {
	u := report.Undeletion{Topic: o.As, ID: o.TopicID.String()}
	if live := d.im.TopicByID(o.TopicID); live != nil && live.Name == o.As {
		// The order has been sent twice.
		u.Partitions = len(live.Partitions)
		u.Applied = true
		return u, nil, nil
	}
	t := d.im.DeletedTopic(o.TopicID)
	if t == nil || t.Index != o.Index {
		return u, nil, reject(kerr.InvalidRequest,
			"the topic has been purged or undeleted meanwhile")
	}
	if err := d.checkUndelete(t, o.As); err != nil {
		return u, nil, err
	}
	plan := d.im.PlanUndelete(t, o.Copies)
	endings, unknown := t.endings(plan.Chosen)
	u.Partitions = len(t.Partitions)
	u.Bytes = plan.Bytes
	configs := map[string]string{}
	maps.Copy(configs, t.Configs)
	if o.KeepRecords {
		configs["retention.ms"] = "-1"
	}
	cfg := d.broker().Topic(configs)
	u.Expired = u.Bytes > 0 && cfg.CleanupDelete && cfg.RetentionMs >= 0 &&
		d.now.Sub(t.Deleted).Milliseconds() > cfg.RetentionMs
	u.Gaps = append(plan.Gaps, unknown...)
	if o.DryRun || len(u.Gaps) > 0 && !o.Partial {
		return u, nil, nil
	}
	state := &UndeletedTopic{
		LeaderEpoch: t.nextEpoch(o.Copies), Endings: endings,
		Time: d.now.UTC().Truncate(time.Millisecond),
	}
	partitions := make([]Partition, len(t.Partitions))
	staying := d.im.undrained()
	for i := range partitions {
		p, err := d.revive(&t.Partitions[i], plan.Chosen[i], staying)
		if err != nil {
			return u, nil, err
		}
		p.LeaderEpoch = state.LeaderEpoch
		partitions[i] = p
		if len(plan.Chosen[i]) == 0 {
			state.Empty = append(state.Empty, int32(i))
		}
	}
	records := []record{topicRecord{o.As, t.ID, partitions}}
	for _, key := range slices.Sorted(maps.Keys(configs)) {
		records = append(records,
			configRecord{kmsg.ConfigResourceTypeTopic, o.As, key, new(configs[key])})
	}
	u.Applied = true
	return u, append(records, deletedRecord{ID: t.ID, Undeleted: state}), nil
}

// checkUndelete returns an error unless the cluster has room for t under a name.
func (d *decider) checkUndelete(t *DeletedTopic, name string) error {
	const advice = "choose another name with --as"
	switch other := d.im.collision(name); {
	case protocol.CheckTopicName(name) != nil:
		return reject(kerr.InvalidRequest, "%.300q is no name for a topic: %s", name, advice)
	case isReserved(name):
		return reject(kerr.InvalidRequest, "the name %s is reserved: %s", name, advice)
	case d.im.Topic(name) != nil:
		return reject(kerr.InvalidRequest, "another topic is named %s now, perhaps one that a "+
			"producer has created: %s, or delete that topic", name, advice)
	case other != "":
		return reject(kerr.InvalidRequest, "%s collides with the topic %s: %s", name, other, advice)
	case d.im.mirror.Cuts[name] != nil:
		return d.checkNoCut(name)
	}
	if err := d.checkNotMirror(); err != nil {
		return err
	}
	return d.newGrowth().addTopic(name, len(t.Partitions))
}

// nextEpoch returns a leader epoch above all that the topic has had. A copy may know a later epoch
// than the metadata, after a recovery.
func (t *DeletedTopic) nextEpoch(copies []KeptCopy) (epoch int32) {
	for i := range t.Partitions {
		epoch = max(epoch, t.Partitions[i].LeaderEpoch)
	}
	for _, c := range copies {
		epoch = max(epoch, c.LastEpoch)
	}
	return epoch + 1
}

// undrained returns the brokers, except for those that have no replica and get none. An operator
// may remove such a broker at any moment.
func (im *Image) undrained() (ids []int32) {
	for _, b := range im.brokers {
		stays := !im.closed(b)
		for t := range im.Topics() {
			if stays {
				break
			}
			stays = t.any(func(p *Partition) bool { return slices.Contains(p.Replicas, b.ID) })
		}
		if stays {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// revive returns a partition that a chosen copy leads, or else an empty replica. Other brokers take
// the places of those that are not staying, unless one of those has the only complete copy.
func (d *decider) revive(
	old *DeletedPartition, chosen []KeptCopy, staying []int32,
) (Partition, error) {
	stays := func(id int32) bool { return slices.Contains(staying, id) }
	replicas := filter(old.Replicas, stays)
	p := Partition{PartitionEpoch: old.PartitionEpoch + 1}
	var open, active []int32
	for _, b := range d.im.brokers {
		if b.active() {
			active = append(active, b.ID)
		}
		if b.active() && !d.im.closed(b) {
			open = append(open, b.ID)
		}
	}
	p.Leader = firstOf(union(union(replicas, open), active),
		func(id int32) bool { return slices.Contains(active, id) })
	if len(chosen) > 0 {
		leads := func(c KeptCopy) bool { return stays(c.Broker) && !c.Trimmed }
		p.Leader = chosen[max(slices.IndexFunc(chosen, leads), 0)].Broker
	}
	if p.Leader == noLeader {
		return p, reject(kerr.BrokerNotAvailable, "no broker is available")
	}
	if !slices.Contains(replicas, p.Leader) {
		replicas = union([]int32{p.Leader}, replicas)
	}
	replicas = union(replicas, open)
	p.Replicas = slices.Clone(replicas[:min(len(replicas), len(old.Replicas))])
	for _, id := range p.Replicas {
		b := d.im.Broker(id)
		var dir [16]byte
		if i := slices.Index(old.Replicas, id); i >= 0 {
			dir = old.Directories[i]
		}
		at := slices.IndexFunc(chosen, func(c KeptCopy) bool { return c.Broker == id })
		if at >= 0 {
			dir = chosen[at].Directory
		} else if !slices.Contains(b.LogDirs, dir) {
			dir = d.directoryFor(b)
		}
		if at >= 0 || id == p.Leader {
			p.ISR = append(p.ISR, id)
		}
		p.Directories = append(p.Directories, dir)
	}
	return p, nil
}
