package protocol

import (
	"encoding/binary"
	"math"
)

// CoordinatorPartition returns the partition that owns id in a coordinator topic with n > 0
// partitions. As in Kafka, it is the absolute value of Java's String.hashCode modulo n, where
// MinInt32 counts as 0.
func CoordinatorPartition(id string, n int32) int32 {
	hash := javaHash(id)
	switch {
	case hash == math.MinInt32:
		hash = 0
	case hash < 0:
		hash = -hash
	}
	return hash % n
}

func javaHash(s string) int32 {
	var hash int32
	for _, r := range s {
		if r > 0xffff {
			r -= 0x10000
			hash = 31*hash + (0xd800 + r>>10)
			r = 0xdc00 + r&0x3ff
		}
		hash = 31*hash + r
	}
	return hash
}

// KeyPartition returns the partition, of n > 0, to which Kafka's Java producer sends a key.
func KeyPartition(key []byte, n int32) int32 { return int32(murmur2(key)&math.MaxInt32) % n }

func murmur2(key []byte) uint32 {
	const (
		seed = 0x9747b28c
		m    = 0x5bd1e995
	)
	h := seed ^ uint32(len(key))
	for ; len(key) >= 4; key = key[4:] {
		k := binary.LittleEndian.Uint32(key) * m
		h = h*m ^ (k^k>>24)*m
	}
	if len(key) > 0 {
		var tail [4]byte
		copy(tail[:], key)
		h = (h ^ binary.LittleEndian.Uint32(tail[:])) * m
	}
	h = (h ^ h>>13) * m
	return h ^ h>>15
}
