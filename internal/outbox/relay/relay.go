package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/kclient"
	"oncelog/internal/outbox"
	"oncelog/internal/sleep"
)

// The outbox relay
//
// A round reads the first rows of the table, commits their records together with a receipt that
// names them, and deletes them. The commit is the commit point. Before its first round, and after
// any error, a relay fences the earlier ones, reads the last receipt and repeats that deletion.
//
// Fencing alone makes this exact. The table's lock only keeps two relays from fencing each other in
// turn.

const (
	maxRoundRows = 1000
	// firstRoundRows is low, because the database sends whole rounds even if their rows are huge.
	firstRoundRows = 16

	busyPause     = 5 * time.Millisecond // between two rounds, unless rows are left
	standbyPause  = 500 * time.Millisecond
	badRowPause   = 2 * time.Second
	maxRetryPause = 2 * time.Second
)

// Options configure [Run].
type Options struct {
	Names outbox.Names
	Open  func(context.Context) (outbox.Table, error)
	// Dial, if not nil, opens the connections to the brokers.
	Dial kclient.DialFunc

	ReceiptsTopic   string
	TransactionalID string        // "" derives it from the table
	PollInterval    time.Duration // of an empty table

	Counters *outbox.Counters
	Notef    func(format string, args ...any)
}

// A relay is owned by one goroutine.
type relay struct {
	Options
	client *kclient.Client

	started bool          // the relay has relayed or stood by, so errors are no longer final
	inDoubt bool          // rows of its last commit may still be in the table
	backoff time.Duration // after the next error
	said    string        // the last note
	saidAt  time.Time

	// Of the current session.
	table    outbox.Table
	id       string
	producer *outboxProducer // nil if the next round must recover first
	last     outbox.Receipt
	limit    int // of the rows in the next round
}

// A badRow cannot be sent as it is. The rows after it wait, so that none overtakes it.
type badRow struct {
	id            int64
	problem       error
	column, value string // a change that may correct it
}

func (b *badRow) Error() string { return b.problem.Error() }

// Run relays the rows of a table to topics, exactly once and in the order of their ids. When
// ctx ends, it finishes the current round, and returns nil if that succeeds. It retries after every
// error, except that it returns one in its setup before it has started.
func Run(ctx context.Context, c *kclient.Client, o Options) error {
	r := &relay{Options: o, client: c.Fork()}
	defer r.client.Close()
	r.client.Dialer = o.Dial
	r.client.RetryTimeout = kclient.TransactionTimeout
	r.client.Timeout = min(r.client.Timeout, kclient.TransactionTimeout/2)
	r.client.Backoff = min(r.client.Backoff, 20*time.Millisecond) // for the last round's markers
	r.client.OnSlow = func(err error) { r.Notef("Still trying: %v", err) }
	for {
		err := r.session(ctx)
		if !r.started && (errors.As(err, new(outbox.SetupError)) || isDenial(err)) {
			return err
		}
		if ctx.Err() == nil {
			r.Counters.Failures.Add(1)
			r.say("Trying again after an error: %v", err)
		}
		r.backoff = min(max(2*r.backoff, 50*time.Millisecond), maxRetryPause)
		switch stopped := !sleep.For(ctx, r.backoff); {
		case stopped && r.inDoubt:
			return fmt.Errorf("the next relay has to finish the last round: %w", err)
		case stopped:
			return nil
		}
	}
}

func isDenial(err error) bool {
	return kclient.IsAny(err, kerr.SaslAuthenticationFailed, kerr.UnsupportedSaslMechanism,
		kerr.TopicAuthorizationFailed, kerr.TransactionalIDAuthorizationFailed)
}

// say prints a note, but repeats it only once a minute.
func (r *relay) say(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); text != r.said || time.Since(r.saidAt) > time.Minute {
		r.said = text
		r.saidAt = time.Now()
		r.Notef("%s", text)
	}
}

// session relays until an error. It releases the lock then, because the other relay may be able to
// reach what this one cannot.
func (r *relay) session(ctx context.Context) (err error) {
	r.table, err = r.Open(ctx)
	if err != nil {
		return err
	}
	defer func() {
		r.closeProducer()
		r.table.Close()
		r.Counters.Active.Store(false)
		r.Counters.Blocked.Store(false)
	}()
	r.id = cmp.Or(r.TransactionalID, "outbox-"+r.table.ID())
	r.limit = firstRoundRows
	if err := ensureReceiptsTopic(ctx, r.client, r.ReceiptsTopic); err != nil {
		return err
	}
	if err := r.lock(ctx); err != nil {
		return err
	}
	if err := r.recover(ctx); err != nil {
		return err
	}
	r.started = true
	r.Counters.Active.Store(true)
	r.say("Relaying the table %s, with the transactional id %s.", r.Names, r.id)
	for err == nil {
		var wait time.Duration
		wait, err = r.round(context.WithoutCancel(ctx))
		bad, blocked := errors.AsType[*badRow](err)
		if blocked {
			r.say("Row %d holds up the rows after it (%v). %s", bad.id, bad,
				r.Names.Fix(bad.id, bad.column, bad.value))
			wait = badRowPause
			err = nil
			r.limit = 1
			if r.producer != nil {
				r.producer.Forget()
			}
		} else if err == nil && r.Counters.Blocked.Load() {
			r.say("Rows are relayed again.")
		}
		r.Counters.Blocked.Store(blocked)
		if err == nil {
			r.backoff = 0
			sleep.For(ctx, wait)
			err = ctx.Err()
		}
	}
	return err
}

func (r *relay) lock(ctx context.Context) error {
	for first := true; ; first = false {
		if locked, err := r.table.TryLock(ctx); locked || err != nil {
			return err
		}
		r.started = true
		r.inDoubt = false
		if first {
			r.say("Standing by: another relay has the table %s.", r.Names)
		}
		if !sleep.For(ctx, standbyPause) {
			return ctx.Err()
		}
	}
}

// recover fences all other relays, and finishes the last round that any has committed.
func (r *relay) recover(ctx context.Context) (err error) {
	r.producer, err = openProducer(ctx, r.client, r.id, r.ReceiptsTopic)
	if err != nil {
		return err
	}
	r.last, err = r.producer.lastReceipt(ctx)
	if err != nil {
		return err
	}
	return r.deleteRows(ctx)
}

func (r *relay) deleteRows(ctx context.Context) (err error) {
	if len(r.last.IDs) > 0 {
		err = r.table.Delete(ctx, r.last)
	}
	r.inDoubt = err != nil
	return err
}

func (r *relay) closeProducer() {
	if r.producer != nil {
		r.producer.Shutdown()
		r.producer = nil
	}
}

// round relays one batch of the oldest rows, and returns how long to wait before the next round.
func (r *relay) round(ctx context.Context) (wait time.Duration, err error) {
	if r.producer == nil {
		if err := r.recover(ctx); err != nil {
			return 0, err
		}
	}
	rows, cut, err := r.table.Read(ctx, r.limit)
	if err != nil || len(rows) == 0 {
		return r.PollInterval, err
	}
	records, receipt, err := r.convert(ctx, rows)
	if len(records) == 0 {
		return 0, err
	}
	err = r.producer.commitRows(ctx, records, receipt)
	r.inDoubt = !isRejection(err)
	if isRejection(err) {
		// A broker rejects whole batches, so the rounds shrink until the row at fault is alone.
		r.closeProducer()
		if len(records) > 1 {
			r.limit = len(records) / 2
			return 0, nil
		}
		return 0, rejectedRow(rows[0], err)
	}
	if err != nil {
		return 0, err
	}
	r.Counters.Rows.Add(int64(len(records)))
	r.last = receipt
	if r.producer.mayEndAgain() {
		r.closeProducer()
	}
	if !cut && len(rows) < r.limit {
		wait = min(busyPause, r.PollInterval)
	}
	if cut {
		r.limit = len(rows)
	}
	r.limit = min(2*r.limit, maxRoundRows)
	return wait, r.deleteRows(ctx)
}

// convert returns the records of the rows before the first that has an error.
func (r *relay) convert(
	ctx context.Context, rows []outbox.Row,
) (records []*kgo.Record, receipt outbox.Receipt, err error) {
	for _, row := range rows {
		if r.last.Has(row) {
			return nil, receipt, fmt.Errorf("row %d was sent, but DELETE has left it in the table "+
				"%s: drop the trigger or rule that keeps it", row.ID, r.Names)
		}
		record, err := r.producer.record(ctx, row)
		if err != nil {
			return records, receipt, err
		}
		records = append(records, record)
		receipt.Add(row)
	}
	return records, receipt, nil
}
