package mirror

import (
	"context"
	"errors"
	"fmt"
	"maps"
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

func overlap[T comparable](a, b []T) bool {
	return slices.ContainsFunc(a, func(x T) bool { return slices.Contains(b, x) })
}

func otherThan[T comparable](list, removed []T) []T {
	return slices.DeleteFunc(slices.Clone(list),
		func(x T) bool { return slices.Contains(removed, x) })
}

// whereabouts are the source's addresses. The ledger has them for the next director, whose
// bootstrap address may lead to a copy.
type whereabouts struct {
	Bootstrap []string `json:",omitempty"`
	Brokers   []string `json:",omitempty"`
	Former    []string `json:",omitempty"` // of earlier brokers, the latest first
	// Nodes has the id of each of Brokers.
	Nodes []sourceNode `json:",omitempty"`
	// Unheard has the brokers that have not responded since a stranger has described the source,
	// for the first time after UnheardSince.
	Unheard      []sourceNode `json:",omitempty"`
	UnheardSince time.Time    `json:",omitzero"`
}

// A sourceNode is a broker of the source. Another id at its address is another broker.
type sourceNode struct {
	ID      int32
	Address string
}

func addressesOf(nodes []sourceNode) (addresses []string) {
	for _, n := range nodes {
		addresses = append(addresses, n.Address)
	}
	return slices.Compact(slices.Sorted(slices.Values(addresses)))
}

// after returns the whereabouts once an address has given a layout. Only a known broker can say
// that another has gone. That a broker is listed shows nothing, because a copy lists those of its
// original until it has fenced them. seen is when w was current.
func (w whereabouts) after(l *layout, seen time.Time) whereabouts {
	var nodes []sourceNode
	for _, id := range slices.Sorted(maps.Keys(l.brokers)) {
		nodes = append(nodes, sourceNode{id, l.brokers[id]})
	}
	added := len(otherThan(nodes, w.Nodes)) > 0
	removed := len(otherThan(w.Nodes, nodes)) > 0
	candidates := nodes
	if !added {
		candidates = w.Nodes // A broker that stops or has lost its controller does not list itself.
	}
	responder := slices.DeleteFunc(slices.Clone(candidates),
		func(n sourceNode) bool { return n.Address != l.from })
	if len(responder) > 1 { // The earlier broker at that address is not fenced yet.
		responder = nil
	}
	if (added || removed) && !overlap(responder, w.Nodes) {
		w = w.doubting(seen)
	}
	w.Unheard = otherThan(w.Unheard, responder)
	return w.with(nodes)
}

// left returns the addresses of the unheard brokers that are not listed. The others will soon
// respond or be fenced.
func (w whereabouts) left() []string {
	if w.Nodes == nil {
		return nil
	}
	return addressesOf(otherThan(w.Unheard, w.Nodes))
}

// with replaces the brokers.
func (w whereabouts) with(nodes []sourceNode) whereabouts {
	brokers := addressesOf(nodes)
	former := otherThan(slices.Concat(w.Brokers, w.Former), brokers)
	w.Brokers = brokers
	w.Nodes = nodes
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
	wasListed := overlap(slices.Concat(w.Brokers, w.Former), brokers) && !overlap(w.left(), brokers)
	return wasListed || !unseen.IsZero() && now.Sub(unseen) >= moveDelay
}

// doubting makes all brokers unheard.
func (w whereabouts) doubting(seen time.Time) whereabouts {
	if len(w.Unheard) == 0 {
		w.UnheardSince = seen
	}
	unheard := slices.Concat(w.Nodes, otherThan(w.Unheard, w.Nodes))
	w.Unheard = unheard[:min(len(unheard), max(len(w.Nodes), maxFormer))]
	return w
}

// notCopied returns the text for the status about the brokers that the mirror has left, or "".
func (w whereabouts) notCopied() string {
	if len(w.left()) == 0 {
		return ""
	}
	return fmt.Sprintf("what %s may have accepted since about %s. The mirror has left "+
		"those brokers, and has followed its bootstrap address to others, which may be a copy",
		prose.Abridge(w.left()), w.UnheardSince.UTC().Format(time.DateTime+" UTC"))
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

// noteLayout updates the whereabouts. The layout may be used only if it returns nil, because the
// next director has to know of a new doubt.
func (d *director) noteLayout(ctx context.Context, l *layout) error {
	before := d.where
	d.where = before.after(l, d.lastSampled())
	if len(otherThan(d.where.left(), before.left())) > 0 {
		d.link.log.Warn("the mirror follows its bootstrap address to other brokers",
			"from", before.Brokers, "to", d.where.Brokers)
	}
	if len(otherThan(d.where.Unheard, d.storedWhere.Unheard)) == 0 {
		return nil
	}
	return d.store(ctx, d.ledger)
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
		if err := d.noteLayout(ctx, moved.layout); err != nil {
			return nil, err
		}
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
