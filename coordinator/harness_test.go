package coordinator_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"oncelog/coordinator"
	"oncelog/coordinator/coordinatortest"
)

// kvMachine is a key-value store for tests. It emits its writes as effects and can park callers.
type kvMachine struct {
	values   map[string]string
	pending  map[int64]map[string]string // uncommitted writes by producer id
	waiters  map[string][]coordinator.Token
	deadline time.Time
	ticks    int
	onTick   func(now time.Time) coordinator.Output
}

func newKVMachine(_, _ int32) *kvMachine {
	return &kvMachine{
		values: map[string]string{}, pending: map[int64]map[string]string{},
		waiters: map[string][]coordinator.Token{},
	}
}

func (m *kvMachine) Replay(_ int64, r coordinator.Record) error {
	switch {
	case r.IsMarker:
		if r.Marker.Commit {
			maps.Copy(m.values, m.pending[r.ProducerID])
		}
		delete(m.pending, r.ProducerID)
	case r.Transactional:
		if m.pending[r.ProducerID] == nil {
			m.pending[r.ProducerID] = map[string]string{}
		}
		m.pending[r.ProducerID][string(r.Key)] = string(r.Value)
	case string(r.Key) == "poison":
		return errors.New("poison")
	case r.Value == nil:
		delete(m.values, string(r.Key))
	default:
		m.values[string(r.Key)] = string(r.Value)
	}
	return nil
}

func (m *kvMachine) Recover(time.Time) coordinator.Output {
	var out coordinator.Output
	for k, v := range m.values {
		out.Effects = append(out.Effects, k+"="+v)
	}
	return out
}

func (m *kvMachine) Deadline() time.Time { return m.deadline }

func (m *kvMachine) Tick(now time.Time) coordinator.Output {
	m.ticks++
	m.deadline = time.Time{}
	if m.onTick == nil {
		return coordinator.Output{}
	}
	return m.onTick(now)
}

type (
	host  = coordinator.Host[*kvMachine]
	shard = coordinator.Shard[*kvMachine]
	op    = func(m *kvMachine, now time.Time, to coordinator.Token) coordinator.Output
)

func pairs(kv ...string) []coordinator.KeyValue {
	var records []coordinator.KeyValue
	for i := 0; i < len(kv); i += 2 {
		records = append(records, coordinator.KeyValue{Key: []byte(kv[i]), Value: []byte(kv[i+1])})
	}
	return records
}

// put writes a value, emits an effect, and replies with the previous value.
func put(k, v string) op {
	return func(m *kvMachine, _ time.Time, to coordinator.Token) coordinator.Output {
		out := to.Reply(m.values[k])
		out.Batch.Records = pairs(k, v)
		out.Effects = []any{k + "=" + v}
		return out
	}
}

func get(k string) op {
	return func(m *kvMachine, _ time.Time, to coordinator.Token) coordinator.Output {
		return to.Reply(m.values[k])
	}
}

// park stores its caller's token without replying.
func park(m *kvMachine, _ time.Time, to coordinator.Token) coordinator.Output {
	m.waiters["x"] = append(m.waiters["x"], to)
	return coordinator.Output{}
}

const commitTimeout = time.Hour

// harness is a host with one shard on an in-memory log.
type harness struct {
	t    *testing.T
	host *host
	log  *coordinatortest.Log

	mu      sync.Mutex
	effects []string
}

func newHarness(t *testing.T) *harness {
	h := &harness{t: t, log: &coordinatortest.Log{}}
	h.open()
	h.load(1)
	return h
}

func (h *harness) open() {
	h.host = coordinator.NewHost(coordinator.Options[*kvMachine]{
		Topic:         "test",
		New:           newKVMachine,
		CommitTimeout: commitTimeout,
		Effects: func(_ *shard, effects []any) {
			h.mu.Lock()
			defer h.mu.Unlock()
			for _, e := range effects {
				h.effects = append(h.effects, e.(string))
			}
		},
		Logger: slog.New(slog.NewTextHandler(io.Discard, nil)),
	})
	h.t.Cleanup(h.host.Close)
}

func (h *harness) load(epoch int32) {
	h.host.Load(0, epoch, h.log)
	ctx, cancel := context.WithTimeout(h.t.Context(), 10*time.Second)
	defer cancel()
	if err := h.host.AwaitLoaded(ctx, 0); err != nil {
		h.t.Fatal(err)
	}
}

func (h *harness) shard() *shard {
	h.t.Helper()
	s, err := h.host.Get(0)
	if err != nil {
		h.t.Fatal(err)
	}
	return s
}

func (h *harness) do(o op) (any, error) {
	h.t.Helper()
	return h.shard().Do(o).Await(h.t.Context())
}

func (h *harness) mustDo(o op) any {
	h.t.Helper()
	v, err := h.do(o)
	if err != nil {
		h.t.Fatal(err)
	}
	return v
}

func (h *harness) takeEffects() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	text := strings.Join(h.effects, " ")
	h.effects = nil
	return text
}

// values returns a copy of the machine's contents.
func (h *harness) values() map[string]string {
	h.t.Helper()
	return h.mustDo(func(m *kvMachine, _ time.Time, to coordinator.Token) coordinator.Output {
		return to.Reply(maps.Clone(m.values))
	}).(map[string]string)
}

func loadValues(t *testing.T, log coordinator.Log) map[string]string {
	t.Helper()
	h := &harness{t: t}
	h.open()
	defer h.host.Close()
	h.host.Load(7, 1, log)
	if err := h.host.AwaitLoaded(t.Context(), 7); err != nil {
		t.Fatal(err)
	}
	s, err := h.host.Get(7)
	if err != nil {
		t.Fatal(err)
	}
	v, err := s.Do(func(m *kvMachine, _ time.Time, to coordinator.Token) coordinator.Output {
		return to.Reply(maps.Clone(m.values))
	}).Await(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return v.(map[string]string)
}
