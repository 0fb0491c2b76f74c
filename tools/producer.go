package tools

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

const producerHelp = `Usage: kafka-console-producer --bootstrap-server HOST:PORT --topic TOPIC

Sends each line of standard input as a record.

Options:
  --topic TOPIC                  the topic to write to
  --property, --reader-property KEY=VALUE...
                                 how to read a line: parse.key, key.separator,
                                 parse.headers, headers.delimiter,
                                 headers.separator, headers.key.separator,
                                 null.marker, ignore.error
  --reader-config FILE           the same, from a file
  --producer-property, --command-property KEY=VALUE...
                                 a client property
  --producer.config, --command-config FILE
                                 the same, from a file
  --compression-codec [CODEC]    none, gzip (if left out), snappy, lz4 or zstd
  --request-required-acks ACKS   0, 1, or -1 or all (the default)
  --max-partition-memory-bytes, --batch-size N
                                 bytes per batch (default 16384)
  --sync                         one record per request; stop at an error
  --timeout MS                   the longest time to wait for a fuller batch
  --max-block-ms MS              how long to wait for the broker and the topic
  --message-send-max-retries N   how many times to resend a batch
  --request-timeout-ms MS        how long to wait for a response
  --retry-backoff-ms MS          the pause before a retry
  --metadata-expiry-ms MS        how often to look for new partitions
` + commonHelp

// producer writes to one topic with one request in flight, so retries cannot reorder records.
type producer struct {
	*command
	topic        string
	acks         int16
	idempotent   bool
	batchBytes   int
	maxLineBytes int
	retries      int32
	metadataAge  time.Duration

	spec          protocol.BatchSpec // codec and producer id
	sequences     map[int32]int32    // next sequence number by partition
	numPartitions int32
	refreshed     time.Time
	sticky        uint32 // selects the partition of records without a key
	buf           []byte
	rejected      int // number of rejected records
}

func newProducer(c *command) (*producer, error) {
	p := c.properties("command-config", "command-property")
	c.override(p, "acks", "request-required-acks")
	c.override(p, "batch.size", "batch-size")
	c.override(p, "max.block.ms", "max-block-ms")
	c.override(p, "retries", "message-send-max-retries")
	c.override(p, "request.timeout.ms", "request-timeout-ms")
	c.override(p, "retry.backoff.ms", "retry-backoff-ms")
	c.override(p, "metadata.max.age.ms", "metadata-expiry-ms")
	if c.has("compression-codec") {
		p.values["compression.type"] = cmp.Or(c.value("compression-codec"), "gzip")
	}
	w := &producer{
		command:      c,
		topic:        c.value("topic"),
		acks:         -1,
		batchBytes:   int(p.number("batch.size", 16384)),
		maxLineBytes: int(p.number("max.request.size", 1<<20)),
		retries:      p.number("retries", math.MaxInt32),
		metadataAge:  p.duration("metadata.max.age.ms", 5*time.Minute),
		spec: protocol.BatchSpec{
			LeaderEpoch: -1, ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
		},
		sequences: map[int32]int32{},
		sticky:    rand.Uint32(),
	}
	codec := p.choice("compression.type", "none", "gzip", "snappy", "lz4", "zstd")
	w.spec.Codec, _ = protocol.ParseCodec(codec)
	if acks, err := strconv.Atoi(p.choice("acks", "all", "-1", "0", "1")); err == nil {
		w.acks = int16(acks)
	}
	if w.idempotent = p.flag("enable.idempotence", w.acks == -1); w.idempotent && w.acks != -1 {
		p.failf("Must set acks to all in order to use the idempotent producer.")
	}
	p.duration("linger.ms", 0) // an upper bound, like --timeout; records are never delayed
	p.reject("transactional.id", "partitioner.class")
	return w, c.connectWith(p, "console-producer", p.duration("max.block.ms", changeTimeout))
}

func runProducer(ctx context.Context, c *command) error {
	p := c.properties("reader-config", "reader-property")
	parser := newLineParser(p)
	w, err := newProducer(c)
	if err := cmp.Or(c.require("topic"), err, c.finish(p)); err != nil {
		return err
	}
	var records []protocol.Record
	flush := func() error {
		err := w.write(ctx, records)
		records = records[:0]
		if c.interactive && err == nil && ctx.Err() == nil {
			c.printf(">")
		}
		return cmp.Or(err, c.stdout.Flush())
	}
	if err := flush(); err != nil { // the first prompt
		return err
	}
	input := &textInput{raw: c.stdin}
	err = readLines(ctx, input, w.maxLineBytes, func(line []byte) error {
		r, err := parser.parse(input.clean(c, line))
		if err == nil {
			records = append(records, r)
		}
		return err
	}, flush)
	if err == nil && w.rejected > 0 {
		return failf("The broker rejected %d of %d records.", w.rejected, parser.line)
	}
	return err
}

// prepare waits for the topic, which the broker may create, and for a producer id.
func (w *producer) prepare(ctx context.Context) error {
	if time.Since(w.refreshed) < w.metadataAge {
		return nil
	}
	req := namedTopics(w.topic)
	req.AllowAutoTopicCreation = true
	return w.retry(ctx, func() error {
		meta, err := w.metadata(ctx, req)
		if err != nil {
			return err
		}
		t := meta.Topics[0]
		if err := codeError(t.ErrorCode, nil); err != nil && !kerr.IsRetriable(err) {
			return fmt.Errorf("topic '%s': %w", w.topic, err)
		}
		if len(t.Partitions) == 0 {
			return failure{
				"Topic " + w.topic + " not present in metadata.", kerr.LeaderNotAvailable,
			}
		}
		if w.idempotent && w.spec.ProducerID < 0 {
			resp, err := kmsg.NewPtrInitProducerIDRequest().RequestWith(ctx, w)
			if err != nil {
				return err
			}
			if err := codeError(resp.ErrorCode, nil); err != nil {
				return err
			}
			w.spec.ProducerID, w.spec.ProducerEpoch = resp.ProducerID, resp.ProducerEpoch
		}
		w.numPartitions, w.refreshed = int32(len(t.Partitions)), time.Now()
		return nil
	})
}

// write partitions the records as Kafka's producer does, and sends them.
func (w *producer) write(ctx context.Context, records []protocol.Record) error {
	if len(records) == 0 {
		return nil
	}
	if err := w.prepare(ctx); err != nil {
		return err
	}
	batches := make([][]protocol.Record, w.numPartitions)
	sizes := make([]int, w.numPartitions)
	oneByOne := w.has("sync")
	for _, r := range records {
		i := int32(w.sticky&math.MaxInt32) % int32(len(batches))
		if r.Key != nil {
			i = protocol.KeyPartition(r.Key, int32(len(batches)))
		}
		batches[i] = append(batches[i], r)
		if sizes[i] += recordSize(r); sizes[i] < w.batchBytes && !oneByOne {
			continue
		}
		if err := w.sendOrSplit(ctx, i, batches[i]); err != nil {
			return err
		}
		if sizes[i] >= w.batchBytes {
			sizes[i] = 0
			w.sticky++
		}
		batches[i] = batches[i][:0]
	}
	for i, batch := range batches {
		if len(batch) > 0 {
			if err := w.sendOrSplit(ctx, int32(i), batch); err != nil {
				return err
			}
		}
	}
	return nil
}

// recordSize estimates the encoded size of r.
func recordSize(r protocol.Record) int {
	size := 8 + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += 2 + len(h.Key) + len(h.Value)
	}
	return size
}

// sendOrSplit halves a rejected batch until only the records at fault remain, and reports those.
func (w *producer) sendOrSplit(ctx context.Context, index int32, records []protocol.Record) error {
	err := w.send(ctx, index, records)
	if !isAny(err, kerr.MessageTooLarge, kerr.RecordListTooLarge, kerr.InvalidRecord) ||
		w.has("sync") {
		return err
	}
	if len(records) == 1 {
		w.rejected++
		w.notef("Error when sending message to topic %s with value: %d bytes: %s",
			w.topic, len(records[0].Value), withException(err))
		return nil
	}
	if err := w.sendOrSplit(ctx, index, records[:len(records)/2]); err != nil {
		return err
	}
	return w.sendOrSplit(ctx, index, records[len(records)/2:])
}

// send writes one batch. A retry has the same sequence number, so the broker stores it once.
func (w *producer) send(ctx context.Context, index int32, records []protocol.Record) (err error) {
	w.spec.BaseTimestamp = time.Now().UnixMilli()
	if w.idempotent {
		w.spec.BaseSequence = w.sequences[index]
	}
	if w.buf, err = protocol.AppendBatch(w.buf[:0], w.spec, records); err != nil {
		return err
	}
	retries := w.retries
	return w.retry(ctx, func() error {
		if err := w.prepare(ctx); err != nil {
			return err
		}
		err := w.produce(ctx, index)
		switch {
		case err == nil:
			w.sequences[index] = protocol.AddSequence(w.sequences[index], int32(len(records)))
		case isTransient(err) && retries == 0:
			return failf("No retries left: %v", err)
		case isTransient(err):
			retries--
			w.refreshed = time.Time{}
		}
		return err
	})
}

// produce makes one attempt to write the batch in w.buf.
func (w *producer) produce(ctx context.Context, index int32) error {
	leader := w.leader(partition{w.topic, index})
	if leader == "" {
		return kerr.LeaderNotAvailable
	}
	return produce(ctx, w.at(leader), partition{w.topic, index}, w.buf,
		kmsg.ProduceRequest{Acks: w.acks})
}

// produce sends req with one batch.
func produce(
	ctx context.Context, leader endpoint, to partition, batch []byte, req kmsg.ProduceRequest,
) error {
	req.TimeoutMillis = millis(leader.client.timeout)
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic:      to.topic,
		Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: to.index, Records: batch}},
	}}
	resp, err := req.RequestWith(ctx, leader)
	if err != nil || req.Acks == 0 {
		return err
	}
	if len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0 {
		return errIncomplete
	}
	p := resp.Topics[0].Partitions[0]
	if p.ErrorCode == kerr.UnknownTopicOrPartition.Code {
		return kerr.LeaderNotAvailable // the leader has not learned of a new topic yet
	}
	return codeError(p.ErrorCode, p.ErrorMessage)
}
