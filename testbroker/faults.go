package testbroker

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/faults"
)

// Always is the Count of a fault that lasts until its rule is removed.
const Always = faults.Always

// A Fault selects requests and specifies what happens to them. A request must match every selector
// that is set. At least one of Error, Delay and Cut is required.
type Fault struct {
	API             string // Kafka's name, such as "Produce" or "EndTxn"
	ClientID        string
	Topic           string // an error goes only to this topic's part of a request
	Group           string
	TransactionalID string

	Count int // the number of requests, or Always; 0 means 1

	Error *kerr.Error   // respond with this error
	Delay time.Duration // wait first, or until the rule is removed
	Cut   bool          // close the connection instead of responding
	After bool          // the request takes effect, and the fault applies to its response
}

// A Rule is a fault that has been injected.
type Rule struct {
	b     *Broker
	fault *faults.Fault
}

// Inject applies f to the next requests that match it. If several rules match, the oldest wins.
func (b *Broker) Inject(f Fault) *Rule {
	b.t.Helper()
	added, err := b.faults.Add(faults.Rule(f))
	b.check(err)
	return &Rule{b, added}
}

// Hits returns the number of requests that have received the fault or are being delayed by it.
func (r *Rule) Hits() int { return r.fault.Hits() }

// Wait blocks until the rule has had Count hits, or one hit if Count is Always. It fails the test
// after 30 seconds.
func (r *Rule) Wait() {
	r.b.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	r.b.check(r.fault.Wait(ctx))
}

// Remove ends the rule, and releases the requests that it delays.
func (r *Rule) Remove() { r.fault.Remove() }

// MoveGroupCoordinator unloads the group's coordinator and loads it from its log. Waiting requests
// get NOT_COORDINATOR, and so does the next one for the group on each open connection.
func (b *Broker) MoveGroupCoordinator(group string) {
	b.t.Helper()
	_, err := b.faults.MoveGroupCoordinator(context.Background(), group)
	b.check(err)
}

// MoveTransactionCoordinator is like [Broker.MoveGroupCoordinator] for a transactional id.
func (b *Broker) MoveTransactionCoordinator(transactionalID string) {
	b.t.Helper()
	_, err := b.faults.MoveTransactionCoordinator(context.Background(), transactionalID)
	b.check(err)
}

// TimeOutTransaction aborts the open transaction of an id as if its timeout had passed. A
// transaction is open once the broker has a record or an offset of it.
func (b *Broker) TimeOutTransaction(transactionalID string) {
	b.t.Helper()
	b.check(b.faults.TimeOutTransaction(context.Background(), transactionalID))
}

// AdvanceTime moves the broker's clock forward. When it returns, the sessions, transactions, locks,
// offsets, ids and records that were due have expired, and logs have been compacted.
func (b *Broker) AdvanceTime(d time.Duration) {
	b.t.Helper()
	b.check(b.faults.AdvanceTime(context.Background(), d))
}

// Now returns the time of the broker's clock.
func (b *Broker) Now() time.Time { return b.faults.Clock().Now() }
