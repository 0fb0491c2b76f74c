package kclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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
	// MaxBatchBytes is franz-go's upper limit for a request, a response and a batch.
	MaxBatchBytes = 1 << 30
	// CloseTimeout bounds the last commit and leaving a group.
	CloseTimeout   = 2 * QueryTimeout
	minMetadataAge = 50 * time.Millisecond
)

// RecordClient produces and consumes records with franz-go. That library retries without a limit,
// so a timeout or a rejected login stops the whole client.
type RecordClient struct {
	*kgo.Client
	Settings *Client
	Lifetime context.Context // its cause is why the client has stopped
	stop     context.CancelCauseFunc

	// Of the latest transaction.
	producerID     int64
	epoch          int16
	EndTxnRequests atomic.Int64 // the number of EndTxn requests that were sent

	mu        sync.Mutex
	dialErr   error     // of the latest attempt to connect
	downSince time.Time // zero if dialErr is nil or has been reported
}

// OpenRecords returns a RecordClient with the settings of c. Callers send a request with c first,
// because its errors explain a wrong address or login.
func (c *Client) OpenRecords(opts ...kgo.Opt) (k *RecordClient, err error) {
	k = &RecordClient{Settings: c}
	k.Lifetime, k.stop = context.WithCancelCause(context.Background())
	backoff := c.Backoff
	timeout := min(max(c.Timeout, 100*time.Millisecond), 15*time.Minute)
	defaults := []kgo.Opt{
		kgo.WithContext(k.Lifetime), kgo.WithHooks(k), kgo.SeedBrokers(c.Bootstrap...),
		kgo.ClientID(c.clientID), kgo.SoftwareNameAndVersion(SoftwareName, KafkaVersion),
		kgo.RequestTimeoutOverhead(timeout), kgo.ProduceRequestTimeout(timeout),
		kgo.RecordDeliveryTimeout(c.DeliveryTimeout()),
		kgo.RetryBackoffFn(func(int) time.Duration { return backoff }),
		kgo.RequestRetries(math.MaxInt32), kgo.AlwaysRetryEOF(), kgo.DisableClientMetrics(),
		kgo.MetadataMinAge(minMetadataAge),
		kgo.BrokerMaxReadBytes(MaxBatchBytes), kgo.BrokerMaxWriteBytes(MaxBatchBytes),
		kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) {
			socket, err := c.connectTo(ctx, address)
			if op, ok := errors.AsType[*net.OpError](err); ok {
				op.Err = temporaryError{op.Err}
			}
			if err != nil {
				return nil, err
			}
			return c.login.Secure(socket, address), nil
		}),
	}
	opts = append(defaults, opts...)
	if c.login.SASL != nil {
		opts = append(opts, kgo.SASL(c.login.SASL.Mechanism()))
	}
	k.Client, err = kgo.NewClient(opts...)
	if err != nil {
		k.stop(err)
		return nil, UsageError(err.Error())
	}
	return k, nil
}

// DeliveryTimeout is how long records are sent again. A RetryTimeout of 0 forbids retries, but must
// leave time for the first attempt.
func (c *Client) DeliveryTimeout() time.Duration { return max(c.RetryTimeout, QueryTimeout) }

// temporaryError makes franz-go retry a commit while its coordinator refuses connections.
type temporaryError struct{ error }

func (temporaryError) Temporary() bool { return true }

// MetadataAge reads metadata.max.age.ms.
func (p *Properties) MetadataAge(fallback time.Duration) time.Duration {
	return min(max(p.Duration("metadata.max.age.ms", fallback), minMetadataAge), time.Hour)
}

// OnBrokerConnect implements kgo.HookBrokerConnect. err covers TLS and SASL too.
func (k *RecordClient) OnBrokerConnect(
	b kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error,
) {
	if rejected := loginError(HostPort(b.Host, b.Port), err); rejected != nil {
		k.stop(PlainError(rejected))
	}
	k.mu.Lock()
	first := k.dialErr == nil
	slow := err != nil && !first && !k.downSince.IsZero() && time.Since(k.downSince) >= QueryTimeout
	k.dialErr = err
	if err == nil || slow {
		k.downSince = time.Time{}
	} else if first {
		k.downSince = time.Now()
	}
	k.mu.Unlock()
	if slow && k.Settings.OnSlow != nil && k.Lifetime.Err() == nil {
		k.Settings.OnSlow(err)
	}
}

// OnBrokerWrite implements kgo.HookBrokerWrite.
func (k *RecordClient) OnBrokerWrite(
	_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error,
) {
	if kmsg.Key(key) == kmsg.EndTxn {
		k.EndTxnRequests.Add(1)
	}
}

// Within runs op. It stops the client if ctx ends first, or the timeout passes.
func (k *RecordClient) Within(
	ctx context.Context, timeout time.Duration, op func(context.Context) error,
) error {
	defer context.AfterFunc(ctx, func() { k.stop(ctx.Err()) })()
	defer time.AfterFunc(timeout, func() { k.stop(k.timedOut(timeout, errNoResponse)) }).Stop()
	err := op(k.Lifetime)
	if err != nil && k.Lifetime.Err() != nil {
		return context.Cause(k.Lifetime)
	}
	return PlainError(err)
}

// StopWhenStalled stops the client once records have waited for timeout while the count of
// acknowledgements stood still. It returns when the client has stopped.
func (k *RecordClient) StopWhenStalled(timeout time.Duration, acknowledged *atomic.Int64) {
	const steps = 30
	last := int64(0)
	stalled := 0
	for sleep.For(k.Lifetime, timeout/steps) {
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
func (k *RecordClient) timedOut(timeout time.Duration, last error) error {
	return timeoutError(timeout, cmp.Or(k.ConnectError(), last))
}

// ConnectError returns why the latest attempt to connect has failed, or nil.
func (k *RecordClient) ConnectError() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.dialErr == nil {
		return nil
	}
	return networkError{k.dialErr}
}

var (
	errNoResponse      = Failf("the broker has not completed the request")
	errNotAcknowledged = Failf("no acknowledgement; the partition may have no leader, or fewer " +
		"in-sync replicas than min.insync.replicas, or be that of a mirror")
)

// Shutdown leaves the group, if there is one, and closes the connections.
func (k *RecordClient) Shutdown() {
	defer time.AfterFunc(CloseTimeout, func() { k.stop(nil) }).Stop()
	k.CloseAllowingRebalance()
	k.stop(nil)
}

// Leave is like Shutdown. In a classic group, franz-go leaves only after a pending JoinGroup, which
// may wait a whole session for a dead member. So if closing takes long, this leaves at once.
func (k *RecordClient) Leave(classic bool) {
	if classic {
		defer time.AfterFunc(100*time.Millisecond, func() {
			if id, _ := k.GroupMetadata(); id != "" {
				_, _ = (&kmsg.LeaveGroupRequest{
					Group: k.OptValue(kgo.ConsumerGroup).(string), MemberID: id,
					Members: []kmsg.LeaveGroupRequestMember{{MemberID: id}},
				}).RequestWith(k.Lifetime, k) // otherwise the session expires
			}
			k.stop(nil)
		}).Stop()
	}
	k.Shutdown()
}

// maxDecompressedBytes bounds how much is decompressed between two polls, plus one batch.
const maxDecompressedBytes = 8 << 20

// errDecompressedEnough makes franz-go drop the rest of a response and fetch it again.
var errDecompressedEnough = errors.New("too many decompressed records are waiting")

// A Decompressor is a kgo.Decompressor with a limit. franz-go alone would decompress a whole
// response, which can be a thousand times as large as the fetch.
type Decompressor struct {
	Used atomic.Int64 // bytes since the last poll
}

var defaultDecompressor = sync.OnceValue(func() kgo.Decompressor {
	return kgo.DefaultDecompressor()
})

// Decompress implements kgo.Decompressor.
func (d *Decompressor) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	if d.Used.Load() > maxDecompressedBytes {
		return nil, errDecompressedEnough
	}
	data, err := defaultDecompressor().Decompress(src, codec)
	d.Used.Add(int64(len(data)))
	return data, err
}

// Codecs has the values of compression.type.
var Codecs = map[string]func() kgo.CompressionCodec{
	"none": kgo.NoCompression, "gzip": kgo.GzipCompression, "lz4": kgo.Lz4Compression,
	"snappy": kgo.SnappyCompression, "zstd": kgo.ZstdCompression,
}

// ProducerOptions returns the options that ProduceBatches depends on.
func ProducerOptions(partitioner kgo.Partitioner, codec kgo.CompressionCodec) []kgo.Opt {
	return []kgo.Opt{
		kgo.RecordPartitioner(partitioner), kgo.ProducerBatchCompression(codec),
		kgo.ManualFlushing(), kgo.MaxBufferedRecords(math.MaxInt32),
		kgo.ProducerBatchMaxBytes(MaxBatchBytes), kgo.UnknownTopicRetries(-1),
	}
}

// ProduceBatches writes records to a topic, as one batch for each partition, so a record never
// overtakes one that has failed. It returns those that failed, in order, and the error of the
// first.
func (k *RecordClient) ProduceBatches(
	ctx context.Context, topic string, records []kgo.Record,
) (failed []kgo.Record, err error) {
	// The timeout ends the retries, but the last attempt may still wait for its response.
	start := time.Now()
	timeout := k.Settings.DeliveryTimeout()
	err = k.Within(ctx, timeout+k.Settings.Timeout, func(ctx context.Context) (first error) {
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
		late := time.Since(start)+k.Settings.Backoff >= timeout
		if errors.Is(first, kgo.ErrRecordTimeout) {
			return k.timedOut(timeout, errNotAcknowledged)
		}
		if first != nil && late && (kerr.IsRetriable(first) || !IsBrokerError(first)) {
			return k.timedOut(timeout, PlainError(first)) // of a metadata request
		}
		return first
	})
	return failed, err
}

// Begin begins a transaction.
func (k *RecordClient) Begin(ctx context.Context) (err error) {
	k.producerID, k.epoch, err = k.ProducerID(ctx)
	if err != nil {
		return err
	}
	k.EndTxnRequests.Store(0)
	return k.BeginTransaction()
}

// End refuses to commit under another epoch than Begin's, which would commit only a part.
func (k *RecordClient) End(ctx context.Context, commit kgo.TransactionEndTry) error {
	if id, epoch, err := k.ProducerID(ctx); commit == kgo.TryCommit && err == nil &&
		(id != k.producerID || epoch != k.epoch) {
		_ = k.EndTransaction(ctx, kgo.TryAbort) // otherwise it times out
		return kerr.InvalidProducerEpoch
	}
	return k.EndTransaction(ctx, commit)
}

func (k *RecordClient) hasMetadata(topic string) bool {
	leader, _, err := k.PartitionLeader(topic, 0)
	return leader >= 0 || err != nil
}

// RecordSize estimates the encoded size of r.
func RecordSize(r *kgo.Record) int {
	size := 8 + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += 2 + len(h.Key) + len(h.Value)
	}
	return size
}

// IsRebalance reports whether err means that a member must join its group again.
func IsRebalance(err error) bool {
	return IsAny(err, kerr.RebalanceInProgress, kerr.IllegalGeneration, kerr.UnknownMemberID,
		kerr.FencedMemberEpoch, kerr.StaleMemberEpoch, kerr.GroupIDNotFound)
}

// PollError returns the first error of a poll from which franz-go does not recover by itself.
func (k *RecordClient) PollError(ctx context.Context, fetches kgo.Fetches) error {
	if err := cmp.Or(context.Cause(k.Lifetime), ctx.Err()); err != nil {
		return err
	}
	for _, e := range fetches.Errors() {
		switch err := e.Err; {
		case kerr.IsRetriable(err), IsRebalance(err), kgo.IsRetryableBrokerErr(err),
			errors.Is(err, errDecompressedEnough), errors.As(err, new(*net.OpError)),
			errors.As(err, new(*kgo.ErrDataLoss)): // an unclean election has truncated the log
		case errors.As(err, new(*kgo.ErrGroupSession)):
			if IsBrokerError(err) || errors.As(err, new(Failure)) {
				return PlainError(errors.Unwrap(err))
			}
		default:
			return fmt.Errorf("%s-%d: %w", e.Topic, e.Partition, PlainError(err))
		}
	}
	return nil
}
