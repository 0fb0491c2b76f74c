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

	"oncelog/cluster"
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

	lossyTopics []string     // keyedTopic and trimmedTopic, if an option uses them
	restoration *restoration // nil unless a point was restored
	shop        *shop        // nil without the option "database"
	invited     int          // the last new node that has tried to join

	// Set by settle.
	ends  map[topicPartition]int64 // the high watermarks
	views map[topicPartition]view
	final *cluster.Image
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

func (w *workloads) start() bool {
	if w.on["compaction"] {
		w.lossyTopics = append(w.lossyTopics, keyedTopic)
	}
	if w.trims() || w.on["drop-tier"] {
		w.lossyTopics = append(w.lossyTopics, trimmedTopic)
	}
	w.lossyTopics = slices.Clip(w.lossyTopics)
	for _, topic := range append(w.lossyTopics, firstTopic) {
		create := func() error { return w.createTopic(topic, w.firstBroker()) }
		if !w.eventually("a topic is created", create) {
			return false
		}
	}
	w.history.topics = []string{firstTopic}
	for _, level := range []kgo.IsolationLevel{kgo.ReadCommitted(), kgo.ReadUncommitted()} {
		w.readers = append(w.readers, w.newReader(level, 0))
		if w.on["bucket"] { // these begin when much is tiered
			delay := upTo(w.namedStream(fmt.Sprint("late reader ", level)), faultTime+5*time.Second)
			w.readers = append(w.readers, w.newReader(level, delay))
		}
	}
	run := func(name string, f func(*worker)) {
		worker := w.newWorker(name)
		w.workers = append(w.workers, worker)
		w.spawn(func() { f(worker) })
	}
	run("producer", (*worker).produce)
	run(committer, (*worker).commitOffsets)
	run("txn-a", func(w *worker) { (&transactor{worker: w}).run() })
	shared := w.on["shared-epoch"]
	if shared {
		w.unrepeated = append(w.unrepeated, clientHost+w.hosts)
	}
	run("txn-b", func(w *worker) {
		old := shared || w.on["old-protocol"]
		(&transactor{worker: w, oldProtocol: old, sharedEpoch: shared}).run()
	})
	w.startAdmins()
	if w.on["bucket"] {
		w.spawn(w.watchBucket)
	}
	if w.on["revive"] {
		w.spawn(w.reviveTopic)
	}
	if w.on["undelete"] {
		w.spawn(w.undoDeletions)
	}
	if w.on["drop-tier"] {
		w.spawn(admin{w, w.namedStream("admin drop-tier")}.dropTier)
	}
	if w.on["groups"] {
		w.startGroups()
	}
	return !w.on["database"] || w.startShop()
}

// spawn runs a client that ends when draining is set.
func (w *workloads) spawn(f func()) {
	w.writing.Add(1)
	w.running.Go(func() {
		defer w.writing.Add(-1)
		f()
	})
}

func (w *workloads) startGroups() {
	o := workload.GroupOptions{
		Topic: firstTopic, Replicas: int16(w.replicas()), Seed: w.seed, Pause: time.Second / 2,
		Dialer: func(client string) workload.DialFunc { return w.newWorker(client).dial },
		Fail:   w.failf,
	}
	for _, n := range w.brokers() {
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

func (w *worker) seeds() (seeds []string) {
	for _, id := range w.shuffledBrokers(w.rng) {
		seeds = append(seeds, hostAddr(int(id), brokerPort).String())
	}
	// A client that is told of no live broker returns to its seeds, and the first may have left.
	for id := 1; w.on["nodes"] && id <= maxNodes; id++ {
		seeds = append(seeds, hostAddr(id, brokerPort).String())
	}
	return seeds
}

func (w *worker) clientOptions() []kgo.Opt {
	return append(w.commonOptions(),
		kgo.SeedBrokers(w.seeds()...), kgo.ClientID(w.name), kgo.WithContext(w.ctx))
}

func (w *worker) commonOptions() []kgo.Opt {
	return []kgo.Opt{
		kgo.Dialer(w.dial), kgo.DisableClientMetrics(), kgo.AlwaysRetryEOF(),
		kgo.RequestTimeoutOverhead(time.Second), kgo.ProduceRequestTimeout(2 * time.Second),
		kgo.RetryTimeout(5 * time.Second), kgo.UnknownTopicRetries(-1),
		kgo.RetryBackoffFn(func(n int) time.Duration {
			return time.Duration(min(n, 5)) * 80 * time.Millisecond
		}),
		kgo.MetadataMinAge(250 * time.Millisecond), kgo.MetadataMaxAge(5 * time.Second),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.StopProducerOnDataLossDetected(),
	}
}

func (w *worker) newClient(opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(w.clientOptions(), opts...)...)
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
		w.tolerate("InitProducerId", err)
		if err == nil {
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
		topic := pick(w.rng, append(w.lossyTopics, firstTopic)...)
		to := topicPartition{topic, w.rng.Int32N(partitions)}
		for range 1 + w.rng.IntN(3) {
			r, acknowledge := w.newRecord(to, nil)
			cl.Produce(w.ctx, r, func(r *kgo.Record, err error) {
				if err == nil {
					acknowledge(r.Offset)
					w.succeeded.Store(began.UnixNano())
				} else if w.ctx.Err() == nil {
					w.failf("record %d for %v has failed: %v", writeOf(r), to, err)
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
	acknowledged := int64(-1)
	since := 0
	for offset := int64(0); w.pace(800 * time.Millisecond); offset++ {
		began := time.Now()
		handled := 0
		w.history.locked(func() { handled = len(w.history.commits) })
		if oneIn(w.rng, 2) {
			err := w.commitOffset(cl, offset)
			w.tolerate("OffsetCommit", err)
			if err == nil {
				acknowledged = offset
				since = handled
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

// settle checks that the cluster recovers from the faults. It ends the workers, and returns
// once no transaction is open, the readers have read everything and the replicas agree.
func (w *workloads) settle() {
	w.rest()
	calm := time.Now()
	groups := w.groups.Load()
	w.eventually("every client makes progress", func() error {
		for _, worker := range w.workers {
			if worker.succeeded.Load() < calm.UnixNano() {
				return errors.New(worker.name + " does not")
			}
		}
		if groups == nil {
			return nil
		}
		if stalled := groups.Stalled(calm); len(stalled) > 0 {
			return fmt.Errorf("the groups %v do not", stalled)
		}
		return nil
	})
	if w.shop != nil {
		w.shop.resume(calm)
	}
	w.draining.Store(true)
	w.eventually("the clients finish", func() error {
		if n := w.writing.Load(); n > 0 {
			return fmt.Errorf("%d have not", n)
		}
		return nil
	})
	if w.on["revive"] {
		sleep(w.ctx, maxLateness)
		w.settleRevival()
	}
	w.awaitWhole("the ISRs are full")
	if w.shop != nil {
		w.shop.drain()
	}
	stable := func() (err error) {
		w.ends, err = w.stableEnds()
		return err
	}
	w.eventually("the last stable offsets reach the high watermarks", stable)
	for _, r := range w.readers {
		w.eventually("the readers catch up", func() error { return r.caughtUp(w.ends) })
	}
	if groups != nil {
		read := w.readers[0].offsets(firstTopic)
		w.eventually("the share group catches up", func() error { return groups.CheckQueue(read) })
		groups.Close()
	}
	compare := func() (err error) {
		w.views, err = w.compareReplicas()
		return cmp.Or(err, stable())
	}
	if w.on["days"] {
		w.eventually("all replicas serve the same", compare)
		sleep(w.ctx, maxLateness) // a request must not outlive the state of its producer
		w.expireAll()
	}
	sleep(w.ctx, 5*time.Second) // the internal topics grow until sessions and locks have expired
	w.eventually("the operator's changes are complete", w.checkChanges)
	if w.on["bucket"] {
		w.settleBucket(calm)
	}
	w.final = w.image()
	if w.eventually("all replicas serve the same", compare) && w.on["copy-again"] {
		if err := w.verify(); err != nil {
			w.failf("the verification of equal replicas fails: %v", err)
		}
	}
}

// dial gives up after a second. A client's default would outlast most faults.
func (w *worker) dial(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return w.stack.dial(ctx, network, address)
}
