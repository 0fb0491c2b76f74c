package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/kclient"
	"oncelog/internal/outbox"
	"oncelog/internal/sleep"
)

// The outbox relay
//
// A round reads the first rows of the table, waits until they are durable, commits their records
// together with a receipt that names them, and deletes them. The commit is the commit point. Before
// its first round, and after any error, a relay recovers: it fences the earlier relays, reads the
// last receipt and repeats that deletion.
//
// Fencing alone makes this exact. The table's lock only keeps two relays from fencing each other in
// turn.

const (
	// maxRoundRows spreads the checks of a round over many rows. It is below outbox.ExpireRows, so
	// that the kept rows expire faster than they arrive.
	maxRoundRows = 2000
	// firstRoundRows is low, because the database sends whole rounds even if their rows are huge.
	firstRoundRows = 16
	// maxSkewMicros allows for a writer that pauses between drawing an id and reading the clock.
	maxSkewMicros = 1_000_000

	defaultIDPrefix = "outbox-" // of a transactional id

	busyPause     = 5 * time.Millisecond // between two rounds, unless rows are left
	standbyPause  = 500 * time.Millisecond
	maxRetryPause = 2 * time.Second
)

// Options configure [Run].
type Options struct {
	Names outbox.Names
	Open  func(context.Context) (outbox.Table, error)
	// ShowRefusal, if not nil, tells "outbox status" that the relay waits for a person.
	ShowRefusal func(context.Context) (withdraw func())
	// Dial, if not nil, opens the connections to the brokers.
	Dial kclient.DialFunc

	ReceiptsTopic   string
	TransactionalID string        // "" derives it from the table
	PollInterval    time.Duration // of an empty table
	// Resend sends all kept rows again if the brokers have no receipt for them.
	Resend bool
	// Verify has topics in which to look for the record of every kept row, once.
	Verify []string
	// TakeOver and UnrelatedTo answer a refusal that asks whether the table continues a receipt.
	// Each is the name that the refusal gives, so it cannot answer a later one by accident.
	TakeOver, UnrelatedTo []string
	// Dropped has the optional columns that the table may have lost since the last receipt.
	Dropped []string

	Counters *outbox.Counters
	Notef    func(format string, args ...any)
}

// A relay is owned by one goroutine.
type relay struct {
	Options
	client *kclient.Client

	started   bool          // the relay has relayed or stood by, so errors are no longer final
	requested bool          // the database has the requests of Verify
	inDoubt   bool          // rows of its last commit may still be in the table
	backoff   time.Duration // after the next error
	said      string        // the last note
	saidAt    time.Time
	withdraw  func() // the refusal that is shown; may be nil

	history history

	// Of the current session.
	table    outbox.Table
	id       string
	producer *outboxProducer // nil if the next round must recover first
	last     outbox.Receipt
	received int64                   // the last number on the brokers, at the last recovery
	layout   outbox.Layout           // since the last recovery
	counted  map[string]outbox.Count // at the start of the last recovery; nil without counts
	limit    int                     // of the rows in the next round
	holds    holds
	payments map[string]*payment     // by topic
	checked  map[string]checkedTopic // since the last recovery
	unsure   map[string]bool         // the topics whose check has failed
	searched bool                    // for rows that have returned
	unsent   map[int64]bool          // the ids of the ambiguous rows that an operator wants sent
	spared   map[int64]bool          // the ids of the sent rows whose records may be lost
	vanished map[string]bool         // the topics of such rows that did not exist
	// epochsChanged means that the marks have corrections that no watch has stored.
	epochsChanged bool
	// skewMicros is by how much a row may be younger than one with a higher id. It is 0 until the
	// first round is sent, because a restore of the database ends the session.
	skewMicros uint64
}

// Run relays the rows of a table exactly once, for each topic in the order of their ids. When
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
	defer r.withdrawRefusal()
	for {
		err := r.session(ctx)
		refused := errors.As(err, new(outbox.SetupError))
		switch {
		case !r.started && (refused || isDenial(err)):
			return err
		case refused && r.ShowRefusal != nil:
			renewed := r.ShowRefusal(ctx)
			r.withdrawRefusal()
			r.withdraw = renewed
		default:
			r.withdrawRefusal()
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

func (r *relay) takesOver(name string) bool   { return slices.Contains(r.TakeOver, name) }
func (r *relay) isUnrelated(name string) bool { return slices.Contains(r.UnrelatedTo, name) }

// ask returns a refusal that TakeOver or UnrelatedTo can answer. A start may need several answers.
func (r *relay) ask(format string, args ...any) error {
	text := fmt.Sprintf(format, args...)
	if len(r.TakeOver)+len(r.UnrelatedTo) > 0 {
		text += ". Keep the answers that you have passed already"
	}
	return outbox.SetupError(text)
}

func (r *relay) withdrawRefusal() {
	if r.withdraw != nil {
		r.withdraw()
		r.withdraw = nil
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
	id := cmp.Or(r.TransactionalID, defaultIDPrefix+r.table.Identity().ID)
	if id != r.id { // What the relay knows concerns other receipts.
		r.id = id
		r.history = newHistory()
	}
	r.limit = firstRoundRows
	r.payments = map[string]*payment{}
	r.searched = false
	r.unsent = map[int64]bool{}
	r.spared = map[int64]bool{}
	r.vanished = map[string]bool{}
	r.skewMicros = 0
	r.holds = holds{byTopic: map[string]*hold{}, missing: map[string]bool{}}
	if r.Counters.Gap.Load() {
		if err := r.table.ShowGap(ctx); err != nil {
			return err
		}
	}
	if err := ensureReceiptsTopic(ctx, r.client, r.ReceiptsTopic); err != nil {
		return err
	}
	if err := r.requestVerifications(ctx); err != nil {
		return err
	}
	if err := r.lock(ctx); err != nil {
		return err
	}
	if err := r.recover(ctx); err != nil {
		return err
	}
	r.started = true
	r.withdrawRefusal()
	r.Counters.Active.Store(true)
	r.say("Relaying the table %s, with the transactional id %s.", r.Names, r.id)
	if warning := r.table.Identity().Warning; warning != "" {
		r.Notef("%s", warning)
	}
	if problem := r.table.Identity().Uncounted; problem != "" {
		r.Notef("A loss of records on the brokers may go unnoticed, because the %s", problem)
	}
	for {
		wait, err := r.round(ctx)
		if err != nil {
			return err
		}
		r.backoff = 0
		sleep.For(ctx, wait)
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

func (r *relay) lock(ctx context.Context) error {
	for first := true; ; first = false {
		if locked, err := r.table.TryLock(ctx); locked || err != nil {
			return err
		}
		r.started = true
		r.inDoubt = false
		r.withdrawRefusal()
		r.history.deleted = 0 // The other relay may number the rows in another way.
		if first {
			r.say("Standing by: another relay has the table %s.", r.Names)
		}
		if first && r.Verify != nil {
			r.Notef("That relay does what --verify asks for: see its log.")
		}
		if err := r.checkLastReceipt(ctx); err != nil {
			return err
		}
		if !sleep.For(ctx, standbyPause) {
			return ctx.Err()
		}
	}
}

func (r *relay) closeProducer() {
	if r.producer != nil {
		r.producer.Shutdown()
		r.producer = nil
	}
}

// round relays one batch of the oldest rows, and returns how long to wait before the next round.
// The end of ctx interrupts only a recovery.
func (r *relay) round(ctx context.Context) (wait time.Duration, err error) {
	if err := r.watch(ctx); err != nil {
		return 0, err
	}
	if r.producer == nil {
		if err := r.recover(ctx); err != nil {
			return 0, err
		}
	}
	ctx = context.WithoutCancel(ctx)
	waits := len(r.last.Debts)+len(r.unsure) > 0 || r.history.awaits
	if err := r.table.ShowDebt(ctx, waits); err != nil {
		return 0, err
	}
	if p := r.duePayment(time.Now()); p != nil {
		return 0, r.pay(ctx, p)
	}
	if h := r.holds.due(time.Now()); h != nil {
		return 0, r.retry(ctx, h)
	}
	began := time.Now()
	held := slices.AppendSeq(r.holds.topics(), maps.Keys(r.last.Debts))
	held = slices.AppendSeq(held, maps.Keys(r.unsure))
	rows, cut, err := r.table.Read(ctx, outbox.Selection{Limit: r.limit, Except: held})
	if len(rows) == 0 && err == nil {
		if err := r.checkDoubtAtRest(ctx); err != nil {
			return 0, err
		}
		if r.Counters.Blocked.Load() { // Each read passes over all rows that are held up.
			return min(max(r.PollInterval, 4*time.Since(began)), retryInterval), nil
		}
		return r.PollInterval, nil
	}
	sent := 0
	if err == nil {
		sent, err = r.send(ctx, rows)
	}
	if bad := asBadRow(err); bad != nil {
		return r.holds.add(bad, time.Now()), nil
	}
	if sent == 0 {
		return 0, err
	}
	if !cut && sent == len(rows) && sent < r.limit {
		wait = max(min(busyPause, r.PollInterval), pauseFor(r.last.Marks))
	}
	if cut || sent < len(rows) {
		r.limit = sent
	}
	r.limit = min(2*r.limit, maxRoundRows)
	return wait, err
}

// send relays the rows before the first bad one, and returns their number. The error is a *badRow
// only if the first row is bad.
func (r *relay) send(ctx context.Context, rows []outbox.Row) (int, error) {
	if err := r.checkReplaced(ctx, rows[0].ID, rows[len(rows)-1].ID); err != nil {
		return 0, err
	}
	records, receipt, err := r.convert(ctx, rows)
	if len(records) == 0 {
		return 0, err
	}
	if changed, err := r.changedSinceRead(ctx, receipt); changed || err != nil {
		return 0, err
	}
	if wait, err := r.checkTopicsOf(ctx, records); wait || err != nil {
		return 0, err
	}
	if err := r.checkUnsent(rows[:len(records)]); err != nil {
		return 0, err
	}
	receipt.Transaction, err = r.table.Confirm(ctx, rows[0].ID)
	if receipt.Transaction == 0 {
		return 0, err
	}
	if _, restarted := r.newestAfter(receipt); restarted {
		r.say("The table %s uses ids again that were sent already, as after a restore of the "+
			"database or TRUNCATE RESTART IDENTITY. The header id repeats, but %s does not.",
			r.Names, rowHeader)
	}
	if err := r.checkDoubtBefore(ctx, rows[:len(records)]); err != nil {
		return 0, err
	}
	r.history.number(&receipt, len(records))
	err = r.commit(ctx, records, receipt)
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
	r.history.numbered = receipt.Sent
	r.Counters.Rows.Add(int64(len(records)))
	r.skewMicros = maxSkewMicros
	r.history.receipt = new(r.producer.last)
	r.history.shortSince = time.Time{}
	if r.producer.mayEndAgain() {
		r.closeProducer()
	}
	if _, err := r.delete(ctx, outbox.Receipt{}, r.counting(r.last)); err != nil {
		return 0, err
	}
	r.inDoubt = false
	r.history.deleted = receipt.Sent
	return len(records), nil
}

// commit writes records with their receipt, which becomes the last one.
func (r *relay) commit(ctx context.Context, records []*kgo.Record, receipt outbox.Receipt) error {
	identity := r.table.Identity()
	receipt.Origin = identity.Origin
	receipt.Times = identity.Times
	receipt.Shape = identity.Shape
	receipt.Layout = r.layout
	receipt.Marks = r.last.Marks
	receipt.Cluster = r.history.cluster
	receipt.Newest, _ = r.newestAfter(receipt)
	receipt.Previous = r.last.Previous
	receipt.Earlier = r.last.Earlier
	receipt.Verified = r.last.Verified
	receipt.WentBack = r.last.WentBack
	receipt.Resent = cmp.Or(receipt.Resent, r.last.Resent)
	if receipt.Debts == nil {
		receipt.Debts = r.last.Debts
	}
	if receipt.Runs == nil {
		receipt.Runs = r.history.runs
	}
	receipt.Highest = highest(r.last.Highest, receipt.IDs)
	if err := r.commitMarked(ctx, records, &receipt); err != nil {
		return err
	}
	r.last = receipt
	r.history.sent = receipt.Sent
	r.history.runs = receipt.Runs
	r.history.highest = receipt.Highest
	return nil
}

// convert returns the records of the rows before the first that has an error.
func (r *relay) convert(
	ctx context.Context, rows []outbox.Row,
) (records []*kgo.Record, receipt outbox.Receipt, err error) {
	for _, row := range rows {
		record, err := r.producer.record(ctx, r.layout.Name, row)
		if err != nil {
			return records, receipt, err
		}
		records = append(records, record)
		receipt.Add(row)
		receipt.Hashes = append(receipt.Hashes, row.Hash)
	}
	return records, receipt, nil
}
