package mirror

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"oncelog/internal/testenv"
)

// The model's topics. Each has two partitions.
const (
	logTopic   = "log"
	groupTopic = "groups"
	inTopic    = "in"
	outTopic   = "out"
)

// A model is a source whose producers advance one append at a time.
type model struct {
	rng       *rand.Rand
	logs      map[key][]item
	producers []*producer
	txns      []*txn
	plain     []*txn // each has one commit of offsets
	samples   int
	repeats   bool // some markers
}

// An item is a record, a marker or an event.
type item struct {
	txn     *txn
	marker  bool
	kind    string // of an event
	epoch   int16
	offsets []position
}

type txn struct {
	producer   *producer
	epoch      int16
	partitions []key
	records    []position
	inputs     []position // the records that it has copied
	commits    bool
	decidedAt  int // the number of samples that had begun; -1 until then
}

type producer struct {
	id       int64
	epoch    int16
	counted  bool
	copies   bool
	position [2]int64 // in inTopic
	steps    []func()
}

func (m *model) add(k key, it item) position {
	m.logs[k] = append(m.logs[k], it)
	return position{k, int64(len(m.logs[k]) - 1)}
}

func (m *model) step() {
	p := m.producers[m.rng.IntN(len(m.producers))]
	if p.id == none { // a consumer that commits outside transactions
		t := &txn{producer: p}
		commit := item{txn: t, offsets: m.poll(p, t)}
		t.records = []position{m.add(key{groupTopic, m.rng.Int32N(2)}, commit)}
		m.plain = append(m.plain, t)
		return
	}
	if len(p.steps) == 0 {
		m.begin(p)
	}
	p.steps[0]()
	p.steps = p.steps[1:]
}

// begin plans the steps of a transaction.
func (m *model) begin(p *producer) {
	t := &txn{producer: p, epoch: p.epoch, commits: m.rng.IntN(5) > 0, decidedAt: -1}
	m.txns = append(m.txns, t)
	then := func(f func()) { p.steps = append(p.steps, f) }
	write := func(topic string, offsets []position) {
		k := key{topic, m.rng.Int32N(2)}
		if !slices.Contains(t.partitions, k) {
			t.partitions = append(t.partitions, k)
		}
		then(func() {
			t.records = append(t.records, m.add(k, item{txn: t, epoch: t.epoch, offsets: offsets}))
		})
	}
	event := func(kind string) { m.add(key{logTopic, int32(p.id % 2)}, item{txn: t, kind: kind}) }
	then(func() { event("ongoing") })
	for range 1 + m.rng.IntN(3) {
		write(map[bool]string{true: outTopic, false: inTopic}[p.copies], nil)
	}
	if p.copies {
		t.commits = true
		write(groupTopic, m.poll(p, t))
	}
	if !p.counted {
		p.epoch++
	}
	then(func() {
		t.decidedAt = m.samples
		event(map[bool]string{true: "commit", false: "abort"}[t.commits])
	})
	marked := slices.Clone(t.partitions)
	if m.repeats && m.rng.IntN(20) == 0 { // a new coordinator sends them again
		marked = append(marked, marked...)
	}
	for _, k := range marked {
		then(func() { m.add(k, item{txn: t, marker: true, epoch: p.epoch}) })
	}
	then(func() { event("complete") })
}

// poll reads up to the last stable offsets.
func (m *model) poll(p *producer, t *txn) (offsets []position) {
	for i := range p.position {
		k := key{inTopic, int32(i)}
		at := &p.position[i]
		for log := m.logs[k]; *at < int64(len(log)); *at++ {
			it := log[*at]
			ends := func(o item) bool { return o.marker && o.txn == it.txn }
			if !slices.ContainsFunc(log[*at:], ends) {
				break
			}
			if !it.marker && it.txn.commits {
				t.inputs = append(t.inputs, position{k, *at})
			}
		}
		offsets = append(offsets, position{k, *at})
	}
	return offsets
}

func (m *model) run(most int) {
	for range m.rng.IntN(most + 1) {
		m.step()
	}
}

// sample lets the producers go on between any two reads.
func (m *model) sample() *sample {
	pace := []int{0, 0, 4, 100}[m.rng.IntN(4)]
	m.samples++
	s := &sample{
		Time: time.Unix(int64(m.samples), 0), Log: logTopic,
		Internal: []string{logTopic, groupTopic}, Ends: offsets{},
	}
	for i, topics := range [][]string{{logTopic}, {groupTopic}, {inTopic, outTopic}, {logTopic}} {
		for _, topic := range topics {
			s.Ends[topic] = make([]int64, 2)
		}
		for _, n := range m.rng.Perm(2 * len(topics)) {
			m.run(pace)
			s.Ends[topics[n/2]][n%2] = int64(len(m.logs[key{topics[n/2], int32(n % 2)}]))
		}
		if i == 0 {
			s.Before = s.Ends[logTopic]
		}
	}
	return s
}

// txnRanges does what scanner.read does.
func (m *model) excerpt(k key, from, to int64, cold bool) *txnRanges {
	e := &txnRanges{Key: k}
	open := map[int64]*run{}
	for offset, it := range m.logs[k][:to] {
		offset := int64(offset)
		t := it.txn
		p := it.txn.producer
		if offset < from && (!cold || it.kind != "commit" || slices.ContainsFunc(
			m.logs[k][offset+1:from], func(o item) bool { return o.txn.producer == p })) {
			continue
		}
		if it.kind != "" {
			ev := event{Offset: offset, ID: fmt.Append(nil, p.id), Aborts: it.kind == "abort"}
			if it.kind == "commit" && p.counted {
				ev.Commit = &commit{
					Producer: p.id, Epoch: t.epoch, Counted: true,
					Unmarked: slices.Clone(t.partitions),
				}
			} else if it.kind == "commit" {
				ev.Commit = &commit{Producer: p.id, Epoch: t.epoch + 1}
			}
			e.Events = append(e.Events, ev)
			continue
		}
		if p.id == none {
			e.Runs = append(e.Runs, &run{
				Producer: none, First: offset, End: offset + 1, Marker: offset, Offsets: it.offsets,
			})
			continue
		}
		if open[p.id] == nil {
			open[p.id] = &run{Producer: p.id, First: none, Marker: none}
		}
		r := open[p.id]
		if it.marker {
			r.Marker = offset
			r.MarkerEpoch = it.epoch
			r.Commits = t.commits
			e.Runs = append(e.Runs, r)
			open[p.id] = nil
		} else {
			r.Epoch = it.epoch
			r.End = offset + 1
			r.Offsets = it.offsets
			if r.First == none {
				r.First = offset
			}
		}
	}
	for _, p := range m.producers {
		if r := open[p.id]; r != nil {
			e.Runs = append(e.Runs, r)
		}
	}
	return e
}

func (m *model) ranges(from, to offsets, cold bool) (all []*txnRanges) {
	for _, topic := range []string{logTopic, groupTopic, inTopic, outTopic} {
		for i := range int32(2) {
			k := key{topic, i}
			all = append(all, m.excerpt(k, from.of(k), to.of(k), cold))
		}
	}
	return all
}

// visible reports whether a record is committed after the seal.
func (m *model) visible(c *consistentPoint, at position) bool {
	if at.Offset >= c.Ends.of(at.Key) {
		return false
	}
	p := m.logs[at.Key][at.Offset].txn.producer
	for _, it := range m.logs[at.Key][at.Offset:c.Ends.of(at.Key)] {
		if it.marker && it.txn.producer == p {
			return it.txn.commits
		}
	}
	return slices.Contains(c.Commit, position{at.Key, p.id})
}

func (m *model) check(c *consistentPoint, floor offsets) error {
	for _, t := range m.plain {
		if at := t.records[0]; at.Offset < c.Ends.of(at.Key) &&
			slices.ContainsFunc(t.inputs, func(in position) bool { return !m.visible(c, in) }) {
			return fmt.Errorf("the offsets at %v are ahead of their input", at)
		}
	}
	for i, t := range m.txns {
		kept := len(t.records) > 0 && m.visible(c, t.records[0])
		if due := t.decidedAt >= 0 && int64(t.decidedAt) < c.Time.Unix(); kept &&
			(!t.commits || t.decidedAt < 0) || !kept && t.commits && due {
			return fmt.Errorf("transaction %d is kept: %t", i, kept)
		}
		for _, at := range t.records {
			if m.visible(c, at) != kept {
				return fmt.Errorf("transaction %d is torn at %v", i, at)
			}
			if t.commits && !kept && at.Offset < floor.of(at.Key) {
				return fmt.Errorf("%v is removed, and may have superseded another record", at)
			}
			for _, o := range m.logs[at.Key][at.Offset].offsets {
				if kept && o.Offset > c.Ends.of(o.Key) {
					return fmt.Errorf("transaction %d commits %v, beyond the cut", i, o)
				}
			}
		}
		for _, at := range t.inputs {
			if kept && !m.visible(c, at) {
				return fmt.Errorf("transaction %d has lost its input %v", i, at)
			}
		}
	}
	return nil
}

func TestCutsTearNothing(t *testing.T) {
	seeds := testenv.Size[uint64](200, 2000)
	ends := uint64(0)
	for seed := range seeds {
		m := &model{rng: rand.New(rand.NewPCG(seed, 0)), logs: map[key][]item{}}
		m.repeats = seed%2 == 0
		for _, id := range []int64{0, 1, 2, 3, 4, none} {
			m.producers = append(m.producers,
				&producer{id: id, counted: m.rng.IntN(2) == 0, copies: id == 0})
		}
		m.run(100)
		first := m.sample()
		open := m.ranges(nil, first.Ends, false)
		for _, e := range open {
			e.Runs = slices.DeleteFunc(e.Runs, func(r *run) bool { return r.Marker != none })
		}
		l := new(ledger).restart(first, open, "")
		for i := range 8 {
			m.run(60)
			next := m.sample()
			ranges := m.ranges(l.Sample.Ends, next.Ends, !l.Warm)
			stored, err := json.Marshal(l.advance(next, ranges))
			l = new(ledger)
			if err == nil {
				err = json.Unmarshal(stored, l)
			}
			floor, _ := l.limits()
			if err == nil && l.Cut != nil {
				err = m.check(l.Cut, floor)
			}
			if err != nil {
				t.Fatalf("seed %d, window %d: %v", seed, i, err)
			} else if l.Cut != nil && l.NoCut != "" && !m.repeats { // its producers are anchored
				t.Fatalf("seed %d, window %d: %s", seed, i, l.NoCut)
			}
		}
		if l.Cut != nil {
			ends++
		}
	}
	if ends < seeds/2 {
		t.Errorf("only %d of %d seeds have a cut", ends, seeds)
	}
}
