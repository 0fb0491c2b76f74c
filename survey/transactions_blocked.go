package survey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
)

// A BlockedPartition is one where read_committed consumers cannot reach the end.
type BlockedPartition struct {
	TopicPartition
	Leader     int32 `json:"leader"`
	LastStable int64 `json:"lastStableOffset"`
	End        int64 `json:"endOffset"`
	Waiting    Count `json:"waiting"` // the records from LastStable to End
	// Holders are its open transactions, by first offset: the first holds the last stable offset.
	// Without a holder or an Error, a marker is written but not replicated yet.
	Holders []Holder `json:"holders"`
	Error   string   `json:"error,omitempty"` // why the holders are unknown
}

// A Verdict is the status of a Holder: whether a coordinator will end its transaction.
type Verdict string

// The verdicts.
const (
	Live    Verdict = "live"    // the coordinator has the partition in an open transaction
	Hanging Verdict = "hanging" // no coordinator does, so only an operator can end it (KIP-664)
	Unknown Verdict = "unknown" // the holder's Reason says why
)

// A Holder is a transaction that is open in one partition.
type Holder struct {
	ProducerID       int64     `json:"producerId"`
	ProducerEpoch    int16     `json:"producerEpoch"`
	CoordinatorEpoch int32     `json:"coordinatorEpoch"` // of its last marker, or -1
	FirstOffset      int64     `json:"firstOffset"`
	LastTimestamp    time.Time `json:"lastTimestamp,omitzero"` // of its last record
	TransactionalID  string    `json:"transactionalId,omitempty"`
	Verdict          Verdict   `json:"verdict"`
	Reason           string    `json:"reason,omitempty"` // empty if the verdict is Live
}

func (b BlockedPartition) hanging() (n int) {
	for _, h := range b.Holders {
		if h.Verdict == Hanging {
			n++
		}
	}
	return n
}

// blockedPartitions returns the blocked partitions of x, with holders that are not judged yet.
func blockedPartitions(ctx context.Context, c Cluster, x offsetRanges) []BlockedPartition {
	blocked := []BlockedPartition{}
	for p, e := range x.known {
		if e.err == nil && e.stable < e.end {
			blocked = append(blocked, BlockedPartition{
				TopicPartition: p, Leader: e.leader, LastStable: e.stable, End: e.end,
			})
		}
	}
	readHolders(ctx, c, blocked)
	return blocked
}

// readHolders queries the leaders, and sets either the holders or the error of each partition.
func readHolders(ctx context.Context, c Cluster, blocked []BlockedPartition) {
	work := map[int32]map[TopicPartition]*BlockedPartition{}
	for i := range blocked {
		b := &blocked[i]
		if work[b.Leader] == nil {
			work[b.Leader] = map[TopicPartition]*BlockedPartition{}
		}
		b.Holders = []Holder{}
		b.Error = errIncomplete.Error()
		work[b.Leader][b.TopicPartition] = b
	}
	_, silent := Each(ctx, work, func(
		ctx context.Context, node int32, led map[TopicPartition]*BlockedPartition,
	) (any, error) {
		req := new(kmsg.DescribeProducersRequest)
		for topic, indexes := range topicRuns(sortedSet(slices.Collect(maps.Keys(led)))) {
			req.Topics = append(req.Topics,
				kmsg.DescribeProducersRequestTopic{Topic: topic, Partitions: indexes})
		}
		resp, err := req.RequestWith(ctx, At(c, node))
		if err != nil {
			return nil, err
		}
		for _, t := range resp.Topics {
			for _, row := range t.Partitions {
				if b := led[TopicPartition{t.Topic, row.Partition}]; b != nil {
					b.setHolders(row)
				}
			}
		}
		return nil, nil
	})
	for _, s := range silent {
		for _, b := range work[s.Node] {
			b.Error = silentLeader(s).Error()
		}
	}
}

func (b *BlockedPartition) setHolders(row kmsg.DescribeProducersResponseTopicPartition) {
	b.Error = ""
	if row.ErrorCode != 0 {
		b.Error = CodeError(row.ErrorCode, row.ErrorMessage).Error()
	}
	for _, p := range row.ActiveProducers {
		if p.CurrentTxnStartOffset < 0 {
			continue
		}
		h := Holder{
			ProducerID: p.ProducerID, ProducerEpoch: int16(p.ProducerEpoch),
			CoordinatorEpoch: p.CoordinatorEpoch, FirstOffset: p.CurrentTxnStartOffset,
		}
		// Producers choose timestamps, and JSON has no years beyond 9999.
		if at := time.UnixMilli(p.LastTimestamp).UTC(); p.LastTimestamp >= 0 && at.Year() <= 9999 {
			h.LastTimestamp = at
		}
		b.Holders = append(b.Holders, h)
	}
	slices.SortFunc(b.Holders, func(a, b Holder) int {
		return cmp.Compare(a.FirstOffset, b.FirstOffset)
	})
}

// judge sets the Verdict of each holder, and drops the transactions that have ended meanwhile. open
// must have been read after blocked.
//
// A coordinator has a partition in its transaction from before the first record until after the
// marker. So a transaction hangs if it is open in the partition both before and after every
// shard has reported that it has no such transaction. This needs no timeout.
func judge(
	ctx context.Context, c Cluster, blocked []BlockedPartition, open []Transaction,
) []BlockedPartition {
	var doubtful []BlockedPartition
	var suspects []int64
	byProducer := transactionsByProducer(open)
	blocked = slices.DeleteFunc(blocked, func(b BlockedPartition) bool {
		doubt := b.Error == "" && (len(b.Holders) == 0 || b.Holders[0].FirstOffset > b.LastStable)
		for i, h := range b.Holders {
			if t := byProducer[h.ProducerID]; t.includes(b.TopicPartition) {
				b.Holders[i].TransactionalID = t.ID
				b.Holders[i].Verdict = Live
			} else {
				doubt = true
				suspects = append(suspects, h.ProducerID)
			}
		}
		if doubt {
			doubtful = append(doubtful, b)
		}
		return doubt
	})
	if len(suspects) > 0 {
		w := readCoordinators(ctx, c, suspects)
		for _, b := range doubtful {
			for i := range b.Holders {
				if b.Holders[i].Verdict != Live {
					w.decide(&b.Holders[i], b.TopicPartition)
				}
			}
		}
	}
	return append(blocked, stillBlocked(ctx, c, doubtful)...)
}

func transactionsByProducer(list []Transaction) map[int64]Transaction {
	byProducer := make(map[int64]Transaction, len(list))
	for _, t := range list {
		byProducer[t.ProducerID] = t
	}
	return byProducer
}

// A coordinatorView is the coordinators' state for some producers.
type coordinatorView struct {
	visible map[int64]Transaction // the transactions that the caller may describe, in any state
	active  map[int64]bool        // all that have an open transaction
	doubt   error                 // why it may be incomplete
}

func readCoordinators(ctx context.Context, c Cluster, producers []int64) coordinatorView {
	list, unlisted, err := findTransactions(ctx, c,
		kmsg.ListTransactionsRequest{ProducerIDFilters: producers})
	w := coordinatorView{transactionsByProducer(list), map[int64]bool{}, err}
	reports, silent, err := Reports[report.Transactions](ctx, c, report.OpenTransactions, "")
	w.doubt = cmp.Or(w.doubt, err)
	for _, s := range slices.Concat(unlisted, silent) {
		if s.Err != errFenced { // a fenced node coordinates nothing
			w.doubt = cmp.Or(w.doubt, fmt.Errorf("node %d: %s", s.Node, s.Reason))
		}
	}
	shards := map[int32]bool{}
	count := 0
	for _, r := range reports {
		count = max(count, r.ShardCount)
		for _, shard := range r.Shards {
			shards[shard] = true
		}
		for _, id := range r.Producers {
			w.active[id] = true
		}
	}
	if len(shards) < count || len(reports) == 0 {
		w.doubt = cmp.Or(w.doubt, errors.New("one of them is loading or offline"))
	}
	return w
}

func (w coordinatorView) decide(h *Holder, p TopicPartition) {
	t, visible := w.visible[h.ProducerID]
	h.TransactionalID = t.ID
	h.Verdict = Hanging
	switch {
	case t.includes(p):
		h.Verdict = Live
	case w.doubt != nil:
		h.Verdict = Unknown
		h.Reason = "not all coordinators respond: " + w.doubt.Error()
	case visible && t.IsOpen():
		h.Reason = "the open transaction of its producer does not include this partition"
	case visible:
		h.Reason = "its coordinator has no open transaction for the producer"
	case w.active[h.ProducerID]:
		h.Verdict = Unknown
		h.Reason = "you may not describe its transactional id"
	default:
		h.Reason = "no coordinator has an open transaction for the producer"
	}
}

// stillBlocked reads the partitions again. It keeps those whose last stable offset has not moved,
// and of their holders those that are still open.
func stillBlocked(ctx context.Context, c Cluster, before []BlockedPartition) []BlockedPartition {
	var partitions []TopicPartition
	for _, b := range before {
		partitions = append(partitions, b.TopicPartition)
	}
	x, _ := rangesOf(ctx, c, partitions) // without it, the offset ranges have errors
	after := slices.Clone(before)
	readHolders(ctx, c, after)
	kept := before[:0]
	for i, b := range before {
		switch e := x.of(b.TopicPartition); {
		case e.err != nil || e.leader != b.Leader:
			b.Holders = []Holder{}
			b.Error = "its leader has changed or does not respond"
		case e.stable != b.LastStable:
			continue
		default:
			b.Error = after[i].Error
			b.Holders = slices.DeleteFunc(b.Holders, func(h Holder) bool {
				return !slices.ContainsFunc(after[i].Holders, func(now Holder) bool {
					return now.ProducerID == h.ProducerID && now.FirstOffset == h.FirstOffset
				})
			})
		}
		kept = append(kept, b)
	}
	return kept
}
