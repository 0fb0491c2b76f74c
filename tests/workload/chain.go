package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// ChainPartitions is the number of partitions that each of ChainTopics must have.
const ChainPartitions = 3

// ChainTopics returns the topics of a Chain: the three that it copies along, and one that is
// written outside transactions.
func ChainTopics() []string { return []string{"chain-a", "chain-b", "chain-c", "chain-plain"} }

// ChainOptions configures a Chain.
type ChainOptions struct {
	Brokers Brokers
	Seed    uint64
	Writers int
	Mixed   bool                 // half of the clients use transaction version 1
	Timeout time.Duration        // of a transaction
	Pause   func() time.Duration // the most between two transactions of a client
	// Client returns further options for each session of a client. It is called once for each.
	Client func(name string, oldProtocol bool) []kgo.Opt
	Log    func(format string, args ...any) // receives the error that has ended a session
}

// A Chain is a workload whose cluster may return to an earlier state. Writers fill one topic in
// transactions. Two copiers pass it on, with their offsets in the transaction. A client starts a
// new session after any error, as a restarted application would.
type Chain struct {
	ChainOptions
	ctx              context.Context
	cancel           context.CancelFunc
	writers, copiers sync.WaitGroup
	draining         atomic.Bool // the writers start nothing new

	mu       sync.Mutex
	restart  context.CancelFunc // ends the sessions
	sessions context.Context
	sent     []*chainWrite
	progress map[string]time.Time // when each client began its latest success
	owners   map[int64]string     // of the producer ids
	reused   error
}

// A chainWrite is a transaction of a writer, or a record outside any. Its index is in the records.
type chainWrite struct {
	records      int // 0 outside a transaction
	commits      bool
	acknowledged time.Time // zero if it is in doubt
}

// A link is one client of a Chain.
type link struct {
	*Chain
	name        string
	oldProtocol bool
	rng         *rand.Rand
	endSession  context.CancelFunc
	// In the old protocol, a late request can end the next transaction of its epoch. So a session
	// ends after a request without a response.
	unanswered atomic.Bool
}

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (l *link) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, e kgo.BrokerE2E) {
	if e.Err() != nil && l.oldProtocol && key != kmsg.Fetch.Int16() {
		l.unanswered.Store(true)
	}
}

// StartChain starts the clients. They end with ctx at the latest.
func StartChain(ctx context.Context, o ChainOptions) *Chain {
	c := &Chain{ChainOptions: o, owners: map[int64]string{}}
	return c.start(ctx)
}

// Fork continues a drained chain on a copy of its cluster, with only the copiers.
func (c *Chain) Fork(ctx context.Context, brokers Brokers) *Chain {
	fork := &Chain{ChainOptions: c.ChainOptions, sent: c.sent}
	c.locked(func() { fork.owners = maps.Clone(c.owners) })
	fork.Brokers = brokers
	fork.Writers = 0
	return fork.start(ctx)
}

func (c *Chain) start(ctx context.Context) *Chain {
	o := c.ChainOptions
	c.progress = map[string]time.Time{}
	c.ctx, c.cancel = context.WithCancel(ctx)
	c.sessions, c.restart = context.WithCancel(c.ctx)
	topics := ChainTopics()
	n := uint64(0)
	start := func(wg *sync.WaitGroup, name string, old bool, session chainSession) {
		n++
		old = old && o.Mixed
		l := &link{Chain: c, name: name, oldProtocol: old, rng: rand.New(rand.NewPCG(o.Seed, n))}
		opts := o.Client(name, old)
		c.locked(func() { c.progress[name] = time.Time{} })
		wg.Go(func() { l.run(opts, session) })
	}
	for i := range o.Writers {
		start(&c.writers, fmt.Sprint("writer-", i), i%2 == 1, (*link).write)
	}
	if o.Writers > 0 {
		start(&c.writers, topics[3], false, (*link).writePlain)
	}
	for i := range 2 {
		start(&c.copiers, fmt.Sprint("copier-", i), (o.Seed+uint64(i))%2 == 1,
			func(l *link, ctx context.Context, cl *kgo.Client) error {
				return l.copy(ctx, cl, topics[i], topics[i+1])
			})
	}
	return c
}

func (c *Chain) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// A chainSession returns nil once its client has nothing more to do.
type chainSession func(*link, context.Context, *kgo.Client) error

func (l *link) run(more []kgo.Opt, session chainSession) {
	versions := kversion.V4_0_0()
	if l.oldProtocol {
		versions = kversion.V3_7_0()
	}
	transactional := l.name != ChainTopics()[3]
	for number := 0; l.ctx.Err() == nil; number++ {
		var ctx context.Context
		l.locked(func() { ctx, l.endSession = context.WithCancel(l.sessions) })
		opts := []kgo.Opt{
			kgo.ClientID(l.name), kgo.MaxVersions(versions), kgo.WithHooks(l), kgo.WithContext(ctx),
			kgo.ConsumeResetOffset(kgo.NoResetOffset()), kgo.StopProducerOnDataLossDetected(),
			kgo.UnknownTopicRetries(-1),
		}
		owner := fmt.Sprint(l.name, " in session ", number)
		if transactional {
			opts = append(opts, kgo.TransactionalID(l.name), kgo.TransactionTimeout(l.Timeout))
			owner = l.name
		}
		l.unanswered.Store(false)
		cl := l.Brokers.NewClient(slices.Concat(opts, more)...)
		closed := make(chan struct{})
		disarm := context.AfterFunc(ctx, func() {
			cl.Close()
			close(closed)
		}) // fails its records
		id, _, err := cl.ProducerID(ctx)
		if err == nil {
			l.locked(func() {
				l.owners[id] = cmp.Or(l.owners[id], owner)
				if l.owners[id] != owner {
					l.reused = fmt.Errorf("%s has got the producer id of %s", owner, l.owners[id])
				}
			})
			err = session(l, ctx, cl)
		}
		if disarm() {
			cl.Close()
		} else {
			<-closed
		}
		if err != nil && ctx.Err() == nil && err != errUnanswered {
			l.Log("%s: %v", l.name, err)
			Wait(ctx, 100*time.Millisecond)
		}
		l.endSession()
		if err == nil {
			return
		}
	}
}

var errUnanswered = errors.New("a request has had no response")

// pace waits before the next transaction.
func (l *link) pace(ctx context.Context) error {
	Wait(ctx, time.Duration(l.rng.Int64N(int64(l.Pause())+1)))
	if l.unanswered.Load() {
		return errUnanswered
	}
	return ctx.Err()
}

func (l *link) newWrite(records int) (index int, w *chainWrite) {
	w = &chainWrite{records: records}
	l.locked(func() {
		index = len(l.sent)
		l.sent = append(l.sent, w)
	})
	return index, w
}

func (l *link) succeeded(began time.Time) { l.locked(func() { l.progress[l.name] = began }) }

func (l *link) record(topic string, value []byte) *kgo.Record {
	return &kgo.Record{Topic: topic, Partition: l.rng.Int32N(ChainPartitions), Value: value}
}

// produce writes within a transaction. If AddPartitionsToTxn fails while a batch is in flight,
// franz-go 1.22 may never finish that batch.
func (l *link) produce(ctx context.Context, cl *kgo.Client, records []*kgo.Record) error {
	defer time.AfterFunc(l.Timeout, l.endSession).Stop()
	return cl.ProduceSync(ctx, records...).FirstErr()
}

func (l *link) write(ctx context.Context, cl *kgo.Client) error {
	for !l.draining.Load() {
		began := time.Now()
		index, w := l.newWrite(1 + l.rng.IntN(4))
		err := cl.BeginTransaction()
		var records []*kgo.Record
		for i := 0; i < w.records && err == nil; i++ {
			records = append(records, l.record(ChainTopics()[0], fmt.Append(nil, index, i)))
			if i == w.records-1 || l.rng.IntN(3) == 0 {
				err = l.produce(ctx, cl, records)
				records = nil
			}
		}
		if err != nil {
			return err
		}
		commits := l.rng.IntN(5) > 0
		l.locked(func() { w.commits = commits })
		if err := cl.EndTransaction(ctx, kgo.TransactionEndTry(commits)); err != nil {
			return err
		}
		l.locked(func() { w.acknowledged = time.Now() })
		l.succeeded(began)
		if err := l.pace(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (l *link) writePlain(ctx context.Context, cl *kgo.Client) error {
	for !l.draining.Load() && l.pace(ctx) == nil {
		began := time.Now()
		index, w := l.newWrite(0)
		r := l.record(ChainTopics()[3], fmt.Append(nil, index, 0))
		if err := cl.ProduceSync(ctx, r).FirstErr(); err != nil {
			return err
		}
		l.locked(func() { w.acknowledged = time.Now() })
		l.succeeded(began)
	}
	return ctx.Err()
}

// Restart ends the session of every client.
func (c *Chain) Restart() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.restart()
	c.sessions, c.restart = context.WithCancel(c.ctx)
}

// Stalled returns an error unless every client has completed something that it began after t.
func (c *Chain) Stalled(t time.Time) error {
	var names []string
	c.locked(func() {
		for name, began := range c.progress {
			if began.Before(t) {
				names = append(names, name)
			}
		}
	})
	slices.Sort(names)
	if names != nil {
		return fmt.Errorf("%v make no progress", names)
	}
	return nil
}

// Drain waits until the writers have ended their transactions. The copiers go on.
func (c *Chain) Drain() {
	c.draining.Store(true)
	c.writers.Wait()
}

// Close stops the clients and waits for them.
func (c *Chain) Close() {
	c.cancel()
	c.writers.Wait()
	c.copiers.Wait()
}
