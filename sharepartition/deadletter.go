package sharepartition

import (
	"bytes"
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/protocol"
)

const (
	// A call to the dead-letter queue is tried queueAttempts times, with exponential backoff.
	queueAttempts = 5
	queueBackoff  = time.Second
	queueTimeout  = 30 * time.Second

	// maxDeadBatch is the size at which a batch of dead-letter records is sent, unless the queue's
	// limit is lower.
	maxDeadBatch = 1 << 20
	// maxDeadRecord bounds the memory for one record of a compressed batch.
	maxDeadRecord = 64 << 20
	// recordOverhead bounds the encoded size of a record beyond its key, value and header texts.
	recordOverhead = 64
)

// A DeadLetterQueue writes to the topics that hold dead-letter records (KIP-1191). A failed call is
// retried if its error wraps a retriable kerr sentinel.
type DeadLetterQueue interface {
	// Open checks that a topic accepts dead-letter records, and returns its maximum batch size.
	Open(ctx context.Context, topic string) (maxBytes int, err error)
	// Produce blocks until a batch from a source partition is committed.
	Produce(ctx context.Context, topic string, source int32, batch protocol.Batch) error
}

// mayArchiveLocked reports whether this node may still send dead-letter records. If not, their
// state remains stored for the next leader.
func (p *Partition) mayArchiveLocked() bool {
	_, err := p.replica.Leader().Offsets(p.epoch)
	return err == nil && p.host.ctx.Err() == nil
}

// archiveLoop sends dead-letter records and archives the originals. As in Kafka, it archives them
// even if the queue rejects the copies, because they would otherwise block the partition.
func (p *Partition) archiveLoop() {
	p.mu.Lock()
	defer p.unlock()
	for {
		dead := p.machine.dead()
		if dead == nil {
			break
		}
		p.mu.Unlock()
		w := &deadLetterWriter{p: p, settings: p.settings()}
		err := w.send(dead)
		p.mu.Lock()
		if err != nil && !p.mayArchiveLocked() {
			break
		}
		if err != nil {
			w.logLoss(dead, err)
		}
		p.machine.archive(dead)
		p.proceedLocked()
	}
	p.archiving = false
}

// A deadLetterWriter writes one round of dead-letter records. It is owned by archiveLoop.
type deadLetterWriter struct {
	p        *Partition
	settings Settings
	maxBytes int // of a batch

	pending []protocol.Record // not sent yet
	size    int               // an upper bound for their batch
	sent    int64
}

// send writes a dead-letter record for each record of dead that is still in the log.
func (w *deadLetterWriter) send(dead []Dead) error {
	topic := w.settings.DeadLetterTopic
	queue := w.p.host.options.DeadLetters
	if !w.settings.DeadLetters {
		return errors.New("the group no longer has a dead-letter queue")
	}
	err := w.retry(func(ctx context.Context) (err error) {
		w.maxBytes, err = queue.Open(ctx, topic)
		return err
	})
	if err != nil {
		return err
	}
	for b, err := range w.p.replica.Tier().Batches(w.p.host.ctx, dead[0].First) {
		if err != nil {
			return err
		}
		h := b.Header()
		if !h.Control() && h.LastOffset() >= dead[0].First {
			if err := w.collect(b, dead); err != nil {
				return err
			}
		}
		for len(dead) > 0 && dead[0].Last <= h.LastOffset() {
			dead = dead[1:]
		}
		if len(dead) == 0 {
			break
		}
	}
	return w.flush()
}

// collect calls add for the dead records of one batch.
func (w *deadLetterWriter) collect(b protocol.Batch, dead []Dead) error {
	base := b.Header().BaseOffset
	records := b.Records(maxDeadRecord)
	defer records.Close()
	for records.Next() {
		r := records.Record()
		offset := base + int64(r.OffsetDelta)
		for len(dead) > 0 && dead[0].Last < offset {
			dead = dead[1:]
		}
		if len(dead) == 0 {
			break
		}
		if offset >= dead[0].First {
			if err := w.add(&r, offset, dead[0]); err != nil {
				return err
			}
		}
	}
	return records.Err()
}

// add buffers the dead-letter record for r. It omits the key and value if they are too large for
// the queue.
func (w *deadLetterWriter) add(r *protocol.Record, offset int64, d Dead) error {
	message := "Offset delivery count exceeded the threshold."
	if d.Rejected {
		message = "Offset rejected by client."
	}
	record := protocol.Record{}
	size := recordOverhead
	for _, h := range [][2]string{
		{"__dlq.errors.topic", w.p.replica.Topic()},
		{"__dlq.errors.partition", strconv.Itoa(int(w.p.key.Partition))},
		{"__dlq.errors.offset", strconv.FormatInt(offset, 10)},
		{"__dlq.errors.group", w.p.key.Group},
		{"__dlq.errors.delivery.count", strconv.Itoa(int(d.Count))},
		{"__dlq.errors.message", message},
	} {
		record.Headers = append(record.Headers, protocol.Header{Key: h[0], Value: []byte(h[1])})
		size += len(h[0]) + len(h[1])
	}
	copied := size + len(r.Key) + len(r.Value)
	if w.settings.CopyDeadRecords && protocol.BatchHeaderLen+copied <= w.maxBytes {
		record.Key = bytes.Clone(r.Key)
		record.Value = bytes.Clone(r.Value)
		size = copied
	}
	if protocol.BatchHeaderLen+w.size+size > min(w.maxBytes, maxDeadBatch) {
		if err := w.flush(); err != nil {
			return err
		}
	}
	w.pending = append(w.pending, record)
	w.size += size
	return nil
}

func (w *deadLetterWriter) flush() error {
	if len(w.pending) == 0 {
		return nil
	}
	batch, err := protocol.AppendBatch(nil, protocol.BatchSpec{
		BaseTimestamp: w.p.now().UnixMilli(), ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
	}, w.pending)
	if err != nil {
		return err
	}
	host := w.p.host
	err = w.retry(func(ctx context.Context) error {
		return host.options.DeadLetters.Produce(
			ctx, w.settings.DeadLetterTopic, w.p.key.Partition, batch)
	})
	if err == nil {
		host.metrics.deadLetters.Add(float64(len(w.pending)))
		w.sent += int64(len(w.pending))
		w.pending = w.pending[:0]
		w.size = 0
	}
	return err
}

func (w *deadLetterWriter) retry(call func(context.Context) error) error {
	for attempt := 1; ; attempt++ {
		ctx, cancel := context.WithTimeout(w.p.host.ctx, queueTimeout)
		err := call(ctx)
		cancel()
		if !kerr.IsRetriable(err) || attempt == queueAttempts {
			return err
		}
		select {
		case <-time.After(queueBackoff << (attempt - 1)):
		case <-w.p.host.ctx.Done():
			return err
		}
	}
}

func (w *deadLetterWriter) logLoss(dead []Dead, err error) {
	lost := -w.sent
	for _, d := range dead {
		lost += d.Last - d.First + 1
	}
	host := w.p.host
	host.metrics.lostDeadLetters.Add(float64(lost))
	level := host.warnings.Level(w.p.key.Group, w.settings.DeadLetterTopic)
	host.options.Logger.Log(host.ctx, level,
		"records are archived without dead-letter records", "group", w.p.key.Group,
		"topic", w.p.replica.Topic(), "partition", w.p.key.Partition, "offset", dead[0].First,
		"records", lost, "queue", w.settings.DeadLetterTopic, "error", err)
}
