package faults

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"oncelog/internal/clock"
	"oncelog/network"
)

// maxRules bounds the rules of a node. Exhausted rules are evicted, oldest first.
const maxRules = 1000

// An Injector holds the rules and the clock of one node. It may outlive a restart of that node's
// server. It is safe for concurrent use.
type Injector struct {
	clock clock.Clock

	mu          sync.Mutex
	node        *attachedNode // nil while no server is attached
	rules       []*Fault      // oldest first
	lastID      int
	changed     chan struct{}                   // closed and replaced when a rule is hit
	connections map[context.Context]*connection // by network.Request.Context
}

// New returns an injector without rules, whose clock shows real time.
func New() *Injector {
	return &Injector{changed: make(chan struct{}), connections: map[context.Context]*connection{}}
}

// Clock returns the node's clock. For a nil injector, that is real time.
func (in *Injector) Clock() *clock.Clock {
	if in == nil {
		return nil
	}
	return &in.clock
}

// A Fault is a rule that has been added.
type Fault struct {
	ID   int  // immutable
	Rule Rule // immutable

	in      *Injector
	key     int16
	removed chan struct{} // closed by Remove

	taken, hits int // guarded by in.mu; hits lags while a request is being handled
}

// Add activates a rule for the requests that arrive from now on.
func (in *Injector) Add(r Rule) (*Fault, error) {
	key, err := r.check()
	if err != nil {
		return nil, err
	}
	r.Count = cmp.Or(r.Count, 1)
	in.mu.Lock()
	defer in.mu.Unlock()
	if len(in.rules) == maxRules {
		i := slices.IndexFunc(in.rules, func(f *Fault) bool { return f.hits == f.Rule.Count })
		if i < 0 {
			return nil, fmt.Errorf("there are %d active rules: remove some", maxRules)
		}
		in.rules = slices.Delete(in.rules, i, i+1)
	}
	in.lastID++
	f := &Fault{ID: in.lastID, Rule: r, in: in, key: key, removed: make(chan struct{})}
	in.rules = append(in.rules, f)
	return f, nil
}

// List returns the rules, including exhausted ones, oldest first.
func (in *Injector) List() []*Fault {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.Clone(in.rules)
}

// Remove ends the rule, and releases the requests that it delays.
func (f *Fault) Remove() {
	f.in.mu.Lock()
	defer f.in.mu.Unlock()
	if i := slices.Index(f.in.rules, f); i >= 0 {
		f.in.rules = slices.Delete(f.in.rules, i, i+1)
		close(f.removed)
	}
}

// Hits returns the number of requests that have received the fault or are being delayed.
func (f *Fault) Hits() int {
	f.in.mu.Lock()
	defer f.in.mu.Unlock()
	return f.hits
}

func (f *Fault) countHit() {
	f.in.mu.Lock()
	defer f.in.mu.Unlock()
	f.hits++
	close(f.in.changed)
	f.in.changed = make(chan struct{})
}

var errRemoved = errors.New("the rule has been removed")

// Wait returns when the rule has had Count hits, or one if its Count is [Always].
func (f *Fault) Wait(ctx context.Context) error {
	for err := error(nil); ; {
		f.in.mu.Lock()
		hits := f.hits
		changed := f.in.changed
		f.in.mu.Unlock()
		want := max(f.Rule.Count, 1)
		if hits >= want {
			return nil
		}
		if err != nil {
			return fmt.Errorf("rule %d has %d of %d hits: %w", f.ID, hits, want, err)
		}
		select {
		case <-changed:
		case <-f.removed:
			err = errRemoved
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
}

// armedLocked reports whether f is waiting for requests like r, ignoring its topic, group and
// transactional id.
func (f *Fault) armedLocked(r *network.Request) bool {
	return f.taken != f.Rule.Count && (f.key == anyAPI || f.key == r.Header.Key) &&
		(f.Rule.ClientID == "" || f.Rule.ClientID == r.Header.ClientID)
}
