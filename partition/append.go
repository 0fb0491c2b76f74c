package partition

import (
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/config"
	"oncelog/controlmarkers"
	"oncelog/log"
	"oncelog/protocol"
)

// unknownOffset represents a missing offset in a response.
const unknownOffset = -1

// appendOp is the state of one call to Append.
type appendOp struct {
	batch    protocol.Batch
	header   protocol.BatchHeader
	req      AppendRequest
	marker   controlmarkers.Marker
	isMarker bool
}

// Append appends one batch. Its records become readable once the high watermark has passed them;
// see Leader.Await. A rejected batch leaves the partition unchanged.
//
// Errors wrap protocol error codes. As in Kafka, only a *RecordErrors carries a message for the
// client.
func (p *Partition) Append(r AppendRequest) (a Appended, err error) {
	defer p.failOnPanic(&err)
	a = Appended{
		BaseOffset: unknownOffset, LastOffset: unknownOffset, LogAppendTime: -1,
		LogStart: unknownOffset, LeaderEpoch: -1,
	}
	cfg := p.cfg.Load()
	o, err := p.view.checkLeader(r.ExpectEpoch)
	if err == nil && r.Acks == -1 {
		err = p.view.checkInSync(cfg.MinInsyncReplicas)
	}
	a.LeaderEpoch = o.LeaderEpoch
	if err != nil {
		return a, err
	}
	op := appendOp{batch: r.Batch, req: r}
	if r.Origin == OriginClient {
		p.env.flusher.admit()
		scratch := p.env.scratch()
		defer p.env.scratchPool.Put(scratch)
		v := batchValidator{
			key: p.key, cfg: cfg, now: r.Now.UnixMilli(),
			maxBytes: p.env.maxDecompressedBytes.Load(),
		}
		op.batch, err = v.validate(r.Batch, scratch)
	} else {
		err = op.prepareCoordinatorBatch(cfg)
	}
	if err == nil {
		op.header = op.batch.Header()
		err = p.commit(&op, &a)
	}
	if err != nil {
		err = p.explainLimit(err, r.Now)
	} else if a.Flush > 0 && !a.Duplicate {
		a.SyncedHere = p.syncs.runOrRequest(r.SyncHere)
		if a.SyncedHere && p.log.Durable() >= a.Flush {
			a.Flush = 0
		}
	}
	if err == nil || showsLogStart(err) {
		a.LogStart = p.log.Start()
		a.LogStart = p.tierRange().logStart(a.LogStart)
	}
	return a, err
}

// prepareCoordinatorBatch applies the topic's timestamp type. It then decodes a marker, or checks
// the size of any other batch.
func (op *appendOp) prepareCoordinatorBatch(cfg *config.Topic) (err error) {
	if len(op.batch) < protocol.BatchHeaderLen {
		return fmt.Errorf("batch of %d bytes: %w", len(op.batch), kerr.CorruptMessage)
	}
	h := op.batch.Header()
	if cfg.LogAppendTime {
		op.batch.SetMaxTimestamp(true, op.req.Now.UnixMilli())
	}
	if h.Control() { // exempt from size limits, so that a transaction can always end
		op.marker, op.isMarker, err = controlmarkers.Decode(op.batch)
		if err != nil || !op.isMarker {
			return errors.Join(errors.New("no marker in a control batch"), err)
		}
		if h.ProducerID < 0 || h.ProducerEpoch < 0 {
			return fmt.Errorf("marker of producer %d with epoch %d: %w",
				h.ProducerID, h.ProducerEpoch, kerr.UnknownServerError)
		}
		return nil
	}
	if len(op.batch) > int(cfg.MaxMessageBytes) {
		return fmt.Errorf("batch of %d bytes exceeds the limit of %d: %w",
			len(op.batch), cfg.MaxMessageBytes, kerr.MessageTooLarge)
	}
	return checkSegmentBytes(op.batch, cfg)
}

// commit is the part of Append that holds mu. It checks leadership and producer state, assigns
// offsets, writes the batch and publishes the new offsets.
func (p *Partition) commit(op *appendOp, a *Appended) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	o, err := p.view.checkLeader(op.req.ExpectEpoch)
	if err == nil && p.mirror.at(o.LeaderEpoch) {
		err = errMirrored
	} else if err == nil && p.restoring.Load() && !op.req.ending {
		err = errRestoringWrite
	} else if err == nil {
		err = p.loadProducersLocked()
	}
	if err != nil {
		return err
	}
	a.LeaderEpoch = o.LeaderEpoch
	end := p.log.End()
	op.batch.SetBase(end, o.LeaderEpoch)
	op.header.BaseOffset = end
	op.header.LeaderEpoch = o.LeaderEpoch
	verdict, err := p.producers.check(op)
	if err != nil {
		return producerError(err)
	}
	if verdict.Duplicate {
		a.BaseOffset = verdict.First
		a.LastOffset = verdict.Last
		a.LogAppendTime = verdict.Timestamp
		a.Duplicate = true
		if syncsEveryAppend(p.cfg.Load()) {
			a.Flush = verdict.Last + 1
		}
		return nil
	}
	if err := p.writeLocked(op); err != nil {
		return err
	}
	a.BaseOffset = end
	a.LastOffset = op.header.LastOffset()
	if op.header.LogAppendTime() {
		a.LogAppendTime = op.header.MaxTimestamp
	}
	a.Flush = p.syncs.flushTargetLocked(end, p.log.End())
	p.publishAppendLocked(op.req.Lazy)
	p.syncs.afterChange()
	return nil
}

// writeLocked writes the batch to the log and applies it to the producer state.
func (p *Partition) writeLocked(op *appendOp) error {
	if err := p.syncNewFilesLocked(); err != nil {
		return err
	}
	if err := p.rollEarlyLocked(op.req.Now); err != nil {
		return p.storageErrorLocked(err)
	}
	at, err := p.log.Append(op.batch, op.req.Now)
	if err := p.afterAppendLocked(at, len(op.batch), err); err != nil {
		return err
	}
	if err := p.producers.apply(op, at.Segment); err != nil {
		return p.fail(err)
	}
	return nil
}

// afterAppendLocked handles the result of writing n bytes to the log.
func (p *Partition) afterAppendLocked(at log.Appended, n int, err error) error {
	if at.Rolled {
		p.afterRollLocked(at.Segment)
		p.syncs.request()
	}
	if err != nil {
		return p.storageErrorLocked(err)
	}
	p.noSpaceLogged = false
	p.mu.active = true
	p.mu.replayBytes += int64(n)
	p.env.flusher.add(int64(n))
	p.behind.addLocked(p, n)
	return nil
}

// Verify starts the verification of a transactional append (KIP-890). If needed is true, the caller
// must verify the transaction with its coordinator and then pass the guard to Append.
//
// firstSequence is -1 for a coordinator's batch. tv2 means transaction version 2, in which the
// verification adds the partition to the transaction.
func (p *Partition) Verify(
	producerID int64, epoch int16, firstSequence int32, tv2 bool, now time.Time,
) (g Guard, needed bool, err error) {
	defer p.failOnPanic(&err)
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, err := p.view.checkLeader(-1); err != nil {
		return 0, false, err
	}
	if err := p.loadProducersLocked(); err != nil {
		return 0, false, err
	}
	table := p.producers.table
	g, needed, err = table.Verify(producerID, epoch, firstSequence, tv2, now.UnixMilli())
	if err != nil {
		err = producerError(err)
	}
	return g, needed, err
}

// WriteMarker appends a transaction marker with acks=-1. To await its commit, the caller must know
// the leader epoch, so it sets ExpectEpoch. The marker is written even if no transaction is open,
// and fences older producer epochs.
func (p *Partition) WriteMarker(r MarkerRequest) (lastOffset int64, err error) {
	marker := controlmarkers.Marker{Commit: r.Commit, CoordinatorEpoch: r.CoordinatorEpoch}
	b := controlmarkers.Encode(marker, r.ProducerID, r.Epoch, r.Now.UnixMilli())
	a, err := p.Append(AppendRequest{
		Batch: b, Origin: OriginCoordinator, Acks: -1, ExpectEpoch: r.ExpectEpoch,
		TransactionVersion: r.TransactionVersion, Now: r.Now,
	})
	return a.LastOffset, err
}
