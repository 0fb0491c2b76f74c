package lane

import (
	"encoding/json"
	"iter"
	"math"
	"slices"
	"time"
)

// A source is a stage without upstream stages. Its watermark is the latest time of its records. A
// lane passes its watermark to all partitions of its marked streams, behind the records that it has
// sent. There the watermark is the least of all upstream lanes.
//
// A source lane that is idle says so at intervals, and its watermark goes on with the wall clock.
// Each such notice raises the lane to where the active ones are at that offset. So a lane that dies
// while it is idle holds the watermark back again. A watermark of 0 is unknown.

const (
	// markInterval is the least time between two marks of an active lane. Each touches every
	// partition of its streams.
	markInterval = 100 * time.Millisecond
	// restInterval is the least time between two commits of a lane with neither records nor timers.
	restInterval = time.Second

	maxLanes = 1 << 20
)

// A Mark is what a lane knows of one upstream lane.
type Mark struct {
	Millis int64 `json:"time"`
	Idle   bool  `json:"idle,omitempty"`
	// Fresh means that it was idle after this lane has last called itself so.
	Fresh bool `json:"fresh,omitempty"`
}

// A notice is the value of a record with markKey.
type notice struct {
	Stage  string `json:"stage"`
	Lane   int32  `json:"lane"`
	Lanes  int32  `json:"lanes"`
	Millis int64  `json:"time"`
	Idle   bool   `json:"idle,omitempty"`
	Sent   int64  `json:"sent,omitempty"` // the bundles of the lane in this partition

	offset int64
}

// watermarks is the state that a session does not store.
type watermarks struct {
	notices []notice      // the notices that were read and are not committed
	quiet   time.Duration // from NoteQuiet; 0 once it is used
	sent    sentMark
}

type sentMark struct {
	millis   int64
	idle     bool
	atMillis int64
}

func (s *Session) collectMarks(records []Record) {
	for i := 0; i < len(records) && s.stage.Upstream != nil; i++ {
		if string(records[i].Key) != markKey {
			continue
		}
		n := notice{offset: records[i].Offset}
		if json.Unmarshal(records[i].Value, &n) == nil && n.Lane >= 0 && n.Lane < n.Lanes &&
			n.Lanes <= maxLanes && slices.Contains(s.stage.Upstream, n.Stage) {
			s.watermarks.notices = append(s.watermarks.notices, n)
		}
	}
}

// MayIdle reports whether the driver should call NoteQuiet.
func (s *Stage) MayIdle() bool { return s.Timed && s.Upstream == nil && s.Idle >= 0 }

// Drained returns the input offset up to which the session has read, and reports whether it has
// committed all records before that.
func (s *Session) Drained() (next int64, ok bool) {
	return s.next, len(s.batches) == 0 && len(s.buffer) == 0
}

// NoteQuiet takes the time since the lane's last record, which is at least Stage.Idle. The driver
// must just have seen that the input ends where the session has drained it.
func (s *Session) NoteQuiet(d time.Duration) {
	if s.stage.Marked != nil || s.timers != nil && s.timers.Len() > 0 {
		s.watermarks.quiet = max(d, 1)
	}
}

// raise moves the watermark of a source, but not beyond the wall clock. Otherwise one wrong
// timestamp would make all later records late.
func (s *Session) raise(p *Progress, millis int64) {
	if !s.Simulated {
		millis = min(millis, s.NowMillis)
	}
	p.Watermark = max(p.Watermark, millis)
}

// advance brings the watermark of tx up to date with a batch.
func (s *Session) advance(tx *Transaction, b *batch) {
	defer s.applyNotices(tx)
	if b.timeMillis == 0 {
		return
	}
	tx.HasTime = true
	if !s.stage.Timed || s.stage.Upstream != nil {
		return
	}
	tx.progress.QuietMillis = 0
	// A time ahead of the clock would make the rest of a backlog late. So it counts only once the
	// clock has reached it, and only if all records since were ahead too.
	switch p := &tx.progress; {
	case s.Simulated:
		s.raise(p, b.timeMillis)
	case b.processed.pastMillis > 0:
		s.raise(p, b.processed.pastMillis)
		p.AheadMillis = b.processed.aheadMillis
	case p.AheadMillis <= s.NowMillis:
		s.raise(p, p.AheadMillis)
		p.AheadMillis = b.processed.aheadMillis
	default:
		p.AheadMillis = min(p.AheadMillis, b.processed.aheadMillis)
	}
}

// applyNotices applies those below the input offset of tx.
func (s *Session) applyNotices(tx *Transaction) {
	p := &tx.progress
	for _, n := range s.watermarks.notices[tx.notices:] {
		if n.offset >= p.Next {
			break
		}
		if tx.notices == 0 {
			p.Upstream = cloneMarks(p.Upstream)
		}
		tx.notices++
		s.applyNotice(p, n)
	}
}

func cloneMarks(all map[string][]Mark) map[string][]Mark {
	clone := map[string][]Mark{}
	for name, marks := range all {
		clone[name] = slices.Clone(marks)
	}
	return clone
}

// advanceIdle lets the watermark of a quiet source follow the wall clock.
func (s *Session) advanceIdle(tx *Transaction) {
	p := &tx.progress
	tx.Idle = true
	if p.AheadMillis <= s.NowMillis {
		s.raise(p, p.AheadMillis)
		p.AheadMillis = 0
	}
	// The lane may have had its records before a later stage needed a watermark.
	if p.Watermark == 0 && p.AheadMillis == 0 && (s.Simulated || p.TimeMillis <= s.NowMillis) {
		s.raise(p, p.TimeMillis)
	}
	idle := s.stage.Idle.Milliseconds()
	passed := s.watermarks.quiet.Milliseconds() - max(p.QuietMillis, idle)
	p.QuietMillis = max(p.QuietMillis, s.watermarks.quiet.Milliseconds())
	millis := p.Watermark + passed
	if !s.Simulated {
		millis = min(millis, s.NowMillis-idle)
	}
	if p.Watermark > 0 {
		s.raise(p, millis)
	}
}

func (s *Session) applyNotice(p *Progress, n notice) {
	marks := p.Upstream[n.Stage]
	marks = append(marks, make([]Mark, max(0, int(n.Lanes)-len(marks)))...)
	p.Upstream[n.Stage] = marks
	m := &marks[n.Lane]
	*m = Mark{max(m.Millis, n.Millis), n.Idle, n.Idle}
	if n.Idle {
		m.Millis = max(m.Millis, s.leaderOfIdle(p, n.Stage))
	}
	least := int64(math.MaxInt64)
	for _, other := range s.marks(p) {
		least = min(least, other.Millis)
	}
	p.Watermark = max(p.Watermark, least)
}

// leaderOfIdle returns the watermark of the slowest active lane. If all are idle, it returns that
// of the fastest.
//
// A lane that is no source says that it is idle from what it has read, which may be old. So it does
// not follow a stage whose watermarks it will get itself, perhaps after more records, and it waits
// while such a stage is active.
func (s *Session) leaderOfIdle(p *Progress, idleStage string) int64 {
	slowest := int64(math.MaxInt64)
	fastest := int64(0)
	for stage, m := range s.marks(p) {
		if !slices.Contains(s.stage.Covered[idleStage], stage) {
			fastest = max(fastest, m.Millis)
		} else if !m.Idle {
			return 0
		}
		if !m.Idle {
			slowest = min(slowest, m.Millis)
		}
	}
	return min(slowest, fastest)
}

// marks yields those of all upstream lanes, with their stages. A stage that has sent none counts as
// one unknown lane.
func (s *Session) marks(p *Progress) iter.Seq2[string, *Mark] {
	return func(yield func(string, *Mark) bool) {
		for _, name := range s.stage.Upstream {
			marks := p.Upstream[name]
			if len(marks) == 0 {
				marks = make([]Mark, 1)
			}
			for i := range marks {
				if !yield(name, &marks[i]) {
					return
				}
			}
		}
	}
}

// passed returns the watermark that the lane passes on. Timers that are due may yet send records.
func (s *Session) passed(p *Progress, q *timerQueue) int64 {
	millis := p.Watermark
	if due, ok := s.firstDue(q, millis); ok && s.stage.Clock == EventTime {
		millis = due.atMillis - 1
	}
	return max(0, millis-s.stage.HoldBack.Milliseconds())
}

// markDueAt returns when the lane must pass on a watermark that it has held back, if it has one.
func (s *Session) markDueAt(p *Progress, q *timerQueue) (millis int64, ok bool) {
	sent := s.watermarks.sent
	if s.Simulated || sent.atMillis > s.NowMillis { // the clock has gone back
		sent.atMillis = 0
	}
	return sent.atMillis + markInterval.Milliseconds(),
		s.stage.Marked != nil && s.passed(p, q) > sent.millis
}

// writeMark passes the watermark on, if that is due.
func (s *Session) writeMark(tx *Transaction) {
	p := &tx.progress
	if s.stage.Marked == nil {
		return
	}
	// A lane that lags reads old notices, and is not idle.
	if _, drained := s.Drained(); drained && s.stage.Upstream != nil && p.Next >= s.end {
		tx.Idle = s.takeFresh(p)
	}
	// A lane with timers will send records without any input.
	idle := tx.Idle && p.Timers == 0
	at, due := s.markDueAt(p, tx.timers)
	wakes := tx.sent.idle && (tx.HasTime || p.Timers > 0)
	if !idle && !wakes && (!due || at > s.NowMillis) {
		return
	}
	tx.sent = sentMark{s.passed(p, tx.timers), idle, s.NowMillis}
	n := notice{
		Stage: s.stage.Name, Lane: s.partition, Lanes: s.claim.Lanes, Millis: tx.sent.millis,
		Idle: idle,
	}
	for _, topic := range s.stage.Marked {
		if s.stage.Bundled[topic] == 0 {
			tx.Out.Add(Route{topic, AllPartitions}, Meta{}, []byte(markKey), []byte(mustJSON(n)))
			continue
		}
		for i, sent := range p.Sent[topic] {
			numbered := n
			numbered.Sent = sent
			tx.Out.Add(Route{topic, int32(i)}, Meta{}, []byte(markKey), []byte(mustJSON(numbered)))
		}
	}
}

// takeFresh reports whether each upstream lane was idle since the last call that returned true.
func (s *Session) takeFresh(p *Progress) bool {
	for _, m := range s.marks(p) {
		if !m.Fresh {
			return false
		}
	}
	p.Upstream = cloneMarks(p.Upstream)
	for _, m := range s.marks(p) {
		m.Fresh = false
	}
	return true
}
