package idempotence

import (
	"cmp"
	"slices"

	"oncelog/protocol"
)

// maxJournalEntries limits a journal while the high watermark stalls.
const maxJournalEntries = 1024

// A journal can undo the batches above the high watermark. A replica that loses them in a leader
// change then need not replay its log from the last snapshot, which would delay the failover.
type journal struct {
	on      bool
	floor   int64 // every applied batch at or above this offset has an entry
	entries []journalEntry
}

// A journalEntry is the state of a producer before one batch.
type journalEntry struct {
	lastOffset int64
	producerID int64
	before     producer
}

// StartJournal lets Rollback undo the batches that are applied from now on. end is the log end
// offset. Reset and Restore stop the journal.
func (t *Table) StartJournal(end int64) {
	if !t.journal.on {
		t.journal = journal{on: true, floor: end}
	}
}

func (j *journal) record(h *protocol.BatchHeader, before *producer) {
	if !j.on {
		return
	}
	if len(j.entries) == maxJournalEntries {
		j.drop(maxJournalEntries / 2)
	}
	j.entries = append(j.entries, journalEntry{h.LastOffset(), h.ProducerID, *before})
}

// commit drops the entries below the high watermark.
func (j *journal) commit(highWatermark int64) {
	n := 0
	for n < len(j.entries) && j.entries[n].lastOffset < highWatermark {
		n++
	}
	if n > 0 {
		j.drop(n)
	}
}

func (j *journal) drop(n int) {
	j.floor = j.entries[n-1].lastOffset + 1
	j.entries = slices.Delete(j.entries, 0, n)
	if len(j.entries) == 0 && n > 64 {
		j.entries = nil // a burst must not pin its memory
	}
}

// Rollback undoes the batches at or above offset and cancels all verifications. If the journal does
// not reach back that far, it reports false and changes nothing.
func (t *Table) Rollback(offset int64) bool {
	j := &t.journal
	if !j.on || offset < j.floor {
		return false
	}
	for n := len(j.entries); n > 0 && j.entries[n-1].lastOffset >= offset; n-- {
		e := j.entries[n-1]
		j.entries = j.entries[:n-1]
		*t.producer(e.producerID) = e.before
		if e.before == *newProducer() {
			delete(t.producers, e.producerID)
		}
	}
	t.verifications = nil
	t.ongoing = slices.DeleteFunc(t.ongoing, func(o openTxn) bool { return o.first >= offset })
	t.unreplicated = slices.DeleteFunc(t.unreplicated,
		func(u unreplicatedTxn) bool { return u.last >= offset })
	for id, p := range t.producers { // reopen the transactions that have lost their marker
		i, found := slices.BinarySearchFunc(t.ongoing, p.txnFirst,
			func(o openTxn, first int64) int { return cmp.Compare(o.first, first) })
		if p.txnFirst != none && !found {
			t.ongoing = slices.Insert(t.ongoing, i, openTxn{p.txnFirst, id, p.appended})
		}
	}
	return true
}
