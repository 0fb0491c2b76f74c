package sharecoordinator

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"math"
	"slices"
	"sort"
	"strconv"
)

// A Key identifies a share partition.
type Key struct {
	Group     string
	TopicID   [16]byte
	Partition int32
}

// String returns the form that FindCoordinator takes and that selects the coordinator.
func (k Key) String() string {
	b := append(make([]byte, 0, 128), k.Group...)
	b = base64.RawURLEncoding.AppendEncode(append(b, ':'), k.TopicID[:])
	return string(strconv.AppendInt(append(b, ':'), int64(k.Partition), 10))
}

func (k Key) compare(o Key) int {
	return cmp.Or(cmp.Compare(k.Group, o.Group), bytes.Compare(k.TopicID[:], o.TopicID[:]),
		cmp.Compare(k.Partition, o.Partition))
}

// A StateBatch is a range of offsets with the same delivery state and delivery count.
type StateBatch struct {
	First, Last int64
	State       int8
	Count       int16
}

// State is the durable state of a share partition, or a change to it.
type State struct {
	StateEpoch, LeaderEpoch int32
	StartOffset             int64 // -1 until it is known
	// CompleteCount is the number of finished records from StartOffset on, or -1 if it is unknown.
	CompleteCount int32
	Batches       []StateBatch
}

// Merge adds changes to list and cuts the result at start. It modifies list, which must be sorted
// and disjoint, as the result is.
func Merge(list, changes []StateBatch, start int64) []StateBatch {
	start = max(start, 0)
	list = slices.Delete(list, 0, firstEnding(list, start))
	if len(list) > 0 {
		list[0].First = max(list[0].First, start)
	}
	for _, b := range changes {
		b.First = max(b.First, start)
		b.Last = min(b.Last, math.MaxInt64-1)
		if b.First <= b.Last {
			list = overlay(list, b)
		}
	}
	return list
}

// firstEnding returns the index of the first batch that ends at or after offset.
func firstEnding(list []StateBatch, offset int64) int {
	return sort.Search(len(list), func(i int) bool { return list[i].Last >= offset })
}

// overlay adds b to list. Where they overlap, the higher count wins, and then the higher state.
func overlay(list []StateBatch, b StateBatch) []StateBatch {
	var room [8]StateBatch
	pieces := room[:0]
	from := firstEnding(list, b.First-1)
	to := from
	next := b.First // next is the first offset of b that is in no piece yet
	for ; to < len(list) && list[to].First <= b.Last+1; to++ {
		old := list[to]
		winner := b
		if cmp.Or(cmp.Compare(old.Count, b.Count), cmp.Compare(old.State, b.State)) > 0 {
			winner = old
		}
		pieces = extend(pieces, old, old.First, min(old.Last, b.First-1))
		pieces = extend(pieces, b, next, old.First-1)
		pieces = extend(pieces, winner, max(old.First, b.First), min(old.Last, b.Last))
		pieces = extend(pieces, old, max(old.First, b.Last+1), old.Last)
		next = old.Last + 1
	}
	return slices.Replace(list, from, to, extend(pieces, b, next, b.Last)...)
}

// extend appends a range with the state of like, unless it is empty. It joins equal neighbors.
func extend(list []StateBatch, like StateBatch, first, last int64) []StateBatch {
	if first > last {
		return list
	}
	if n := len(list) - 1; n >= 0 && list[n].Last+1 == first &&
		list[n].State == like.State && list[n].Count == like.Count {
		list[n].Last = last
		return list
	}
	return append(list, StateBatch{first, last, like.State, like.Count})
}
