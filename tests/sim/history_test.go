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
	mu      sync.Mutex
	topics  []string
	writes  []*write // the value of a record is its index
	txns    []*txn
	inits   map[string]int // how often nodes have handled InitProducerId for the id
	commits []int64        // the offsets of the OffsetCommit requests, as nodes handled them
}

// A write is one record. The fields are guarded by history.mu.
type write struct {
	producer string
	to       topicPartition
	txn      *txn  // nil outside a transaction
	offset   int64 // -1 until it is acknowledged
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

// add returns a new record, and the function that acknowledges it.
func (h *history) add(producer string, to topicPartition, t *txn) (*kgo.Record, func(int64)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := kgo.StringRecord(fmt.Sprint(len(h.writes)))
	r.Topic, r.Partition = to.topic, to.partition
	w := &write{producer, to, t, -1}
	h.writes = append(h.writes, w)
	return r, func(offset int64) { h.locked(func() { w.offset = offset }) }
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
		if offset := req.Topics[0].Partitions[0].Offset; req.Group == committer {
			h.locked(func() { h.commits = append(h.commits, offset) })
		}
	}
}
