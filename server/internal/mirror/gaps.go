package mirror

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/request"
	"oncelog/partition"
	"oncelog/protocol"
)

const (
	// probeInterval separates the looks at the gaps on the source, apart from those of a cutover.
	probeInterval = time.Minute
	// gapSearchBytes bounds the search for a log's first gap. Compaction begins with the oldest
	// records, so it is usually at the start.
	gapSearchBytes = 64 << 20
)

// A gap is an offset from which a log lacks records, with the batch that follows there.
type gap struct {
	Offset  int64 `json:"o"`
	Base    int64 `json:"b"`
	Records int32 `json:"n"`
}

// isFilledBy reports whether the source's batch at the gap's offset has records that the log lacks.
// The source's batch may begin before the gap.
func (g *gap) isFilledBy(h protocol.BatchHeader) bool {
	if h.BaseOffset == g.Base {
		return h.NumRecords > g.Records
	}
	return h.BaseOffset >= g.Offset && h.BaseOffset < g.Base && h.NumRecords > 0 && !h.Control()
}

// A gapSearch is valid while the log has the same start and removal horizon.
type gapSearch struct {
	start, intact int64
	found         *gap // may be nil
}

// firstGap returns nil if the log has no gap near its start, or if ctx ends first.
func (c *copier) firstGap(
	ctx context.Context, k key, replica *partition.Partition, intact int64,
) *gap {
	p := c.progressOf(k)
	if p == nil || p.installing.Load() {
		return nil
	}
	search := &gapSearch{start: replica.Offsets().Start, intact: intact}
	c.mu.Lock()
	last := p.gap
	c.mu.Unlock()
	if last != nil && last.start == search.start && last.intact == intact {
		return last.found
	}
	next := search.start
	size := 0
	for b, err := range replica.Batches(next) {
		if err != nil || ctx.Err() != nil {
			return nil
		}
		h := b.Header()
		size += len(b)
		if gapIn(&h, next) > 0 && h.BaseOffset >= next {
			search.found = &gap{next, h.BaseOffset, h.NumRecords}
		}
		if search.found != nil || size > gapSearchBytes {
			break
		}
		next = h.LastOffset() + 1
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p.gap = search
	return search.found
}

// isFilled asks the source whether it has records in the gap of a copy.
func (c *settingsCopy) isFilled(copied copyState) (bool, error) {
	from := c.layout.topics[copied.topic]
	index := copied.key.Index
	if from.id.String() != copied.key.Topic || int(index) >= len(from.leaders) ||
		from.leaders[index] < 0 {
		return false, nil
	}
	req := request.Fetch(1, false) // The response has its first batch in any case.
	request.AddPartition(req, copied.topic, index, copied.Gap.Offset, 1)
	req.Topics[0].TopicID = from.id
	resp, err := ask[*kmsg.FetchResponse](c.ctx, c.link.source,
		c.layout.brokers[from.leaders[index]], req)
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return false, err
	}
	p := &resp.Topics[0].Partitions[0]
	if p.ErrorCode != 0 && p.ErrorCode != kerr.OffsetOutOfRange.Code {
		c.found.problems.add(copied.topic, index, "its gaps cannot be compared with the source: "+
			kerr.TypedErrorForCode(p.ErrorCode).Message)
	}
	header := firstHeader(p)
	return header != nil && copied.Gap.isFilledBy(protocol.Batch(header).Header()), nil
}
