package bucket

import (
	"encoding/binary"
	"hash/crc32"
	"maps"
	"math"
	"slices"
	"time"

	"oncelog/controlmarkers"
	"oncelog/protocol"
	"oncelog/protocol/report"
)

// A Builder turns the batches of a backup into a log without gaps or open transactions.
type Builder struct {
	write func(run []byte) error
	next  int64             // the offset after the last batch
	epoch int32             // of the last batch
	open  map[int64]openTxn // by producer id
	lost  bool              // the offsets up to the next batch must be filled
}

type openTxn struct {
	epoch int16
	first int64
}

// NewBuilder returns a builder for a log that begins at an offset.
func NewBuilder(start int64, write func(run []byte) error) *Builder {
	return &Builder{write: write, next: start, open: map[int64]openTxn{}}
}

// Append passes on whole batches, except those whose offsets Lose has used.
func (b *Builder) Append(run []byte) error {
	for b.lost && len(run) > 0 {
		h := protocol.Batch(run).Header()
		if h.BaseOffset >= b.next {
			b.lost = false
			if err := b.fill(h.BaseOffset); err != nil {
				return err
			}
			break
		}
		run = run[h.Size:]
	}
	if len(run) == 0 {
		return nil
	}
	for rest := run; len(rest) > 0; {
		h := protocol.Batch(rest).Header()
		switch t, open := b.open[h.ProducerID]; {
		case h.Control():
			delete(b.open, h.ProducerID)
		case open:
			b.open[h.ProducerID] = openTxn{h.ProducerEpoch, t.first}
		case h.Transactional():
			b.open[h.ProducerID] = openTxn{h.ProducerEpoch, h.BaseOffset}
		}
		b.next = h.LastOffset() + 1
		b.epoch = max(b.epoch, h.LeaderEpoch)
		rest = rest[h.Size:]
	}
	return b.write(run)
}

// NoteOpen adds a transaction that is open at the builder's start.
func (b *Builder) NoteOpen(producerID, first int64) { b.open[producerID] = openTxn{first: first} }

// Lose gives up the offsets below to. It aborts the open transactions, whose markers may be among
// them.
func (b *Builder) Lose(to int64) error {
	if to <= b.next {
		return nil
	}
	b.lost = false
	if err := b.abort(b.next, 0); err != nil {
		return err
	}
	err := b.fill(to)
	b.lost = true
	return err
}

// describeLoss returns what Lose would give up. The loss ends later if the aborts need more
// offsets.
func (b *Builder) describeLoss(from, to int64) report.Loss {
	l := report.Loss{From: from, To: to}
	if to <= b.next || len(b.open) == 0 {
		return l
	}
	l.To = max(to, b.next+int64(len(b.open)))
	l.Aborted = len(b.open)
	l.AbortedFrom = from
	for _, t := range b.open {
		l.AbortedFrom = min(l.AbortedFrom, t.first)
	}
	return l
}

// End makes the log reach an offset, and then aborts its open transactions and fences their
// producers. The next offset is at least skipped beyond that. The new batches get a leader epoch.
func (b *Builder) End(offset, skipped int64, leaderEpoch int32) error {
	b.lost = false
	b.epoch = leaderEpoch
	if err := b.abort(max(offset, b.next), 1); err != nil {
		return err
	}
	return b.fill(offset + skipped) // compaction may have removed the last batch
}

// abort writes a marker for each open transaction, with its producer's epoch raised by bump.
func (b *Builder) abort(offset int64, bump int16) error {
	var markers []byte
	now := time.Now().UnixMilli()
	for i, id := range slices.Sorted(maps.Keys(b.open)) {
		epoch := min(b.open[id].epoch, math.MaxInt16-bump) + bump
		marker := controlmarkers.Encode(controlmarkers.Marker{}, id, epoch, now)
		marker.SetBase(offset+int64(i), b.epoch)
		markers = append(markers, marker...)
	}
	return b.Append(markers)
}

// fill writes empty batches up to an offset.
func (b *Builder) fill(to int64) error {
	for b.next < to {
		n := min(to-b.next, math.MaxInt32/2)
		if err := b.Append(EmptyBatch(b.next, int32(n), b.epoch)); err != nil {
			return err
		}
	}
	return nil
}

// EmptyBatch returns a batch that takes a number of offsets and has no record, as after compaction.
func EmptyBatch(base int64, offsets, leaderEpoch int32) []byte {
	const (
		magic = 2
		none  = math.MaxUint64 // -1 in any width
	)
	b := binary.BigEndian.AppendUint64(nil, uint64(base))
	b = binary.BigEndian.AppendUint32(b, protocol.BatchHeaderLen-12)
	b = binary.BigEndian.AppendUint32(b, uint32(leaderEpoch))
	b = append(b, magic, 0, 0, 0, 0, 0, 0) // and the CRC and the attributes
	b = binary.BigEndian.AppendUint32(b, uint32(offsets-1))
	for range 3 { // both timestamps and the producer id
		b = binary.BigEndian.AppendUint64(b, none)
	}
	b = binary.BigEndian.AppendUint16(b, math.MaxUint16) // the producer's epoch
	b = binary.BigEndian.AppendUint32(b, math.MaxUint32) // the sequence
	b = binary.BigEndian.AppendUint32(b, 0)              // the number of records
	binary.BigEndian.PutUint32(b[batchCRCStart-4:], crc32.Checksum(b[batchCRCStart:], castagnoli))
	return b
}
