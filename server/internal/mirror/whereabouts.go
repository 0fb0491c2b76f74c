package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"oncelog/internal/prose"
)

// A bootstrap address may come to lead to a copy of the source whose brokers have other addresses.
// The mirror cannot tell that from a source that has moved. So it stays with the brokers that it
// knows until they have been out of reach for a while, and then says that it has left them.

const (
	// moveDelay is how long the known brokers must be silent before the mirror follows others.
	moveDelay = 20 * time.Second
	// otherTimeout is how long a cutover waits for an address that is no broker's.
	otherTimeout = 2 * time.Second
	// copyMemory is how long a copy that hangs still prevents a cutover.
	copyMemory = time.Minute
	// directorWait is how long a node that starts waits to be told the brokers.
	directorWait = 10 * time.Second
	maxFormer    = 64
)

// A movedError means that only unknown brokers have responded.
type movedError struct{ layout *layout }

func (e movedError) Error() string {
	return fmt.Sprintf("its brokers do not respond, and others do at %s; the mirror follows those "+
		"after %v", prose.Abridge(e.layout.addresses()), moveDelay)
}

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(address string) bool { return slices.Contains(b, address) })
}

func otherThan(addresses, removed []string) []string {
	return slices.DeleteFunc(slices.Clone(addresses),
		func(address string) bool { return slices.Contains(removed, address) })
}

// whereabouts are the source's addresses. The ledger has them for the next director, whose
// bootstrap address may lead to a copy.
type whereabouts struct {
	Bootstrap []string `json:",omitempty"`
	Brokers   []string `json:",omitempty"`
	Former    []string `json:",omitempty"` // of earlier brokers, the latest first
	// Unheard has the brokers that have not responded since a stranger has described the source.
	// Those that are no longer listed move to Left for good: what responds at their addresses later
	// may belong to a copy. LeftAt is the time before the first of them all.
	Unheard []string  `json:",omitempty"`
	Left    []string  `json:",omitempty"`
	LeftAt  time.Time `json:",omitzero"`
}

// after returns the whereabouts once an address has listed these brokers. Only a known broker can
// say that another has gone. That a broker is listed shows nothing, because a copy lists those of
// its original until it has fenced them. seen is when w was current.
func (w whereabouts) after(responder string, brokers []string, seen time.Time) whereabouts {
	added := len(otherThan(brokers, w.Brokers)) > 0
	removed := len(otherThan(w.Brokers, brokers)) > 0
	// A broker that stops or has lost its controller does not list itself.
	isBroker := slices.Contains(brokers, responder) || !added
	if (added || removed) && !(isBroker && slices.Contains(w.Brokers, responder)) {
		w = w.doubting(seen)
	}
	if isBroker {
		w.Unheard = otherThan(w.Unheard, []string{responder})
	}
	left := otherThan(w.Unheard, brokers)
	w.Unheard = otherThan(w.Unheard, left)
	left = slices.Concat(w.Left, otherThan(left, w.Left))
	w.Left = left[:min(len(left), maxFormer)]
	return w.with(brokers)
}

// with replaces the brokers.
func (w whereabouts) with(brokers []string) whereabouts {
	former := otherThan(slices.Concat(w.Brokers, w.Former), brokers)
	w.Brokers = brokers
	w.Former = former[:min(len(former), maxFormer)]
	return w
}

// from returns the whereabouts for a director with a login. An operator who has changed the
// bootstrap addresses wants the mirror to go where they lead. seen is when w was current.
func (w whereabouts) from(bootstrap []string, seen time.Time) whereabouts {
	if !slices.Equal(w.Bootstrap, bootstrap) {
		w = w.doubting(seen).with(nil)
		w.Bootstrap = bootstrap
	}
	return w
}

// mayFollow reports whether to leave the known brokers, which have been silent since unseen. A
// layout lacks the brokers that are down, so two in a row may have none in common. The mirror does
// not wait then, but a copy may run at a former broker's address too.
func (w whereabouts) mayFollow(brokers []string, unseen, now time.Time) bool {
	wasListed := overlap(w.Former, brokers) && !overlap(w.Left, brokers)
	return wasListed || !unseen.IsZero() && now.Sub(unseen) >= moveDelay
}

// doubting makes all brokers unheard.
func (w whereabouts) doubting(seen time.Time) whereabouts {
	if len(w.Left)+len(w.Unheard) == 0 {
		w.LeftAt = seen
	}
	w.Unheard = slices.Concat(w.Brokers, otherThan(w.Unheard, w.Brokers))
	return w
}

// notCopied returns the text for the status about the brokers that the mirror has left, or "".
func (w whereabouts) notCopied() string {
	if len(w.Left) == 0 {
		return ""
	}
	return fmt.Sprintf("what %s may have accepted since about %s. The mirror has left "+
		"those brokers, and has followed its bootstrap address to others, which may be a copy",
		prose.Abridge(w.Left), w.LeftAt.UTC().Format(time.DateTime+" UTC"))
}

// awaitDirector keeps a node that has just started from copying what its bootstrap address leads
// to. A mirror without a director still copies.
func (s *source) awaitDirector(ctx context.Context) {
	select {
	case <-s.directed:
	case <-time.After(directorWait):
	case <-ctx.Done():
	}
}

// describeAny is like describe, but accepts unknown brokers. Clients may write to those.
func (s *source) describeAny(ctx context.Context) (*layout, error) {
	l, err := s.describe(ctx)
	if moved, hasMoved := errors.AsType[movedError](err); hasMoved {
		return moved.layout, nil
	}
	return l, err
}

// lastSampled returns a time up to which the mirror has all that its brokers have accepted.
func (d *director) lastSampled() time.Time {
	if d.ledger.Sample == nil {
		return d.link.node.Image().Mirror().Began
	}
	return d.ledger.Sample.Time
}

// noteLayout updates the whereabouts.
func (d *director) noteLayout(l *layout) {
	before := d.where
	d.where = before.after(l.from, l.addresses(), d.lastSampled())
	if len(d.where.Left) > len(before.Left) {
		d.link.log.Warn("the mirror follows its bootstrap address to other brokers",
			"from", before.Brokers, "to", d.where.Brokers)
	}
}

// withLeft adds the note about the brokers that the mirror has left, if it has.
func (d *director) withLeft(list notes) notes {
	if text := d.where.notCopied(); text != "" {
		list = slices.Clone(list)
		list.add("", -1, text)
	}
	return list
}

// locate is like source.describe, but may follow other brokers.
func (d *director) locate(ctx context.Context) (*layout, error) {
	l, err := d.link.source.describe(ctx)
	moved, hasMoved := errors.AsType[movedError](err)
	switch {
	case err == nil:
		d.unseen = time.Time{}
		if login, err := d.link.source.currentLogin(); err == nil { // It may have been read again.
			d.where.Bootstrap = login.bootstrap
		}
	case ctx.Err() != nil:
	case hasMoved && d.where.mayFollow(moved.layout.addresses(), d.unseen, time.Now()):
		d.noteLayout(moved.layout)
		d.link.source.follow(d.where.Brokers)
		d.unseen = time.Time{}
		return d.link.source.describe(ctx)
	case d.unseen.IsZero():
		d.unseen = time.Now()
	}
	return l, err
}

// A sighting is an address at which a cutover has found a copy of the source.
type sighting struct {
	address string
	time    time.Time
}

// checkNoCopy returns an error if a bootstrap address or a former broker's leads to a copy of the
// source. Clients may write to either, and the mirror has only the records of one.
func (d *director) checkNoCopy(ctx context.Context, l *layout) error {
	d.uncompared = nil
	login, err := d.link.source.currentLogin()
	if err != nil {
		return err
	}
	addresses := l.addresses()
	others := slices.Concat(login.bootstrap, d.where.Brokers, d.where.Former)
	others = otherThan(slices.Compact(slices.Sorted(slices.Values(others))), addresses)
	if len(others) == 0 {
		return nil
	}
	other, silent, err := d.link.source.findOtherQuorum(ctx, addresses[0], others, otherTimeout)
	if other != "" {
		d.copy = sighting{other, time.Now()}
	}
	hangs := errors.Is(silent[d.copy.address], context.DeadlineExceeded)
	if other != "" || hangs && time.Since(d.copy.time) < copyMemory {
		return fmt.Errorf("%s and %s have its cluster id but different controllers, so one is a "+
			"copy of the other: stop the one that you do not want", addresses[0], d.copy.address)
	}
	for _, address := range login.bootstrap {
		if errors.Is(silent[address], context.DeadlineExceeded) {
			d.uncompared.add("", -1, "what "+address+" has, if it leads to a copy of the source: "+
				"that bootstrap address has not responded")
		}
	}
	if errors.Is(err, errNoQuorum) {
		return ctx.Err()
	}
	return err
}
