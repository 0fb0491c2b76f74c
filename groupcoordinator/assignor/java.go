package assignor

import (
	"cmp"
	"encoding/binary"
	"math"
	"math/bits"
	"slices"
	"unicode/utf16"
)

// This file has the orders of Java's strings, UUIDs and hash tables that Kafka's results follow.

// compareStrings orders strings by their UTF-16 code units.
func compareStrings(a, b string) int {
	for i := range min(len(a), len(b)) {
		if a[i] == b[i] {
			continue
		}
		// UTF-8 has the same order, except that surrogate pairs (first byte 0xf0 and up) come
		// before U+E000 to U+FFFF (first byte 0xee or 0xef).
		if min(a[i], b[i]) >= 0xee && (a[i] >= 0xf0) != (b[i] >= 0xf0) {
			return cmp.Compare(b[i], a[i])
		}
		return cmp.Compare(a[i], b[i])
	}
	return cmp.Compare(len(a), len(b))
}

// compareIDs orders UUIDs as two signed numbers.
func compareIDs(a, b TopicID) int {
	half := func(b []byte) int64 { return int64(binary.BigEndian.Uint64(b)) }
	return cmp.Or(cmp.Compare(half(a[:]), half(b[:])), cmp.Compare(half(a[8:]), half(b[8:])))
}

func hashString(s string) (h uint32) {
	for _, r := range s {
		if utf16.RuneLen(r) == 2 {
			high, low := utf16.EncodeRune(r)
			h = 31*h + uint32(high)
			r = low
		}
		h = 31*h + uint32(r)
	}
	return h
}

func hashID(id TopicID) uint32 {
	x := binary.BigEndian.Uint64(id[:]) ^ binary.BigEndian.Uint64(id[8:])
	return uint32(x>>32) ^ uint32(x)
}

func hashInt(n int32) uint32 { return uint32(n) }

// A table is the number of buckets of a HashMap or HashSet. Java walks it bucket by bucket, and
// each bucket in the order of insertion.
type table uint32

// grownTable is the table of a map that started empty and got n keys.
func grownTable(n int) table { return tableFor(ceilDiv(4*n, 3)) }

// copiedTable is the table of a set made from a collection of n elements.
func copiedTable(n int) table { return tableFor(4*n/3 + 1) }

func tableFor(buckets int) table { return 1 << bits.Len(uint(max(buckets, 16)-1)) }

func (t table) bucket(hash uint32) uint32 { return (hash ^ hash>>16) & uint32(t-1) }

// sortByBucket sorts s as a table of its elements is walked if they were inserted in their order.
func sortByBucket[T any](s []T, t table, hash func(T) uint32) {
	keys := make([]uint64, 0, 32) // on the stack
	for i, element := range s {
		keys = append(keys, uint64(t.bucket(hash(element)))<<32|uint64(i))
	}
	if slices.IsSorted(keys) {
		return
	}
	slices.Sort(keys)
	inserted := slices.Clone(s)
	for i, key := range keys {
		s[i] = inserted[uint32(key)]
	}
}

// hashOrder returns the indexes of the members in the order in which Kafka visits them. It fills a
// HashMap from the group's own table, and adds the joining member last. That table uses Fibonacci
// hashing, never shrinks, and yields the members of one slot latest first.
func (g Group) hashOrder() []int32 {
	n := len(g.Members)
	slotBits := bits.Len(uint(max(ceilDiv(3*(g.Peak+1), 4), 2) - 1))
	buckets := grownTable(n)
	keys := make([]uint64, n)
	for i, m := range g.Members {
		hash := hashString(m.ID)
		slot := uint64(int32(hash)) * 0x9e3779b97f4a7c15 >> (64 - slotBits)
		if g.Sender.Joins && m.ID == g.Sender.ID {
			slot = math.MaxUint32
		}
		keys[i] = uint64(buckets.bucket(hash))<<32 | slot
	}
	order := count(n)
	slices.SortFunc(order, func(i, j int32) int {
		if keys[i] != keys[j] {
			return cmp.Compare(keys[i], keys[j])
		}
		return cmp.Or(cmp.Compare(g.Members[j].Arrival, g.Members[i].Arrival), cmp.Compare(i, j))
	})
	return order
}
