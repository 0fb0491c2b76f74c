package undelete

import (
	"context"
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/network"
	"oncelog/protocol"
	"oncelog/server/internal/control"
	"oncelog/txncoordinator"
)

// pollTimeout bounds the wait for a broker. One that is slower counts as having no copies.
const pollTimeout = 5 * time.Second

// A pollRequest is the request of [Poll].
type pollRequest struct {
	Index   int64         `json:"index"`            // of an image that the broker must have applied
	TopicID protocol.UUID `json:"topicId,omitzero"` // zero for all deleted topics
	// Transactions asks for the open transactions that list the topic's name.
	Transactions bool `json:"transactions,omitempty"`
}

// A pollAnswer is the result of [Poll].
type pollAnswer struct {
	Copies   []topicCopy `json:"copies,omitempty"`
	HasFiles bool        `json:"hasFiles,omitempty"` // also of copies that are being removed
	// Shards has the partitions of cluster.TransactionState that Open covers.
	Shards []int32 `json:"shards,omitempty"`
	// Open has the transactional ids, by producer id.
	Open map[int64]string `json:"open,omitempty"`
}

type topicCopy struct {
	TopicID protocol.UUID `json:"topicId"`
	cluster.KeptCopy
}

// Answer serves the operation [Poll].
func (s *Service) Answer(
	ctx context.Context, _ *network.Request, req pollRequest,
) (a pollAnswer, err error) {
	if err := s.opts.AwaitApplied(ctx, req.Index); err != nil {
		return a, err
	}
	im := s.node.Image()
	self := im.Broker(s.node.NodeID)
	type replica struct {
		topicID protocol.UUID
		index   int32
	}
	seen := map[replica]bool{}
	for _, k := range s.opts.Replicas().Kept() {
		if !req.TopicID.IsZero() && k.TopicID != req.TopicID {
			continue
		}
		a.HasFiles = true
		// A move between log directories may have left two copies. The first one would be revived.
		id := replica{k.TopicID, k.Index}
		if self == nil || k.Removing || k.Index < 0 || seen[id] {
			continue
		}
		seen[id] = true
		if err := k.Check(); err != nil {
			s.opts.Logger.Warn("the replica of a deleted topic is damaged",
				"topic", k.Topic, "partition", k.Index, "err", err)
			continue
		}
		c := cluster.KeptCopy{
			Broker: self.ID, BrokerEpoch: self.Epoch, Partition: k.Index,
			Directory: k.Dir.DirectoryID(), Witnessed: k.Witnessed, Doubtful: k.Doubtful,
			Trimmed: k.Trimmed, Start: k.Start, End: k.End, LastEpoch: k.LastEpoch,
			Bytes: k.Bytes(),
		}
		for _, txn := range k.Open {
			c.Open = append(c.Open, cluster.OpenTransaction(txn))
		}
		a.Copies = append(a.Copies, topicCopy{k.TopicID, c})
	}
	if t := im.DeletedTopic(req.TopicID); t != nil && req.Transactions {
		s.addTransactions(ctx, &a, t.Name)
	}
	return a, nil
}

// addTransactions leaves out a shard that does not answer at once, or that has been deposed.
func (s *Service) addTransactions(ctx context.Context, a *pollAnswer, topic string) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout/2)
	defer cancel()
	a.Open = map[int64]string{}
	shards, _ := s.opts.Coordinators.Transactions.Shards()
	for _, shard := range shards {
		open, err := txncoordinator.SubmitOpenIn(shard, topic).Await(ctx)
		leader, epoch := s.node.LeaderOf(cluster.TransactionState, shard.Partition)
		if err != nil || leader != s.node.NodeID || epoch != shard.Epoch {
			continue
		}
		a.Shards = append(a.Shards, shard.Partition)
		for producerID, id := range open {
			a.Open[producerID] = id
		}
	}
}

// findings are the answers of one poll.
type findings struct {
	answers map[int32]pollAnswer                 // by broker
	copies  map[protocol.UUID][]cluster.KeptCopy // by topic id
}

func (s *Service) poll(ctx context.Context, im *cluster.Image, req pollRequest) findings {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	f := findings{map[int32]pollAnswer{}, map[protocol.UUID][]cluster.KeptCopy{}}
	brokers := control.LiveBrokers(im)
	for _, r := range control.ToBrokers[pollAnswer](ctx, s.opts.Control, brokers, Poll, req) {
		if r.Err != nil {
			continue
		}
		f.answers[r.Broker] = r.Result
		for _, c := range r.Result.Copies {
			f.copies[c.TopicID] = append(f.copies[c.TopicID], c.KeptCopy)
		}
	}
	return f
}

// awaited returns the transactional ids whose transactions are open in a copy of t, and may still
// get an outcome. An empty id stands for one whose coordinator has not answered.
func (f findings) awaited(im *cluster.Image, t *cluster.DeletedTopic) (ids []string) {
	covered := map[int32]bool{}
	open := map[int64]string{}
	for _, a := range f.answers {
		for _, shard := range a.Shards {
			covered[shard] = true
		}
		for producerID, id := range a.Open {
			open[producerID] = id
		}
	}
	state := im.Topic(cluster.TransactionState)
	complete := state == nil || len(covered) == len(state.Partitions)
	for _, c := range slices.Concat(im.PlanUndelete(t, f.copies[t.ID]).Chosen...) {
		for _, txn := range c.Open {
			_, known := t.EndingOf(c.Partition, txn)
			id, isOpen := open[txn.ProducerID]
			if !known && !t.Settled(txn.ProducerID) && (isOpen || !complete) {
				ids = append(ids, id)
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
