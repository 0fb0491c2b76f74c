package mirror

import (
	"slices"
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
	// gapSearchBytes bounds what one poll of a node reads in search of gaps.
	gapSearchBytes = 32 << 20
)

// A gap is an offset from which a log lacks records, with the batch that follows there.
type gap struct {
	Offset  int64 `json:"o"`
	Base    int64 `json:"b"`
	Records int32 `json:"n"`
	End     int64 `json:"e"` // no record at or above it is missing
}

// isFilledBy reports whether the source's batch at the gap's offset has records that the log lacks.
// The source's batch may begin before the gap.
func (g *gap) isFilledBy(h protocol.BatchHeader) bool {
	if h.BaseOffset == g.Base {
		return h.NumRecords > g.Records
	}
	return h.LastOffset() >= g.Offset && h.BaseOffset < g.Base && h.NumRecords > 0 && !h.Control()
}

// A gapSearch finds the first and the last gap of a log that the mirror's own cleaner cannot have
// made. A source that is put back undoes its latest compactions, which may have made either.
type gapSearch struct {
	subject    searchedLog
	next, end  int64
	found      []gap
	seeksFirst bool // found has only the last gap
}

// A searchedLog has the properties of a log whose change voids a search.
type searchedLog struct {
	horizon int64
	compact bool
	lag     int64
}

// add notes the next batch.
func (s *gapSearch) add(h protocol.BatchHeader) {
	g := gap{s.next, h.BaseOffset, h.NumRecords, gapIn(&h, s.next)}
	s.next = h.LastOffset() + 1
	switch {
	case g.End == 0:
	case s.seeksFirst:
		s.found = []gap{g, s.found[0]}
		s.next = s.end
	default:
		s.found = append(slices.Clip(s.found[:min(len(s.found), 1)]), g)
	}
}

// trim follows the log's start. If that has passed the first gap, the next one takes its place.
func (s *gapSearch) trim(start int64) {
	if s.next >= s.end && len(s.found) == 2 && s.found[0].End <= start {
		*s = gapSearch{
			subject: s.subject, end: s.found[1].Offset, found: s.found[1:], seeksFirst: true,
		}
	}
	s.next = max(s.next, start)
}

// beginSearch leaves out the records of a compacted log that are older than its compaction lag.
func beginSearch(replica *partition.Partition, subject searchedLog) (gapSearch, error) {
	o := replica.Offsets()
	s := gapSearch{subject: subject, next: o.Start, end: o.End}
	if !subject.compact {
		return s, nil
	}
	oldest, err := replica.OffsetFor(0, partition.ReadLogEnd, -1)
	if err != nil {
		return s, err
	}
	since := max(time.Now().UnixMilli()-subject.lag, 0)
	young, err := replica.OffsetFor(since, partition.ReadLogEnd, -1)
	s.end = min(s.end, subject.horizon)
	if young.Offset < 0 {
		s.next = s.end
	} else if young.Offset > oldest.Offset {
		s.next = young.Offset
	}
	return s, err
}

// searchGaps continues the search in a log, and subtracts the bytes that it reads from budget.
func (c *copier) searchGaps(
	k key, replica *partition.Partition, history partition.History, budget *int,
) (found []gap, unfinished bool) {
	cfg := replica.Config()
	subject := searchedLog{history.Horizon, cfg.CleanupCompact, cfg.MinCompactionLagMs}
	o := replica.Offsets()
	p := c.progressOf(k)
	if !history.HasGaps || subject.compact && subject.lag == 0 {
		return nil, false
	}
	if p == nil || p.installing.Load() || o.End < history.Horizon {
		return nil, true
	}
	c.mu.Lock()
	last := p.gaps
	c.mu.Unlock()
	var s gapSearch
	var err error
	if last != nil && last.subject == subject {
		s = *last
	} else {
		s, err = beginSearch(replica, subject)
	}
	if err != nil {
		return nil, true
	}
	s.trim(o.Start)
	s.end = min(s.end, o.End)
	s.read(replica, budget)
	c.mu.Lock()
	defer c.mu.Unlock()
	p.gaps = &s
	return s.gapsFrom(o.Start), s.next < s.end
}

// gapsFrom returns what is left of the gaps in a log with the given start.
func (s *gapSearch) gapsFrom(start int64) (left []gap) {
	for _, g := range s.found {
		g.Offset = max(g.Offset, start)
		if g.Offset < g.End {
			left = append(left, g)
		}
	}
	return left
}

// read stops at an error too, which the next poll meets again.
func (s *gapSearch) read(replica *partition.Partition, budget *int) {
	if s.next >= s.end || *budget <= 0 {
		return
	}
	for b, err := range replica.Batches(s.next) {
		if err != nil || s.next >= s.end || *budget <= 0 {
			return
		}
		s.add(b.Header())
		*budget -= len(b)
	}
	s.next = max(s.next, s.end)
}

// plainGaps names the logs that lack records although nothing has compacted them here. Only the
// source's leader is asked for those.
func (c *nodeStates) plainGaps() (list notes) {
	for _, each := range c.copies() {
		if each.state != nil && each.Gaps != nil && !each.Compacted {
			list.add(each.topic, each.key.Index, "offsets that its leader on the source lacks. "+
				"Unless it has been compacted or restored, that replica has lost records: if "+
				"another has them, elect it there, and the mirror copies them")
		}
	}
	return list
}

// isFilled asks the source whether it has records in a gap of a copy.
func (c *settingsCopy) isFilled(copied copyState, g gap) (bool, error) {
	// The response has its first batch in any case.
	p, err := c.fetchFirst(copied, g.Offset, request.Fetch(1, false))
	if p == nil {
		return false, err
	}
	header := firstHeader(p)
	return header != nil && g.isFilledBy(protocol.Batch(header).Header()), nil
}

// fetchFirst asks the source for the batch at an offset. It returns nil without an answer.
func (c *settingsCopy) fetchFirst(
	copied copyState, offset int64, req *kmsg.FetchRequest,
) (*kmsg.FetchResponseTopicPartition, error) {
	from := c.layout.topics[copied.topic]
	index := copied.key.Index
	if from.id.String() != copied.key.Topic || int(index) >= len(from.leaders) ||
		from.leaders[index] < 0 {
		return nil, nil
	}
	request.AddPartition(req, copied.topic, index, offset, 1)
	req.Topics[0].TopicID = from.id
	resp, err := ask[*kmsg.FetchResponse](c.ctx, c.link.source,
		c.layout.brokers[from.leaders[index]], req)
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, err
	}
	p := &resp.Topics[0].Partitions[0]
	if p.ErrorCode != 0 && p.ErrorCode != kerr.OffsetOutOfRange.Code {
		c.found.problems.add(copied.topic, index, "its gaps cannot be compared with the source: "+
			kerr.TypedErrorForCode(p.ErrorCode).Message)
	}
	return p, nil
}
