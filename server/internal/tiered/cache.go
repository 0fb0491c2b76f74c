package tiered

import (
	"errors"
	"slices"
	"sync"
	"time"

	"oncelog/controlmarkers"
	"oncelog/internal/bucket"
	"oncelog/partition"
)

const (
	cacheBytes = 64 << 20
	minCost    = 64 << 10 // of a chunk, which bounds their number

	// A chunk that is not read to its end keeps its place for claimTime. Otherwise more readers
	// than places would evict each other's chunks unread.
	claimTime = 2 * time.Second
	// A response that its client has not read for stallTime loses its chunks to those who wait.
	stallTime = 10 * time.Second
	idleTime  = time.Minute
	retryTime = 500 * time.Millisecond // after a failed download
)

var errEvicted = errors.New("the client has not read its tiered records in time")

// A reading is a partition in one of this node's leader epochs.
type reading struct {
	replica *partition.Partition
	epoch   int32
}

// A chunk is a part of a tier, or its download. Its fields are guarded by cache.mu.
type chunk struct {
	reading
	content
	loading bool
	cost    int64
	readers int
	used    time.Time
	drained bool // a read has reached its end
}

type content struct {
	from, next int64 // offsets; only the requested one until it is loaded
	batches    []byte
	aborted    []controlmarkers.Aborted
	ahead      []int64 // the first offsets of the next chunks
	err        error
}

// A cache holds the chunks that consumers read. It counts each until it is evicted.
type cache struct {
	buffers sync.Pool // *[bucket.ChunkBytes]byte

	mu      sync.Mutex
	chunks  []*chunk
	bytes   int64
	waiting map[*partition.Partition]bool // these partitions have found no room
	refused time.Time
}

func (c *cache) buffer(size int64) []byte {
	if size < bucket.ChunkBytes/4 || size > bucket.ChunkBytes {
		return nil
	}
	if buf, ok := c.buffers.Get().(*[bucket.ChunkBytes]byte); ok {
		return buf[:]
	}
	return make([]byte, bucket.ChunkBytes)
}

func (c *cache) findLocked(r reading, offset int64) (found *chunk) {
	for _, k := range c.chunks {
		if k.reading == r && k.from <= offset && offset < k.next &&
			(found == nil || k.batches != nil) {
			found = k
		}
	}
	return found
}

func (c *cache) removeLocked(k *chunk) {
	i := slices.Index(c.chunks, k)
	c.chunks = slices.Delete(c.chunks, i, i+1)
	c.bytes -= k.cost
	if cap(k.batches) == bucket.ChunkBytes && k.readers == 0 { // a reader may be copying
		c.buffers.Put((*[bucket.ChunkBytes]byte)(k.batches[:bucket.ChunkBytes]))
	}
	k.batches = nil
}

// addLocked returns a new chunk to download, or nil if there is no room within limit.
func (c *cache) addLocked(r reading, offset, limit int64, now time.Time) *chunk {
	for c.bytes+bucket.ChunkBytes > limit {
		var oldest *chunk
		for _, k := range c.chunks {
			idle := now.Sub(k.used)
			free := k.readers == 0 && (k.drained || idle > claimTime) ||
				idle > stallTime && limit == cacheBytes // but not for reading ahead
			if free && !k.loading && (oldest == nil || k.used.Before(oldest.used)) {
				oldest = k
			}
		}
		if oldest == nil {
			return nil
		}
		c.removeLocked(oldest)
	}
	k := &chunk{
		reading: r, content: content{from: offset, next: offset + 1}, loading: true,
		cost: bucket.ChunkBytes,
	}
	c.chunks = append(c.chunks, k)
	c.bytes += k.cost
	return k
}

// get returns the chunk of an offset, which the caller must release, or else the error of its last
// download. It also returns the chunks that the caller must download and pass to fill.
func (c *cache) get(
	r reading, offset, end int64, now time.Time,
) (_ *chunk, load []*chunk, _ error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := c.findLocked(r, offset)
	if k != nil && k.err != nil && now.Sub(k.used) > retryTime {
		c.removeLocked(k)
		k = nil
	}
	if k == nil {
		k = c.addLocked(r, offset, cacheBytes, now)
		if k != nil {
			return nil, []*chunk{k}, nil
		}
		c.refused = now
		if c.waiting == nil {
			c.waiting = map[*partition.Partition]bool{}
		}
		c.waiting[r.replica] = true
		return nil, nil, nil
	}
	if k.loading || k.err != nil {
		return nil, nil, k.err
	}
	k.readers++
	k.used = now
	k.drained = false
	for _, next := range k.ahead { // reading ahead yields to those who wait
		if next < end && now.Sub(c.refused) > claimTime && c.findLocked(r, next) == nil {
			if more := c.addLocked(r, next, cacheBytes-2*bucket.ChunkBytes, now); more != nil {
				load = append(load, more)
			}
		}
	}
	return k, load, nil
}

// A loan is a reader's access to a chunk, which fails once that is evicted.
type loan struct {
	cache *cache
	chunk *chunk
}

func (l loan) content() content {
	l.cache.mu.Lock()
	defer l.cache.mu.Unlock()
	return l.chunk.content
}

func (l loan) ReadAt(p []byte, off int64) (int, error) {
	if batches := l.content().batches; batches != nil {
		return copy(p, batches[off:]), nil
	}
	return 0, errEvicted
}

// fill ends the download of k.
func (c *cache) fill(k *chunk, got content, now time.Time) {
	c.mu.Lock()
	if got.err != nil {
		got = content{from: k.from, next: k.next, err: got.err}
	}
	cost := max(minCost, int64(cap(got.batches)+32*len(got.aborted)))
	c.bytes += cost - k.cost
	k.content = got
	k.loading = false
	k.cost = cost
	k.used = now
	c.unlockAndWake(cost < bucket.ChunkBytes)
	k.replica.Tier().Wake()
}

func (c *cache) release(k *chunk, drained bool) {
	c.mu.Lock()
	k.readers--
	k.drained = k.drained || drained
	c.unlockAndWake(k.drained && k.readers == 0)
}

func (c *cache) unlockAndWake(hasRoom bool) {
	var waiting map[*partition.Partition]bool
	if hasRoom {
		waiting = c.waiting
		c.waiting = nil
	}
	c.mu.Unlock()
	for p := range waiting {
		p.Tier().Wake()
	}
}

// expire frees the chunks that nobody has read for a while.
func (c *cache) expire(now time.Time) {
	c.mu.Lock()
	removed := false
	for _, k := range slices.Clone(c.chunks) {
		if !k.loading && k.readers == 0 && now.Sub(k.used) > idleTime {
			c.removeLocked(k)
			removed = true
		}
	}
	c.unlockAndWake(removed)
}
