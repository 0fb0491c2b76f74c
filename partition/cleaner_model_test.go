package partition

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"oncelog/controlmarkers"
	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/protocol"
)

// producedRecord is a record as it was produced.
type producedRecord struct {
	key, value string
	tombstone  bool
	aborted    bool
	open       bool // its transaction has not ended
}

// cleanerModel applies random operations to a compacted partition and tracks every record.
type cleanerModel struct {
	t    *testing.T
	rng  *rand.Rand
	n    *node
	p    *Partition
	now  time.Time
	disk *vfs.Mem

	records map[int64]producedRecord // by offset
	epochs  map[int64]int16          // by producer ID
	next    map[int64]int32          // next sequence number, by producer ID
	last    map[int64]spec           // each producer's last batch, unless a marker followed
	txn     map[int64][]int64        // offsets of open transactions
	// cleaned is the time of each offset's first compaction. A tombstone must stay readable for
	// delete.retention.ms after that.
	cleaned map[int64]time.Time
}

const (
	modelRetention = 10_000 // delete.retention.ms
	modelProducers = 3      // of each kind; idempotent IDs start at 1, transactional ones at 101
)

func newCleanerModel(
	t *testing.T, fsys vfs.FS, disk *vfs.Mem, seed uint64, dirtyRatio string,
) *cleanerModel {
	m := &cleanerModel{
		t: t, rng: rand.New(rand.NewPCG(seed, 3)), now: start, disk: disk,
		records: map[int64]producedRecord{}, epochs: map[int64]int16{},
		next: map[int64]int32{}, last: map[int64]spec{}, txn: map[int64][]int64{},
		cleaned: map[int64]time.Time{},
	}
	m.n = open(t, fsys, compactedTopic(t, 900, "index.interval.bytes", "200",
		"min.cleanable.dirty.ratio", dirtyRatio, "delete.retention.ms", fmt.Sprint(modelRetention)))
	m.p = m.n.lead()
	return m
}

func (m *cleanerModel) step() {
	switch k := m.rng.IntN(20); {
	case k < 6:
		m.produce(0)
	case k < 10:
		m.produce(1 + m.rng.Int64N(modelProducers))
	case k < 15:
		m.produce(101 + m.rng.Int64N(modelProducers))
	case k < 18:
		m.endTxn(101 + m.rng.Int64N(modelProducers))
	default:
		m.now = m.now.Add(time.Duration(m.rng.Int64N(modelRetention)) * time.Millisecond)
	}
}

func (m *cleanerModel) produce(pid int64) {
	s := spec{
		pid: pid, epoch: m.epochs[pid], seq: m.next[pid], txn: pid > 100,
		codec: protocol.Codec(m.rng.IntN(5) * m.rng.IntN(2)),
	}
	base := protocol.BatchSpec{
		Codec: s.codec, BaseTimestamp: m.now.UnixMilli(), MaxTimestamp: -1, ProducerID: -1,
		ProducerEpoch: -1, BaseSequence: -1, Transactional: s.txn,
	}
	if pid > 0 {
		base.ProducerID = pid
		base.ProducerEpoch = s.epoch
		base.BaseSequence = s.seq
	}
	var records []protocol.Record
	var list []producedRecord
	for range 1 + m.rng.IntN(4) {
		w := producedRecord{
			key:   fmt.Sprintf("key %d", m.rng.IntN(12)),
			value: fmt.Sprintf("%d %0*d", m.rng.Uint32(), m.rng.IntN(80), 0), open: s.txn,
		}
		r := protocol.Record{
			TimestampDelta: m.rng.Int64N(10), Key: []byte(w.key), Value: []byte(w.value),
		}
		if m.rng.IntN(6) == 0 {
			w.tombstone = true
			w.value = ""
			r.Value = nil
		}
		records = append(records, r)
		list = append(list, w)
	}
	b, err := protocol.AppendBatch(nil, base, records)
	if err != nil {
		m.t.Fatal(err)
	}
	r := AppendRequest{Batch: b, Acks: -1, ExpectEpoch: -1, Now: m.now}
	if s.txn {
		r.Guard, _, err = m.p.Verify(pid, s.epoch, s.seq, true, m.now)
		if err != nil {
			m.t.Fatal(err)
		}
	}
	a, err := m.p.Append(r)
	if err != nil {
		m.t.Fatalf("producer %d: %v", pid, err)
	}
	for i, w := range list {
		m.records[a.BaseOffset+int64(i)] = w
		if s.txn {
			m.txn[pid] = append(m.txn[pid], a.BaseOffset+int64(i))
		}
	}
	if pid > 0 {
		s.n = len(list)
		m.next[pid] += int32(len(list))
		m.last[pid] = s
	}
}

func (m *cleanerModel) endTxn(pid int64) {
	if len(m.txn[pid]) == 0 {
		return
	}
	commit := m.rng.IntN(2) == 0
	m.epochs[pid]++
	_, err := m.p.WriteMarker(MarkerRequest{
		ProducerID: pid, Epoch: m.epochs[pid], Commit: commit, TransactionVersion: 2,
		ExpectEpoch: -1, Now: m.now,
	})
	if err != nil {
		m.t.Fatal(err)
	}
	for _, offset := range m.txn[pid] {
		w := m.records[offset]
		w.open = false
		w.aborted = !commit
		m.records[offset] = w
	}
	delete(m.txn, pid)
	delete(m.last, pid)
	m.next[pid] = 0
}

// clean compacts the log, often with an offset map that is too small.
func (m *cleanerModel) clean() {
	d, _, err := m.p.findDirty(m.now)
	if err != nil {
		m.t.Fatal(err)
	}
	if !d.needsCompaction(m.p.cfg.Load()) {
		return
	}
	c := m.n.env.cleaner
	must(m.t, m.p.cleaning.markCompacted(d.from, c.checkpoint))
	run := c.newCompaction(context.Background(), m.p, d, m.now.UnixMilli())
	if m.rng.IntN(3) == 0 {
		run.keys.Limit = 1 + m.rng.IntN(8)
	}
	end, err := run.run()
	if err != nil {
		m.t.Fatal(err)
	}
	if end <= d.from {
		m.t.Fatalf("no progress from %d", d.from)
	}
	m.p.cleaning.markCleaned(end)
	for offset := range m.records {
		if _, ok := m.cleaned[offset]; !ok && offset < d.to {
			m.cleaned[offset] = m.now
		}
	}
}

// consumedRecord is a record as a consumer received it.
type consumedRecord struct {
	offset int64
	key    string
	value  string
	null   bool
}

// consume reads the whole log like a consumer and returns the records and its final position.
func consume(t *testing.T, p *Partition, i Isolation) (list []consumedRecord, position int64) {
	t.Helper()
	for position = p.Offsets().Start; ; {
		batches, res, err := read(t, p, ReadRequest{
			Offset: position, Isolation: i, CurrentLeaderEpoch: -1, MinOne: true, MaxBytes: 500,
		})
		if err != nil {
			t.Fatal(err)
		}
		if len(batches) == 0 {
			return list, position
		}
		dropping := map[int64]bool{}
		waiting := slices.Clone(res.Aborted)
		for _, b := range batches {
			h := b.Header()
			waiting = slices.DeleteFunc(waiting, func(a AbortedTxn) bool {
				if a.FirstOffset > h.LastOffset() {
					return false
				}
				dropping[a.ProducerID] = true
				return true
			})
			if h.Control() {
				if m, ok, err := controlmarkers.Decode(b); err != nil {
					t.Fatal(err)
				} else if ok && !m.Commit {
					delete(dropping, h.ProducerID)
				}
			} else if !h.Transactional() || !dropping[h.ProducerID] {
				list = appendConsumed(t, list, b, &h, position)
			}
			position = h.LastOffset() + 1
		}
	}
}

func appendConsumed(
	t *testing.T, list []consumedRecord, b protocol.Batch, h *protocol.BatchHeader, from int64,
) []consumedRecord {
	t.Helper()
	must(t, b.CheckCRC())
	r := b.Records(1 << 20)
	defer r.Close()
	for r.Next() {
		rec := r.Record()
		if offset := h.BaseOffset + int64(rec.OffsetDelta); offset >= from {
			list = append(list, consumedRecord{
				offset, string(rec.Key), string(rec.Value), rec.Value == nil,
			})
		}
	}
	if r.Err() != nil {
		t.Fatal(r.Err())
	}
	return list
}

// check compares what consumers see with what was written.
func (m *cleanerModel) check(what string) {
	m.t.Helper()
	o := m.p.Offsets()
	stable := o.HW
	for _, offsets := range m.txn {
		stable = min(stable, offsets[0])
	}
	if o.LSO > stable || len(m.txn) == 0 && o.LSO != o.HW {
		m.t.Fatalf("%s: last stable offset %d, want %d; %+v", what, o.LSO, stable, o)
	}
	for _, i := range []Isolation{ReadCommitted, ReadUncommitted} {
		list, position := consume(m.t, m.p, i)
		bound := o.bound(i)
		// The batches just below an open transaction may have been removed, so the reader can stop
		// short of the last stable offset.
		if position != bound && (bound == o.HW || m.p.Readable(position, i) > 0) {
			m.t.Fatalf("%s: isolation %d reached offset %d of %d", what, i, position, bound)
		}
		got := map[string]consumedRecord{}
		next := int64(0)
		for _, s := range list {
			w, ok := m.records[s.offset]
			if !ok || w.key != s.key || w.value != s.value || w.tombstone != s.null ||
				s.offset < next {
				m.t.Fatalf("%s: %+v, want %+v (%v)", what, s, w, ok)
			}
			if i == ReadCommitted && (w.aborted || w.open) {
				m.t.Fatalf("%s: %+v was not committed: %+v", what, s, w)
			}
			next = s.offset + 1
			if !w.aborted && !w.open {
				got[s.key] = s
			}
		}
		m.checkLast(what, got, bound)
	}
}

// checkLast compares the last committed value of each key.
func (m *cleanerModel) checkLast(what string, got map[string]consumedRecord, bound int64) {
	m.t.Helper()
	want := map[string]int64{}
	for offset := range bound {
		if w, ok := m.records[offset]; ok && !w.aborted && !w.open {
			want[w.key] = offset
		}
	}
	for key, offset := range want {
		w := m.records[offset]
		s, ok := got[key]
		if ok && s.offset == offset {
			continue
		}
		if !w.tombstone || ok {
			m.t.Fatalf("%s: %s is %+v (%v), want %+v at %d", what, key, s, ok, w, offset)
		}
		if at, ok := m.cleaned[offset]; !ok || m.now.Sub(at) < modelRetention*time.Millisecond {
			m.t.Fatalf("%s: the tombstone of %s at %d was removed too early", what, key, offset)
		}
	}
}

// restart reopens the directory after a clean shutdown or a kill. A kill may also lose the newest
// snapshots.
func (m *cleanerModel) restart() {
	m.t.Helper()
	if m.rng.IntN(3) == 0 {
		m.n.close()
	} else {
		m.n.Abandon()
		m.disk = m.disk.CrashClone(nil)
		for range m.rng.IntN(3) {
			if n := len(m.p.producers.snapshots.offsets); n > 0 {
				_ = m.disk.Remove(m.p.path(m.p.producers.snapshots.offsets[n-1], log.ExtSnapshot))
				m.p.producers.snapshots.offsets = m.p.producers.snapshots.offsets[:n-1]
			}
		}
	}
	m.n = open(m.t, m.disk, m.n.topic)
	m.p = m.n.lead()
}

// checkProducers verifies that a retry of each producer's last batch is detected as a duplicate.
func (m *cleanerModel) checkProducers(what string) {
	m.t.Helper()
	end := m.p.Offsets().End
	for pid, s := range m.last {
		a, err := m.p.Append(s.request(m.t))
		if err != nil || !a.Duplicate {
			m.t.Fatalf("%s: producer %d's last batch %+v again: %+v, %v", what, pid, s, a, err)
		}
	}
	if got := m.p.Offsets().End; got != end {
		m.t.Fatalf("%s: end %d, was %d", what, got, end)
	}
}

// After any sequence of appends, compactions and restarts, readers find the last committed value of
// each key at its offset. Tombstones last long enough, aborted records stay hidden, and producers
// keep their state.
func TestCleaningKeepsLiveRecords(t *testing.T) {
	seeds := searchSize[uint64](4, 15, 60)
	removed := int64(0)
	for seed := range seeds {
		disk := vfs.NewMem()
		m := newCleanerModel(t, disk, disk, seed, "0.01")
		for round := range 12 {
			for range 10 + m.rng.IntN(20) {
				m.step()
			}
			before := m.p.Size()
			m.clean()
			removed += before - m.p.Size()
			what := fmt.Sprintf("seed %d, round %d", seed, round)
			m.check(what)
			if m.rng.IntN(3) == 0 {
				m.restart()
				m.check(what + ", restarted")
				m.checkProducers(what)
			}
			for _, name := range listDir(t, m.disk, "/data/t-0") {
				_, ext, ok := log.ParseFileName(name)
				if ok && (ext == ".log.cleaned" || ext == ".log.swap") {
					t.Fatalf("%s: %s is left", what, name)
				}
			}
		}
		m.n.close()
	}
	t.Logf("%d bytes were removed", removed)
}
