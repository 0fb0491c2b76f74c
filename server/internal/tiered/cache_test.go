package tiered

import (
	"testing"
	"time"

	"oncelog/internal/bucket"
	"oncelog/partition"
)

func TestStalledReaderLosesItsChunks(t *testing.T) {
	var c cache
	r := reading{replica: new(partition.Partition)}
	now := time.Now()
	var first loan
	const places = cacheBytes / bucket.ChunkBytes
	for offset := range int64(places) {
		_, load, _ := c.get(r, offset, places, now)
		batches := c.buffer(bucket.ChunkBytes)
		c.fill(load[0], content{from: offset, next: offset + 1, batches: batches}, now)
		k, _, _ := c.get(r, offset, places, now)
		if offset == 0 {
			first = loan{&c, k}
		}
		now = now.Add(time.Millisecond)
	}
	for _, test := range []struct {
		wait  time.Duration
		loads int
		err   error
	}{{stallTime / 2, 0, nil}, {stallTime, 1, errEvicted}} {
		_, load, _ := c.get(r, places, places+1, now.Add(test.wait))
		if _, err := first.ReadAt(make([]byte, 1), 0); len(load) != test.loads || err != test.err {
			t.Errorf("after %v: %d downloads; the first reader gets %v", test.wait, len(load), err)
		}
	}
	if c.bytes > cacheBytes {
		t.Errorf("the cache has %d bytes", c.bytes)
	}
}
