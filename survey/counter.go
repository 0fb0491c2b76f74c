package survey

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/request"
)

const (
	// Limits of one fetch by a Counter.
	countFetchBytes      = 4 << 20
	countPartitionBytes  = 1 << 20
	countFetchPartitions = 512
	// keepCounts is how long the counts of a partition outlive the last query about it.
	keepCounts = 15 * time.Minute
	// The counts of a compacted partition expire after recountAfter, plus a second for each
	// recountBytes that they cover.
	recountAfter = 30 * time.Second
	recountBytes = 256 << 10
)

// A Count is a number of records. Transaction markers and compacted records occupy offsets, but
// consumers never receive them, so they are not counted.
type Count struct {
	Records int64 `json:"records"`
	// ReadCommitted leaves out aborted records and everything from the last stable offset on.
	ReadCommitted int64 `json:"readCommitted"`
	// Estimated means that the numbers are upper bounds, because some offsets were not read.
	Estimated bool `json:"estimated"`
}

// Plus returns the sum of two counts.
func (n Count) Plus(m Count) Count {
	return Count{
		n.Records + m.Records, n.ReadCommitted + m.ReadCommitted, n.Estimated || m.Estimated,
	}
}

// A Counter counts records by reading their batches, within a budget for each query. It caches
// the counts, so a later query reads only what has changed or was left over. It is safe for
// concurrent use. A nil *Counter acts like [Counter.Thorough] with an empty cache.
type Counter struct {
	cache    *countCache
	maxBytes int
	maxTime  time.Duration // after which no further fetch begins
}

// NewCounter returns a counter with a small budget, for a page of the console.
func NewCounter() *Counter { return &Counter{new(countCache), 32 << 20, 50 * time.Millisecond} }

// Thorough returns a counter with n's cache and a larger budget, for commands and scrapes.
func (n *Counter) Thorough() *Counter {
	return &Counter{cmp.Or(n, NewCounter()).cache, 64 << 20, NodeTimeout / 2}
}

// A logID distinguishes a partition from that of an earlier topic with the same name.
type logID struct {
	TopicPartition
	topicID [16]byte
}

type countCache struct {
	mu    sync.Mutex
	logs  map[logID]cachedCounts
	swept time.Time
}

type cachedCounts struct {
	spans    []span // immutable
	verified time.Time
	used     time.Time
}

// A countQuery requests the count of the offsets [from, to), which lie within the partition's
// offset range.
type countQuery struct {
	TopicPartition
	from, to int64
	answer   *Count
}

// A partitionCount is the state of the count in one partition.
type partitionCount struct {
	TopicPartition
	*offsetRange
	countIndex
	queries  []countQuery
	verified time.Time // when the spans were last known not to be outdated by compaction
	noBatch  bool      // a fetch returned no whole batch
	failed   bool
}

// count sets the answer of each query. Offsets that cannot be read are estimated.
func (n *Counter) count(ctx context.Context, c Cluster, x offsetRanges, queries []countQuery) {
	if n == nil {
		n = n.Thorough()
	}
	now := time.Now()
	logs := map[TopicPartition]*partitionCount{}
	work := map[int32][]*partitionCount{}
	for _, q := range queries {
		if q.from >= q.to {
			continue
		}
		l := logs[q.TopicPartition]
		if l == nil {
			l = &partitionCount{TopicPartition: q.TopicPartition}
			l.offsetRange = x.of(q.TopicPartition)
			logs[q.TopicPartition] = l
			work[l.leader] = append(work[l.leader], l)
		}
		l.queries = append(l.queries, q)
	}
	n.cache.load(logs, now)
	forgetCompacted(ctx, c, logs, now)
	for _, l := range logs {
		var bounds []int64
		for _, q := range l.queries {
			bounds = append(bounds, q.from, q.to)
		}
		l.cutAt(bounds, l.offsetRange, now)
	}
	// Each leader has its own budget, so that an unresponsive one does not hide the others' counts.
	Each(ctx, work, func(ctx context.Context, node int32, led []*partitionCount) (struct{}, error) {
		return struct{}{}, n.read(ctx, At(c, node), led, n.maxBytes/len(work), now)
	})
	for _, l := range logs {
		l.merge()
		between := l.counts(l.stable)
		for _, q := range l.queries {
			*q.answer = between(q.from, q.to)
		}
	}
	n.cache.store(logs, now)
}

func (cache *countCache) load(logs map[TopicPartition]*partitionCount, now time.Time) {
	cache.mu.Lock()
	defer cache.mu.Unlock()
	for p, l := range logs {
		cached := cache.logs[logID{p, l.topicID}]
		l.spans = slices.Clone(cached.spans)
		l.verified = cached.verified
		if len(l.spans) == 0 {
			l.verified = now
		}
	}
}

func (cache *countCache) store(logs map[TopicPartition]*partitionCount, now time.Time) {
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if cache.logs == nil {
		cache.logs = map[logID]cachedCounts{}
	}
	for p, l := range logs {
		cache.logs[logID{p, l.topicID}] = cachedCounts{l.spans, l.verified, now}
	}
	if now.Sub(cache.swept) > keepCounts {
		cache.swept = now
		maps.DeleteFunc(cache.logs, func(_ logID, t cachedCounts) bool {
			return now.Sub(t.used) > keepCounts
		})
	}
}

// forgetCompacted drops old counts, unless their topic is known not to be compacted.
func forgetCompacted(
	ctx context.Context, c Cluster, logs map[TopicPartition]*partitionCount, now time.Time,
) {
	old := map[string][]*partitionCount{}
	for _, l := range logs {
		bytes, _ := l.size()
		if now.Sub(l.verified) > recountAfter+time.Duration(bytes/recountBytes)*time.Second {
			l.verified = now
			old[l.Topic] = append(old[l.Topic], l)
		}
	}
	if len(old) == 0 {
		return
	}
	req := &kmsg.DescribeConfigsRequest{Version: 4}
	for topic := range old {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic,
			ConfigNames: []string{"cleanup.policy"},
		})
	}
	if resp, err := req.RequestWith(ctx, At(c, AnyNode)); err == nil {
		for _, r := range resp.Resources {
			if len(r.Configs) == 1 && r.Configs[0].Value != nil &&
				!strings.Contains(*r.Configs[0].Value, "compact") {
				delete(old, r.ResourceName)
			}
		}
	}
	for _, list := range old {
		for _, l := range list {
			l.spans = nil
		}
	}
}

// read counts at one leader until nothing is left or the budget is spent. Only a fetch at
// read_committed lists aborted transactions, and only read_uncommitted reads past the LSO.
func (n *Counter) read(
	ctx context.Context, leader kmsg.Requestor, led []*partitionCount, budget int, now time.Time,
) error {
	queues := [2][]*partitionCount{led, slices.Clone(led)} // by isolation level
	for len(queues[0])+len(queues[1]) > 0 {
		for isolation := range queues {
			var reads []countRead
			queues[isolation], reads = planReads(queues[isolation], isolation == 1)
			if reads == nil {
				continue
			}
			bytes, err := fetchAndCount(ctx, leader, reads, int8(isolation), now)
			if err != nil {
				return err
			}
			budget -= bytes
		}
		if budget <= 0 || time.Since(now) > n.maxTime {
			break
		}
	}
	return nil
}

// A countRead is one partition of a fetch.
type countRead struct {
	*partitionCount
	from, to int64
}

// planReads returns the partitions with uncounted offsets below the last stable offset (or from it
// on, unless stable is set), and the shortest of their next reads.
func planReads(queue []*partitionCount, stable bool) (left []*partitionCount, reads []countRead) {
	left = queue[:0]
	for _, l := range queue {
		low := l.stable
		high := int64(math.MaxInt64)
		if stable {
			low = 0
			high = l.stable
		}
		if from, to := l.nextRead(low, high); from < to && !l.failed {
			left = append(left, l)
			reads = append(reads, countRead{l, from, to})
		}
	}
	slices.SortFunc(reads, func(a, b countRead) int {
		return cmp.Compare(a.to-a.from, b.to-b.from)
	})
	return left, reads[:min(len(reads), countFetchPartitions)]
}

// maxBytes returns a size that probably covers the read, since a fetch has no end offset.
func (r countRead) maxBytes() int32 {
	bytes, offsets := r.size()
	if r.noBatch || offsets == 0 {
		return countPartitionBytes
	}
	guess := 16<<10 + 2*float64(r.to-r.from)*float64(bytes)/float64(offsets)
	return int32(min(guess, countPartitionBytes))
}

// fetchAndCount sends one fetch and returns the size of its batches.
func fetchAndCount(
	ctx context.Context, leader kmsg.Requestor, reads []countRead, isolation int8, now time.Time,
) (bytes int, err error) {
	req := request.Fetch(countFetchBytes, isolation == 1)
	pending := make(map[TopicPartition]countRead, len(reads))
	for _, r := range reads {
		request.AddPartition(req, r.Topic, r.Partition, r.from, r.maxBytes())
		pending[r.TopicPartition] = r
	}
	resp, err := req.RequestWith(ctx, leader)
	if err != nil {
		return 0, err
	}
	progress := false
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			row := &t.Partitions[i]
			r, ok := pending[TopicPartition{t.Topic, row.Partition}]
			if !ok {
				continue
			}
			delete(pending, r.TopicPartition)
			bytes += len(row.RecordBatches)
			r.failed = row.ErrorCode != 0
			r.noBatch = !r.add(row, r.from, r.to, isolation == 1, now)
			progress = progress || !r.noBatch
		}
	}
	for _, r := range reads { // a fetch without any batch means that none of them has data
		r.failed = r.failed || !progress
	}
	return bytes, CodeError(resp.ErrorCode, nil)
}
