package mirror

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A copy of the source has its cluster id, its topics and its epochs. But a fetch session (KIP-227)
// has a random id, and exists in one process. A broker refuses a wrong epoch of a session that it
// knows with another code than an unknown session, and changes neither. So after each new
// connection, the director asks on its own connections for the sessions of the fetchers.

// maxMismatches is how often in a row the director replaces all connections. A source that still
// does not know the sessions is taken to keep them for each connection, core or login. The status
// then says so, until a later check succeeds.
const maxMismatches = 5

const uncheckedText = "a check that all connections reach the same brokers: the source does not " +
	"know the mirror's fetch sessions on other connections. Give all nodes one login, and make " +
	"sure that no address of the source also leads to a copy of it"

// replacedSession stands for a session that a fetcher is replacing. No session has this id.
const replacedSession = 0

// An identity is what a director knows about where its connections lead.
type identity struct {
	// checked is when they have last led to the same processes as the connections in fetchers.
	checked    time.Time
	fetchers   map[int64]bool // by sourceSession.Connection
	mismatches int            // since a check has last succeeded
}

func (i *identity) isUnchecked() bool { return i.mismatches >= maxMismatches }

func (i *identity) noteChecked(at time.Time, sessions []sourceSession) {
	i.checked = at
	i.fetchers = map[int64]bool{}
	for _, s := range sessions {
		i.fetchers[s.Connection] = true
	}
}

// A sourceSession is a fetch session at a broker of the source.
type sourceSession struct {
	Address    string `json:"address"`
	ID         int32  `json:"id"`
	Connection int64  `json:"connection"` // a random number that names the fetcher's connection
	Round      int64  `json:"round"`      // in which that was opened
}

// publishSession tells the director of the fetcher's session, or that it has none in use.
func (f *fetcher) publishSession(inUse bool) {
	var s sourceSession
	if inUse && f.session != 0 {
		s = sourceSession{f.address, f.session, f.connectionID, f.round}
		if f.sessionEpoch == 0 {
			s.ID = replacedSession
		}
	}
	if s == f.published {
		return
	}
	f.copier.mu.Lock()
	defer f.copier.mu.Unlock()
	delete(f.copier.sessions, f.published)
	if s.Address != "" {
		f.copier.sessions[s] = true
	}
	f.published = s
}

func (c *copier) listSessions() []sourceSession {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.sessions))
}

func (c *nodeStates) sessions() (list []sourceSession) {
	for _, a := range c.nodes {
		list = append(list, a.Sessions...)
	}
	slices.SortFunc(list, func(a, b sourceSession) int {
		return cmp.Or(cmp.Compare(a.Address, b.Address), cmp.Compare(a.ID, b.ID))
	})
	return list
}

// checkIdentity reports whether the director reads the same processes as the fetchers do, as far as
// the source can tell. If it reads others, it replaces all connections, and drops its sample.
func (d *director) checkIdentity(ctx context.Context, polled *nodeStates) (same bool) {
	sessions := polled.sessions()
	if d.where.Brokers != nil && slices.ContainsFunc(sessions,
		func(s sourceSession) bool { return !slices.Contains(d.where.Brokers, s.Address) }) {
		return false // The poll has told that node the director's brokers.
	}
	isNew := func(s sourceSession) bool { return !d.identity.fetchers[s.Connection] }
	if sessions == nil ||
		!d.link.source.hasDialedSince(d.identity.checked) && !slices.ContainsFunc(sessions, isNew) {
		return true
	}
	unknown, complete := d.findUnknownSession(ctx, sessions)
	switch {
	case unknown == nil && complete:
		d.identity.mismatches = 0
		d.identity.noteChecked(polled.asked, sessions)
		return true
	case d.identity.isUnchecked():
		d.identity.noteChecked(polled.asked, sessions)
		return true
	case unknown == nil:
		return false
	case d.identity.mismatches > 0 && unknown.Round != d.asked.UnixNano():
		// That fetcher still waits on its old connection, which says nothing about the source.
		d.pollAll(ctx, d.roundPoll())
		return false
	case !slices.Contains(d.pollAll(ctx, d.newPoll(d.ledger)).sessions(), *unknown):
		return false // The fetcher has replaced its session since the poll.
	}
	d.identity.mismatches++
	d.link.log.Warn("an address of the source leads to two processes, so the mirror connects again",
		"address", unknown.Address, "attemptsLeft", maxMismatches-d.identity.mismatches)
	d.next = nil
	d.schedule.repeatSample()
	d.schedule.hastenSettings()
	d.renewAll()
	d.pollAll(ctx, d.roundPoll())
	return false
}

// findUnknownSession returns a session that the director's connections do not lead to, or nil.
// complete means that the source has responded for each session.
func (d *director) findUnknownSession(
	ctx context.Context, sessions []sourceSession,
) (unknown *sourceSession, complete bool) {
	byAddress := map[string][]sourceSession{}
	for _, s := range sessions {
		byAddress[s.Address] = append(byAddress[s.Address], s)
	}
	var found atomic.Pointer[sourceSession]
	err := each(slices.Sorted(maps.Keys(byAddress)), func(address string) (failure error) {
		for _, s := range byAddress[address] {
			if s.ID == replacedSession {
				failure = errUnsettled
				continue
			}
			req := kmsg.NewPtrFetchRequest()
			req.SessionID = s.ID
			req.SessionEpoch = math.MaxInt32
			resp, err := ask[*kmsg.FetchResponse](ctx, d.link.source, address, req)
			if err != nil {
				return err
			}
			if resp.ErrorCode == kerr.FetchSessionIDNotFound.Code {
				found.Store(&s)
			}
		}
		return failure
	})
	return found.Load(), err == nil
}
