package sim

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	adminclient "oncelog/internal/admin"
	"oncelog/internal/outbox"
	"oncelog/internal/outbox/relay"
	"oncelog/protocol"
	"oncelog/twophase"
)

const (
	atomicTopic   = "atomic"  // is written by package twophase
	relayedTopic  = "relayed" // is written by the outbox relay
	resentTopic   = "resent"  // takes the kept rows that the relay sends again
	receiptsTopic = "receipts"
	accounts      = 6
)

// shopTopics have a record for each change of the database.
var shopTopics = []string{atomicTopic, relayedTopic, resentTopic}

// A shop is the workload of the option "database": two instances of an application that uses
// package twophase, and an outbox with three writers and two relays.
type shop struct {
	*workloads
	db        *database
	faultsEnd time.Time
	stop      context.CancelFunc // ends the instances
	busy      atomic.Int32       // calls of Do
	done      atomic.Int64       // when the latest successful call of Do began
	late      sync.Map           // a function that delivers an InitProducerId, by transactional id

	restore brokerRestore
}

// An instance is a process. It crashes and pauses around its exchanges with the database.
type instance struct {
	*shop
	worker *worker
	sql    *database // the shop's, or a copy
	ctx    context.Context
	kill   context.CancelFunc
}

func (w *workloads) startShop() bool {
	for _, topic := range append(slices.Clip(shopTopics), receiptsTopic) {
		create := func() error { return w.createTopic(topic, w.firstBroker()) }
		if !w.eventually("a topic is created", create) {
			return false
		}
	}
	ctx, stop := context.WithCancel(w.ctx)
	s := &shop{workloads: w, faultsEnd: time.Now().Add(faultTime), stop: stop}
	s.db = newDatabase("aaaaaaaaaaaa")
	s.restore.worker = w.newWorker("restorer")
	w.shop = s
	slog.SetDefault(slog.New(slog.DiscardHandler)) // of package twophase
	for _, name := range []string{"application-a", "application-b", "relay-a", "relay-b"} {
		run := (*instance).runRelay
		if strings.HasPrefix(name, "application") {
			// A writer recognizes an InitProducerId that it has repeated, but TCP repeats none.
			w.unrepeated = append(w.unrepeated, clientHost+w.hosts)
			run = (*instance).runApplication
		}
		worker := w.newWorker(name)
		w.running.Go(func() {
			for sleep(ctx, upTo(worker.rng, time.Second)) {
				in := &instance{shop: s, worker: worker, sql: s.db}
				in.ctx, in.kill = context.WithCancel(ctx)
				w.running.Go(func() {
					defer in.kill()
					run(in)
				})
				<-in.ctx.Done()
			}
		})
	}
	for i := range 3 {
		worker := w.newWorker(fmt.Sprint("inserter-", i))
		w.spawn(func() { s.insertRows(worker) })
	}
	failovers := w.newWorker("failover")
	w.running.Go(func() {
		for sleep(ctx, upTo(failovers.rng, 8*time.Second)) && !passed(s.faultsEnd) {
			w.trace.notef("the database fails over")
			s.db.failOver()
		}
	})
	staging := &instance{shop: s, worker: w.newWorker("staging")}
	staging.ctx, staging.kill = context.WithCancel(ctx)
	w.running.Go(staging.runOnCopy)
	return true
}

// runOnCopy runs an idle instance on a dump of the database.
func (in *instance) runOnCopy() {
	defer in.kill()
	sleep(in.ctx, in.upTo(5*time.Second))
	in.sql = in.db.dump()
	database := sql.OpenDB(in)
	defer database.Close()
	if db := in.open(database); db != nil {
		<-in.ctx.Done()
		db.Close()
	}
}

// insertRows commits in another order than it draws ids.
func (s *shop) insertRows(w *worker) {
	for w.pace(time.Second) {
		tx := s.db.begin()
		account := fmt.Sprint(w.rng.IntN(accounts))
		if index, err := tx.raise(w.ctx, relayedTopic, account); err == nil {
			row := outbox.Row{Topic: []byte(relayedTopic), Key: []byte(account)}
			tx.insert(withContent(row, index), oneIn(w.rng, 2))
			sleep(w.ctx, upTo(w.rng, 300*time.Millisecond))
			tx.commit()
			s.db.locked(func() { s.db.inserting-- })
		}
	}
}

func (in *instance) upTo(d time.Duration) (random time.Duration) {
	in.db.locked(func() { random = upTo(in.worker.rng, d) })
	return random
}

// fault reports true once in n times, while the faults last.
func (in *instance) fault(n int) bool {
	return in.upTo(time.Duration(n-1)) == 0 && !passed(in.faultsEnd)
}

// exchange runs a statement. Its request or its response may be lost.
func (in *instance) exchange(statement func()) error {
	travel := func() bool {
		if in.fault(300) {
			in.trace.notef("%s crashes", in.worker.name)
			in.kill()
		} else if in.fault(600) {
			in.trace.notef("%s pauses", in.worker.name)
			sleep(in.ctx, 12*time.Second) // until another instance settles it
		}
		return sleep(in.ctx, in.upTo(5*time.Millisecond)) && !in.fault(80)
	}
	if !travel() {
		return errDisconnected
	}
	statement()
	if !travel() {
		return errDisconnected
	}
	return nil
}

func (in *instance) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if err := in.ctx.Err(); err != nil {
		return nil, opError("dial", err)
	}
	conn, err := in.worker.dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(in.ctx, func() { conn.Close() })
	return instanceConn{conn, in}, nil
}

type instanceConn struct {
	net.Conn
	in *instance
}

// Write holds back some InitProducerId requests of package twophase, and breaks the connection.
func (c instanceConn) Write(frame []byte) (int, error) {
	if keyOf(frame) != kmsg.InitProducerID || !strings.HasPrefix(c.in.worker.name, "application") ||
		!c.in.fault(4) {
		return c.Conn.Write(frame)
	}
	header, body, _ := protocol.ParseRequestHeader(frame[4:])
	req, _ := protocol.ParseRequest(header, body)
	held := append([]byte(nil), frame...)
	id := *req.(*kmsg.InitProducerIDRequest).TransactionalID
	c.in.late.Store(id, func() {
		if conn, err := c.in.worker.dial(c.in.ctx, "tcp", c.RemoteAddr().String()); err == nil {
			conn.Write(held)
			sleep(c.in.ctx, 100*time.Millisecond)
			conn.Close()
		}
	})
	c.in.net.mu.Lock()
	defer c.in.net.mu.Unlock()
	c.Conn.(*conn).resetLocked(time.Now())
	return len(frame), nil
}

// deliverLate runs at the worst moment for that request: when the writer has prepared.
func (s *shop) deliverLate(id string) {
	if deliver, ok := s.late.LoadAndDelete(id); ok {
		s.trace.notef("the InitProducerId of %s arrives late", id)
		deliver.(func())()
	}
}

// open returns nil after an error.
func (in *instance) open(database *sql.DB) *twophase.DB {
	var opts []kgo.Opt
	in.db.locked(func() { opts = in.worker.clientOptions() })
	db, err := twophase.Open(in.ctx, database, "shop",
		append(opts, kgo.WithContext(in.ctx), kgo.Dialer(in.dial))...)
	if err != nil {
		in.trace.notef("%s: Open: %v", in.worker.name, err)
	}
	return db
}

func (in *instance) runApplication() {
	database := sql.OpenDB(in)
	defer database.Close()
	db := in.open(database)
	if db == nil {
		return
	}
	defer db.Close()
	var callers sync.WaitGroup
	for range 2 {
		callers.Go(func() {
			for sleep(in.ctx, in.upTo(time.Second)) {
				in.busy.Add(1)
				if !in.draining.Load() {
					in.raise(db)
				}
				in.busy.Add(-1)
			}
		})
	}
	callers.Wait()
}

// raise checks that the result of Do is true.
func (in *instance) raise(db *twophase.DB) {
	began := time.Now()
	index := -1
	account := int32(in.upTo(accounts - 1))
	err := db.Do(in.ctx, func(tx *twophase.Tx) error {
		err := tx.QueryRowContext(in.ctx, "RAISE", fmt.Sprint(account)).Scan(&index)
		tx.Produce(&kgo.Record{Topic: atomicTopic, Partition: account % partitions,
			Headers: []kgo.RecordHeader{{Value: fmt.Append(nil, index)}}})
		return err
	})
	committed := false
	in.db.locked(func() { committed = index >= 0 && in.db.changes[index].committed })
	in.trace.notef("%s: change %d: %v", in.worker.name, index, err)
	if err == nil {
		in.done.Store(began.UnixNano())
	}
	if !errors.Is(err, twophase.ErrUnknown) && committed != (err == nil) {
		in.failf("%s: change %d has committed: %t, but Do has returned %v",
			in.worker.name, index, committed, err)
	}
}

func (in *instance) runRelay() {
	if !in.admitRelay() {
		return
	}
	var seeds []string
	in.db.locked(func() { seeds = in.worker.seeds() })
	client, _ := adminclient.New(map[string]string{
		"bootstrap.servers": strings.Join(seeds, ","), "request.timeout.ms": "2000",
	})
	defer client.Close()
	err := client.Outbox(in.ctx, relay.Options{
		Open: in.openOutbox, Resend: in.isResendAdvised(), Verify: in.topicsToVerify(),
		Dial: in.dial, ReceiptsTopic: receiptsTopic, PollInterval: 200 * time.Millisecond,
		Counters: new(outbox.Counters),
		Notef: func(format string, args ...any) {
			in.trace.notef("%s: %s", in.worker.name, fmt.Sprintf(format, args...))
			if strings.Contains(format, "wait until the relay can tell") ||
				strings.Contains(format, "does not exist or is forbidden") { // to a stale broker
				in.db.locked(func() { in.db.unsure = true })
			}
		},
	})
	if in.ctx.Err() == nil {
		in.failf("%s: %v", in.worker.name, err)
	}
}

// patiently is like eventually, but outlasts the timeouts of the relay and of package twophase.
func (s *shop) patiently(what string, check func() error) {
	if s.await(check) != nil {
		s.eventually(what, check)
	}
}

// resume waits until a call of Do succeeds that began after the faults.
func (s *shop) resume(calm time.Time) {
	s.patiently("an atomic write succeeds", func() error {
		if s.done.Load() < calm.UnixNano() {
			return errors.New("none does")
		}
		return nil
	})
}

// drain has the relays send all rows, and some of them again. Then it ends the instances.
func (s *shop) drain() {
	s.awaitIdle()
	s.restoreBrokers()
	s.awaitIdle()
	s.stop()
	// A relay that was just starting leaves a transaction, whose timeout is as long as maxWait.
	s.patiently("the transactions of the stopped relays end", func() error {
		_, err := s.stableEnds()
		return err
	})
}

// awaitIdle waits until the outbox is empty and no transaction is open.
func (s *shop) awaitIdle() {
	s.patiently("the database's transactions are finished", func() (err error) {
		s.db.locked(func() {
			if n := len(s.db.rows); n > 0 || s.busy.Load() > 0 {
				err = fmt.Errorf("%d rows wait, and %d calls run", n, s.busy.Load())
			}
		})
		if err == nil {
			_, err = s.stableEnds()
		}
		return err
	})
}
