package mirror

import "time"

// An address may move to a copy of the source, while open connections still lead to the original.
// Most sources let the director detect that (identity.go). For the others, and before it is
// detected, the director keeps the connections in step by their age:
//
//   - Its own follow those of the fetchers. Otherwise it would miss what the copy has revoked, and
//     take samples of other logs than those that are copied.
//   - Before the mirror allows more or keeps less, the fetchers follow the director's connections.
//     That is a round, in which each partition is compared again.
//   - A cutover replaces all of them.

func (c *copier) noteConnected(t time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.connected = latestOf(c.connected, t)
}

// connectionAge returns answer.Connected.
func (c *copier) connectionAge() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.connected.IsZero() {
		return 0
	}
	return max(time.Since(c.connected), 1)
}

// followFetchers replaces the director's connections that are older than a fetcher's.
func (d *director) followFetchers(polled *nodeStates) {
	for _, a := range polled.nodes {
		if a.Connected > 0 {
			d.link.source.renew(time.Now().Add(-a.Connected))
		}
	}
}

// roundPoll returns a poll that makes the fetchers connect again, and so compare their logs, unless
// they have done that since d.asked.
func (d *director) roundPoll() *poll {
	p := d.newPoll(d.ledger)
	p.Round = d.asked.UnixNano()
	return p
}

// comparingPoll returns a poll that asks for a comparison since the source has stood still. From
// then on, all connections are new, and so lead to where the source's addresses do now.
func (d *director) comparingPoll() *poll {
	if d.renewed.Before(d.still) {
		d.renewAll()
		d.renewed = d.asked
	}
	return d.roundPoll()
}

// renewAll replaces the director's connections. The next roundPoll replaces those of the fetchers.
func (d *director) renewAll() {
	d.asked = time.Now()
	d.link.source.renew(d.asked)
}
