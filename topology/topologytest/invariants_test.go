package topologytest

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"testing"

	"oncelog/internal/testenv"
	"oncelog/topology"
	"oncelog/topology/internal/lane"
	"oncelog/topology/internal/table"
)

// A history is one seeded run of a single lane.
type history struct {
	t       *testing.T
	lane    *simulatedLane
	d       *Driver
	log     []lane.Record // the lane log without compaction
	checked int           // records of log that earlier calls of the check have seen
	calls   []stringBatch // of the commit function, in the last step
}

// toggle counts a key up to 3 and then deletes it.
func toggle(count int) int { return (count + 1) % 4 }

// explore runs many histories, and calls check after every step of each.
func explore(t *testing.T, check func(h *history)) {
	for seed := range testenv.Size(20, 600) {
		h := &history{t: t}
		RunSeed(t, seed, func() *topology.Topology { return h.define(seed) }, func(d *Driver) {
			d.CreateTopic(input, 1)
			d.CreateTopic(output, 1)
			h.d = d
			h.lane = d.broker.newLanes(d.plan.Stages[0])[0]
			for sent := 0; sent < 60 || !h.lane.idle(); {
				if sent < 60 && d.broker.oneIn(2) {
					d.Send(input, strconv.Itoa(d.broker.rand.IntN(5)), "")
					sent++
				}
				h.step()
				check(h)
			}
		})
	}
}

func (h *history) define(seed int) *topology.Topology {
	t := topology.New("app", topology.Options{Depth: 1 + seed%5, Records: 6})
	add := topology.Stage[string, stringBatch, int]
	if seed%2 == 1 {
		add = topology.Outside
	}
	add(t, "count", input, topology.Whole, func(tx intTx, b stringBatch) error {
		h.calls = append(h.calls, b)
		for _, r := range b.Records {
			tx.Put(r.Key, toggle(tx.Get(r.Key)))
			if tx.Get(r.Key) == 0 {
				tx.Delete(r.Key)
			}
		}
		output.Send(tx, strconv.FormatInt(b.Attempt.Claim, 10), int(tx.ID))
		return nil
	})
	return t
}

func (h *history) step() {
	end := h.lane.log.end
	h.checked = len(h.log)
	h.calls = nil
	if err := h.lane.step(h.t.Context()); err != nil {
		h.t.Fatal(err)
	}
	for _, r := range h.lane.log.records {
		if r.Offset >= end {
			h.log = append(h.log, r)
		}
	}
}

// committed reports whether the last step wrote a transaction other than a claim.
func (h *history) committed() bool {
	return len(h.log) > h.checked && string(h.log[h.checked].Key) != lane.ClaimKey
}

// last returns the last record with key among the first n of the log.
func (h *history) last(key string, n int) lane.Record {
	for _, r := range slices.Backward(h.log[:n]) {
		if string(r.Key) == key {
			return r
		}
	}
	return lane.Record{}
}

func (h *history) progress(n int) lane.Progress {
	p, err := lane.ParseProgress(string(h.last(lane.ProgressKey, n).Value))
	equal(h.t, err, nil)
	return p
}

// fold returns the table that the log describes before offset next.
func (h *history) fold(next int64) map[string]int {
	values := map[string]int{}
	for _, r := range h.log {
		if r.Offset < next && r.Key[0] != 0 {
			values[string(r.Key)], _ = strconv.Atoi(string(r.Value))
			if r.Value == nil {
				delete(values, string(r.Key))
			}
		}
	}
	return values
}

func TestInvariant1EachTransactionEndsWithOneProgressRecord(t *testing.T) {
	explore(t, func(h *history) {
		if !h.committed() {
			return
		}
		for i := h.checked; i < len(h.log); i++ {
			equal(t, string(h.log[i].Key) == lane.ProgressKey, i == len(h.log)-1)
		}
		if before, after := h.progress(h.checked), h.progress(len(h.log)); after.ID < before.ID {
			t.Fatalf("id fell from %d to %d", before.ID, after.ID)
		}
	})
}

func TestInvariant2TableIDAndOffsetBelongTogether(t *testing.T) {
	explore(t, func(h *history) {
		if !h.committed() {
			return
		}
		want := map[string]int{}
		next := h.progress(len(h.log)).Next
		for _, r := range h.lane.input.records {
			if r.Offset < next {
				want[string(r.Key)] = toggle(want[string(r.Key)])
			}
		}
		maps.DeleteFunc(want, func(_ string, n int) bool { return n == 0 })
		equal(t, h.fold(math.MaxInt64), want)
	})
}

func TestInvariant3BatchesCommitInOrder(t *testing.T) {
	groups := 0
	explore(t, func(h *history) {
		calls := slices.CompactFunc(h.calls, func(a, b stringBatch) bool { return a.ID == b.ID })
		for i := 1; i < len(calls); i++ {
			equal(t, calls[i].ID, calls[i-1].ID+1)
			groups++
		}
		if h.committed() {
			visible := Records(h.d, output)
			equal(t, int64(len(visible)), h.progress(len(h.log)).ID)
			for i, r := range visible {
				equal(t, r.Value, i+1)
			}
		}
	})
	if groups == 0 {
		t.Error("no history had a group commit")
	}
}

func TestInvariant4CutsInTheLogBindEveryLaterAttempt(t *testing.T) {
	type batchID struct {
		history *history
		id      int64
	}
	type cut struct{ from, to, loggedAt int64 }
	cuts := map[batchID]cut{}
	replays := 0
	explore(t, func(h *history) {
		if h.committed() {
			p := h.progress(len(h.log))
			for i, to := range p.Cuts {
				id := batchID{h, p.ID + 1 + int64(i)}
				cuts[id] = cmp.Or(cuts[id], cut{p.Next, to, h.lane.log.end})
				equal(t, cuts[id].to, to)
				p.Next = to
			}
		}
		for _, b := range h.calls {
			c, logged := cuts[batchID{h, b.ID}]
			if !h.lane.stage.Outside && (!logged || b.Attempt.Claim < c.loggedAt) {
				continue
			}
			equal(t, b.Records, slices.DeleteFunc(Records(h.d, input),
				func(r topology.Record[string]) bool {
					return r.Offset < c.from || r.Offset >= c.to
				}))
			if b.Attempt.Claim >= c.loggedAt {
				replays++
			}
		}
	})
	if replays == 0 {
		t.Error("no history replayed a cut")
	}
}

// Invariant 5 is the broker's part, so package topology tests it against a broker.

func TestInvariant6MemoryIsTheFoldOfTheLog(t *testing.T) {
	explore(t, func(h *history) {
		for _, p := range []*process{h.lane.owner, h.lane.zombie} {
			if p.session == nil {
				continue // a part of a compacted log has no meaningful fold
			}
			got := map[string]int{}
			p.table.Ascend(table.Span{}, func(key string, value []byte) bool {
				got[key], _ = strconv.Atoi(string(value))
				return true
			})
			position, _ := p.table.State()
			equal(t, got, h.fold(position.Next))
		}
	})
}
