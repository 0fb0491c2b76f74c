package groupcoordinator

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/coordinator"
)

// harness replaces the shard. It appends to an in-memory log, commits immediately, and keeps a
// transcript of records and replies. It checks the invariants after each operation.
type harness struct {
	tb        testing.TB
	m         *Machine
	settings  Settings
	now       time.Time
	view      fakeView
	effects   []any // emitted, but not yet run
	persister fakePersister
	uuids     int
	log       []logEntry
	end       int64
	tokens    map[coordinator.Token]string
	failing   bool // the next append fails
	out       strings.Builder
}

type logEntry struct {
	offset int64
	record coordinator.Record
}

// startTime is the time at which every script starts.
var startTime = time.UnixMilli(1_700_000_000_000)

var errDisk = fmt.Errorf("disk is full: %w", kerr.NotCoordinator)

func newHarness(tb testing.TB) *harness {
	h := &harness{
		tb: tb, settings: DefaultSettings(), now: startTime, tokens: map[coordinator.Token]string{},
	}
	h.view.broker = brokerConfig(tb, nil)
	h.m = h.machine()
	h.m.Recover(h.now)
	return h
}

func (h *harness) machine() *Machine {
	return New(7, 0, Options{
		Settings: h.settings,
		NewUUID: func() string {
			h.uuids++
			return fmt.Sprintf("u%d", h.uuids)
		},
		View:      func() View { return h.view },
		Persister: &h.persister,
		Logger:    slog.New(slog.NewTextHandler(io.Discard, nil)),
	})
}

// token returns a caller whose replies appear in the transcript under name.
func (h *harness) token(name string) coordinator.Token {
	t := coordinator.NewToken()
	h.tokens[t] = name
	return t
}

// apply processes an Output as a shard would.
func (h *harness) apply(out coordinator.Output, own coordinator.Token) {
	if !out.Batch.Empty() {
		if h.failing {
			h.failing = false
			h.printf("append fails\n")
			h.failAppend(out, own)
			h.check()
			return
		}
		h.append(&out.Batch)
	}
	for _, r := range out.Replies {
		h.deliver(r)
	}
	h.effects = append(h.effects, out.Effects...)
	for _, next := range out.Next {
		h.apply(next(h.now), coordinator.Token{})
	}
	h.check()
}

func (h *harness) failAppend(out coordinator.Output, own coordinator.Token) {
	before := h.hardState(h.m)
	defer func() {
		if after := h.hardState(h.m); after != before {
			h.tb.Fatalf("a failed append changed the hard state:\n%s\nto\n%s", before, after)
		}
	}()
	if out.Failed != nil {
		for _, r := range out.Failed(errDisk) {
			h.deliver(r)
		}
		return
	}
	for _, r := range out.Replies {
		h.deliver(coordinator.Reply{To: r.To, Err: errDisk})
	}
	if _, waits := h.tokens[own]; waits {
		h.deliver(coordinator.Reply{To: own, Err: errDisk})
	}
}

func (h *harness) append(b *coordinator.Batch) {
	r := coordinator.Record{
		Timestamp: millis(h.now), ProducerID: -1, ProducerEpoch: -1, Transactional: b.Transactional,
	}
	if b.Transactional || b.Control {
		r.ProducerID = b.ProducerID
		r.ProducerEpoch = b.ProducerEpoch
	}
	if b.Control {
		r.IsMarker = true
		r.Marker = b.Marker
		h.replay(r)
	}
	for _, kv := range b.Records {
		r.Key = kv.Key
		r.Value = kv.Value
		h.replay(r)
	}
}

func (h *harness) replay(r coordinator.Record) {
	h.printf("%d: %s\n", h.end, describeRecord(r))
	// Replay must not retain the bytes, so pass a copy and overwrite it afterwards.
	borrowed := r
	borrowed.Key = slices.Clone(r.Key)
	borrowed.Value = slices.Clone(r.Value)
	if err := h.m.Replay(h.end, borrowed); err != nil {
		h.tb.Fatalf("machine rejected its own record: %v", err)
	}
	for _, b := range [][]byte{borrowed.Key, borrowed.Value} {
		for i := range b {
			b[i] = 0xcc
		}
	}
	h.log = append(h.log, logEntry{h.end, r})
	h.end++
}

func (h *harness) deliver(r coordinator.Reply) {
	name, ok := h.tokens[r.To]
	if !ok {
		return // the zero Token, or a second reply
	}
	delete(h.tokens, r.To)
	if r.Err != nil {
		known, _ := errors.AsType[*kerr.Error](r.Err)
		h.printf("%s <- error %s\n", name, known.Message)
		return
	}
	h.printf("%s <- %s\n", name, describeReply(r.Value))
}

// advance moves the clock by d and fires timers at their deadlines.
func (h *harness) advance(d time.Duration) {
	until := h.now.Add(d)
	for steps := 0; ; steps++ {
		due := h.m.Deadline()
		if due.IsZero() || due.After(until) {
			break
		}
		if steps > 100000 {
			h.tb.Fatal("timers keep firing without advancing the clock")
		}
		if due.After(h.now) {
			h.now = due
		}
		before := h.out.Len()
		out := h.m.Tick(h.now)
		h.apply(out, coordinator.Token{})
		if h.out.Len() > before {
			text := h.out.String()
			h.out.Reset()
			h.out.WriteString(text[:before])
			h.printf("at %v:\n%s", h.now.Sub(startTime), text[before:])
		}
	}
	h.now = until
}

// restart loads the log into a new machine, as after a leader change.
func (h *harness) restart() {
	var parked []string
	for _, name := range h.tokens {
		parked = append(parked, name)
	}
	slices.Sort(parked)
	h.printf("dropped %v\n", parked)
	clear(h.tokens)
	h.effects = nil
	m := h.machine()
	for _, l := range h.log {
		if err := m.Replay(l.offset, l.record); err != nil {
			h.tb.Fatal(err)
		}
	}
	h.m = m
	h.apply(m.Recover(h.now), coordinator.Token{})
}

// check verifies the machine's invariants, and that replaying the log reproduces its hard state.
func (h *harness) check() {
	fresh := h.machine()
	for _, l := range h.log {
		if err := fresh.Replay(l.offset, l.record); err != nil {
			h.tb.Fatal(err)
		}
	}
	if got, want := h.hardState(h.m), h.hardState(fresh); got != want {
		h.tb.Fatalf("the state is not the fold of the log:\n%s\nbut\n%s", got, want)
	}
	h.m.check(h.tb)
}

func (h *harness) printf(format string, args ...any) { fmt.Fprintf(&h.out, format, args...) }

// flush returns the transcript and clears it.
func (h *harness) flush() string {
	defer h.out.Reset()
	if h.out.Len() == 0 {
		return "ok\n"
	}
	return h.out.String()
}

// check fails the test if an invariant of the machine is broken.
func (m *Machine) check(tb testing.TB) {
	owned := 0
	own := func(t *timer) {
		if t.Running() {
			owned++
		}
	}
	own(&m.sweeper.timer)
	for id, g := range m.groups {
		if g.id != id {
			tb.Fatalf("group %q under %q", g.id, id)
		}
		g.check(tb)
		if g.modern != nil {
			for _, t := range g.modern.timers() {
				own(t)
			}
		}
		own(&g.joinTimer)
		own(&g.syncTimer)
		for _, t := range g.pendingJoin {
			own(t)
		}
		for _, n := range g.order {
			own(&n.session)
		}
		for p := range g.pending {
			if _, ok := m.pendingGroups[p][g]; !ok {
				tb.Fatalf("producer %d is not indexed for %q", p, id)
			}
		}
	}
	if owned != m.timers.Len() {
		tb.Fatalf("%d timers run, %d are owned", m.timers.Len(), owned)
	}
	for p, groups := range m.pendingGroups {
		for g := range groups {
			if m.groups[g.id] != g || len(g.pending[p]) == 0 {
				tb.Fatalf("producer %d is indexed for %q but has no pending offsets", p, g.id)
			}
		}
	}
}

func (g *group) check(tb testing.TB) {
	joining := 0
	instances := 0
	for _, n := range g.order {
		if n.joinParked() {
			joining++
		}
		if n.instanceID != nil {
			instances++
			if g.instances[*n.instanceID] != n {
				tb.Fatalf("%q: instance %q maps to a different member", g.id, *n.instanceID)
			}
		}
		if g.members[n.id] != n {
			tb.Fatalf("%q: member %q maps to a different member", g.id, n.id)
		}
		if !n.session.Running() && !n.joinParked() && !n.syncParked() {
			tb.Fatalf("%q: member %q has no session timer and no parked request", g.id, n.id)
		}
		if n.syncParked() && g.state != stateCompletingRebalance {
			tb.Fatalf("%q: a sync is parked in %v", g.id, g.state)
		}
		if n.joinParked() && g.state != statePreparingRebalance {
			tb.Fatalf("%q: a join is parked in %v", g.id, g.state)
		}
	}
	switch {
	case joining != g.joining, instances != len(g.instances), len(g.order) != len(g.members):
		tb.Fatalf("%q: %d of %d parked, %d of %d static, %d of %d members",
			g.id, joining, g.joining, instances, len(g.instances), len(g.order), len(g.members))
	case len(g.order) == 0 && g.state != stateEmpty && g.state != statePreparingRebalance:
		tb.Fatalf("%q: no members in state %v", g.id, g.state)
	case len(g.order) > 0 && g.state == stateEmpty:
		tb.Fatalf("%q: members in state Empty", g.id)
	case (g.leader == "") != (len(g.order) == 0), g.leader != "" && g.members[g.leader] == nil:
		tb.Fatalf("%q: leader %q of %d", g.id, g.leader, len(g.order))
	case g.state == statePreparingRebalance && !g.joinTimer.Running():
		tb.Fatalf("%q: join phase has no timer", g.id)
	case g.state != statePreparingRebalance && g.joinTimer.Running():
		tb.Fatalf("%q: join timer in %v", g.id, g.state)
	}
}
