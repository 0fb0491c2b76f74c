package sharepartition

import (
	"math"
	"slices"
	"sort"
	"time"

	"oncelog/protocol"
	"oncelog/sharecoordinator"
)

// A state is the delivery state of a record. The values are those of the stored format.
type state int8

const (
	available state = iota
	acquired
	acknowledged
	archiving // waits for its dead-letter record
	archived
)

func (s state) done() bool { return s == acknowledged || s == archived }

// A span is a range of offsets whose records are in the same condition.
type span struct {
	first, last int64
	condition
}

type condition struct {
	// batch and size are the first offset and the length of the range in which these records were
	// first acquired. chooseAvailable halves that length.
	batch, size int64

	owner    string    // the member, while acquired
	deadline time.Time // of the lock, while acquired

	// write, if not 0, is the number of the write that holds an acknowledgement of the span. The
	// span stays acquired until that write succeeds, and then takes the state next.
	write int64
	next  state

	state    state
	rejected bool  // why it is archiving, or will be
	count    int16 // deliveries so far
}

func (s *span) len() int64 { return s.last - s.first + 1 }

// unlock ends the acquisition of s.
func (s *span) unlock(to state) {
	s.state = to
	s.owner = ""
	s.deadline = time.Time{}
	s.write = 0
	s.next = 0
}

// Limits are the group configs that record states depend on.
type Limits struct {
	LockDuration  time.Duration
	DeliveryLimit int16
	MaxLocks      int64 // records between start and end, beyond which no new ones are acquired
	Renewable     bool
	DeadLetters   bool // undeliverable records go to a dead-letter queue
}

// undeliverable returns the state of a record that will not be delivered again.
func (l *Limits) undeliverable() state {
	if l.DeadLetters {
		return archiving
	}
	return archived
}

// released returns the state of a record whose delivery has failed.
func (l *Limits) released(count int16) state {
	if count >= l.DeliveryLimit {
		return l.undeliverable()
	}
	return available
}

// A machine holds the record states of one share partition. It reads no clock and does no I/O.
//
// Invariant: spans cover [start, end) in order and without holes, and the first is not done.
type machine struct {
	start, end int64
	spans      []span
	scratch    []span

	changes []sharecoordinator.StateBatch // for the next write
	writes  int64                         // begun so far
}

// newMachine returns the machine for a stored state, whose batches are sorted and disjoint. Offsets
// between them were delivered without an outcome, and count as never delivered.
func newMachine(start int64, stored []sharecoordinator.StateBatch, l *Limits) *machine {
	m := &machine{start: start, end: start}
	for _, b := range stored {
		if b.Last < m.end || b.Last == math.MaxInt64 {
			continue
		}
		m.extend(b.First-1, condition{})
		c := condition{state: state(b.State), count: max(b.Count, 0)}
		if c.state < acknowledged || c.state > archived {
			c.state = available
		}
		c.rejected = c.state == archiving && c.count < l.DeliveryLimit
		m.extend(b.Last, c)
	}
	m.settle()
	return m
}

// extend moves the end past last, and puts the added offsets in condition c as one batch.
func (m *machine) extend(last int64, c condition) {
	if last >= m.end {
		c.batch = m.end
		c.size = last - m.end + 1
		m.spans = append(m.spans, span{m.end, last, c})
		m.end = last + 1
	}
}

// find returns the index of the first span that ends at or after offset.
func (m *machine) find(offset int64) int {
	return sort.Search(len(m.spans), func(i int) bool { return m.spans[i].last >= offset })
}

// A run is a range of offsets that a change treats alike.
type run struct {
	first, last int64
	kind        int8 // an acknowledgement type, if the change has one
}

// update splits the spans at the bounds of runs, and calls change for each piece inside a run. The
// runs must be sorted and disjoint. Offsets outside [start, end) are skipped.
func (m *machine) update(runs []run, change func(s *span, kind int8)) {
	for len(runs) > 0 && runs[0].last < m.start {
		runs = runs[1:]
	}
	if len(runs) == 0 {
		return
	}
	from := m.find(runs[0].first)
	out := m.scratch[:0]
	to := from
	for ; to < len(m.spans) && len(runs) > 0; to++ {
		rest := m.spans[to]
		for len(runs) > 0 && rest.len() > 0 && runs[0].first <= rest.last {
			r := runs[0]
			if r.first > rest.first {
				out = append(out, span{rest.first, r.first - 1, rest.condition})
				rest.first = r.first
			}
			out = append(out, span{rest.first, min(rest.last, r.last), rest.condition})
			change(&out[len(out)-1], r.kind)
			rest.first = min(rest.last, r.last) + 1
			if r.last <= rest.last {
				runs = runs[1:]
			}
		}
		if rest.len() > 0 {
			out = append(out, rest)
		}
	}
	m.spans = slices.Replace(m.spans, from, to, out...)
	m.scratch = out
}

// settle advances the start past the records that are done, and joins equal neighbors.
func (m *machine) settle() {
	kept := m.spans[:0]
	for _, s := range m.spans {
		switch n := len(kept); {
		case n == 0 && s.state.done():
			m.start = s.last + 1
		case n > 0 && kept[n-1].condition == s.condition:
			kept[n-1].last = s.last
		default:
			kept = append(kept, s)
		}
	}
	m.spans = kept
}

// moveStart forgets the records below the log start offset, whatever their state.
func (m *machine) moveStart(offset int64) {
	m.update([]run{{last: offset - 1}}, func(s *span, _ int8) { s.unlock(archived) })
	m.extend(offset-1, condition{state: archived})
	m.settle()
}

// note adds the range of s to the next write.
func (m *machine) note(s *span, to state) {
	if n := len(m.changes); n > 0 {
		if b := &m.changes[n-1]; b.Last+1 == s.first && b.State == int8(to) && b.Count == s.count {
			b.Last = s.last
			return
		}
	}
	m.changes = append(m.changes,
		sharecoordinator.StateBatch{First: s.first, Last: s.last, State: int8(to), Count: s.count})
}

// beginWrite returns the changes since the last write. The caller must call endWrite before it
// begins another. As in Kafka, the write carries the start offset from before its changes.
func (m *machine) beginWrite() (w sharecoordinator.State) {
	m.writes++
	var complete int64
	for i := range m.spans {
		if s := &m.spans[i]; s.state.done() || s.write != 0 && s.next.done() {
			complete += s.len()
		}
	}
	w.StartOffset = m.start
	w.CompleteCount = int32(min(complete, math.MaxInt32))
	w.Batches = m.changes
	m.changes = nil
	return w
}

// endWrite applies the acknowledgements of the write that has begun, or undoes them if it failed.
// Their records are then still locked, unless the locks have expired meanwhile.
func (m *machine) endWrite(err error) {
	for i := range m.spans {
		switch s := &m.spans[i]; {
		case s.write != m.writes:
		case err == nil:
			s.unlock(s.next)
		default:
			s.write = 0
			s.next = 0
			s.rejected = false
		}
	}
	m.settle()
}

// expire releases the expired locks, except those with an acknowledgement in flight. It returns the
// number of their records.
func (m *machine) expire(l *Limits, now time.Time) (records int64) {
	for i := range m.spans {
		if s := &m.spans[i]; s.state == acquired && s.write == 0 && !s.deadline.After(now) {
			s.unlock(l.released(s.count))
			m.note(s, s.state)
			records += s.len()
		}
	}
	m.settle()
	return records
}

// abandon ends the locks of the members whose sessions have ended.
func (m *machine) abandon(ended func(member string) bool, l *Limits, now time.Time) {
	for i := range m.spans {
		if s := &m.spans[i]; s.state == acquired && ended(s.owner) {
			s.deadline = now
		}
	}
	m.expire(l, now)
}

// nextDeadline returns when the next lock expires, or the zero time.
func (m *machine) nextDeadline() (t time.Time) {
	for i := range m.spans {
		s := &m.spans[i]
		if s.state == acquired && s.write == 0 && (t.IsZero() || s.deadline.Before(t)) {
			t = s.deadline
		}
	}
	return t
}

// A Dead is a range of records that need dead-letter records.
type Dead struct {
	First, Last int64
	Count       int16 // of deliveries
	Rejected    bool  // by a member; otherwise they have reached the delivery limit
}

// dead returns the records that need dead-letter records, in order.
func (m *machine) dead() (list []Dead) {
	for i := range m.spans {
		if s := &m.spans[i]; s.state == archiving {
			list = append(list, Dead{s.first, s.last, s.count, s.rejected})
		}
	}
	return list
}

// archive archives the records that dead returned.
func (m *machine) archive(list []Dead) {
	runs := make([]run, len(list))
	for i, d := range list {
		runs[i] = run{first: d.First, last: d.Last}
	}
	m.update(runs, func(s *span, _ int8) {
		s.state = archived
		s.rejected = false
		m.note(s, archived)
	})
	m.settle()
}

// counts classifies the offsets up to the end of the readable log.
func (m *machine) counts(logEnd int64) protocol.QueueCounts {
	c := protocol.QueueCounts{Start: m.start, End: max(m.end, logEnd)}
	c.Waiting = c.End - m.end
	for i := range m.spans {
		switch s := &m.spans[i]; {
		case s.state == acquired:
			c.Locked += s.len()
		case s.state == archiving:
			c.Dying += s.len()
		case s.state.done():
			c.Done += s.len()
		case s.count > 0:
			c.Retried += s.len()
		default:
			c.Waiting += s.len()
		}
	}
	return c
}
