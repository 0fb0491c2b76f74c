package idempotence

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
)

// ErrSnapshot indicates a malformed snapshot or window file.
var ErrSnapshot = errors.New("invalid producer snapshot")

const (
	snapshotVersion = 1
	snapshotHeader  = 10 // bytes before the entries
	entrySize       = 46

	windowVersion   = 1
	windowHeader    = 14 // bytes before the windows
	windowSize      = 17 // bytes of a window without its batches
	windowBatchSize = 24
)

// EmptySnapshotSize is the size of a snapshot without producers, in bytes.
const EmptySnapshotSize = snapshotHeader

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Entry is one producer in a snapshot file.
type Entry struct {
	ProducerID       int64
	Epoch            int16
	LastSequence     int32 // last sequence number of the newest batch, or -1
	LastOffset       int64 // last offset of the newest batch, or -1
	OffsetDelta      int32 // last minus first offset of the newest batch
	Timestamp        int64 // record timestamp of the last batch or marker
	CoordinatorEpoch int32 // -1 before the first marker
	TxnFirstOffset   int64 // first offset of the open transaction, or -1
}

// Window is one producer in a window file.
type Window struct {
	ProducerID int64
	Appended   int64 // broker time of the last append, in Unix milliseconds
	batches    []batch
}

func (p *producer) entry(id int64) Entry {
	e := Entry{
		ProducerID: id, Epoch: p.epoch, LastSequence: none, LastOffset: none,
		Timestamp: p.lastTimestamp, CoordinatorEpoch: p.coordinatorEpoch,
		TxnFirstOffset: p.txnFirst,
	}
	if b := p.newest(); b != nil {
		e.LastSequence = b.lastSequence
		e.LastOffset = b.lastOffset
		e.OffsetDelta = b.offsetDelta
	}
	return e
}

// AppendSnapshot appends the contents of a snapshot file to dst. Producers are sorted by id.
func (t *Table) AppendSnapshot(dst []byte) []byte {
	at := len(dst)
	be := binary.BigEndian
	dst = be.AppendUint16(dst, snapshotVersion)
	dst = be.AppendUint32(dst, 0)
	dst = be.AppendUint32(dst, uint32(len(t.producers)))
	for _, id := range slices.Sorted(maps.Keys(t.producers)) {
		e := t.producers[id].entry(id)
		dst = be.AppendUint64(dst, uint64(e.ProducerID))
		dst = be.AppendUint16(dst, uint16(e.Epoch))
		dst = be.AppendUint32(dst, uint32(e.LastSequence))
		dst = be.AppendUint64(dst, uint64(e.LastOffset))
		dst = be.AppendUint32(dst, uint32(e.OffsetDelta))
		dst = be.AppendUint64(dst, uint64(e.Timestamp))
		dst = be.AppendUint32(dst, uint32(e.CoordinatorEpoch))
		dst = be.AppendUint64(dst, uint64(e.TxnFirstOffset))
	}
	putChecksum(dst[at:])
	return dst
}

// ParseSnapshot reads a snapshot file. The error wraps ErrSnapshot.
func ParseSnapshot(src []byte) ([]Entry, error) {
	if err := checkHeader(src, snapshotHeader, snapshotVersion); err != nil {
		return nil, err
	}
	be := binary.BigEndian
	count := int64(int32(be.Uint32(src[6:])))
	src = src[snapshotHeader:]
	if count < 0 || count*entrySize != int64(len(src)) {
		return nil, fmt.Errorf("%d entries in %d bytes: %w", count, len(src), ErrSnapshot)
	}
	entries := make([]Entry, 0, count)
	for ; len(src) > 0; src = src[entrySize:] {
		e := Entry{
			ProducerID:       int64(be.Uint64(src)),
			Epoch:            int16(be.Uint16(src[8:])),
			LastSequence:     int32(be.Uint32(src[10:])),
			LastOffset:       int64(be.Uint64(src[14:])),
			OffsetDelta:      int32(be.Uint32(src[22:])),
			Timestamp:        int64(be.Uint64(src[26:])),
			CoordinatorEpoch: int32(be.Uint32(src[34:])),
			TxnFirstOffset:   int64(be.Uint64(src[38:])),
		}
		if e.OffsetDelta < 0 || e.LastOffset >= 0 && int64(e.OffsetDelta) > e.LastOffset {
			return nil, fmt.Errorf("producer %d: batch of %d offsets ends at %d: %w",
				e.ProducerID, int64(e.OffsetDelta)+1, e.LastOffset, ErrSnapshot)
		}
		entries = append(entries, e)
	}
	return entries, nil
}

// AppendWindows appends the contents of a window file to dst. snapshot is the contents of the
// matching snapshot file.
func (t *Table) AppendWindows(dst, snapshot []byte) []byte {
	at := len(dst)
	be := binary.BigEndian
	dst = be.AppendUint16(dst, windowVersion)
	dst = be.AppendUint32(dst, 0)
	dst = append(dst, snapshot[2:6]...)
	dst = be.AppendUint32(dst, uint32(len(t.producers)))
	for _, id := range slices.Sorted(maps.Keys(t.producers)) {
		p := t.producers[id]
		dst = be.AppendUint64(dst, uint64(id))
		dst = be.AppendUint64(dst, uint64(p.appended))
		dst = append(dst, p.count)
		for i := range int(p.count) {
			b := p.at(i)
			dst = be.AppendUint32(dst, uint32(b.lastSequence))
			dst = be.AppendUint32(dst, uint32(b.offsetDelta))
			dst = be.AppendUint64(dst, uint64(b.lastOffset))
			dst = be.AppendUint64(dst, uint64(b.timestamp))
		}
	}
	putChecksum(dst[at:])
	return dst
}

// ParseWindows reads the window file of a valid snapshot. It returns no windows if the file was
// written for a different snapshot. The error wraps ErrSnapshot.
func ParseWindows(src, snapshot []byte) ([]Window, error) {
	if err := checkHeader(src, windowHeader, windowVersion); err != nil {
		return nil, err
	}
	if string(src[6:10]) != string(snapshot[2:6]) {
		return nil, nil
	}
	be := binary.BigEndian
	count := int64(int32(be.Uint32(src[10:])))
	src = src[windowHeader:]
	if count < 0 || count*windowSize > int64(len(src)) {
		return nil, fmt.Errorf("%d windows in %d bytes: %w", count, len(src), ErrSnapshot)
	}
	windows := make([]Window, 0, count)
	for range count {
		if len(src) < windowSize || src[16] > windowBatches ||
			len(src) < windowSize+int(src[16])*windowBatchSize {
			return nil, fmt.Errorf("truncated window: %w", ErrSnapshot)
		}
		w := Window{ProducerID: int64(be.Uint64(src)), Appended: int64(be.Uint64(src[8:]))}
		n := int(src[16])
		src = src[windowSize:]
		for range n {
			w.batches = append(w.batches, batch{
				lastSequence: int32(be.Uint32(src)), offsetDelta: int32(be.Uint32(src[4:])),
				lastOffset: int64(be.Uint64(src[8:])), timestamp: int64(be.Uint64(src[16:])),
			})
			src = src[windowBatchSize:]
		}
		windows = append(windows, w)
	}
	if len(src) > 0 {
		return nil, fmt.Errorf("%d bytes after the last window: %w", len(src), ErrSnapshot)
	}
	return windows, nil
}

// Restore replaces the table's contents with a snapshot and its windows. A producer without a
// window keeps only its last batch. Its append time is nowMillis, because record timestamps can be
// arbitrary.
func (t *Table) Restore(entries []Entry, windows []Window, nowMillis int64) {
	t.Reset()
	for _, e := range entries {
		p := newProducer()
		p.epoch = e.Epoch
		p.coordinatorEpoch = e.CoordinatorEpoch
		p.lastTimestamp = e.Timestamp
		p.appended = nowMillis
		if e.LastOffset >= 0 {
			p.add(batch{e.LastSequence, e.OffsetDelta, e.LastOffset, e.Timestamp})
		}
		p.txnFirst = max(e.TxnFirstOffset, none)
		t.producers[e.ProducerID] = p
	}
	for _, w := range windows {
		p := t.producers[w.ProducerID]
		if p == nil {
			continue
		}
		p.appended = min(w.Appended, nowMillis)
		p.count = 0
		p.head = 0
		for _, b := range w.batches {
			p.add(b)
		}
	}
	for id, p := range t.producers {
		if p.txnFirst != none {
			t.ongoing = append(t.ongoing, openTxn{p.txnFirst, id, p.appended})
		}
	}
	slices.SortFunc(t.ongoing, func(a, b openTxn) int { return cmp.Compare(a.first, b.first) })
}

// putChecksum fills in the CRC field of a snapshot or window file.
func putChecksum(file []byte) {
	binary.BigEndian.PutUint32(file[2:], crc32.Checksum(file[6:], castagnoli))
}

func checkHeader(file []byte, header int, version uint16) error {
	if len(file) < header {
		return fmt.Errorf("%d bytes: %w", len(file), ErrSnapshot)
	}
	if v := binary.BigEndian.Uint16(file); v != version {
		return fmt.Errorf("version %d: %w", v, ErrSnapshot)
	}
	got := crc32.Checksum(file[6:], castagnoli)
	want := binary.BigEndian.Uint32(file[2:])
	if got != want {
		return fmt.Errorf("CRC %08x, stored %08x: %w", got, want, ErrSnapshot)
	}
	return nil
}
