package lane

import (
	"fmt"
	"slices"
	"sort"
	"time"

	"oncelog/topology/internal/table"
)

// A Session is one period of ownership of a lane, from a claim to the first error.
type Session struct {
	// Restored is the number of log records that Open read.
	Restored int

	// Audit makes Prepare verify that commit functions are deterministic and leave table values
	// unmodified. It calls them twice.
	Audit bool

	// Warnings describe what Open and Feed have skipped at the program's request, and Skipped
	// counts the offsets. The driver resets both.
	Warnings []string
	Skipped  int64

	// NowMillis is the wall time. The driver sets it before each call of Ready and Prepare.
	NowMillis int64

	// Simulated means that the wall time bounds no event time, and that no watermark is delayed.
	Simulated bool

	stage     *Stage
	partition int32
	table     table.Table
	claim     Claim
	shape     string   // the stage's, encoded
	progress  Progress // last confirmed commit
	attempts  int64

	preparedMillis int64 // NowMillis at the last Prepare

	// Invariant: batches[i].id == progress.ID+1+i. Only batches[:started] have their records; the
	// others are cuts of an earlier session.
	batches []*batch
	started int

	buffer []Record // input that is in no batch yet
	next   int64    // input offset after buffer
	end    int64    // of the input, at the last read
	// unshared means that no batch has records in the array of buffer.
	unshared bool

	timers     *timerQueue // as of progress; nil unless the stage has timers
	firings    retries
	watermarks watermarks
	receipts   receipts

	// lastSealed means that the session ends after its sealed batch; see checkIDs.
	lastSealed bool
}

// resume continues from the progress that Open restored.
func (s *Session) resume() {
	p := &s.progress
	s.shape = mustJSON(s.stage.Shape)
	s.next = p.Next
	s.receipts = receipts{next: cloneNumbers(p.Received), partial: p.Partial}
	for i, end := range p.Cuts {
		s.batches = append(s.batches, &batch{id: p.ID + 1 + int64(i), end: end, count: p.Counts[i]})
	}
	if p.Sealed {
		s.batches[0].sealed = true
		s.batches[0].dead = p.Dead
	}
}

// Progress returns the last confirmed progress.
func (s *Session) Progress() Progress { return s.progress }

// InFlight returns the number of batches between cut and commit.
func (s *Session) InFlight() int { return s.started }

// NextRead returns the offset at which to read input, once Cut has returned nil. ok is false while
// all slots are taken, which is the only back-pressure.
func (s *Session) NextRead() (from int64, ok bool) { return s.next, s.started < s.stage.Depth }

// Feed takes the result of the read that NextRead requested.
func (s *Session) Feed(c Chunk, err error) error {
	if err != nil { // the next claim finds out why an offset is out of range
		return fmt.Errorf("read at offset %d: %w", s.next, err)
	}
	known := len(s.watermarks.notices)
	s.collectMarks(c.Records)
	records := slices.DeleteFunc(c.Records, IsInternal) // the input may be a lane log
	if s.stage.ReadsBundles() {
		records, err = s.receiveAll(records, s.watermarks.notices[known:])
		if err != nil {
			return err
		}
	}
	s.unshared = len(s.buffer) == 0
	if len(s.buffer) > 0 {
		records = append(s.buffer, records...)
	}
	s.buffer = records
	s.next = c.Next
	s.end = c.End
	return nil
}

// Cut starts the next batch and returns its first attempt. It returns nil if no slot is free or
// more input is needed.
func (s *Session) Cut() (*Attempt, error) {
	if s.started >= s.stage.Depth || s.started == len(s.batches) && !s.addCut() {
		return nil, nil
	}
	b := s.batches[s.started]
	if s.next < b.end {
		return nil, nil
	}
	n := indexOf(s.buffer, b.end)
	// Only a sealed batch may have had effects. Any other continues with what compaction has left.
	if n > b.count || n < b.count && b.sealed {
		return nil, Fatalf("cannot replay batch %d, which ends before offset %d: it had %d "+
			"records, and has %d after compaction, retention or truncation; %s",
			b.id, b.end, b.count, n, RenameAdvice)
	}
	if n == 0 {
		s.dropCut()
		return s.Cut()
	}
	b.count = n
	b.records = s.buffer[:n:n]
	if n == len(s.buffer) && s.unshared {
		b.reusable = s.buffer
	}
	s.unshared = false
	s.buffer = s.buffer[n:]
	b.first = b.records[0].Offset
	b.last = b.records[n-1].Offset
	b.read = b.last + 1
	b.epoch = b.records[n-1].Epoch
	b.fingerprint = fingerprintOf(&b.records[n-1])
	if len(s.buffer) == 0 {
		s.buffer = nil
	}
	s.started++
	return s.newAttempt(b, b.live(), 0), nil
}

// dropCut removes the first batch that has not started, and closes the gap in the ids.
func (s *Session) dropCut() {
	s.batches = slices.Delete(s.batches, s.started, s.started+1)
	for _, b := range s.batches[s.started:] {
		b.id--
	}
}

// addCut ends a new batch within the buffer, unless that is empty.
func (s *Session) addCut() bool {
	n := min(len(s.buffer), s.stage.Records)
	end := s.next
	if n == 0 {
		return false
	}
	if n < len(s.buffer) {
		// A batch has whole bundles, and at least one.
		end = max(s.buffer[n].Offset, s.buffer[0].Offset+1)
		n = indexOf(s.buffer, end)
	}
	id := s.progress.ID + 1 + int64(len(s.batches))
	s.batches = append(s.batches, &batch{id: id, end: end, count: n})
	return true
}

// indexOf returns the number of records before offset.
func indexOf(records []Record, offset int64) int {
	return sort.Search(len(records), func(i int) bool { return records[i].Offset >= offset })
}

func (s *Session) newAttempt(b *batch, records []Record, delay time.Duration) *Attempt {
	s.attempts++
	return &Attempt{
		BatchID: b.id, Partition: s.partition, Claim: s.claim.Offset, Number: s.attempts,
		Records: records, Delay: delay, stage: s.stage,
	}
}

// Finish takes the outcome of an attempt. It returns the batch's next attempt, if it needs one.
func (s *Session) Finish(a *Attempt, result any, err error) *Attempt {
	b := s.batches[a.BatchID-s.progress.ID-1]
	if err == nil && len(b.suspects) == 0 {
		b.noteSuccess(a, result)
		return nil
	}
	delay := b.noteOutcome(s.stage, err)
	switch {
	case b.fatal != nil:
		return nil
	case len(b.suspects) > 0:
		return s.newAttempt(b, b.suspects[:1], delay)
	default:
		return s.newAttempt(b, b.live(), delay)
	}
}
