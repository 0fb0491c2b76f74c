package tools

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/sleep"
)

const (
	// maxBatchBytes is franz-go's upper limit for a request, a response and a batch.
	maxBatchBytes = 1 << 30
	// closeTimeout bounds the last commit and leaving a group.
	closeTimeout   = 2 * queryTimeout
	minMetadataAge = 50 * time.Millisecond
)

// recordClient produces and consumes records with franz-go. That library retries without a limit,
// so a timeout or a rejected login stops the whole client.
type recordClient struct {
	*kgo.Client
	settings *client
	ctx      context.Context // its cause is why the client has stopped
	stop     context.CancelCauseFunc

	// Of the latest transaction.
	producerID     int64
	epoch          int16
	endTxnRequests atomic.Int64 // that were sent

	mu        sync.Mutex
	dialErr   error     // of the latest attempt to connect
	downSince time.Time // zero if dialErr is nil or has been reported
}

// openRecords returns a recordClient with the settings of c. Callers send a request with c first,
// because its errors explain a wrong address or login.
func (c *client) openRecords(opts ...kgo.Opt) (k *recordClient, err error) {
	k = &recordClient{settings: c}
	k.ctx, k.stop = context.WithCancelCause(context.Background())
	backoff := c.backoff
	timeout := clamp(c.timeout, 100*time.Millisecond, 15*time.Minute)
	defaults := []kgo.Opt{
		kgo.WithContext(k.ctx), kgo.WithHooks(k), kgo.SeedBrokers(c.bootstrap...),
		kgo.ClientID(c.clientID), kgo.SoftwareNameAndVersion(softwareName, KafkaVersion),
		kgo.RequestTimeoutOverhead(timeout), kgo.ProduceRequestTimeout(timeout),
		kgo.RecordDeliveryTimeout(c.deliveryTimeout()),
		kgo.RetryBackoffFn(func(int) time.Duration { return backoff }),
		kgo.RequestRetries(math.MaxInt32), kgo.AlwaysRetryEOF(), kgo.DisableClientMetrics(),
		kgo.MetadataMinAge(minMetadataAge),
		kgo.BrokerMaxReadBytes(maxBatchBytes), kgo.BrokerMaxWriteBytes(maxBatchBytes),
		kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) {
			socket, err := c.connectTo(ctx, address)
			if op, ok := errors.AsType[*net.OpError](err); ok {
				op.Err = temporaryError{op.Err}
			}
			if err != nil {
				return nil, err
			}
			return c.login.secure(socket, address), nil
		}),
	}
	opts = append(defaults, opts...)
	if c.login.sasl != nil {
		opts = append(opts, kgo.SASL(c.login.sasl.Mechanism()))
	}
	k.Client, err = kgo.NewClient(opts...)
	if err != nil {
		k.stop(err)
		return nil, usageError(err.Error())
	}
	return k, nil
}

// deliveryTimeout is how long records are sent again. A retryTimeout of 0 forbids retries, but must
// leave time for the first attempt.
func (c *client) deliveryTimeout() time.Duration { return max(c.retryTimeout, queryTimeout) }

// temporaryError makes franz-go retry a commit while its coordinator refuses connections.
type temporaryError struct{ error }

func (temporaryError) Temporary() bool { return true }

// metadataAge reads metadata.max.age.ms.
func (p *properties) metadataAge(fallback time.Duration) time.Duration {
	return clamp(p.duration("metadata.max.age.ms", fallback), minMetadataAge, time.Hour)
}

// clamp moves a value that Kafka's clients accept into the range that franz-go accepts.
func clamp[T cmp.Ordered](value, low, high T) T { return min(max(value, low), high) }

// OnBrokerConnect implements kgo.HookBrokerConnect. err covers TLS and SASL too.
func (k *recordClient) OnBrokerConnect(
	b kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error,
) {
	if rejected := loginError(hostPort(b.Host, b.Port), err); rejected != nil {
		k.stop(plainError(rejected))
	}
	k.mu.Lock()
	first := k.dialErr == nil
	slow := err != nil && !first && !k.downSince.IsZero() && time.Since(k.downSince) >= queryTimeout
	k.dialErr = err
	if err == nil || slow {
		k.downSince = time.Time{}
	} else if first {
		k.downSince = time.Now()
	}
	k.mu.Unlock()
	if slow && k.settings.onSlow != nil && k.ctx.Err() == nil {
		k.settings.onSlow(err)
	}
}

// OnBrokerWrite implements kgo.HookBrokerWrite.
func (k *recordClient) OnBrokerWrite(
	_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error,
) {
	if kmsg.Key(key) == kmsg.EndTxn {
		k.endTxnRequests.Add(1)
	}
}

// within runs op. It stops the client if ctx ends first, or the timeout passes.
func (k *recordClient) within(
	ctx context.Context, timeout time.Duration, op func(context.Context) error,
) error {
	defer context.AfterFunc(ctx, func() { k.stop(ctx.Err()) })()
	defer time.AfterFunc(timeout, func() { k.stop(k.timedOut(timeout, errNoResponse)) }).Stop()
	err := op(k.ctx)
	if err != nil && k.ctx.Err() != nil {
		return context.Cause(k.ctx)
	}
	return plainError(err)
}

// stopWhenStalled stops the client once records have waited for timeout while the count of
// acknowledgements stood still. It returns when the client has stopped.
func (k *recordClient) stopWhenStalled(timeout time.Duration, acknowledged *atomic.Int64) {
	const steps = 30
	last := int64(0)
	stalled := 0
	for sleep.For(k.ctx, timeout/steps) {
		if n := acknowledged.Load(); n != last || k.BufferedProduceRecords() == 0 {
			last = n
			stalled = 0
		} else {
			stalled++
			if stalled > steps {
				k.stop(k.timedOut(timeout, errNotAcknowledged))
			}
		}
	}
}

// timedOut returns the error for a timeout. A failure to connect takes precedence over last.
func (k *recordClient) timedOut(timeout time.Duration, last error) error {
	return timeoutError(timeout, cmp.Or(k.connectError(), last))
}

// connectError returns why the latest attempt to connect has failed, or nil.
func (k *recordClient) connectError() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.dialErr == nil {
		return nil
	}
	return networkError{k.dialErr}
}

var (
	errNoResponse      = failf("the broker has not completed the request")
	errNotAcknowledged = failf("no acknowledgement; the partition may have no leader, or fewer " +
		"in-sync replicas than min.insync.replicas, or be that of a mirror")
)

// close leaves the group, if there is one, and closes the connections.
func (k *recordClient) close() {
	defer time.AfterFunc(closeTimeout, func() { k.stop(nil) }).Stop()
	k.CloseAllowingRebalance()
	k.stop(nil)
}

// leave is like close. In a classic group, franz-go leaves only after a pending JoinGroup, which
// may wait a whole session for a dead member. So if closing takes long, this leaves at once.
func (k *recordClient) leave(classic bool) {
	if classic {
		defer time.AfterFunc(100*time.Millisecond, func() {
			if id, _ := k.GroupMetadata(); id != "" {
				_, _ = (&kmsg.LeaveGroupRequest{
					Group: k.OptValue(kgo.ConsumerGroup).(string), MemberID: id,
					Members: []kmsg.LeaveGroupRequestMember{{MemberID: id}},
				}).RequestWith(k.ctx, k) // otherwise the session expires
			}
			k.stop(nil)
		}).Stop()
	}
	k.close()
}

// maxDecompressedBytes bounds how much is decompressed between two polls, plus one batch.
const maxDecompressedBytes = 8 << 20

// errDecompressedEnough makes franz-go drop the rest of a response and fetch it again.
var errDecompressedEnough = errors.New("too many decompressed records are waiting")

// A decompressor is a kgo.Decompressor with a limit. franz-go alone would decompress a whole
// response, which can be a thousand times as large as the fetch.
type decompressor struct {
	used atomic.Int64 // bytes since the last poll
}

var defaultDecompressor = sync.OnceValue(func() kgo.Decompressor {
	return kgo.DefaultDecompressor()
})

func (d *decompressor) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	if d.used.Load() > maxDecompressedBytes {
		return nil, errDecompressedEnough
	}
	data, err := defaultDecompressor().Decompress(src, codec)
	d.used.Add(int64(len(data)))
	return data, err
}

// codecs has the values of compression.type.
var codecs = map[string]func() kgo.CompressionCodec{
	"none": kgo.NoCompression, "gzip": kgo.GzipCompression, "lz4": kgo.Lz4Compression,
	"snappy": kgo.SnappyCompression, "zstd": kgo.ZstdCompression,
}

// producerOptions returns the options that produce depends on.
func producerOptions(partitioner kgo.Partitioner, codec kgo.CompressionCodec) []kgo.Opt {
	return []kgo.Opt{
		kgo.RecordPartitioner(partitioner), kgo.ProducerBatchCompression(codec),
		kgo.ManualFlushing(), kgo.MaxBufferedRecords(math.MaxInt32),
		kgo.ProducerBatchMaxBytes(maxBatchBytes), kgo.UnknownTopicRetries(-1),
	}
}

// produce writes records to a topic, as one batch for each partition, so a record never overtakes
// one that has failed. It returns those that failed, in order, and the error of the first.
func (k *recordClient) produce(
	ctx context.Context, topic string, records []kgo.Record,
) (failed []kgo.Record, err error) {
	// The timeout ends the retries, but the last attempt may still wait for its response.
	start := time.Now()
	timeout := k.settings.deliveryTimeout()
	err = k.within(ctx, timeout+k.settings.timeout, func(ctx context.Context) (first error) {
		isNew := !k.hasMetadata(topic)
		sent := slices.Clone(records)
		errs := map[*kgo.Record]error{}
		var pending sync.WaitGroup
		pending.Add(len(sent))
		done := func(r *kgo.Record, err error) { // franz-go calls it serially
			defer pending.Done()
			if err != nil {
				errs[r] = err
			}
		}
		for i := range sent {
			sent[i].Topic = topic
			k.Produce(ctx, &sent[i], done)
		}
		if isNew {
			// The metadata update assigns the records to partitions, one at a time.
			for !k.hasMetadata(topic) && k.BufferedProduceRecords() > 0 &&
				sleep.For(ctx, time.Millisecond) {
			}
			k.PurgeTopicsFromProducing("") // blocks until the update has finished
		}
		if err := k.Flush(ctx); err != nil {
			return err
		}
		pending.Wait() // Flush does not wait for records that Produce has rejected
		for i := range sent {
			if err := errs[&sent[i]]; err != nil {
				failed = append(failed, records[i])
				first = cmp.Or(first, err)
			}
		}
		// franz-go gives up a request if its next attempt would begin after the timeout.
		late := time.Since(start)+k.settings.backoff >= timeout
		if errors.Is(first, kgo.ErrRecordTimeout) {
			return k.timedOut(timeout, errNotAcknowledged)
		}
		if first != nil && late && (kerr.IsRetriable(first) || !isBrokerError(first)) {
			return k.timedOut(timeout, plainError(first)) // of a metadata request
		}
		return first
	})
	return failed, err
}

// begin begins a transaction.
func (k *recordClient) begin(ctx context.Context) (err error) {
	k.producerID, k.epoch, err = k.ProducerID(ctx)
	if err != nil {
		return err
	}
	k.endTxnRequests.Store(0)
	return k.BeginTransaction()
}

// endTransaction works around both "Known client bugs" in docs/compatibility.md.
func (k *recordClient) endTransaction(ctx context.Context, commit kgo.TransactionEndTry) error {
	k.PurgeTopicsFromProducing("")
	if id, epoch, err := k.ProducerID(ctx); commit == kgo.TryCommit && err == nil &&
		(id != k.producerID || epoch != k.epoch) {
		_ = k.EndTransaction(ctx, kgo.TryAbort) // otherwise it times out
		return kerr.InvalidProducerEpoch
	}
	return k.EndTransaction(ctx, commit)
}

func (k *recordClient) hasMetadata(topic string) bool {
	leader, _, err := k.PartitionLeader(topic, 0)
	return leader >= 0 || err != nil
}

// recordSize estimates the encoded size of r.
func recordSize(r *kgo.Record) int {
	size := 8 + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += 2 + len(h.Key) + len(h.Value)
	}
	return size
}
