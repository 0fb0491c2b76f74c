package dataapi

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/budget"
	"oncelog/cluster"
	"oncelog/network"
	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/server/internal/handler"
	"oncelog/server/internal/txnapi"
)

// Produce (0), versions 3 to 13. ApiVersions advertises version 0 too, because librdkafka does not
// compress otherwise (KAFKA-18659).
//
// Behavior
//   - Appends one batch per partition, directly from the request buffer. If a partition is listed
//     twice, its last entry wins.
//   - All transactional batches must come from one producer. Before a transaction's first append to
//     a partition, the coordinator verifies or adds the partition (KIP-890). That blocks the
//     connection.
//   - acks=-1 waits for the high watermark, and acks=1 and acks=-1 wait for the fsync that
//     flush.messages requires. The waits of pipelined requests overlap.
//   - acks=0 has no response, so an error closes the connection.
//   - Clients cannot write to internal topics.
//   - A mirror returns NOT_ENOUGH_REPLICAS, which clients retry until its promotion.
//   - Near log.disk.budget the response has a throttle time, and at it KAFKA_STORAGE_ERROR.
//
// Version notes: v5 adds the log start offset, v8 per-record errors (KIP-467), v9 flexible
// encoding, v10 leader hints (KIP-951), v11 TRANSACTION_ABORTABLE, v12 implicit adds to
// transactions, and v13 topic IDs.
//
// Where we differ: these cases return INVALID_RECORD.
//   - Null records. Kafka never responds.
//   - A transactional batch without a producer ID. Kafka appends it without tracking the
//     transaction.
//   - A payload that the Java client cannot decompress. Kafka usually returns UNKNOWN_SERVER_ERROR.
//     If the framing is the cause, our message explains the fix.
//
// Only a leader that the controller confirms returns OUT_OF_ORDER_SEQUENCE_NUMBER or
// INVALID_TXN_STATE. An error within a transaction does not reveal that the log start has moved.

// A produceEntry is the append to one partition.
type produceEntry struct {
	topic    string
	replica  *partition.Partition
	batch    protocol.Batch
	header   protocol.BatchHeader
	guard    partition.Guard
	epoch    int32    // the leader epoch of the verification, or -1
	at       [2]int32 // topic and partition position in the response
	appended partition.Appended
	written  bool // the append succeeded, even if a later wait failed
	err      error
}

// A produceOp is the state of one Produce request.
type produceOp struct {
	h       *Handler
	request *network.Request
	req     *kmsg.ProduceRequest
	resp    kmsg.ProduceResponse
	entries []produceEntry
	failed  bool          // some partition has an error
	delay   time.Duration // the delay that the disk budget imposes on the connection
	// syncInline allows the handler to fsync, because the client does not pipeline requests.
	syncInline bool

	// Backing arrays that save allocations for the common request with one partition.
	oneEntry [1]produceEntry
	oneTopic [1]kmsg.ProduceResponseTopic
}

func (h *Handler) Produce(r *network.Request, req *kmsg.ProduceRequest) network.Pending {
	p := &produceOp{h: h, request: r, req: req}
	p.resp.Default()
	p.resp.Version = req.Version
	if err := p.prepare(); err != nil {
		p.rejectAll(err)
		return p.respond()
	}
	if h.Mirroring() {
		p.rejectAll(handler.WithMessage(kerr.NotEnoughReplicas,
			"This cluster is a mirror, and accepts no writes until it is promoted."))
		return p.respond()
	}
	if err := p.verify(r.Context()); err != nil {
		p.rejectAll(err)
		return p.respond()
	}
	p.syncInline = req.Acks != 0 && len(p.entries) == 1 && r.CanSyncInline()
	for i := range p.entries {
		p.append(&p.entries[i])
	}
	if p.delay > 0 {
		r.Mute(p.delay)
		p.resp.ThrottleMillis = int32(p.delay.Milliseconds())
	}
	p.confirmRejections()
	if len(p.entries) > 0 && (p.entries[0].appended.Flush > 0 || p.entries[0].appended.SyncedHere) {
		r.NoteBlocked(p.entries[0].appended.SyncedHere)
	}
	if p.acknowledged() {
		p.finish()
		return p.respond()
	}
	return h.AwaitAcks(func(ctx context.Context) kmsg.Response {
		p.awaitAcknowledged(ctx)
		p.finish()
		return &p.resp
	})
}

// respond completes a Produce that does not have to wait.
func (p *produceOp) respond() network.Pending {
	switch {
	case p.req.Acks != 0:
		return network.Respond(&p.resp)
	case p.failed:
		p.request.NoteUnsent(&p.resp)
		return network.Disconnect()
	default:
		return network.Pending{}
	}
}

// prepare adds every partition to the response, and the valid ones to p.entries. An error rejects
// the whole request.
func (p *produceOp) prepare() error {
	idx := newProduceIndex(p.req)
	p.entries = p.oneEntry[:0]
	p.resp.Topics = p.oneTopic[:0]
	if idx.total > 1 {
		p.entries = make([]produceEntry, 0, idx.total)
	}
	if len(p.req.Topics) > 1 {
		p.resp.Topics = make([]kmsg.ProduceResponseTopic, 0, len(p.req.Topics))
	}
	var denied error
	for i := range p.req.Topics {
		t := &p.req.Topics[i]
		if len(t.Partitions) == 0 {
			continue
		}
		at := idx.topic(&p.resp, t)
		for j := range t.Partitions {
			in := &t.Partitions[j]
			topic := &p.resp.Topics[at]
			if !idx.isLast(at, i, j) {
				continue
			}
			out := kmsg.NewProduceResponseTopicPartition()
			out.Partition = in.Partition
			out.BaseOffset = -1
			topic.Partitions = append(topic.Partitions, out)
			e := produceEntry{epoch: -1, at: [2]int32{int32(at), int32(len(topic.Partitions) - 1)}}
			if err := p.resolve(&e, t, in); err != nil {
				p.fail(&e, err, -1)
			} else {
				p.entries = append(p.entries, e)
			}
			// Kafka authorizes the transactional ID of any request with a transactional batch.
			if p.req.TransactionID == nil && e.batch != nil && e.header.Transactional() {
				denied = kerr.TransactionalIDAuthorizationFailed
			}
		}
	}
	return denied
}

// resolve finds the replica of an entry and parses its batch.
func (p *produceOp) resolve(
	e *produceEntry, t *kmsg.ProduceRequestTopic, in *kmsg.ProduceRequestTopicPartition,
) error {
	e.topic = t.Topic
	var err error
	e.replica, err = p.replica(e, t, in.Partition)
	if err != nil &&
		!errors.Is(err, kerr.NotLeaderForPartition) {
		e.batch, _, _ = protocol.SplitBatch(in.Records)
		if e.batch != nil {
			e.header = e.batch.Header()
		}
		return err
	}
	batch, rest, splitErr := protocol.SplitBatch(in.Records)
	switch {
	case errors.Is(splitErr, protocol.ErrCorrupt):
		return corruptBatch(splitErr)
	case splitErr != nil:
		return kerr.InvalidRecord
	}
	e.batch = batch
	e.header = batch.Header()
	if len(rest) > 0 {
		// As in Kafka, a trailing partial batch is ignored, a second batch is invalid, and other
		// trailing bytes are corrupt.
		switch _, _, err := protocol.SplitBatch(rest); {
		case err == nil, errors.Is(err, protocol.ErrMagic):
			return kerr.InvalidRecord
		case errors.Is(err, protocol.ErrCorrupt):
			return kerr.CorruptMessage
		}
	}
	switch {
	case e.header.Codec() == protocol.CodecZstd && p.req.Version < 7:
		return kerr.UnsupportedCompressionType
	case e.header.Transactional() && e.header.ProducerID < 0:
		return kerr.InvalidRecord
	}
	return err
}

// corruptBatch returns the error for a malformed batch header, with Kafka's message if it has one.
func corruptBatch(err error) error {
	text := strings.TrimPrefix(err.Error(), protocol.ErrCorrupt.Error()+": ")
	if strings.HasPrefix(text, "Record size") || strings.HasPrefix(text, "Invalid magic") {
		return handler.WithMessage(kerr.CorruptMessage, "%s", text)
	}
	return kerr.CorruptMessage
}

// replica returns the local replica of a partition, and resolves a topic ID to its name.
func (p *produceOp) replica(
	e *produceEntry, t *kmsg.ProduceRequestTopic, index int32,
) (*partition.Partition, error) {
	h := p.h
	if p.req.Version < 13 {
		replica := h.Replicas.Get(t.Topic, index)
		if replica != nil && !h.Withdrawn(t.Topic, index) {
			return replica, nil
		}
		return nil, h.NoReplicaError(t.Topic, index)
	}
	replica := h.Replicas.GetByID(t.TopicID, index)
	if replica != nil && !h.Withdrawn(replica.Topic(), index) {
		e.topic = replica.Topic()
		return replica, nil
	}
	known := h.Image().TopicByID(t.TopicID)
	if known == nil {
		return nil, kerr.UnknownTopicID
	}
	e.topic = known.Name
	return nil, h.NoReplicaError(known.Name, index)
}

// verify calls the coordinator for the partitions that a transaction writes to for the first time.
// It records partition errors in their entries. A returned error rejects the whole request.
func (p *produceOp) verify(ctx context.Context) error {
	op := txnapi.ProduceOp(p.req.Version)
	var first *produceEntry
	var check txnapi.Check
	var unverified []*produceEntry
	for i := range p.entries {
		e := &p.entries[i]
		if !e.header.Transactional() {
			continue
		}
		if first == nil {
			first = e
		}
		if e.header.ProducerID != first.header.ProducerID ||
			e.header.ProducerEpoch != first.header.ProducerEpoch {
			return handler.WithMessage(kerr.InvalidProducerIDMapping,
				"Transactional records contained more than one producer ID")
		}
	}
	if first == nil || !p.h.Verifier.Required(op) {
		return nil
	}
	var fenced []handler.PartitionKey
	for i := range p.entries {
		e := &p.entries[i]
		if !e.header.Transactional() || e.replica == nil {
			continue
		}
		var needed bool
		epoch := e.replica.Offsets().LeaderEpoch
		e.guard, needed, e.err = e.replica.Verify(e.header.ProducerID, e.header.ProducerEpoch,
			e.header.BaseSequence, op == txnapi.OpAdd, p.h.Clock.At(p.request.Received))
		if txnapi.MustReport(e.err, op) {
			fenced = append(fenced, handler.KeyOf(e.topic, e.replica.Index()))
		}
		if e.err != nil {
			e.epoch = epoch
		} else if needed {
			e.epoch = epoch // a truncation between two terms voids the guard
			check.Partitions = append(check.Partitions, handler.KeyOf(e.topic, e.replica.Index()))
			unverified = append(unverified, e)
		}
	}
	if len(unverified)+len(fenced) == 0 {
		return nil
	}
	if err := p.request.WillBlock(); err != nil {
		return err
	}
	check.TransactionalID = *p.req.TransactionID
	check.Op = op
	check.Deadline = p.addDeadline()
	check.Draining = p.request.Draining()
	check.ProducerID = first.header.ProducerID
	check.ProducerEpoch = first.header.ProducerEpoch
	if fenced != nil {
		p.h.Verifier.Report(ctx, check, fenced)
	}
	if unverified == nil {
		return nil
	}
	guard, errs := p.h.Verifier.Verify(ctx, check)
	for i, e := range unverified {
		e.guard = cmp.Or(guard, e.guard)
		if errs[i] != nil {
			e.err = txnapi.ProduceError(errs[i], op)
		} else if p.h.TopicID(e.topic) != e.replica.TopicID() {
			// The topic is deleted, and would get no outcome for this transaction at an undelete.
			e.err = kerr.UnknownTopicOrPartition
		}
	}
	return nil
}

// addDeadline returns how long an add waits for the previous transaction's markers. The error that
// follows costs some clients seconds, so by default that is the request's own timeout.
func (p *produceOp) addDeadline() time.Time {
	const key = "add.partitions.to.txn.retry.backoff.max.ms"
	wait := p.h.Duration(key)
	if !p.h.Config().IsSet(key) {
		wait = max(wait, time.Duration(p.req.TimeoutMillis)*time.Millisecond)
	}
	return p.request.Received.Add(min(wait, p.h.RequestTimeout()))
}

func (p *produceOp) append(e *produceEntry) {
	e.appended = partition.Appended{LogStart: -1, LeaderEpoch: e.epoch}
	switch {
	case e.err != nil:
		return
	case p.req.Acks < -1 || p.req.Acks > 1:
		e.err = kerr.InvalidRequiredAcks
		return
	case cluster.IsInternal(e.topic):
		e.err = kerr.InvalidTopicException
		return
	case e.replica == nil:
		e.err = kerr.NotLeaderForPartition
		return
	}
	delay, err := p.h.Budget.Admit(e.replica, len(e.batch))
	e.err = err
	if err != nil {
		return
	}
	p.delay = min(p.delay+delay, budget.MaxDelay)
	e.appended, e.err = e.replica.Append(partition.AppendRequest{
		Batch:       e.batch,
		Origin:      partition.OriginClient,
		Acks:        p.req.Acks,
		Guard:       e.guard,
		ExpectEpoch: e.epoch,
		SyncHere:    p.syncInline,
		Now:         p.h.Clock.At(p.request.Received),
	})
	e.written = e.err == nil
	if e.written && !e.appended.Duplicate {
		t := p.h.Metrics.topic(e.topic)
		t.bytesIn.Add(int64(len(e.batch)))
		t.recordsIn.Add(int64(e.header.NumRecords))
	}
}

// confirmRejections keeps the errors that end a producer only if this node still leads. A deposed
// leader lacks the batches and markers that its successor has appended.
func (p *produceOp) confirmRejections() {
	var leads func(handler.Replica, int32) bool
	for i := range p.entries {
		e := &p.entries[i]
		if e.err == nil || e.replica == nil ||
			!errors.Is(e.err, kerr.OutOfOrderSequenceNumber) &&
				!errors.Is(e.err, kerr.InvalidTxnState) {
			continue
		}
		if leads == nil {
			leads = p.h.LeadershipCheck(p.request)
		}
		if !leads(e.replica, e.appended.LeaderEpoch) {
			e.err = kerr.NotLeaderForPartition
			e.appended.LogStart = -1
		}
	}
}

// acknowledged reports whether the response can be sent without waiting.
func (p *produceOp) acknowledged() bool {
	if p.req.Acks == 0 {
		return true
	}
	for i := range p.entries {
		e := &p.entries[i]
		if e.err == nil && (e.appended.Flush > 0 ||
			p.req.Acks == -1 && !e.replica.Leader().Reached(e.commit(time.Time{}))) {
			return false
		}
	}
	return true
}

// awaitAcknowledged blocks until all batches are as replicated and durable as required. A timeout
// does not undo the appends.
func (p *produceOp) awaitAcknowledged(ctx context.Context) {
	var deadline time.Time
	if p.req.Acks == -1 {
		deadline = p.request.Received.Add(time.Duration(p.req.TimeoutMillis) * time.Millisecond)
	}
	for i := range p.entries {
		e := &p.entries[i]
		w := e.commit(deadline)
		if e.err == nil && p.req.Acks == -1 {
			e.err = e.replica.Leader().Await(ctx, w)
		}
		if e.err == nil && e.appended.Flush > 0 {
			w.Offset = e.appended.Flush
			w.Durable = true
			e.err = e.replica.Leader().Await(ctx, w)
		}
	}
}

// commit returns the wait for the batch to be committed. A duplicate waits for its original.
func (e *produceEntry) commit(deadline time.Time) partition.Wait {
	return partition.Wait{
		LeaderEpoch: e.appended.LeaderEpoch, Offset: e.appended.LastOffset + 1, Deadline: deadline,
	}
}
