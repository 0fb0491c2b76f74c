package sim

import (
	"fmt"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type topicPartition struct {
	topic     string
	partition int32
}

func (tp topicPartition) String() string { return fmt.Sprint(tp.topic, "-", tp.partition) }

// A history holds what the clients have sent and what they were told.
type history struct {
	balanced bool // replicas also move by themselves; set before the run

	mu      sync.Mutex
	topics  []string
	writes  []*write // a header of a record holds its index
	txns    []*txn
	inits   map[string]int // how often nodes have handled InitProducerId for the id
	commits []int64        // the offsets of the OffsetCommit requests, as nodes handled them

	acknowledged map[topicPartition]int64 // the end of the acknowledged records
	deleted      map[topicPartition]int64 // the highest offset of DeleteRecords or a dropped tier

	beforeMove map[topicPartition]int64   // acknowledged, as of the start of the latest move
	targets    map[topicPartition][]int32 // of the last acknowledged reassignment; nil if canceled
	inDoubt    map[topicPartition]bool    // a reassignment may take effect at any time
}

// A write is one record. The fields are guarded by history.mu.
type write struct {
	producer  string
	to        topicPartition
	key       string
	tombstone bool
	txn       *txn  // nil outside a transaction
	offset    int64 // -1 until it is acknowledged
}

type outcome int

const (
	aborted   outcome = iota // no commit was attempted
	inDoubt                  // the commit has returned an error
	committed                // the commit is acknowledged
)

// A txn is one transaction. It is owned by its workload until the run ends.
type txn struct {
	id      string
	number  int64 // also the offset that it commits for the group of the same name as id
	outcome outcome
	offsets bool  // it has committed an offset
	fetched int64 // the group's offset after the transaction, or notFetched
}

const notFetched = -2

func (t *txn) String() string { return fmt.Sprintf("transaction %d of %s", t.number, t.id) }

// newRecord adds a record to the history, and returns it with the function that acknowledges it.
func (w *worker) newRecord(to topicPartition, t *txn) (*kgo.Record, func(int64)) {
	h := &w.history
	added := &write{producer: w.name, to: to, txn: t, offset: -1}
	if to.topic == keyedTopic {
		added.key = fmt.Sprint(w.rng.IntN(pick(w.rng, 3, 12)))
		added.tombstone = oneIn(w.rng, 3)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	index := []byte(fmt.Sprint(len(h.writes)))
	r := &kgo.Record{
		Topic: to.topic, Partition: to.partition, Timestamp: w.now(),
		Key: []byte(added.key), Value: index, Headers: []kgo.RecordHeader{{Value: index}},
	}
	if added.tombstone {
		r.Value = nil
	}
	h.writes = append(h.writes, added)
	return r, func(offset int64) {
		h.mu.Lock()
		defer h.mu.Unlock()
		added.offset = offset
		h.acknowledged[to] = max(h.acknowledged[to], offset+1)
	}
}

func (h *history) locked(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

// observe notes the requests that Kafka's protocol lets take effect when they arrive late.
func (h *history) observe(req kmsg.Request) {
	switch req := req.(type) {
	case *kmsg.InitProducerIDRequest:
		if req.TransactionalID != nil {
			h.locked(func() { h.inits[*req.TransactionalID]++ })
		}
	case *kmsg.OffsetCommitRequest:
		offset := req.Topics[0].Partitions[0].Offset
		if req.Group == committer {
			h.locked(func() { h.commits = append(h.commits, offset) })
		}
	}
}
