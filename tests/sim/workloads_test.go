package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"oncelog/tests/workload"
)

const (
	firstTopic = "t0"
	committer  = "committer" // a worker and its group
	partitions = 3           // of each topic
	maxTopics  = 4
)

// workloads runs the clients.
type workloads struct {
	*sim
	workers  []*worker
	readers  []*reader
	hosts    int            // of clients
	running  sync.WaitGroup // all clients
	writing  atomic.Int32   // the number of workers that have not returned
	draining atomic.Bool    // workers start nothing new
}

// A worker is a client on its own host.
type worker struct {
	*workloads
	name      string
	rng       *rand.Rand
	stack     *stack
	succeeded atomic.Int64 // when the latest successful operation began, in Unix nanoseconds
}

func (w *workloads) newWorker(name string) *worker {
	host := clientHost + w.hosts
	w.hosts++
	w.trace.notef("host %d is %s", host, name)
	return &worker{workloads: w, name: name, rng: w.stream(uint64(host)), stack: w.net.boot(host)}
}

func (w *workloads) start(rng *rand.Rand) bool {
	if !w.eventually("a topic is created", func() error { return w.createTopic(firstTopic, 1) }) {
		return false
	}
	w.history.topics = []string{firstTopic}
	for _, level := range []kgo.IsolationLevel{kgo.ReadCommitted(), kgo.ReadUncommitted()} {
		w.readers = append(w.readers, w.newReader(level))
	}
	run := func(name string, f func(*worker)) {
		worker := w.newWorker(name)
		w.workers = append(w.workers, worker)
		w.writing.Add(1)
		w.running.Go(func() {
			defer w.writing.Add(-1)
			f(worker)
		})
	}
	run("producer", (*worker).produce)
	run(committer, (*worker).commitOffsets)
	run("txn-a", func(w *worker) { (&transactor{worker: w}).run() })
	old := oneIn(rng, 3)
	run("txn-b", func(w *worker) { (&transactor{worker: w, oldProtocol: old}).run() })
	w.startGroups()
	return true
}

func (w *workloads) startGroups() {
	o := workload.GroupOptions{
		Topic: firstTopic, Replicas: int16(w.replicas()), Seed: w.seed, Pause: time.Second / 2,
		Dialer: func(client string) workload.DialFunc { return w.newWorker(client).dial },
		Fail:   w.failf,
	}
	for _, n := range w.nodes {
		o.Brokers = append(o.Brokers, hostAddr(n.id, brokerPort).String())
	}
	groups := workload.StartGroups(w.ctx, o)
	w.groups.Store(groups)
	w.running.Go(func() {
		<-w.ctx.Done()
		groups.Close()
	})
}

// pace waits before the next operation, and reports whether to start it.
func (w *worker) pace(most time.Duration) bool {
	return sleep(w.ctx, upTo(w.rng, most)) && !w.draining.Load()
}

func (w *worker) newClient(opts ...kgo.Opt) *kgo.Client {
	var seeds []string
	for _, i := range w.rng.Perm(w.size) {
		seeds = append(seeds, hostAddr(i+1, brokerPort).String())
	}
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(seeds...), kgo.ClientID(w.name), kgo.WithContext(w.ctx),
		kgo.Dialer(w.dial), kgo.DisableClientMetrics(), kgo.AlwaysRetryEOF(),
		kgo.RequestTimeoutOverhead(time.Second), kgo.ProduceRequestTimeout(2 * time.Second),
		kgo.RetryTimeout(5 * time.Second), kgo.UnknownTopicRetries(-1),
		kgo.RetryBackoffFn(func(n int) time.Duration {
			return time.Duration(min(n, 5)) * 80 * time.Millisecond
		}),
		kgo.MetadataMinAge(250 * time.Millisecond), kgo.MetadataMaxAge(5 * time.Second),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.StopProducerOnDataLossDetected(),
	}, opts...)...)
	if err != nil {
		panic(err)
	}
	return cl
}

// tolerate reports a violation unless err is nil, retriable, abortable or the client's own.
func (w *worker) tolerate(what any, err error) {
	if err == nil || w.ctx.Err() != nil {
		return
	}
	w.trace.notef("%s: %v: %v", w.name, what, err)
	code, _ := errors.AsType[*kerr.Error](err)
	switch code {
	case nil, kerr.TransactionAbortable, kerr.OperationNotAttempted:
	case kerr.ConcurrentTransactions: // all clients retry it, but kerr does not mark it
	default:
		if !code.Retriable {
			w.failf("%s: %v has a fatal error: %v", w.name, what, err)
		}
	}
}

// initProducer loads the producer id. franz-go holds a mutex meanwhile, and on the plain runtime a
// second goroutine that waited for it would stop the clock.
func (w *worker) initProducer(cl *kgo.Client) bool {
	for w.ctx.Err() == nil {
		_, _, err := cl.ProducerID(w.ctx)
		if w.tolerate("InitProducerId", err); err == nil {
			return true
		}
		sleep(w.ctx, 200*time.Millisecond)
	}
	return false
}

// produce writes with idempotence and acks=all, without waiting for earlier records.
func (w *worker) produce() {
	cl := w.newClient()
	defer cl.Close()
	w.initProducer(cl)
	for w.pace(400 * time.Millisecond) {
		began := time.Now()
		to := topicPartition{firstTopic, w.rng.Int32N(partitions)}
		for range 1 + w.rng.IntN(3) {
			r, acknowledge := w.history.add(w.name, to, nil)
			cl.Produce(w.ctx, r, func(r *kgo.Record, err error) {
				if err == nil {
					acknowledge(r.Offset)
					w.succeeded.Store(began.UnixNano())
				} else if w.ctx.Err() == nil {
					w.failf("record %s for %v has failed: %v", r.Value, to, err)
				}
			})
		}
	}
	cl.Flush(w.ctx)
}

// commitOffsets commits rising offsets for a group and reads them back. A commit that the network
// delivers late may replace a newer one, so an answer must be the offset of a request that a node
// has handled since the last acknowledged commit began.
func (w *worker) commitOffsets() {
	cl := w.newClient(kgo.MaxVersions(kversion.V4_0_0())) // names topics, not their ids
	defer cl.Close()
	acknowledged, since := int64(-1), 0
	for offset := int64(0); w.pace(800 * time.Millisecond); offset++ {
		began, handled := time.Now(), 0
		w.history.locked(func() { handled = len(w.history.commits) })
		if oneIn(w.rng, 2) {
			err := w.commitOffset(cl, offset)
			if w.tolerate("OffsetCommit", err); err == nil {
				acknowledged, since = offset, handled
				w.succeeded.Store(began.UnixNano())
			}
		}
		got, err := w.fetchOffset(cl)
		w.tolerate("OffsetFetch", err)
		var allowed []int64
		w.history.locked(func() { allowed = w.history.commits[since:] })
		if err == nil && got != acknowledged && !slices.Contains(allowed, got) {
			w.failf("the group's offset is %d after %d was acknowledged", got, acknowledged)
		}
	}
}

func (w *worker) commitOffset(cl *kgo.Client, offset int64) error {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = w.name
	req.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic:      firstTopic,
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}},
	}}
	resp, err := req.RequestWith(w.ctx, cl)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// fetchOffset returns the stable offset of the worker's group.
func (w *worker) fetchOffset(cl *kgo.Client) (int64, error) {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.RequireStable = true
	req.Groups = []kmsg.OffsetFetchRequestGroup{{
		Group: w.name, MemberEpoch: -1, Topics: []kmsg.OffsetFetchRequestGroupTopic{
			{Topic: firstTopic, Partitions: []int32{0}},
		},
	}}
	resp, err := req.RequestWith(w.ctx, cl)
	if err == nil {
		err = kerr.ErrorForCode(resp.Groups[0].ErrorCode)
	}
	if err != nil {
		return 0, err
	}
	p := resp.Groups[0].Topics[0].Partitions[0]
	return p.Offset, kerr.ErrorForCode(p.ErrorCode)
}

// A reader consumes all topics from their start, markers included.
type reader struct {
	*worker
	committedOnly bool
	client        *kgo.Client

	mu   sync.Mutex
	read map[topicPartition][]*kgo.Record
}

func (w *workloads) newReader(level kgo.IsolationLevel) *reader {
	r := &reader{committedOnly: level == kgo.ReadCommitted()}
	r.read = map[topicPartition][]*kgo.Record{}
	r.worker = w.newWorker(fmt.Sprint("reader-committed-", r.committedOnly))
	// Rack 0 has no node, so that reader fetches from leaders.
	r.client = r.newClient(
		kgo.ConsumeTopics(firstTopic), kgo.FetchIsolationLevel(level), kgo.KeepControlRecords(),
		kgo.ConsumeStartOffset(kgo.NewOffset().AtStart()),
		kgo.ConsumeResetOffset(kgo.NoResetOffset()), kgo.FetchMaxWait(time.Second),
		kgo.Rack(fmt.Sprint("rack", r.rng.IntN(2)*r.rng.IntN(w.size+1))),
		kgo.RecheckPreferredReplicaInterval(5*time.Second))
	w.running.Go(r.run)
	return r
}

func (r *reader) run() {
	defer r.client.Close()
	for sleep(r.ctx, upTo(r.rng, 600*time.Millisecond)) {
		fetches := r.client.PollFetches(r.ctx)
		fetches.EachError(func(topic string, partition int32, err error) {
			if _, lost := errors.AsType[*kgo.ErrDataLoss](err); lost {
				r.failf("%s: %v", r.name, err)
			}
			r.tolerate(fmt.Sprint("Fetch of ", topicPartition{topic, partition}), err)
		})
		r.mu.Lock()
		fetches.EachRecord(func(record *kgo.Record) {
			tp := topicPartition{record.Topic, record.Partition}
			r.read[tp] = append(r.read[tp], record)
		})
		r.mu.Unlock()
	}
}

// caughtUp returns an error unless the reader has reached the ends. Every log ends with a marker
// or a plain record, which both isolation levels return.
func (r *reader) caughtUp(ends map[topicPartition]int64) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for tp, end := range ends {
		next := int64(0)
		if read := r.read[tp]; len(read) > 0 {
			next = read[len(read)-1].Offset + 1
		}
		if next < end && slices.Contains(r.history.topics, tp.topic) {
			err = cmp.Or(err, fmt.Errorf("%s is at %d of %d in %v", r.name, next, end, tp))
		}
	}
	return err
}

// offsets returns the offsets of the records that the reader has read, by partition.
func (r *reader) offsets(topic string) map[int32][]int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	offsets := map[int32][]int64{}
	for p := range int32(partitions) {
		for _, record := range r.read[topicPartition{topic, p}] {
			if !record.Attrs.IsControl() {
				offsets[p] = append(offsets[p], record.Offset)
			}
		}
	}
	return offsets
}

// settle checks that the cluster recovers from the faults. It ends the workers, and returns the
// high watermarks once no transaction is open and the readers have read everything.
func (w *workloads) settle() (ends map[topicPartition]int64) {
	calm, groups := time.Now(), w.groups.Load()
	w.eventually("every client makes progress", func() error {
		for _, worker := range w.workers {
			if worker.succeeded.Load() < calm.UnixNano() {
				return errors.New(worker.name + " does not")
			}
		}
		if stalled := groups.Stalled(calm); len(stalled) > 0 {
			return fmt.Errorf("the groups %v do not", stalled)
		}
		return nil
	})
	w.draining.Store(true)
	w.eventually("the clients finish", func() error {
		if n := w.writing.Load(); n > 0 {
			return fmt.Errorf("%d have not", n)
		}
		return nil
	})
	w.eventually("the ISRs are whole", w.whole)
	stable := func() (err error) {
		ends, err = w.stableEnds()
		return err
	}
	w.eventually("the last stable offsets reach the high watermarks", stable)
	for _, r := range w.readers {
		w.eventually("the readers catch up", func() error { return r.caughtUp(ends) })
	}
	committed := w.readers[0].offsets(firstTopic)
	w.eventually("the share group catches up", func() error { return groups.CheckQueue(committed) })
	groups.Close()
	sleep(w.ctx, 5*time.Second) // the internal topics grow until sessions and locks have expired
	w.eventually("the logs have their final ends", stable)
	return ends
}

// dial gives up after a second. A client's default would outlast most faults.
func (w *worker) dial(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return w.stack.dial(ctx, network, address)
}
