package sim

import (
	"cmp"
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"oncelog/internal/outbox"
)

// A database stands in for PostgreSQL. It has row locks, and commits that become visible at once.
type database struct {
	mu       sync.Mutex
	locks    map[string]chan struct{} // capacity 1; full while the row is locked
	versions map[string]int           // of the accounts
	changes  []*accountChange         // by content; a header of a record holds that index
	writers  []*writerRow             // the table of package twophase

	rows      []outbox.Row // by id
	lastID    int64
	inserting int                     // transactions that have drawn an id
	relay     *outboxSession          // has the table's lock
	holders   int                     // open sessions that were granted that lock
	kept      map[int64]outbox.Row    // by number; one without a topic only reserves it
	counts    map[string]outbox.Count // the relays share one id
	// verifications has at most the topic of the kept rows. It is replaced, not changed.
	verifications map[string]outbox.Verification
	// restoredTo is the number of the last kept row that a restore of the brokers has left.
	restoredTo int64
	// onlyPartition, if not nil, is the one partition that the restore has emptied.
	onlyPartition *int32
	// unsure means that a relay could not check a topic, whose kept rows may then become a debt.
	unsure bool
	// expiredTo is the number of the last kept row that the relays no longer see.
	expiredTo int64

	origin string // as in the marker of package twophase
	// A failover raises the timeline, which ends all transactions and the relays' sessions.
	timeline    int
	unconfirmed []func() // undo the outbox's commits that the standby may lack, in reverse order
}

// failOver promotes a standby. It lacks the commits that nobody has waited for, and the rows of the
// writers that have not committed yet.
func (d *database) failOver() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, undo := range slices.Backward(d.unconfirmed) {
		undo()
	}
	d.unconfirmed = nil
	d.timeline++
	d.relay = nil
	d.writers = slices.DeleteFunc(d.writers, func(w *writerRow) bool { return w.epoch == -1 })
}

// dump returns another database with the present rows of package twophase. They are closed, as
// they would be after an hour without their writers.
func (d *database) dump() *database {
	copied := newDatabase("bbbbbbbbbbbb")
	d.locked(func() {
		for _, w := range d.writers {
			row := *w
			row.closed = true
			copied.writers = append(copied.writers, &row)
		}
	})
	return copied
}

func newDatabase(origin string) *database {
	return &database{
		locks: map[string]chan struct{}{}, versions: map[string]int{},
		kept: map[int64]outbox.Row{}, origin: origin,
	}
}

// An accountChange raises the version of an account.
type accountChange struct {
	topic, account string
	version        int
	committed      bool
	contents       []int // that it has had, as indexes of changes; an update of its row adds one
}

// allows reports whether the records have some of the contents in their order, and end with the
// last one.
func (c *accountChange) allows(records []int) bool {
	left := c.contents
	for _, content := range records {
		i := slices.Index(left, content)
		if i < 0 {
			return false
		}
		left = left[i+1:]
	}
	return records[len(records)-1] == c.contents[len(c.contents)-1]
}

type writerRow struct {
	id, cluster  string
	counts       string // of the transaction with that epoch; the library has a second row for it
	epoch, used  int64
	closed, mark bool
}

func (d *database) locked(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
}

// A transaction is owned by one goroutine at a time.
type transaction struct {
	*database
	held    []chan struct{}
	effects []func()
	began   int // the timeline
}

func (d *database) begin() *transaction {
	t := &transaction{database: d}
	d.locked(func() { t.began = d.timeline })
	return t
}

func (t *transaction) lock(ctx context.Context, row string) error {
	var lock chan struct{}
	t.locked(func() {
		if t.locks[row] == nil {
			t.locks[row] = make(chan struct{}, 1)
		}
		lock = t.locks[row]
	})
	select {
	case lock <- struct{}{}:
		t.held = append(t.held, lock)
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// commit reports false if a failover has ended the transaction.
func (t *transaction) commit() (ok bool) {
	t.locked(func() {
		ok = t.began == t.timeline
		for i := 0; ok && i < len(t.effects); i++ {
			t.effects[i]()
		}
	})
	t.rollback()
	return ok
}

func (t *transaction) rollback() {
	for _, lock := range t.held {
		<-lock
	}
	t.held = nil
	t.effects = nil
}

// raise returns the index of a new change.
func (t *transaction) raise(ctx context.Context, topic, account string) (index int, err error) {
	if err := t.lock(ctx, topic+account); err != nil {
		return 0, err
	}
	c := &accountChange{topic: topic, account: account}
	t.locked(func() {
		c.version = t.versions[topic+account] + 1
		index = len(t.changes)
		c.contents = []int{index}
		t.changes = append(t.changes, c)
	})
	t.effects = append(t.effects, func() {
		t.versions[topic+account] = c.version
		c.committed = true
		if topic == relayedTopic {
			t.unconfirmed = append(t.unconfirmed, func() {
				t.versions[topic+account]--
				c.committed = false
			})
		}
	})
	return index, nil
}

// place names the running server for package twophase. A failover changes it.
func (t *transaction) place() string { return fmt.Sprint(t.origin, t.began) }

// marker answers a query for the origin. Only the one without the proof asks for the place too.
func (t *transaction) marker(query string) sqlRows {
	if strings.Contains(query, "NOT EXISTS") {
		return sqlRows{{t.origin}}
	}
	return sqlRows{{t.origin, t.place()}}
}

// A sqlSession is a driver.Conn that recognizes the statements of package twophase.
type sqlSession struct {
	*instance
	driver.Conn // unused methods
	tx          *transaction
	writer      string // whose epoch tx has stored
	broken      bool
}

func (in *instance) Connect(context.Context) (driver.Conn, error) {
	return &sqlSession{instance: in}, in.exchange(func() {})
}

func (in *instance) Driver() driver.Driver { return nil }
func (s *sqlSession) IsValid() bool        { return !s.broken }
func (s *sqlSession) Close() error         { return s.Rollback() }

func (s *sqlSession) BeginTx(context.Context, driver.TxOptions) (driver.Tx, error) {
	s.tx = s.sql.begin()
	s.writer = ""
	return s, nil
}

func (s *sqlSession) Rollback() error {
	if s.tx != nil {
		s.tx.rollback()
		s.tx = nil
	}
	return nil
}

// Commit may take effect after its caller has lost the connection.
func (s *sqlSession) Commit() error {
	s.deliverLate(s.writer)
	tx := s.tx
	if s.writer != "" && s.fault(20) {
		s.tx = nil
		s.broken = true
		s.running.Go(func() {
			sleep(s.workloads.ctx, s.upTo(2*time.Second))
			tx.commit()
		})
		return errDisconnected
	}
	defer s.Rollback()
	ok := false
	err := s.exchange(func() { ok = tx.commit() })
	if !ok {
		err = errDisconnected
	}
	s.broken = err != nil
	return err
}

func (s *sqlSession) ExecContext(
	ctx context.Context, query string, args []driver.NamedValue,
) (driver.Result, error) {
	_, err := s.QueryContext(ctx, query, args)
	return driver.ResultNoRows, err
}

func (s *sqlSession) QueryContext(
	ctx context.Context, query string, named []driver.NamedValue,
) (driver.Rows, error) {
	var args []any
	for _, arg := range named {
		args = append(args, arg.Value)
	}
	var result sqlRows
	var failed error
	err := s.exchange(func() {
		tx := cmp.Or(s.tx, s.sql.begin())
		result, failed = s.execute(ctx, tx, query, args)
		if tx != s.tx {
			tx.commit()
		}
	})
	err = cmp.Or(err, failed)
	if err != nil {
		s.broken = true
		s.Rollback()
	}
	return &result, err
}

func (s *sqlSession) execute(
	ctx context.Context, tx *transaction, query string, args []any,
) (result sqlRows, err error) {
	switch {
	case strings.HasPrefix(query, "SELECT relnamespace"):
		return sqlRows{{"writers", "'writers'", true, "shop", true}}, nil
	case strings.HasPrefix(query, "SELECT coalesce"):
		return tx.marker(query), nil
	case query == "RAISE":
		index, err := tx.raise(ctx, atomicTopic, args[0].(string))
		return sqlRows{{int64(index)}}, err
	case strings.HasPrefix(query, "SELECT id, cluster_id"):
		tx.locked(func() {
			for _, w := range tx.writers {
				if !w.mark || args[0] != args[1] {
					result = append(result, []driver.Value{
						w.id, w.cluster, w.epoch, w.closed, false, false, w.mark, false, w.used,
						false,
					})
				}
			}
		})
		return result, nil
	case strings.HasPrefix(query, "SELECT topic"): // No topic of a writer is replaced.
		return nil, nil
	case strings.HasPrefix(query, "SELECT cluster_id"):
		tx.locked(func() {
			for _, w := range tx.writers {
				if w.id+" (records)" == args[0] && w.counts != "" {
					result = sqlRows{{w.counts}}
				}
			}
		})
		return result, nil
	}
	return s.changeWriter(ctx, tx, query, args)
}

func (s *sqlSession) changeWriter(
	ctx context.Context, tx *transaction, query string, args []any,
) (result sqlRows, _ error) {
	row := writerRow{id: args[0].(string)}
	if err := tx.lock(ctx, row.id); err != nil {
		return nil, err
	}
	same := func(w *writerRow) bool { return w.id == row.id }
	exists := false
	tx.locked(func() {
		if i := slices.IndexFunc(tx.writers, same); i >= 0 {
			row = *tx.writers[i]
			exists = true
		}
	})
	switch {
	case strings.Contains(query, "SET epoch = $2"):
		row.epoch = args[1].(int64)
		row.used = row.epoch
		row.counts = args[5].(string)
		row.closed = row.closed || !exists
		s.writer = row.id
		result = sqlRows{{row.closed, tx.place(), false, true, nil, nil}}
	case strings.Contains(query, "SET epoch = $4"):
		if !exists {
			return nil, nil
		}
		row.used = args[3].(int64)
		result = sqlRows{{nil}}
	case strings.HasPrefix(query, "INSERT"):
		row.closed = strings.Contains(query, "SET closed = true")
		if !exists {
			row.cluster = args[2].(string)
			row.epoch = args[3].(int64)
			row.used = -1
		}
		result = sqlRows{{row.epoch, tx.origin, int64(-1), nil}}
	case strings.Contains(query, "SET application = $2"):
		if !exists {
			return nil, nil
		}
		row.closed = true
		row.mark = true
	default:
		s.failf("the database does not know the statement %s", query)
	}
	tx.effects = append(tx.effects, func() {
		tx.writers = append(slices.DeleteFunc(tx.writers, same), &row)
	})
	return result, nil
}

type sqlRows [][]driver.Value

func (r *sqlRows) Close() error { return nil }

func (r *sqlRows) Columns() []string {
	if len(*r) == 0 {
		return nil
	}
	return make([]string, len((*r)[0]))
}

func (r *sqlRows) Next(row []driver.Value) error {
	if len(*r) == 0 {
		return io.EOF
	}
	copy(row, (*r)[0])
	*r = (*r)[1:]
	return nil
}

var errDisconnected = errors.New("the connection to the database is lost")

// check returns an error unless the visible records are the committed changes, in their order.
// Only an update may add a record to the first one of a change.
func (d *database) check(logs map[topicPartition][]entry) error {
	seen := map[string]int{}
	sent := map[*accountChange][]int{}
	relayed := map[string][]int{}
	for tp, log := range logs {
		for _, e := range log {
			if !e.visible || tp.topic == resentTopic {
				continue
			}
			c := d.changes[e.write]
			key := c.topic + c.account
			if sent[c] == nil {
				seen[key]++
				if !c.committed || c.version != seen[key] {
					return fmt.Errorf("%v has %+v at offset %d, as change %d of that account",
						tp, *c, e.offset, seen[key])
				}
			}
			sent[c] = append(sent[c], e.write)
			if tp.topic == relayedTopic {
				relayed[c.account] = append(relayed[c.account], e.write)
			}
		}
	}
	for _, c := range d.changes {
		if sent[c] != nil && !c.allows(sent[c]) {
			return fmt.Errorf("%+v was sent with the contents %v", *c, sent[c])
		}
	}
	for key, version := range d.versions {
		if seen[key] != version {
			return fmt.Errorf("%s has version %d and %d records", key, version, seen[key])
		}
	}
	if err := d.checkKept(relayed); err != nil {
		return err
	}
	return d.checkResent(logs)
}
