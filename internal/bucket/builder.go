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
)

// A Builder turns the batches of a backup into a log without gaps or open transactions.
type Builder struct {
	write func(run []byte) error
	next  int64           // the offset after the last batch
	epoch int32           // of the last batch
	open  map[int64]int16 // the epochs of the producers with an open transaction
	lost  bool            // the offsets up to the next batch must be filled
}

// NewBuilder returns a builder for a log that begins at an offset.
func NewBuilder(start int64, write func(run []byte) error) *Builder {
	return &Builder{write: write, next: start, open: map[int64]int16{}}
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
		if h.Control() {
			delete(b.open, h.ProducerID)
		} else if h.Transactional() {
			b.open[h.ProducerID] = h.ProducerEpoch
		}
		b.next = h.LastOffset() + 1
		b.epoch = max(b.epoch, h.LeaderEpoch)
		rest = rest[h.Size:]
	}
	return b.write(run)
}

// NoteOpen adds a transaction that is open at the builder's start.
func (b *Builder) NoteOpen(producerID int64) { b.open[producerID] = 0 }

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

// endOfLoss returns where the loss of Lose ends, which is later if the aborts need more offsets.
func (b *Builder) endOfLoss(to int64) int64 {
	if to <= b.next {
		return to
	}
	return max(to, b.next+int64(len(b.open)))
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
		epoch := min(b.open[id], math.MaxInt16-bump) + bump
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
