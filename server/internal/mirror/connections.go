package mirror

import "time"

// An address may move to a copy of the source, while open connections still lead to the original.
// No response tells the two apart. So the director keeps the connections in step by their age:
//
//   - Its own follow those of the fetchers. Otherwise it would miss what the copy has revoked, and
//     take samples of other logs than those that are copied.
//   - Before the mirror allows more or keeps less, the fetchers follow the director's connections.
//     That is a round, in which each partition is compared again.
//   - A cutover replaces all of them.

// followFetchers renews the pool if a newer connection has brought records.
func (d *director) followFetchers(polled *nodeStates) {
	for _, s := range polled.states {
		if s.Unbroken > 0 {
			d.link.source.renew(polled.asked.Add(-s.Unbroken))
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
		d.renewed = time.Now()
		d.asked = d.renewed
		d.link.source.renew(d.renewed)
	}
	return d.roundPoll()
}
