package sim

import (
	"cmp"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

const transactionTimeout = 8 * time.Second

// A transactor runs transactions under the worker's name. After an error it starts a new client,
// as a restarted application would.
type transactor struct {
	*worker
	// oldProtocol selects the protocol before KIP-890. In that one a late request can end the next
	// transaction of the same epoch. So each transaction gets a new client, or with sharedEpoch
	// each that follows a request without a response.
	oldProtocol, sharedEpoch bool
	unanswered               atomic.Bool

	client *kgo.Client
	inits  int // the InitProducerId requests that cannot fence client
	number int64
}

func (x *transactor) run() {
	for x.pace(800*time.Millisecond) && x.connect() {
		if !x.transact(x.finish) || x.oldProtocol && (!x.sharedEpoch || x.unanswered.Load()) {
			x.disconnect()
		}
	}
	if x.connect() && oneIn(x.rng, 4) {
		// Only the timeout ends this transaction.
		x.transact(func(*txn) error { return errors.New("abandoned") })
	}
	x.disconnect()
}

func (x *transactor) connect() bool {
	if x.client != nil {
		return true
	}
	versions := kversion.V4_0_0()
	if x.oldProtocol {
		versions = kversion.V3_7_0()
	}
	x.client = x.newClient(kgo.TransactionalID(x.name), kgo.MaxVersions(versions),
		kgo.TransactionTimeout(transactionTimeout), kgo.WithHooks(x))
	x.unanswered.Store(false)
	x.inits = x.initsHandled() + 1
	return x.initProducer(x.client)
}

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (x *transactor) OnBrokerE2E(_ kgo.BrokerMetadata, _ int16, e kgo.BrokerE2E) {
	if e.Err() != nil {
		x.unanswered.Store(true)
	}
}

func (x *transactor) initsHandled() (n int) {
	x.history.locked(func() { n = x.history.inits[x.name] })
	return n
}

func (x *transactor) disconnect() {
	if x.client != nil {
		x.client.Close()
		x.client = nil
	}
}

// transact runs one transaction and reports whether it had no error.
func (x *transactor) transact(finish func(*txn) error) bool {
	x.number++
	t := &txn{id: x.name, number: x.number, fetched: notFetched}
	x.history.locked(func() { x.history.txns = append(x.history.txns, t) })
	topics := x.chooseTopics()
	began := time.Now()
	aged := x.now()
	inits := x.initsHandled()
	err := x.client.BeginTransaction()
	for rounds := 1 + x.rng.IntN(2); err == nil && rounds > 0; rounds-- {
		err = x.write(t, topics)
	}
	if err == nil && len(x.lossyTopics) > 0 {
		err = x.write(t, x.lossyTopics)
	}
	if err == nil && oneIn(x.rng, 2) {
		t.offsets = true
		err = x.sendOffset(t.number)
	}
	if err == nil {
		err = finish(t)
	}
	if err != nil {
		x.checkError(t, aged, err)
		return false
	}
	x.trace.notef("%v has ended (committed: %t)", t, t.outcome == committed)
	x.succeeded.Store(began.UnixNano())
	x.inits = inits
	if t.offsets {
		offset, err := x.fetchOffset(x.client)
		x.tolerate("OffsetFetch", err)
		if err == nil {
			t.fetched = offset
		}
	}
	return true
}

// checkError reports a violation unless err is tolerable. A producer may be fenced by the
// transaction timeout, which skew can shorten, or by an InitProducerId that was repeated or
// delivered late.
func (x *transactor) checkError(t *txn, began time.Time, err error) {
	excused := x.now().Sub(began) >= transactionTimeout || x.on["skew"] ||
		x.initsHandled() > x.inits
	fenced := errors.Is(err, kerr.ProducerFenced) || errors.Is(err, kerr.InvalidProducerEpoch)
	if fenced && excused {
		x.trace.notef("%v is fenced: %v", t, err)
		return
	}
	x.tolerate(t, err)
}

// chooseTopics returns the first topic and the newest, which it sometimes creates.
func (x *transactor) chooseTopics() []string {
	h := &x.history
	var n int
	h.locked(func() { n = len(h.topics) })
	name := fmt.Sprint("t", n)
	if n < maxTopics && oneIn(x.rng, 12) && x.createTopic(name, x.anyBroker(x.rng)) == nil {
		for _, r := range x.readers {
			r.client.AddConsumeTopics(name)
		}
		h.locked(func() {
			if len(h.topics) == n {
				h.topics = append(h.topics, name)
			}
		})
		n++
	}
	return []string{firstTopic, fmt.Sprint("t", n-1)}
}

func (x *transactor) write(t *txn, topics []string) (err error) {
	results := make(chan error, partitions)
	n := 1 + x.rng.IntN(partitions)
	for _, p := range x.rng.Perm(partitions)[:n] {
		to := topicPartition{pick(x.rng, topics...), int32(p)}
		r, acknowledge := x.newRecord(to, t)
		x.client.Produce(x.ctx, r, func(r *kgo.Record, err error) {
			if err == nil {
				acknowledge(r.Offset)
			}
			results <- err
		})
	}
	for range n {
		select {
		case result := <-results:
			err = cmp.Or(err, result)
		case <-x.ctx.Done(): // only Close fails a record that is in flight
			return x.ctx.Err()
		}
	}
	return err
}

// sendOffset adds an offset of the worker's group to the transaction.
func (x *transactor) sendOffset(offset int64) error {
	id, epoch, err := x.client.ProducerID(x.ctx)
	if err != nil {
		return err
	}
	if x.oldProtocol {
		add := &kmsg.AddOffsetsToTxnRequest{
			TransactionalID: x.name, ProducerID: id, ProducerEpoch: epoch, Group: x.name,
		}
		resp, err := add.RequestWith(x.ctx, x.client)
		if err == nil {
			err = kerr.ErrorForCode(resp.ErrorCode)
		}
		if err != nil {
			return err
		}
	}
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID = x.name
	req.Group = x.name
	req.ProducerID = id
	req.ProducerEpoch = epoch
	req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{
		Topic:      firstTopic,
		Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}},
	}}
	resp, err := req.RequestWith(x.ctx, x.client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// finish commits or aborts.
func (x *transactor) finish(t *txn) error {
	sleep(x.ctx, upTo(x.rng, pick(x.rng, 0, 200*time.Millisecond)))
	if oneIn(x.rng, 4) {
		return x.client.EndTransaction(x.ctx, kgo.TryAbort)
	}
	t.outcome = inDoubt
	err := x.client.EndTransaction(x.ctx, kgo.TryCommit)
	if err == nil {
		t.outcome = committed
	}
	return err
}
