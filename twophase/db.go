package twophase

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	stepTimeout = 10 * time.Second // of one exchange with the brokers or the database
	maxWriters  = 64               // unless the sql.DB limits its connections
	maxIdle     = 10 * time.Minute // of a writer in the pool; far below rowLifetime
)

var (
	// ErrUnknown means that the database did not say whether it has committed, or that its
	// synchronous standbys may lack the commit. The records follow the rows in either case, so the
	// caller can find out by reading those.
	ErrUnknown = errors.New("twophase: the outcome of the commit is unknown")
	// ErrRecordsLost means that the rows have committed, but the records never will: an operator
	// has aborted their transaction, or the brokers have lost it.
	ErrRecordsLost = errors.New("twophase: the rows have committed, but their records are lost")

	errClosed = errors.New("twophase: the DB is closed")
)

// A DB runs transactions that span a database and topics. It is safe for concurrent use.
type DB struct {
	table    *table
	opts     []kgo.Opt
	admin    *kgo.Client
	failures *failures     // of admin
	slots    chan struct{} // holds a value for each running Do; a full one makes Do wait
	wake     chan struct{} // of the sweeper; holds one value, and drops more

	stop            context.CancelFunc
	sweeping, doing sync.WaitGroup

	mu     sync.Mutex
	idle   []*writer // the most recently used last
	closed bool
}

// Open returns a DB for an application. All its instances must pass the same name, since they
// finish each other's transactions. Their transactional ids begin with the name and a hyphen. opts
// configure the producers, and include at least [kgo.SeedBrokers]. They are applied to many
// clients, so a hook or a SASL mechanism must not belong to a single one.
//
// Open creates the table twophase_writers if it is missing. ctx applies only to this call.
func Open(ctx context.Context, database *sql.DB, name string, opts ...kgo.Opt) (*DB, error) {
	if name == "" {
		return nil, errors.New("twophase: the application's name is empty")
	}
	db := &DB{
		table: &table{db: database, application: name},
		// The caller holds its row locks while a producer waits.
		opts: append([]kgo.Opt{
			kgo.ProducerLinger(0), kgo.MetadataMinAge(250 * time.Millisecond),
		}, opts...),
		slots: make(chan struct{}, cmp.Or(database.Stats().MaxOpenConnections, maxWriters)),
		wake:  make(chan struct{}, 1),
	}
	var err error
	db.failures = &failures{byBroker: map[int32]int{}}
	db.admin, err = kgo.NewClient(append(slices.Clip(db.opts), kgo.WithHooks(db.failures))...)
	if err != nil {
		return nil, fmt.Errorf("twophase: %w", err)
	}
	if err := db.connect(ctx); err != nil {
		db.admin.Close()
		return nil, fmt.Errorf("twophase: %w", err)
	}
	ctx, db.stop = context.WithCancel(context.WithoutCancel(ctx))
	db.sweeping.Go(func() {
		// The first audit precedes the sweeps, which change its evidence. It also completes in a
		// program that ends at once.
		auditor := &sweeper{DB: db}
		_, err := auditor.audit(context.WithoutCancel(ctx), settleTimeout)
		if err != nil && ctx.Err() != nil { // Otherwise the next audit reports it.
			auditor.warn("twophase could not check for lost commits", "error", err)
		}
		db.sweeping.Go(func() { auditor.runAudits(ctx) })
		(&sweeper{DB: db}).run(ctx)
	})
	return db, nil
}

// connect checks the brokers and the database, and adds the first writer.
func (db *DB) connect(ctx context.Context) error {
	versions, err := (&kmsg.ApiVersionsRequest{
		ClientSoftwareName: "twophase", ClientSoftwareVersion: "1",
	}).RequestWith(ctx, db.admin)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(versions.FinalizedFeatures,
		func(f kmsg.ApiVersionsResponseFinalizedFeature) bool {
			return f.Name == "transaction.version" && f.MaxVersionLevel >= 2
		}) {
		return errors.New("the brokers' feature transaction.version must be at least 2")
	}
	if err := db.table.open(ctx); err != nil {
		return err
	}
	w, err := db.newWriter(ctx)
	db.idle = []*writer{w}
	return err
}

// Close waits for the running calls of Do, and tries once more to finish the transactions that they
// have left open. It does not close the sql.DB.
func (db *DB) Close() error {
	db.mu.Lock()
	again := db.closed
	db.closed = true
	db.mu.Unlock()
	if again {
		return nil
	}
	db.doing.Wait()
	db.stop()
	db.sweeping.Wait()
	defer db.admin.Close()
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	// Listing asks every broker, and only finds the writers of other instances.
	last := &sweeper{DB: db, listedAt: time.Now()}
	return errors.Join(db.dropIdle(ctx, 0), last.sweep(ctx))
}

// Do calls fn, and then commits its statements and records together. If fn fails or panics, nothing
// is written.
//
// If Do returns nil, the rows have committed. The records have normally committed too; after a
// failure of the brokers, they do once those are back. Any error other than [ErrUnknown] and
// [ErrRecordsLost] means that nothing was written, unless fn produced no record: then Do is a plain
// transaction, and returns the driver's error.
//
// To finish a commit, Do may outlast ctx by up to 23 seconds.
func (db *DB) Do(ctx context.Context, fn func(*Tx) error) error {
	w, err := db.acquire(ctx)
	if err != nil {
		return err
	}
	defer db.release(w)
	tx := new(Tx)
	tx.sql, err = db.table.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.sql.Rollback()
	if err := fn(tx); err != nil {
		return err
	}
	if len(tx.records) == 0 {
		return tx.sql.Commit() // a stored epoch would name the writer's next transaction
	}
	return db.commit(ctx, w, tx)
}

func (db *DB) commit(ctx context.Context, w *writer, tx *Tx) error {
	epoch := w.epoch
	stored, err := w.countsOf(ctx, tx.records)
	if err != nil {
		return fmt.Errorf("twophase: %w", err)
	}
	replicated, err := db.table.store(ctx, tx.sql, w, stored)
	if err != nil {
		w.retired = isAny(err, errSettled, errOtherDatabase)
		return fmt.Errorf("twophase: %w", err)
	}
	err = w.prepare(ctx, tx.records)
	// The client may have given records its default topic.
	var produced counts
	if err == nil {
		produced, err = w.countsOf(ctx, tx.records)
	}
	if err == nil && !maps.Equal(produced, stored) {
		_, err = db.table.store(ctx, tx.sql, w, produced)
	}
	if err != nil {
		tx.sql.Rollback()
		db.abort(ctx, w)
		// A client keeps the id of a topic that was deleted and created again.
		w.retired = w.retired || errors.Is(err, kerr.UnknownTopicID)
		return fmt.Errorf("twophase: producing: %w", err)
	}
	err = tx.sql.Commit()
	if err == nil && replicated {
		// PostgreSQL reports a cancelled wait only with a warning, which database/sql drops.
		err = db.confirm(ctx, w)
	}
	if err != nil {
		tx.sql.Rollback()
		switch db.abandon(ctx, w) {
		case epoch:
			return nil
		case unknownEpoch:
			return fmt.Errorf("%w: %v", ErrUnknown, err)
		}
		return err
	}
	err = w.guard.Commit(context.WithoutCancel(ctx),
		func(ctx context.Context) error { return w.end(ctx, kgo.TryCommit) })
	if err != nil {
		db.abandon(ctx, w)
	}
	if isAny(err, kerr.ProducerFenced, kerr.InvalidProducerEpoch, kerr.InvalidTxnState,
		kerr.InvalidProducerIDMapping) {
		return fmt.Errorf("%w: transactional id %s: %v", ErrRecordsLost, w.id, err)
	}
	return nil
}

// abort ends w's transaction. The table records that, so that only a lost commit leaves an epoch
// which the table has not seen.
func (db *DB) abort(ctx context.Context, w *writer) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if w.end(ctx, kgo.TryAbort) != nil || db.table.noteAbort(ctx, w) != nil {
		db.abandon(ctx, w)
	}
}

func (db *DB) confirm(ctx context.Context, w *writer) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
	defer cancel()
	return db.table.confirm(ctx, w)
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// abandon leaves w's transaction to the sweeper, and returns the stored epoch or unknownEpoch.
func (db *DB) abandon(ctx context.Context, w *writer) int16 {
	w.retired = true
	w.close()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stepTimeout)
	defer cancel()
	stored, err := db.table.close(ctx, w.id, w.cluster, w.origin)
	for ; err != nil; stored, err = db.table.close(ctx, w.id, w.cluster, w.origin) {
		select { // the pool's other connections may be broken too
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return unknownEpoch
		}
	}
	select {
	case db.wake <- struct{}{}:
	default:
	}
	return stored
}

// acquire returns a writer for one call. It precedes the call's transaction, because a new writer
// needs a connection too.
func (db *DB) acquire(ctx context.Context) (w *writer, err error) {
	select {
	case db.slots <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	db.mu.Lock()
	if db.closed {
		db.mu.Unlock()
		<-db.slots
		return nil, errClosed
	}
	db.doing.Add(1)
	if n := len(db.idle); n > 0 {
		w = db.idle[n-1]
		db.idle = db.idle[:n-1]
	}
	db.mu.Unlock()
	if w != nil {
		return w, nil
	}
	w, err = db.newWriter(ctx)
	if err != nil {
		db.release(nil)
		return nil, fmt.Errorf("twophase: %w", err)
	}
	return w, nil
}

func (db *DB) release(w *writer) {
	if w != nil && w.retired {
		w.close()
	} else if w != nil {
		db.mu.Lock()
		db.idle = append(db.idle, w)
		db.mu.Unlock()
	}
	<-db.slots
	db.doing.Done()
}

// dropIdle removes the writers in the pool whose row has not been updated for some time.
func (db *DB) dropIdle(ctx context.Context, age time.Duration) (err error) {
	var old []*writer
	db.mu.Lock()
	db.idle = slices.DeleteFunc(db.idle, func(w *writer) bool {
		drop := time.Since(w.stored) >= age
		if drop {
			old = append(old, w)
		}
		return drop
	})
	db.mu.Unlock()
	for _, w := range old {
		w.close()
		err = cmp.Or(err, db.table.end(ctx, w.id, w.stored))
	}
	return err
}
