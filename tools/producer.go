package tools

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/kclient"
	"oncelog/internal/lines"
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

// producer writes to one topic. It waits for the response to each request before the next.
type producer struct {
	*command
	topic          string
	batchBytes     int
	maxRecordBytes int
	opts           []kgo.Opt

	records  *kclient.RecordClient // nil before the first record
	rejected int                   // number of rejected records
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
		p.Values["compression.type"] = cmp.Or(c.value("compression-codec"), "gzip")
	}
	w := &producer{
		command:        c,
		topic:          c.value("topic"),
		batchBytes:     int(p.Number("batch.size", 16384)),
		maxRecordBytes: int(p.Number("max.request.size", 1<<20)),
	}
	codec := kclient.Codecs[p.Choice("compression.type", "none", "gzip", "snappy", "lz4", "zstd")]()
	// Like Kafka's: murmur2 of the key, or else a new partition after each batch.size bytes.
	partitioner := kgo.UniformBytesPartitioner(w.batchBytes, false, true, nil)
	w.opts = append(kclient.ProducerOptions(partitioner, codec), kgo.AllowAutoTopicCreation(),
		kgo.MetadataMaxAge(p.MetadataAge(5*time.Minute)),
		kgo.RecordRetries(int(p.Number("retries", math.MaxInt32))))
	weakAcks := map[string]kgo.Acks{"0": kgo.NoAck(), "1": kgo.LeaderAck()}
	acks, weak := weakAcks[p.Choice("acks", "all", "-1", "0", "1")]
	switch idempotent := p.Flag("enable.idempotence", !weak); {
	case idempotent && weak:
		p.Failf("Must set acks to all in order to use the idempotent producer.")
	case idempotent:
		// Otherwise a lost response is retried beyond the limit, and lost records go unnoticed.
		w.opts = append(w.opts,
			kgo.AllowIdempotentProduceCancellation(), kgo.StopProducerOnDataLossDetected())
	case weak:
		w.opts = append(w.opts, kgo.DisableIdempotentWrite(), kgo.RequiredAcks(acks))
	default:
		w.opts = append(w.opts, kgo.DisableIdempotentWrite())
	}
	p.Duration("linger.ms", 0) // an upper bound, like --timeout; records are never delayed
	p.Reject("transactional.id", "partitioner.class")
	return w,
		c.connectWith(p, "console-producer", p.Duration("max.block.ms", kclient.ChangeTimeout))
}

func runProducer(ctx context.Context, c *command) error {
	p := c.properties("reader-config", "reader-property")
	parser := newLineParser(p)
	w, err := newProducer(c)
	if err := cmp.Or(c.require("topic"), err, c.finish(p)); err != nil {
		return err
	}
	defer w.disconnect()
	var records []kgo.Record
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
	input := &producerInput{Text: lines.Text{Raw: c.stdin}}
	err = lines.Read(ctx, input, lines.AnyEnd, w.maxRecordBytes, func(line []byte) error {
		r, err := parser.parse(input.clean(c, line))
		if err == nil {
			records = append(records, r)
		}
		return err
	}, flush)
	if err == lines.ErrTooLong {
		return failf("A line is longer than %d bytes; raise the property max.request.size.",
			w.maxRecordBytes)
	}
	if err == nil && w.rejected > 0 {
		return failf("The broker rejected %d of %d records.", w.rejected, parser.line)
	}
	return err
}

// open waits for the topic, which the broker may create, and opens the client.
func (w *producer) open(ctx context.Context) error {
	req := kclient.NamedTopics(w.topic)
	req.AllowAutoTopicCreation = true
	return w.Retry(ctx, func() error {
		meta, err := w.Metadata(ctx, req)
		if err != nil {
			return err
		}
		if err := checkTopics(meta.Topics); err != nil {
			return err
		}
		if len(meta.Topics[0].Partitions) == 0 {
			return kclient.Coded("Topic "+w.topic+" not present in metadata.",
				kerr.LeaderNotAvailable)
		}
		w.records, err = w.OpenRecords(append(w.opts, kgo.RetryTimeout(w.DeliveryTimeout()))...)
		return err
	})
}

func (w *producer) disconnect() {
	if w.records != nil {
		w.records.Shutdown()
		w.records = nil
	}
}

// write sends the records in requests of batch.size bytes. That is not franz-go's batch limit,
// which would reject a larger record.
func (w *producer) write(ctx context.Context, records []kgo.Record) error {
	oneByOne := w.has("sync")
	first := 0
	size := 0
	for i := range records {
		size += kclient.RecordSize(&records[i])
		if size >= w.batchBytes || oneByOne || i == len(records)-1 {
			if err := w.send(ctx, records[first:i+1]); err != nil {
				return err
			}
			first = i + 1
			size = 0
		}
	}
	return nil
}

// send halves rejected batches until only the records at fault remain, and reports those.
func (w *producer) send(ctx context.Context, records []kgo.Record) error {
	if w.records == nil {
		if err := w.open(ctx); err != nil {
			return err
		}
	}
	failed, err := w.records.ProduceBatches(ctx, w.topic, records)
	switch {
	case errors.Is(err, kerr.UnknownTopicID): // franz-go does not follow a recreated topic
		w.disconnect()
		return w.send(ctx, failed)
	case kerr.IsRetriable(err) || errors.Is(err, kgo.ErrRecordRetries):
		return failf("No retries left: %v", err)
	case !kclient.IsAny(err, kerr.MessageTooLarge, kerr.RecordListTooLarge, kerr.InvalidRecord) ||
		w.has("sync"):
		return err
	case len(failed) == 1:
		w.rejected++
		if errors.Is(err, kerr.InvalidRecord) && failed[0].Key == nil {
			// franz-go drops the broker's message.
			err = kclient.Coded(err.Error()+" A compacted topic accepts only records with a key.",
				err)
		}
		w.notef("Error when sending message to topic %s with value: %d bytes: %s",
			w.topic, len(failed[0].Value), withException(err))
		return nil
	}
	if err := w.send(ctx, failed[:len(failed)/2]); err != nil {
		return err
	}
	return w.send(ctx, failed[len(failed)/2:])
}
