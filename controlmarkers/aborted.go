package controlmarkers

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sort"
)

// EntrySize is the length of one entry of a `.txnindex` file in bytes.
const EntrySize = 34

// entryVersion is the only version of an index entry.
const entryVersion = 0

// ErrIndex indicates a malformed index of aborted transactions.
var ErrIndex = errors.New("invalid transaction index")

// Aborted is one transaction that ended with an abort marker.
type Aborted struct {
	ProducerID int64
	First      int64 // offset of its first record
	Last       int64 // offset of its marker
	LastStable int64 // first offset of the oldest transaction still open at the marker, or Last+1
}

// Append appends the entry's bytes to dst.
func (a Aborted) Append(dst []byte) []byte {
	be := binary.BigEndian
	dst = be.AppendUint16(dst, entryVersion)
	dst = be.AppendUint64(dst, uint64(a.ProducerID))
	dst = be.AppendUint64(dst, uint64(a.First))
	dst = be.AppendUint64(dst, uint64(a.Last))
	return be.AppendUint64(dst, uint64(a.LastStable))
}

// ParseAborted reads one entry from the first EntrySize bytes of src. The error wraps ErrIndex.
func ParseAborted(src []byte) (Aborted, error) {
	if len(src) < EntrySize {
		return Aborted{}, fmt.Errorf("entry of %d bytes: %w", len(src), ErrIndex)
	}
	be := binary.BigEndian
	if v := int16(be.Uint16(src)); v != entryVersion {
		return Aborted{}, fmt.Errorf("entry version %d: %w", v, ErrIndex)
	}
	return Aborted{
		ProducerID: int64(be.Uint64(src[2:])),
		First:      int64(be.Uint64(src[10:])),
		Last:       int64(be.Uint64(src[18:])),
		LastStable: int64(be.Uint64(src[26:])),
	}, nil
}

// Index lists the aborted transactions of one segment, in strictly ascending order of Last.
type Index []Aborted

// ParseIndex parses the `.txnindex` file of the segment that starts at base. Entries must be
// complete, with ascending marker offsets at or above base. The error wraps ErrIndex.
func ParseIndex(src []byte, base int64) (Index, error) {
	if len(src)%EntrySize != 0 {
		return nil, fmt.Errorf("%d bytes: %w", len(src), ErrIndex)
	}
	x := make(Index, 0, len(src)/EntrySize)
	for ; len(src) > 0; src = src[EntrySize:] {
		a, err := ParseAborted(src)
		if err != nil {
			return nil, err
		}
		if a.Last < base {
			return nil, fmt.Errorf("marker at %d in segment %d: %w", a.Last, base, ErrIndex)
		}
		x, err = x.Add(a)
		if err != nil {
			return nil, err
		}
	}
	return x, nil
}

// Add appends an entry. It fails with ErrIndex unless the entry's marker follows all others.
func (x Index) Add(a Aborted) (Index, error) {
	if n := len(x); n > 0 && a.Last <= x[n-1].Last {
		return x, fmt.Errorf("marker at %d after one at %d: %w", a.Last, x[n-1].Last, ErrIndex)
	}
	return append(x, a), nil
}

// Truncate drops the entries whose marker is at or above offset.
func (x Index) Truncate(offset int64) Index { return x[:x.Search(offset)] }

// Search returns the position of the first entry whose marker is at or above offset.
func (x Index) Search(offset int64) int {
	return sort.Search(len(x), func(i int) bool { return x[i].Last >= offset })
}

// Collect appends to dst the aborted transactions that overlap the offsets [from, to). complete
// reports that later segments hold no more of them.
//
// Transactions with a marker below from must be excluded. A consumer would never see that marker,
// and would drop records that the same producer committed later.
func (x Index) Collect(dst []Aborted, from, to int64) (found []Aborted, complete bool) {
	for _, a := range x[x.Search(from):] {
		if a.First < to {
			dst = append(dst, a)
		}
		if a.LastStable >= to {
			return dst, true
		}
	}
	return dst, false
}

// LastStable returns a partition's last stable offset. firstUnstable is the first offset of the
// oldest transaction without a marker below the high watermark, or -1 if there is none.
func LastStable(firstUnstable, highWatermark int64) int64 {
	if firstUnstable >= 0 && firstUnstable < highWatermark {
		return firstUnstable
	}
	return highWatermark
}
