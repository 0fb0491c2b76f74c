package workload

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// outcome is the result of a transaction as its producer observed it.
type outcome int8

const (
	aborted   outcome = iota // aborted or abandoned; must not be visible
	committed                // commit acknowledged; must be visible
	unknown                  // commit sent but not acknowledged; must be atomic
)

// transaction records what a writer sent in one transaction.
type transaction struct {
	outcome outcome
	records map[int32][]string // per partition, in order
}

const (
	// Partitions is the number of partitions that each topic of a load must have.
	Partitions = 4
	writers    = 3
	copiers    = 2
)

// Options configures a Load.
type Options struct {
	Brokers Brokers
	Login   []kgo.Opt // for TLS and SASL; Groups and the Java clients do not support it
	Prefix  string    // of the topics, the group and the transactional ids
	Seed    uint64
	// Timeout is the transaction timeout, and how long a client waits for one transaction.
	Timeout        time.Duration
	SessionTimeout time.Duration
	Pause          time.Duration // between the transactions or batches of a writer
	// Strict makes it a violation if a broker gives a producer an error that is not retriable.
	Strict bool
	// Replicas, if positive, makes Start run Groups on "in", with that replication factor, and
	// half of the copiers use the consumer protocol. The brokers need GroupSettings.
	Replicas int16
}

// Load runs the clients and records their history.
type Load struct {
	Options
	ctx            context.Context
	in, out, plain string // topics

	writing, copying         context.Context // canceled to stop clients gracefully
	endWriting, endCopying   context.CancelFunc
	writers, copiers, follow sync.WaitGroup
	groups                   *Groups // nil unless they run

	mu sync.Mutex
	// The history, guarded by mu.
	transactions map[string]*transaction        // by writer and number
	acked        []string                       // values of the plain topic, in order
	seen         map[string]map[position]string // values the reader saw, by topic
	steps        map[string]int                 // by client; for the reader by partition
	faults       []string
	longestPause time.Duration
}

// position identifies a record in a topic.
type position struct {
	partition int32
	offset    int64
}

// New returns a load whose clients end with ctx at the latest. The caller creates its topics.
func New(ctx context.Context, o Options) *Load {
	l := &Load{
		Options: o, ctx: ctx, in: o.Prefix + "in", out: o.Prefix + "out", plain: o.Prefix + "plain",
		transactions: map[string]*transaction{},
		steps:        map[string]int{"plain": 0, "copiers": 0},
	}
	l.seen = map[string]map[position]string{l.in: {}, l.out: {}}
	for i := range writers {
		l.steps[fmt.Sprint(o.Prefix, "writer-", i)] = 0
	}
	for p := range Partitions {
		l.steps[fmt.Sprint(l.in, "-", p)] = 0
		l.steps[fmt.Sprint(l.out, "-", p)] = 0
	}
	l.writing, l.endWriting = context.WithCancel(ctx)
	l.copying, l.endCopying = context.WithCancel(ctx)
	return l
}

// Topics returns the topics that the load needs.
func (l *Load) Topics() []string { return []string{l.in, l.out, l.plain} }

// Start starts the clients with franz-go.
func (l *Load) Start() {
	for i := range uint64(writers) {
		random := rand.New(rand.NewPCG(l.Seed, i))
		l.writers.Go(func() { l.write(fmt.Sprint(l.Prefix, "writer-", i), random) })
	}
	l.writers.Go(l.producePlain)
	for i := range uint64(copiers) {
		random := rand.New(rand.NewPCG(l.Seed, writers+i))
		l.copiers.Go(func() {
			for l.copying.Err() == nil {
				l.copySession(fmt.Sprint(l.Prefix, "copier-", i), random)
			}
		})
	}
	l.follow.Go(l.followCommitted)
	if l.Replicas > 0 {
		l.groups = StartGroups(l.copying, GroupOptions{
			Brokers: l.Brokers, Topic: l.in, Replicas: l.Replicas, Seed: l.Seed,
			Pause: 50 * time.Millisecond, Fail: l.fault,
			Dialer: func(string) DialFunc { return new(net.Dialer).DialContext },
		})
	}
}

// Close stops all clients and waits for them. Unless the load's context is done, they first finish
// their transactions.
func (l *Load) Close() {
	l.endWriting()
	l.endCopying()
	l.writers.Wait()
	l.copiers.Wait()
	l.follow.Wait()
	if l.groups != nil {
		l.groups.Close()
	}
}

// Progress returns a function that lists the clients that have not made progress since this call.
// Progress is two steps, because the first may have been under way.
func (l *Load) Progress() (stalled func() []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := maps.Clone(l.steps)
	began := time.Now()
	return func() (names []string) {
		if l.groups != nil {
			names = l.groups.Stalled(began)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		for name, n := range l.steps {
			if n < before[name]+2 {
				names = append(names, l.Prefix+strings.TrimPrefix(name, l.Prefix))
			}
		}
		slices.Sort(names)
		return names
	}
}

// LongestPause returns the longest time that a writer has needed to end a transaction, including
// failed ones before it, or the idempotent producer for a batch. Each call starts a new period.
func (l *Load) LongestPause() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	longest := l.longestPause
	l.longestPause = 0
	return longest
}

// pause notes how long a client has worked since began, and lets it rest.
func (l *Load) pause(began time.Time) {
	l.mu.Lock()
	l.longestPause = max(l.longestPause, time.Since(began))
	l.mu.Unlock()
	Wait(l.writing, l.Pause)
}

func (l *Load) step(client string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.steps[client]++
}

// succeeded reports whether err is nil, and records it if a producer should not have seen it.
func (l *Load) succeeded(name string, err error) bool {
	if code, ok := errors.AsType[*kerr.Error](err); ok && l.Strict && !code.Retriable &&
		code != kerr.ConcurrentTransactions {
		l.fault("%s: %v", name, err)
	}
	return err == nil
}

func (l *Load) fault(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.faults = append(l.faults, time.Now().UTC().Format("15:04:05.000 ")+
		fmt.Sprintf(format, args...))
}

// Summary describes how much the clients have done.
func (l *Load) Summary() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := map[outcome]int{}
	for _, t := range l.transactions {
		n[t.outcome]++
	}
	return fmt.Sprintf(
		"%d transactions committed, %d aborted, %d unknown, %d copied, %d plain records",
		n[committed], n[aborted], n[unknown], l.steps["copiers"], len(l.acked))
}

// write runs transactions over several partitions and aborts about a third of them.
func (l *Load) write(id string, random *rand.Rand) {
	var cl *kgo.Client
	number := 0
	began := time.Now()
	for l.writing.Err() == nil {
		if cl == nil {
			cl = l.newClient(kgo.TransactionalID(id), kgo.TransactionTimeout(l.Timeout))
		}
		number++
		if l.writeOne(cl, id, number, random) {
			l.pause(began)
			began = time.Now()
			continue
		}
		cl.Close()
		cl = nil
		Wait(l.writing, l.Pause)
	}
	if cl != nil {
		cl.Close()
	}
	// InitProducerId ends any transaction that is still open.
	last := l.newClient(kgo.TransactionalID(id))
	defer last.Close()
	if _, _, err := last.ProducerID(l.ctx); err != nil {
		l.fault("%s: the last producer id: %v", id, err)
	}
}

// writeOne runs one transaction and reports whether cl is still usable.
func (l *Load) writeOne(cl *kgo.Client, id string, number int, random *rand.Rand) bool {
	ctx, cancel := context.WithTimeout(l.ctx, l.Timeout)
	defer cancel()
	tx := &transaction{outcome: aborted, records: map[int32][]string{}}
	name := fmt.Sprintf("%s/%d", id, number)
	l.mu.Lock()
	l.transactions[name] = tx
	l.mu.Unlock()
	if err := cl.BeginTransaction(); err != nil {
		return false
	}
	written := kgo.AbortingFirstErrPromise(cl)
	for _, p := range random.Perm(Partitions)[:2+random.IntN(Partitions-1)] {
		for i := range 1 + random.IntN(4) {
			v := fmt.Sprintf("%s/%d/%d %s", name, p, i, strings.Repeat("x", random.IntN(600)))
			tx.records[int32(p)] = append(tx.records[int32(p)], v)
			cl.Produce(ctx, &kgo.Record{Topic: l.in, Partition: int32(p), Value: []byte(v)},
				written.Promise())
		}
	}
	abort := random.IntN(3) == 0
	// Err waits for the writes, so there is data to abort.
	if !l.succeeded(name, written.Err()) || abort {
		return l.succeeded(name, cl.EndTransaction(ctx, kgo.TryAbort))
	}
	l.setOutcome(tx, unknown)
	if !l.succeeded(name, cl.EndTransaction(ctx, kgo.TryCommit)) {
		return false
	}
	l.setOutcome(tx, committed)
	l.step(id)
	return true
}

func (l *Load) setOutcome(tx *transaction, f outcome) {
	l.mu.Lock()
	defer l.mu.Unlock()
	tx.outcome = f
}

// producePlain produces without transactions. The client retries forever, so each record is
// acknowledged once and in order.
func (l *Load) producePlain() {
	cl := l.newClient()
	defer cl.Close()
	for n := 0; l.writing.Err() == nil; {
		began := time.Now()
		for range 20 {
			v := fmt.Sprintf("plain %d", n)
			n++
			cl.Produce(l.ctx, &kgo.Record{Topic: l.plain, Partition: 0, Value: []byte(v)},
				func(_ *kgo.Record, err error) {
					if err != nil {
						l.fault("%s: %v", v, err)
						return
					}
					l.mu.Lock()
					l.acked = append(l.acked, v)
					l.mu.Unlock()
				})
		}
		if err := cl.Flush(l.ctx); err != nil {
			l.fault("flush: %v", err)
			return
		}
		l.step("plain")
		l.pause(began)
	}
}

// copySession copies the input to the output transactionally until an error occurs.
func (l *Load) copySession(id string, random *rand.Rand) {
	options := append(l.Brokers.clientOptions(), l.Login...)
	if l.Replicas > 0 && random.IntN(2) == 0 { // so the group migrates in both directions
		options = append(options, kgo.ServerSideBalancer())
	}
	s, err := kgo.NewGroupTransactSession(append(options,
		kgo.TransactionalID(id), kgo.TransactionTimeout(l.Timeout),
		kgo.ConsumerGroup(l.Prefix+"copiers"), kgo.ConsumeTopics(l.in),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.SessionTimeout(l.SessionTimeout),
		kgo.HeartbeatInterval(200*time.Millisecond))...)
	if err != nil {
		panic(err)
	}
	defer s.Close()
	// Abort the predecessor's transaction now, because its pending offsets block the group.
	if _, _, err := s.Client().ProducerID(l.copying); !l.succeeded(id, err) {
		Wait(l.copying, 20*time.Millisecond)
		return
	}
	for l.copying.Err() == nil {
		rs := s.PollRecords(l.copying, 1+random.IntN(400)).Records()
		if len(rs) == 0 {
			continue
		}
		if !l.copyOne(s, id, rs, random.IntN(6) != 0) {
			return
		}
	}
}

func (l *Load) copyOne(s *kgo.GroupTransactSession, id string, rs []*kgo.Record, commit bool) bool {
	ctx, cancel := context.WithTimeout(l.ctx, l.Timeout)
	defer cancel()
	if s.Begin() != nil {
		return false
	}
	written := kgo.AbortingFirstErrPromise(s.Client())
	for _, r := range rs {
		s.Produce(ctx, &kgo.Record{Topic: l.out, Partition: r.Partition, Value: r.Value,
			Key: fmt.Append(nil, r.Offset)}, written.Promise())
	}
	ok, err := s.End(ctx, kgo.TransactionEndTry(l.succeeded(id, written.Err()) && commit))
	if !l.succeeded(id, err) {
		return false
	}
	if ok {
		l.step("copiers")
	}
	return true
}

// followCommitted records what a read_committed consumer sees. Those records must never change.
func (l *Load) followCommitted() {
	cl := l.newClient(kgo.ConsumeTopics(l.in, l.out),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer cl.Close()
	last := map[string]map[int32]int64{l.in: {}, l.out: {}}
	for l.copying.Err() == nil {
		fetches := cl.PollFetches(l.copying)
		fetches.EachError(func(_ string, _ int32, err error) {
			if _, ok := errors.AsType[*kgo.ErrDataLoss](err); ok {
				l.fault("reader: %v", err)
			}
		})
		fetches.EachRecord(func(r *kgo.Record) {
			if before, ok := last[r.Topic][r.Partition]; ok && r.Offset <= before {
				l.fault("%s-%d: the reader got offset %d after %d",
					r.Topic, r.Partition, r.Offset, before)
			}
			last[r.Topic][r.Partition] = r.Offset
			l.mu.Lock()
			l.seen[r.Topic][position{r.Partition, r.Offset}] = string(r.Value)
			l.steps[fmt.Sprint(r.Topic, "-", r.Partition)]++
			l.mu.Unlock()
		})
	}
}
