package survey

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
	"oncelog/protocol/report"
)

// Transactions are the open transactions, as their coordinators and as the partitions know them.
type Transactions struct {
	Open []Transaction `json:"open"` // the oldest first
	// Blocked has those with a hanging transaction first, then those where most records wait.
	Blocked []BlockedPartition `json:"blocked"`
	Silent  []Silence          `json:"silent,omitempty"`
}

// A Transaction is the latest transaction of a transactional ID, as its coordinator knows it.
type Transaction struct {
	ID            string    `json:"id"`
	State         string    `json:"state"` // Kafka's name, such as Ongoing or PrepareCommit
	Coordinator   int32     `json:"coordinator"`
	ProducerID    int64     `json:"producerId"`
	ProducerEpoch int16     `json:"producerEpoch"`
	Started       time.Time `json:"started,omitzero"`
	AgeMillis     int64     `json:"ageMillis"` // 0 unless it is open
	TimeoutMillis int64     `json:"timeoutMillis"`
	// Partitions are sorted. While the transaction ends, they are those that lack their marker.
	Partitions []TopicPartition `json:"partitions"`
	// Blocks is the number of partitions whose last stable offset it holds, and Waiting the sum of
	// their waiting records. Only ListTransactions and InspectTransaction set them.
	Blocks  int    `json:"blocks"`
	Waiting Count  `json:"waiting"`
	Owner   *Owner `json:"owner,omitempty"` // set by the same two, if the caller may list clients
}

// An Owner is the client that last used a transactional ID.
type Owner struct {
	Key       string    `json:"key"` // of the Client
	ClientID  string    `json:"clientId"`
	Host      string    `json:"host"`
	Principal string    `json:"principal"`
	Library   string    `json:"library,omitempty"` // with its version
	Connected bool      `json:"connected"`
	LastUse   time.Time `json:"lastUse"`
}

// addOwners sets the owners that the nodes' client reports name.
func addOwners(ctx context.Context, c Cluster, list []Transaction) {
	filter := ""
	if len(list) == 0 {
		return
	}
	if len(list) == 1 {
		filter = report.ByTransaction + list[0].ID
	}
	clients, _ := ListClients(ctx, c, filter) // without the right, the owners stay unknown
	owners := map[string]*Owner{}
	for _, client := range clients.Clients {
		for _, use := range client.Transactions {
			if o := owners[use.Name]; !client.IsNode && (o == nil || use.Last.After(o.LastUse)) {
				owners[use.Name] = &Owner{
					Key: client.Key, ClientID: client.ID, Host: client.Host,
					Principal: client.Principal, Connected: client.Open > 0, LastUse: use.Last,
					Library: strings.TrimSpace(client.Library + " " + client.Version),
				}
			}
		}
	}
	for i := range list {
		list[i].Owner = owners[list[i].ID]
	}
}

// openStates are those between a transaction's first partition and its last marker.
var openStates = []string{"Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"}

// IsOpen reports whether the transaction is ongoing or still writes its markers.
func (t Transaction) IsOpen() bool { return slices.Contains(openStates, t.State) }

// IsOngoing reports whether the transaction is open and its outcome undecided.
func (t Transaction) IsOngoing() bool { return t.State == "Ongoing" }

// HasTimeout reports whether the coordinator aborts the transaction if it takes too long.
func (t Transaction) HasTimeout() bool { return t.TimeoutMillis != protocol.NoTransactionTimeout }

// AwaitsOwner reports whether the transaction is ongoing and has no timeout. Its outcome may have
// been decided elsewhere: see [AbortWarning].
func (t Transaction) AwaitsOwner() bool { return t.IsOngoing() && !t.HasTimeout() }

// AbortWarning is shown before the abort of a transaction that awaits its owner.
const AbortWarning = "This transaction is part of a two-phase commit. If a database or a " +
	"checkpoint has committed the other part, an abort loses its records."

var phases = map[string]string{
	"Empty": "idle", "Ongoing": "open", "PrepareCommit": "committing",
	"PrepareAbort": "aborting", "PrepareEpochFence": "aborting",
	"CompleteCommit": "committed", "CompleteAbort": "aborted",
}

// Phase returns the state as one lower-case word.
func (t Transaction) Phase() string { return cmp.Or(phases[t.State], t.State) }

func (t Transaction) includes(p TopicPartition) bool {
	_, found := slices.BinarySearchFunc(t.Partitions, p, TopicPartition.Compare)
	return found && t.IsOpen()
}

// ListTransactions returns the open transactions and the partitions that they block: those of the
// given partitions, or all if there are none.
func ListTransactions(
	ctx context.Context, c Cluster, counter *Counter, partitions ...TopicPartition,
) (Transactions, error) {
	x, silent, err := unstableRanges(ctx, c, partitions)
	if err != nil {
		return Transactions{}, err
	}
	// The partitions are read before the coordinators, which judge relies on.
	all := Transactions{Open: []Transaction{}, Blocked: blockedPartitions(ctx, c, x)}
	open, unlisted, err := findTransactions(ctx, c, kmsg.ListTransactionsRequest{
		StateFilters: openStates,
	})
	if err != nil {
		return all, err
	}
	all.Silent = MergeSilences(silent, unlisted)
	all.Blocked = judge(ctx, c, all.Blocked, open)
	for _, t := range open {
		if t.IsOpen() && (len(partitions) == 0 || slices.ContainsFunc(partitions, t.includes)) {
			all.Open = append(all.Open, t)
		}
	}
	all.countWaiting(ctx, c, x, counter)
	addOwners(ctx, c, all.Open)
	slices.SortFunc(all.Open, func(a, b Transaction) int {
		return cmp.Or(a.Started.Compare(b.Started), cmp.Compare(a.ID, b.ID))
	})
	slices.SortFunc(all.Blocked, func(a, b BlockedPartition) int {
		return cmp.Or(b.hanging()-a.hanging(), cmp.Compare(b.Waiting.Records, a.Waiting.Records),
			a.Compare(b.TopicPartition))
	})
	return all, nil
}

// Hanging returns the number of hanging transactions, counted in each partition.
func (all Transactions) Hanging() (n int) {
	for _, b := range all.Blocked {
		n += b.hanging()
	}
	return n
}

// unstableRanges returns the offset ranges of partitions, or else of at least all blocked ones.
func unstableRanges(
	ctx context.Context, c Cluster, partitions []TopicPartition,
) (offsetRanges, []Silence, error) {
	if len(partitions) > 0 {
		x, err := rangesOf(ctx, c, partitions)
		return x, nil, err
	}
	reports, silent, err := Reports[report.Transactions](ctx, c, report.OpenTransactions, "")
	if err == nil && !slices.ContainsFunc(silent, lacksReports) {
		for _, r := range reports {
			for topic, indexes := range r.Unstable {
				partitions = appendPartitions(partitions, topic, indexes)
			}
		}
		x, err := rangesOf(ctx, c, partitions)
		return x, silent, err
	}
	meta, err := Metadata(ctx, c, nil)
	if err != nil {
		return offsetRanges{}, nil, err
	}
	var topics []string
	for _, t := range meta.Topics {
		topics = append(topics, *t.Topic)
	}
	x, err := rangesOf(ctx, c, nil, topics...)
	return x, nil, err
}

func lacksReports(s Silence) bool {
	return errors.Is(s.Err, report.ErrUnsupported) || errors.Is(s.Err, kerr.UnsupportedVersion)
}

// countWaiting counts the records behind each last stable offset, and charges them to its holder.
func (all *Transactions) countWaiting(
	ctx context.Context, c Cluster, x offsetRanges, counter *Counter,
) {
	var queries []countQuery
	for i := range all.Blocked {
		b := &all.Blocked[i]
		queries = append(queries, countQuery{b.TopicPartition, b.LastStable, b.End, &b.Waiting})
	}
	counter.count(ctx, c, x, queries)
	byID := make(map[string]*Transaction, len(all.Open))
	for i := range all.Open {
		byID[all.Open[i].ID] = &all.Open[i]
	}
	for _, b := range all.Blocked {
		if len(b.Holders) == 0 || b.Holders[0].Verdict != Live {
			continue
		}
		if t := byID[b.Holders[0].TransactionalID]; t != nil {
			t.Blocks++
			t.Waiting = t.Waiting.Plus(b.Waiting)
		}
	}
}

// findTransactions describes the transactions that match a filter, on all nodes.
func findTransactions(
	ctx context.Context, c Cluster, filter kmsg.ListTransactionsRequest,
) ([]Transaction, []Silence, error) {
	lists, silent, err := EachNode(ctx, c,
		func(ctx context.Context, node int32) ([]Transaction, error) {
			req := filter
			resp, err := req.RequestWith(ctx, At(c, node))
			if err != nil {
				return nil, err
			}
			if resp.ErrorCode != 0 || len(resp.TransactionStates) == 0 {
				return nil, CodeError(resp.ErrorCode, nil)
			}
			var ids []string
			for _, row := range resp.TransactionStates {
				ids = append(ids, row.TransactionalID)
			}
			return describeTransactions(ctx, c, node, ids)
		})
	return slices.Concat(slices.Collect(maps.Values(lists))...), silent, err
}

// describeTransactions omits the IDs that the coordinator does not know.
func describeTransactions(
	ctx context.Context, c Cluster, node int32, ids []string,
) (list []Transaction, err error) {
	req := &kmsg.DescribeTransactionsRequest{TransactionalIDs: ids}
	resp, err := req.RequestWith(ctx, At(c, node))
	if err != nil {
		return nil, err
	}
	now := time.Now()
	for _, row := range resp.TransactionStates {
		if row.ErrorCode == kerr.TransactionalIDNotFound.Code {
			continue
		}
		if row.ErrorCode != 0 {
			return nil, CodeError(row.ErrorCode, nil)
		}
		t := Transaction{
			ID: row.TransactionalID, State: row.State, Coordinator: node,
			ProducerID: row.ProducerID, ProducerEpoch: row.ProducerEpoch,
			TimeoutMillis: int64(row.TimeoutMillis), Partitions: []TopicPartition{},
		}
		if row.StartTimestamp >= 0 {
			t.Started = time.UnixMilli(row.StartTimestamp).UTC()
		}
		if t.IsOpen() {
			t.AgeMillis = max(0, now.UnixMilli()-row.StartTimestamp)
		}
		for _, topic := range row.Topics {
			t.Partitions = appendPartitions(t.Partitions, topic.Topic, topic.Partitions)
		}
		t.Partitions = sortedSet(t.Partitions)
		list = append(list, t)
	}
	return list, nil
}

// DescribeTransaction returns the latest transaction of an ID, open or not. The error wraps
// kerr.TransactionalIDNotFound if no producer has used the ID, or it has expired.
func DescribeTransaction(ctx context.Context, c Cluster, id string) (Transaction, error) {
	ctx, cancel := context.WithTimeout(ctx, NodeTimeout)
	defer cancel()
	notFound := refuse(kerr.TransactionalIDNotFound, "there is no transactional id %q", id)
	if id == "" {
		return Transaction{}, notFound
	}
	node, err := CoordinatorOf(ctx, c, TransactionCoordinator, id)
	if err != nil {
		return Transaction{}, err
	}
	list, err := describeTransactions(ctx, c, node, []string{id})
	if len(list) == 0 {
		return Transaction{}, cmp.Or(err, notFound)
	}
	return list[0], nil
}

// A TransactionDetail is a transaction with the blocked ones among its partitions.
type TransactionDetail struct {
	Transaction
	Blocked []BlockedPartition `json:"blocked"`
}

// InspectTransaction is like [DescribeTransaction], and adds what the transaction blocks.
func InspectTransaction(
	ctx context.Context, c Cluster, id string, counter *Counter,
) (TransactionDetail, error) {
	t, err := DescribeTransaction(ctx, c, id)
	d := TransactionDetail{t, []BlockedPartition{}}
	if err != nil {
		return d, err
	}
	if len(t.Partitions) == 0 {
		list := []Transaction{t}
		addOwners(ctx, c, list)
		d.Transaction = list[0]
		return d, nil
	}
	all, err := ListTransactions(ctx, c, counter, t.Partitions...)
	for _, open := range all.Open {
		if open.ID == id && open.Started.Equal(t.Started) {
			d = TransactionDetail{open, all.Blocked}
		}
	}
	return d, err
}
