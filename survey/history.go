package survey

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
)

// Lengths of time, in samples.
const (
	minute = int(time.Minute / report.HistoryInterval)
	hour   = 60 * minute
	// Without traffic for settleAfter, lag is measured only once in quietPeriod.
	settleAfter = 2 * minute
	quietPeriod = 5 * minute
)

// The bounds of one node's history, which keep it below 8 MB and at about 1% of a core.
const (
	maxSeries     = 2000
	maxPartitions = 20_000
)

// A History holds the last hour of one node's traffic, and of the lag of the groups that the node
// coordinates. The zero value is empty. One goroutine may sample while others read the reports.
type History struct {
	mu      sync.Mutex
	traffic []report.Traffic // the oldest first
	series  map[seriesKey]*lagSeries

	// Owned by the goroutine that samples.
	samples int
	moved   int64 // the records and bytes that the cluster had moved at the last sample
	quiet   int   // samples since that has changed
}

type seriesKey struct{ group, topic string }

// size returns the part of maxPartitions that a series takes. A long ID counts as several.
func (k seriesKey) size(partitions int) int { return partitions + len(k.group)/32 }

// Run samples until ctx is done. The AnyNode of c is this node, and c has all rights.
func (h *History) Run(ctx context.Context, c Cluster) {
	for tick := time.Tick(report.HistoryInterval); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
			h.Sample(ctx, c)
		}
	}
}

// Sample is one step of Run. What cannot be measured in time leaves a gap.
func (h *History) Sample(ctx context.Context, c Cluster) {
	ctx, cancel := context.WithTimeout(ctx, 2*NodeTimeout)
	defer cancel()
	if t, err := Report[report.Traffic](ctx, c, AnyNode, report.KindTraffic, ""); err == nil {
		h.mu.Lock()
		h.traffic = push(h.traffic, t, hour+1)
		h.mu.Unlock()
	}
	h.samples++
	if len(h.series) > 0 && h.isQuiet(ctx, c) {
		h.mu.Lock()
		defer h.mu.Unlock()
		for _, s := range h.series {
			s.repeat(s.totals[len(s.totals)-1])
		}
		return
	}
	h.sampleLag(ctx, c)
}

// push appends v to a list of at most limit elements, which drops its first one if it is full.
func push[T any](list []T, v T, limit int) []T {
	if list == nil {
		list = make([]T, 0, limit)
	} else if len(list) == limit {
		list = slices.Delete(list, 0, 1)
	}
	return append(list, v)
}

// isQuiet reports whether this sample may repeat the last, because no client moves any record.
func (h *History) isQuiet(ctx context.Context, c Cluster) bool {
	nodes, _, err := Reports[report.Traffic](ctx, c, report.KindTraffic, "")
	var moved int64
	for _, t := range nodes {
		moved += t.RecordsIn + t.BytesOut
	}
	h.quiet++
	if err != nil || moved != h.moved {
		h.moved = moved
		h.quiet = 0
	}
	return h.quiet > settleAfter && h.quiet%quietPeriod != 0
}

// sampleLag measures as many groups as the bounds allow, those with members first.
func (h *History) sampleLag(ctx context.Context, c Cluster) {
	groups, err := GroupsAt(ctx, c, AnyNode)
	rank := map[string]int{"Empty": 1, "Dead": 2}
	slices.SortFunc(groups, func(a, b Group) int {
		return cmp.Or(rank[a.State]-rank[b.State], cmp.Compare(a.ID, b.ID))
	})
	measured := map[seriesKey][]GroupPartition{}
	failed := map[string]bool{}
	room := maxPartitions
	for some := range slices.Chunk(groups[:min(len(groups), maxSeries)], groupsPerRequest) {
		if len(measured) == maxSeries || room <= 0 {
			break
		}
		unmeasured := EstimateLag(ctx, c, some)
		for _, g := range some {
			failed[g.ID] = unmeasured != nil || g.err != nil
			if failed[g.ID] {
				continue
			}
			for topic, partitions := range g.byTopic() {
				key := seriesKey{g.ID, topic}
				size := key.size(int(partitions[len(partitions)-1].Partition) + 1)
				if len(measured) < maxSeries && size <= room {
					measured[key] = partitions
					room -= size
				}
			}
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	before := h.series
	h.series = make(map[seriesKey]*lagSeries, len(measured))
	for key, partitions := range measured {
		h.series[key] = cmp.Or(before[key], new(lagSeries))
		h.series[key].add(partitions, h.samples)
	}
	for key, s := range before {
		if h.series[key] == nil && (err != nil || failed[key.group]) &&
			len(h.series) < maxSeries && key.size(len(s.stable)) <= room {
			s.repeat(-1)
			h.series[key] = s
			room -= key.size(len(s.stable))
		}
	}
}

// Reports returns the sources of the reports that the node serves from h.
func (h *History) Reports() map[report.Kind]report.Source {
	return map[report.Kind]report.Source{
		report.KindTrafficHistory: h.reportTraffic, report.KindLag: h.reportLag,
	}
}

func (h *History) reportTraffic(string, func(kmsg.ACLResourceType, string) bool) any {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.traffic)
}

func (h *History) reportLag(group string, mayDescribe func(kmsg.ACLResourceType, string) bool) any {
	var list []report.LagSeries
	h.mu.Lock()
	for key, s := range h.series {
		if group != "" && key.group != group {
			continue
		}
		r := s.judge()
		r.Group = []byte(key.group)
		r.Topic = key.topic
		for i := 0; group != "" && i < len(s.totals); i++ {
			r.Samples = append(r.Samples, int64(s.totals[i]))
		}
		list = append(list, r)
	}
	h.mu.Unlock()
	return slices.DeleteFunc(list, func(s report.LagSeries) bool {
		return !mayDescribe(kmsg.ACLResourceTypeGroup, string(s.Group)) ||
			!mayDescribe(kmsg.ACLResourceTypeTopic, s.Topic)
	})
}
