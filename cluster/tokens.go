package cluster

import (
	"iter"
	"math"
	"time"

	"oncelog/internal/flex"
)

// A DelegationToken lets its holder log in as its owner (KIP-48). It is immutable. Its password is
// not stored, but derived with security.TokenHMAC.
type DelegationToken struct {
	ID               string
	Owner, Requester string // principals, such as "User:alice"
	Renewers         []string

	// Unix milliseconds. A renewal moves ExpiryMillis, at most to MaxMillis.
	IssueMillis, ExpiryMillis, MaxMillis int64
}

// DelegationToken returns the token with the given id, or nil. It may have expired.
func (im *Image) DelegationToken(id string) *DelegationToken {
	return treeValue[*DelegationToken](im.tokens, []byte(id))
}

// DelegationTokens yields all tokens, sorted by id.
func (im *Image) DelegationTokens() iter.Seq[*DelegationToken] {
	return treeValues[*DelegationToken](im.tokens.Root())
}

func (t *DelegationToken) expired(now int64) bool { return t.ExpiryMillis < now }

// sweepTokens removes the expired tokens.
func (d *decider) sweepTokens(now int64) (records []record) {
	for t := range d.im.DelegationTokens() {
		if t.expired(now) {
			records = append(records, removeTokenRecord{t.ID})
		}
	}
	return records
}

// nextSweep returns a channel that receives when a sweep is due, or nil if there are no tokens.
func (c *Controller) nextSweep() <-chan time.Time {
	if c.Image().tokens.Len() == 0 {
		return nil
	}
	millis := time.Duration(c.options.Config.Int("delegation.token.expiry.check.interval.ms"))
	return time.After(min(millis, math.MaxInt64/time.Millisecond) * time.Millisecond)
}

type (
	// tokenRecord adds or replaces a delegation token.
	tokenRecord struct{ token DelegationToken }

	// removeTokenRecord removes a delegation token, if it exists.
	removeTokenRecord struct{ id string }
)

func (r tokenRecord) encode(w *writer) {
	t := &r.token
	w.plain(keyToken, func() {
		w.Text(t.Owner)
		w.Text(t.Requester)
		flex.WriteList(&w.Writer, t.Renewers, w.Text)
		w.Int64(t.IssueMillis)
		w.Int64(t.MaxMillis)
		w.Int64(t.ExpiryMillis)
		w.Text(t.ID)
	})
}

func (r removeTokenRecord) encode(w *writer) { w.plain(keyRemoveToken, func() { w.Text(r.id) }) }

func (r *reader) token() tokenRecord {
	return tokenRecord{DelegationToken{
		Owner: r.Text(), Requester: r.Text(), Renewers: flex.ReadList(r.Count(1), r.Text),
		IssueMillis: r.Int64(), MaxMillis: r.Int64(), ExpiryMillis: r.Int64(), ID: r.Text(),
	}}
}
