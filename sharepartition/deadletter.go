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
	// A call of the dead letter queue is attempted letterAttempts times, with pauses that double.
	letterAttempts = 5
	letterBackoff  = time.Second
	letterTimeout  = 30 * time.Second

	// maxLetterBatch is the size at which a batch of dead letters is sent, unless the queue's limit
	// is lower.
	maxLetterBatch = 1 << 20
	// maxLetterRecord bounds the memory for one record of a compressed batch.
	maxLetterRecord = 64 << 20
	// recordOverhead bounds the encoded size of a letter beyond its key, value and header texts.
	recordOverhead = 64
)

// A DeadLetterQueue writes to the topics that hold dead letters (KIP-1191). A failed call is
// repeated if its error wraps a retriable kerr sentinel.
type DeadLetterQueue interface {
	// Open checks that a topic accepts dead letters, and returns the size of its largest batch.
	Open(ctx context.Context, topic string) (maxBytes int, err error)
	// Produce returns when a batch from a source partition is committed.
	Produce(ctx context.Context, topic string, source int32, batch protocol.Batch) error
}

// mayBuryLocked reports whether dead letters are still this node's to send. If not, their state
// remains stored for the next leader.
func (p *Partition) mayBuryLocked() bool {
	_, err := p.replica.Leader().Offsets(p.epoch)
	return err == nil && p.host.ctx.Err() == nil
}

// buryLoop sends dead letters and archives their records. As in Kafka, it archives them also if the
// queue refuses, because they would otherwise stop the partition.
func (p *Partition) buryLoop() {
	p.mu.Lock()
	defer p.unlock()
	for {
		dead := p.machine.dead()
		if dead == nil {
			break
		}
		p.mu.Unlock()
		post := &post{p: p, settings: p.settings()}
		err := post.send(dead)
		p.mu.Lock()
		if err != nil && !p.mayBuryLocked() {
			break
		}
		if err != nil {
			post.logLoss(dead, err)
		}
		p.machine.bury(dead)
		p.proceedLocked()
	}
	p.burying = false
}

// A post is one round of dead letters. It is owned by buryLoop.
type post struct {
	p        *Partition
	settings Settings
	maxBytes int // of a batch

	letters []protocol.Record // not sent yet
	size    int               // an upper bound for their batch
	sent    int64
}

// send writes a letter for each record of dead that is still in the log.
func (o *post) send(dead []Dead) error {
	topic, queue := o.settings.DeadLetterTopic, o.p.host.options.DeadLetters
	if !o.settings.DeadLetters {
		return errors.New("the group no longer has a dead letter queue")
	}
	err := o.retry(func(ctx context.Context) (err error) {
		o.maxBytes, err = queue.Open(ctx, topic)
		return err
	})
	if err != nil {
		return err
	}
	for b, err := range o.p.replica.Batches(max(dead[0].First, o.p.replica.Offsets().Start)) {
		if err != nil {
			return err
		}
		h := b.Header()
		if !h.Control() && h.LastOffset() >= dead[0].First {
			if err := o.collect(b, dead); err != nil {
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
	return o.flush()
}

// collect adds the letters for the dead records of one batch.
func (o *post) collect(b protocol.Batch, dead []Dead) error {
	base, records := b.Header().BaseOffset, b.Records(maxLetterRecord)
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
			if err := o.add(&r, offset, dead[0]); err != nil {
				return err
			}
		}
	}
	return records.Err()
}

// add adds the letter for one record. A record that is too large for the queue is not copied.
func (o *post) add(r *protocol.Record, offset int64, d Dead) error {
	message := "Offset delivery count exceeded the threshold."
	if d.Rejected {
		message = "Offset rejected by client."
	}
	letter, size := protocol.Record{}, recordOverhead
	for _, h := range [][2]string{
		{"__dlq.errors.topic", o.p.replica.Topic()},
		{"__dlq.errors.partition", strconv.Itoa(int(o.p.key.Partition))},
		{"__dlq.errors.offset", strconv.FormatInt(offset, 10)},
		{"__dlq.errors.group", o.p.key.Group},
		{"__dlq.errors.delivery.count", strconv.Itoa(int(d.Count))},
		{"__dlq.errors.message", message},
	} {
		letter.Headers = append(letter.Headers, protocol.Header{Key: h[0], Value: []byte(h[1])})
		size += len(h[0]) + len(h[1])
	}
	copied := size + len(r.Key) + len(r.Value)
	if o.settings.CopyDeadRecords && protocol.BatchHeaderLen+copied <= o.maxBytes {
		letter.Key, letter.Value, size = bytes.Clone(r.Key), bytes.Clone(r.Value), copied
	}
	if protocol.BatchHeaderLen+o.size+size > min(o.maxBytes, maxLetterBatch) {
		if err := o.flush(); err != nil {
			return err
		}
	}
	o.letters, o.size = append(o.letters, letter), o.size+size
	return nil
}

func (o *post) flush() error {
	if len(o.letters) == 0 {
		return nil
	}
	batch, err := protocol.AppendBatch(nil, protocol.BatchSpec{
		BaseTimestamp: o.p.now().UnixMilli(), ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
	}, o.letters)
	if err != nil {
		return err
	}
	host := o.p.host
	err = o.retry(func(ctx context.Context) error {
		return host.options.DeadLetters.Produce(
			ctx, o.settings.DeadLetterTopic, o.p.key.Partition, batch)
	})
	if err == nil {
		host.metrics.letters.Add(float64(len(o.letters)))
		o.sent, o.letters, o.size = o.sent+int64(len(o.letters)), o.letters[:0], 0
	}
	return err
}

func (o *post) retry(call func(context.Context) error) error {
	for attempt := 1; ; attempt++ {
		ctx, cancel := context.WithTimeout(o.p.host.ctx, letterTimeout)
		err := call(ctx)
		cancel()
		if !kerr.IsRetriable(err) || attempt == letterAttempts {
			return err
		}
		select {
		case <-time.After(letterBackoff << (attempt - 1)):
		case <-o.p.host.ctx.Done():
			return err
		}
	}
}

func (o *post) logLoss(dead []Dead, err error) {
	lost := -o.sent
	for _, d := range dead {
		lost += d.Last - d.First + 1
	}
	host := o.p.host
	host.metrics.lostLetters.Add(float64(lost))
	level := host.warnings.Level(o.p.key.Group, o.settings.DeadLetterTopic)
	host.options.Logger.Log(host.ctx, level,
		"records are archived without dead letters", "group", o.p.key.Group,
		"topic", o.p.replica.Topic(), "partition", o.p.key.Partition, "offset", dead[0].First,
		"records", lost, "queue", o.settings.DeadLetterTopic, "error", err)
}
