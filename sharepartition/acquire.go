package sharepartition

import (
	"sort"
	"time"
)

// A Demand holds the limits of one fetch from a share partition.
type Demand struct {
	MaxRecords int64
	// BatchSize is the number of records after which a new range begins, at the next log batch.
	BatchSize int64
	// Exact makes MaxRecords a limit (KIP-1206). Otherwise whole batches are acquired beyond it.
	Exact bool
}

// Acquired is a range of records that a fetch has locked.
type Acquired struct {
	First, Last int64
	Count       int16 // of deliveries, including this one
}

// A logBatch is the offset range of a batch in the log.
type logBatch struct {
	first, last int64
	aborted     bool // and hidden by read_committed
	pos, end    int  // its bytes in the slice that was read
}

// batchAt returns the last batch that starts at or before offset.
func batchAt(batches []logBatch, offset int64) logBatch {
	i := sort.Search(len(batches), func(i int) bool { return batches[i].first > offset })
	return batches[max(i-1, 0)]
}

// next returns the first offset to deliver. It reports false if the lock limit forbids that.
func (m *machine) next(l *Limits) (offset int64, ok bool) {
	for i := range m.spans {
		if m.spans[i].state == available {
			return m.spans[i].first, true
		}
	}
	return m.end, m.end-m.start < l.MaxLocks
}

// horizon returns the last offset that acquire could use if the log resumes at from.
func (m *machine) horizon(from int64, d Demand, l *Limits) int64 {
	left := d.MaxRecords
	last := from
	for i := m.find(from); i < len(m.spans) && left > 0; i++ {
		if s := &m.spans[i]; s.state == available {
			first := max(s.first, from)
			last = s.last
			if d.Exact || s.count == 0 {
				last = min(last, first+left-1)
			}
			left -= last - first + 1
		}
	}
	left = min(left, l.MaxLocks-(m.end-m.start))
	if left > 0 {
		return max(m.end, from) + left - 1
	}
	return last
}

// acquire locks records of batches for a member, redeliveries first. The batches are consecutive in
// the log, and the first is the one that a read at next returns.
func (m *machine) acquire(
	member string, d Demand, batches []logBatch, l *Limits, now time.Time,
) []Acquired {
	m.skip(batches)
	lock := condition{state: acquired, owner: member, deadline: now.Add(l.LockDuration)}
	runs, left := m.chooseAvailable(d, batches, l)
	var got []Acquired
	m.update(runs, func(s *span, _ int8) {
		s.state = lock.state
		s.owner = lock.owner
		s.deadline = lock.deadline
		s.count++
		got = append(got, Acquired{s.first, s.last, s.count})
	})
	left = min(left, l.MaxLocks-(m.end-m.start))
	if left > 0 {
		from := len(m.spans)
		lock.count = 1
		d.MaxRecords = left
		m.acquireNew(lock, d, batches)
		for _, s := range m.spans[from:] {
			if s.state == acquired {
				got = append(got, Acquired{s.first, s.last, s.count})
			}
		}
	}
	m.settle()
	return got
}

// skip archives the available offsets that compaction has removed in front of batches, and those of
// aborted transactions.
func (m *machine) skip(batches []logBatch) {
	runs := append(make([]run, 0, 4), run{last: batches[0].first - 1})
	for _, b := range batches {
		if b.aborted && b.first < m.end {
			runs = append(runs, run{first: b.first, last: b.last})
		}
	}
	m.update(runs, func(s *span, _ int8) {
		if s.state == available {
			s.state = archived
		}
	})
	m.extend(batches[0].first-1, condition{state: archived})
	m.settle()
}

// chooseAvailable returns the offsets below the end to acquire, and how many more may follow.
//
// A record that fails repeatedly may be crashing its consumers. So from half the delivery limit on,
// its batch is delivered alone and in ever smaller parts, and the last delivery has only that
// record. This keeps its neighbors from reaching the limit with it.
func (m *machine) chooseAvailable(
	d Demand, batches []logBatch, l *Limits,
) (runs []run, left int64) {
	logLast := batches[len(batches)-1].last
	careful := max(2, (l.DeliveryLimit+1)/2)
	left = d.MaxRecords
	for i := 0; i < len(m.spans) && left > 0 && m.spans[i].first <= logLast; i++ {
		s := &m.spans[i]
		if s.state != available {
			continue
		}
		last := min(s.last, logLast)
		if d.Exact {
			last = min(last, s.first+left-1)
		} else if s.count == 0 {
			last = min(last, max(s.first, batchAt(batches, s.first+left-1).last))
		}
		if s.count < careful {
			runs = append(runs, run{first: s.first, last: last})
			left = left - (last - s.first + 1)
			if last < s.last {
				return runs, 0
			}
			continue
		}
		if len(runs) == 0 {
			part := max(1, s.size>>(s.count-careful+1))
			if s.count >= l.DeliveryLimit-1 {
				part = 1
			}
			runs = append(runs, run{first: s.first, last: min(last, s.first+part-1)})
		}
		return runs, 0
	}
	return runs, left
}

// acquireNew moves the end to that of the log batch that holds record number d.MaxRecords, and puts
// the records in condition lock.
func (m *machine) acquireNew(lock condition, d Demand, batches []logBatch) {
	target := m.end + d.MaxRecords - 1
	last := m.end - 1 // of the range that is being collected
	for _, b := range batches {
		if b.first > target {
			break
		}
		if b.last < m.end {
			continue
		}
		if b.aborted || !d.Exact && last-m.end+1 >= d.BatchSize {
			m.extend(last, lock)
		}
		last = b.last
		if b.aborted {
			m.extend(last, condition{state: archived})
		}
	}
	m.extend(last, lock)
	if d.Exact {
		m.update([]run{{first: target + 1, last: max(last, target+1)}}, func(s *span, _ int8) {
			if s.state == acquired {
				s.unlock(available)
				s.count = 0
			}
		})
	}
}
