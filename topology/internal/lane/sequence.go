package lane

import (
	"fmt"
	"maps"
	"math"
	"slices"
)

// A lane numbers the bundles that it sends to each partition, and their reader expects each number
// once. So the reader notices if the writer's log or the stream has gone back alone, which a power
// failure or the restore of one topic can cause.

// A receipt is for a bundle that has been read, or for a watermark, which must not close a window
// across a gap.
type receipt struct {
	writer   string // STAGE/LANE
	sequence int64  // of the bundle, or of the one after the watermark
	next     int64  // the sequence that must follow
	offset   int64
}

func writerName(stage string, lane int32) string { return fmt.Sprint(stage, "/", lane) }

// receipts are the state of a lane that reads bundles.
type receipts struct {
	next    map[string]int64 // like Progress.Received, for all that has been read
	partial bool             // like Progress.Partial, when the session began
	pending []receipt        // not committed
}

// declareSequences adds the declared streams to Progress.Sent, and reports whether any was missing.
func (s *Session) declareSequences() (added bool) {
	p := &s.progress
	for _, topic := range s.stage.Sends {
		if n := s.stage.Bundled[topic]; n > 0 && len(p.Sent[topic]) != int(n) {
			p.sequencesOf(topic, n)
			added = true
		}
	}
	return added
}

// prepareSequences gives tx its own copy of Progress.Sent. A stream that the program no longer has
// misses this transaction, and so a number.
func (s *Session) prepareSequences(tx *Transaction) {
	sent := map[string][]int64{}
	for topic, numbers := range tx.progress.Sent {
		sent[topic] = slices.Clone(numbers)
		if s.stage.Bundled[topic] > 0 {
			continue
		}
		for i := range numbers {
			sent[topic][i]++
		}
	}
	tx.progress.Sent = sent
}

// sequencesOf returns the entry of p.Sent for a stream with n partitions, and adds a missing one.
func (p *Progress) sequencesOf(topic string, n int32) []int64 {
	if p.Sent == nil {
		p.Sent = map[string][]int64{}
	}
	if len(p.Sent[topic]) != int(n) {
		p.Sent[topic] = make([]int64, n)
	}
	return p.Sent[topic]
}

// receiveAll unpacks bundles, and checks them and the notices that were read with them in order.
func (s *Session) receiveAll(records []Record, notices []notice) ([]Record, error) {
	receiveNotices := func(end int64) error {
		for ; len(notices) > 0 && notices[0].offset < end; notices = notices[1:] {
			n := notices[0]
			err := s.receive(receipt{writerName(n.Stage, n.Lane), n.Sent, n.Sent, n.offset})
			if err != nil {
				return err
			}
		}
		return nil
	}
	records, err := unbundle(records, func(r receipt) error {
		if err := receiveNotices(r.offset); err != nil {
			return err
		}
		return s.receive(r)
	})
	if err != nil {
		return nil, err
	}
	return records, receiveNotices(math.MaxInt64)
}

// receive returns an error unless r has the next number of its writer.
func (s *Session) receive(r receipt) error {
	want, known := s.receipts.next[r.writer]
	if r.sequence != want && (known || !s.receipts.partial) {
		problem := describeBreak(r, want)
		if !s.stage.SkipDeleted {
			return Fatalf("%s; to compute the results again, rename both stages and all that "+
				"streams connect with them; to continue with the wrong results, set "+
				"Options.SkipDeleted or TOPOLOGY_SKIP_DELETED=true", problem)
		}
		s.Warnings = append(s.Warnings, problem)
		s.Skipped += max(0, r.sequence-want)
	}
	s.receipts.next[r.writer] = r.next
	s.receipts.pending = append(s.receipts.pending, r)
	return nil
}

func describeBreak(r receipt, want int64) string {
	if r.sequence < want {
		return fmt.Sprintf("from offset %d on, records would count twice: the log of lane %s has "+
			"gone back, as after a power failure or the restore of one topic", r.offset, r.writer)
	}
	return fmt.Sprintf("records of lane %s are missing before offset %d: the stream has lost "+
		"them, or that lane has run in a program without this stage", r.writer, r.offset)
}

// applyReceipts applies those below the input offset of tx.
func (s *Session) applyReceipts(tx *Transaction) {
	p := &tx.progress
	for _, r := range s.receipts.pending {
		if r.offset >= p.Next {
			break
		}
		if tx.receipts == 0 {
			p.Received = cloneNumbers(p.Received)
		}
		tx.receipts++
		p.Received[r.writer] = r.next
	}
}

func cloneNumbers(numbers map[string]int64) map[string]int64 {
	clone := make(map[string]int64, len(numbers))
	maps.Copy(clone, numbers)
	return clone
}

// excuseWriters reports whether it has changed the progress. One start with SkipDeleted must
// suffice, although some writers may send their next bundle only later.
func (s *Session) excuseWriters() bool {
	if !s.stage.SkipDeleted || !s.stage.ReadsBundles() {
		return false
	}
	s.forgetWriters()
	return true
}

// forgetWriters makes a lane that leaves input out accept any next bundle of each writer.
func (s *Session) forgetWriters() {
	s.progress.Received = nil
	s.progress.Partial = s.stage.ReadsBundles()
}
