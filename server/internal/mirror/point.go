package mirror

import (
	"errors"
	"maps"
	"slices"
	"time"

	"oncelog/cluster"
)

// A consistentPoint is an end for each log at which no transaction is torn. It is immutable.
type consistentPoint struct {
	Time   time.Time // nothing before it is lost
	Ends   offsets
	Starts offsets // see sample
	Kept   offsets `json:",omitempty"` // see sample
	// Unscanned has the ids of the topics that were written and deleted between the two samples.
	// Their copies may have parts of transactions that the point does not keep.
	Unscanned []string   `json:",omitempty"`
	Unstable  []position // the start of each run that is open at the consistent point
	// Commit has the runs that are open at the consistent point and belong to kept transactions.
	// The others are aborted.
	Commit             []position // the offset is the producer id
	Completed, Aborted int        // numbers of producers
}

// isBrokenBy reports whether a log can no longer be truncated to the point. The cleaner passes it,
// or a transaction that is open at it, only if the ledger has gone back in time.
func (p *consistentPoint) isBrokenBy(c copyState) bool {
	// A forced promotion empties the transaction log.
	if c.topic == cluster.TransactionState || !p.Ends.has(c.key) {
		return false
	}
	isCleaned := func(open position) bool { return open.Key == c.key && open.Offset < c.cleaned }
	return p.Ends.of(c.key) < max(c.Intact, c.cleaned) ||
		c.cleaned > 0 && slices.ContainsFunc(p.Unstable, isCleaned)
}

// unstableIn returns how many offsets of a log may belong to transactions that the point aborts.
func (p *consistentPoint) unstableIn(k key) (offsets int64) {
	for _, at := range p.Unstable {
		if at.Key == k && p.Aborted > 0 {
			offsets = max(offsets, p.Ends.of(k)-at.Offset)
		}
	}
	return offsets
}

// withReturned returns the point with the deleted topics that the source has again. Without an end,
// a topic would count as newer than the point. p may be nil.
func (p *consistentPoint) withReturned(m *memory, exists func(id string) bool) *consistentPoint {
	if p == nil {
		return nil
	}
	next := *p
	next.Ends = maps.Clone(p.Ends)
	for topic, ends := range p.Kept {
		if exists(topic) && !m.keeps(topic) {
			next.Ends[topic] = ends
		}
	}
	return &next
}

// follows reports whether the point is later than the deletion of a partition. A topic that was
// both created and deleted after the point is cut like any new one.
func (p *consistentPoint) follows(k key, m *memory) bool {
	return !p.Ends.has(k) && (p.Kept[k.Topic] != nil || !m.Deleted[k.Topic].Time.After(p.Time))
}

// keepsWhole reports whether a promotion leaves a deleted topic as it is.
func (p *consistentPoint) keepsWhole(k key, m *memory) bool {
	return m.keeps(k.Topic) && p.follows(k, m)
}

// mayLack reports whether the log of a deleted topic may have commits that the point does not keep.
// It has none if its end has been the same from the first sample on.
func (p *consistentPoint) mayLack(c copyState, m *memory) bool {
	return slices.Contains(p.Unscanned, c.key.Topic) ||
		p.keepsWhole(c.key, m) && c.end() > p.Kept.of(c.key)
}

// predatesReturn reports whether the source may have got a deleted topic back since the point. What
// has been copied of it since may be older than the point. p may be nil.
func (p *consistentPoint) predatesReturn(c copyState, m *memory) bool {
	if p == nil || p.keepsWhole(c.key, m) || cluster.IsInternal(c.topic) {
		return false
	}
	return p.Kept[c.key.Topic] != nil ||
		!p.Ends.has(c.key) && (c.hasPast || m.Deleted[c.key.Topic].Replaced)
}

// uncovered names the partitions for which the point's time promises nothing: those that it lacks,
// and that the source may have brought back with earlier records. p may be nil.
func (p *consistentPoint) uncovered(copies []copyState, m *memory) (list notes) {
	for _, c := range copies {
		if p == nil || c.state == nil || p.Ends.has(c.key) || p.keepsWhole(c.key, m) ||
			cluster.IsInternal(c.topic) {
			continue
		}
		if c.SourceEnd > c.end() || p.predatesReturn(c, m) && !c.Reached {
			list.add(c.topic, c.key.Index, "the source has added it or brought it back after "+
				"the consistent point, and its copy is incomplete, so it may lack earlier records")
		}
	}
	return list
}

// A pointFinder raises the offsets of a sample until these rules hold:
//
//  1. A transaction with a commit marker below the consistent point is kept. All its records are
//     below the consistent point, and the earlier transactions of its producer are kept too.
//  2. If an offset of a group is committed, the records below it are below the consistent point,
//     and so are the markers of the transactions that began there.
//
// The source's real state between the two samples satisfies both, so the result is below the next
// sample.
type pointFinder struct {
	*window
	ends    map[key]int64
	passed  map[key]int   // the number of runs whose marker is below the consistent point
	read    map[key]int64 // the highest committed offset
	overrun bool          // a kept transaction may have records beyond the window
}

// findPoint returns the consistent point of the window's first sample.
func (w *window) findPoint() (*consistentPoint, error) {
	if err := w.identify(); err != nil {
		return nil, err
	}
	c := &pointFinder{window: w, ends: map[key]int64{}, passed: map[key]int{},
		read: map[key]int64{}}
	// These include all that have a marker below the sample.
	for _, commit := range w.commits {
		if commit.Prepared < w.from.Ends.of(key{w.to.Log, commit.Shard}) {
			c.keep(commit)
		}
	}
	if c.overrun {
		return nil, errors.New("a group has committed offsets beyond open transactions")
	}
	return c.result(), nil
}

func (c *pointFinder) end(k key) int64 { return max(c.ends[k], c.from.Ends.of(k)) }

func (c *pointFinder) keep(commit *commit) {
	for ; commit != nil && !commit.kept; commit = commit.previous {
		commit.kept = true
		c.overrun = c.overrun || !c.to.precedes(commit.Shard, commit.Prepared)
		for _, r := range commit.runs {
			c.raise(r.key, r.End)
			c.consume(r.Offsets)
		}
	}
}

// raise moves the consistent point of a partition up to end, and applies rule 1.
func (c *pointFinder) raise(k key, end int64) {
	c.ends[k] = max(c.ends[k], end)
	for runs := c.runs[k]; c.passed[k] < len(runs); {
		r := runs[c.passed[k]]
		if r.Marker == none || r.Marker >= c.ends[k] {
			return
		}
		c.passed[k]++
		if r.Producer == none {
			c.consume(r.Offsets)
		} else if r.Commits && r.First != none {
			c.keep(r.commit)
		}
	}
}

// consume applies rule 2. An offset beyond the next sample was ahead on the source too.
func (c *pointFinder) consume(offsets []position) {
	for _, p := range offsets {
		if p.Offset <= c.read[p.Key] || p.Offset > c.to.Ends.of(p.Key) {
			continue
		}
		end := p.Offset
		for _, r := range c.runs[p.Key][c.passed[p.Key]:] {
			if r.First != none && r.First < p.Offset {
				end = max(end, r.Marker+1)
			}
		}
		c.read[p.Key] = p.Offset
		c.raise(p.Key, end)
	}
}

// result extends the consistent point of the data up to the first commit that is not kept. That
// saves records outside transactions, among them the output of a group that has committed below the
// consistent point.
func (c *pointFinder) result() *consistentPoint {
	result := &consistentPoint{
		Time: c.from.Time, Ends: offsets{}, Starts: c.from.Starts, Kept: c.to.Kept,
	}
	completed := map[int64]bool{}
	aborted := map[int64]bool{}
	for topic, ends := range c.to.Ends {
		result.Ends[topic] = slices.Clone(ends)
		for i := range ends {
			k := key{topic, int32(i)}
			end := &result.Ends[topic][i]
			if slices.Contains(c.to.Internal, topic) {
				*end = c.end(k)
			}
			for _, r := range c.runs[k] {
				if r.Commits && r.First != none && !r.commit.kept {
					*end = min(*end, r.Marker)
				}
			}
			for _, r := range c.runs[k] {
				if r.Producer == none || r.First == none || r.First >= *end ||
					r.Marker != none && r.Marker < *end {
					continue
				}
				result.Unstable = append(result.Unstable, position{k, r.First})
				if r.commit != nil && r.commit.kept {
					completed[r.Producer] = true
					result.Commit = append(result.Commit, position{k, r.Producer})
				} else {
					aborted[r.Producer] = true
				}
			}
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(c.to.Kept)) {
		for i, end := range c.to.Kept[topic] {
			k := key{topic, int32(i)}
			if end > max(c.from.Ends.of(k), c.from.Kept.of(k)) {
				result.Unscanned = append(result.Unscanned, topic)
				break
			}
		}
	}
	result.Completed = len(completed)
	result.Aborted = len(aborted)
	return result
}
