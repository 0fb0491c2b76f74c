package survey

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/request"
	"oncelog/protocol"
)

// probeBytes is the size of the first fetch for a partition's age.
const probeBytes = 16 << 10

// An ageProbe looks for the first record that a group has yet to receive in a partition.
type ageProbe struct {
	*GroupPartition
	at, end int64 // the offsets that are left to look at
	rank    int   // by lag, within its group
	bytes   int32
}

// addAges sets the AgeMillis of partitions, within the counter's budget. It begins with the largest
// lag of each group. The record at the group's offset would not do: it may be an old marker.
func addAges(ctx context.Context, c Cluster, groups []Group, counter *Counter) {
	var probes []*ageProbe
	var partitions []TopicPartition
	for _, g := range groups {
		first := len(probes)
		for i := range g.Partitions {
			p := &g.Partitions[i]
			probe := &ageProbe{p, max(p.Offset, p.Start), p.LastStable, 0, probeBytes}
			if p.Lag.ReadCommitted == 0 {
				probe.at = max(probe.at, p.LastStable)
				probe.end = p.End
			}
			if p.Lag.Records > 0 && probe.at < probe.end {
				probes = append(probes, probe)
				partitions = append(partitions, p.TopicPartition)
			} else if p.HasLag() {
				p.AgeMillis = new(int64)
			}
		}
		slices.SortFunc(probes[first:], func(a, b *ageProbe) int {
			return cmp.Compare(b.Lag.Records, a.Lag.Records)
		})
		for rank, probe := range probes[first:] {
			probe.rank = rank
		}
	}
	slices.SortStableFunc(probes, func(a, b *ageProbe) int { return a.rank - b.rank })
	routes, _ := ByLeader(ctx, c, partitions) // without it, the ages stay unknown
	work := routes.ByNode
	Each(ctx, work, func(ctx context.Context, node int32, led []TopicPartition) (any, error) {
		queue := slices.DeleteFunc(slices.Clone(probes), func(p *ageProbe) bool {
			_, found := slices.BinarySearchFunc(led, p.TopicPartition, TopicPartition.Compare)
			return !found
		})
		start := time.Now()
		for budget := counter.maxBytes; len(queue) > 0 && budget > 0; {
			bytes, err := fetchAges(ctx, At(c, node), queue)
			if err != nil || time.Since(start) > counter.maxTime {
				return nil, err
			}
			budget -= bytes + probeBytes
			queue = slices.DeleteFunc(queue, func(p *ageProbe) bool { return p.at >= p.end })
		}
		return nil, nil
	})
}

func (p *ageProbe) committed() bool { return p.end == p.LastStable }

// fetchAges advances the first probe, and those that fit into the same fetch. It returns the size
// of the batches.
func fetchAges(ctx context.Context, leader kmsg.Requestor, queue []*ageProbe) (int, error) {
	req := request.Fetch(countFetchBytes, queue[0].committed())
	sent := map[TopicPartition]*ageProbe{}
	for _, probe := range queue {
		if sent[probe.TopicPartition] == nil && probe.committed() == queue[0].committed() &&
			len(sent) < countFetchBytes/probeBytes {
			request.AddPartition(req, probe.Topic, probe.Partition, probe.at, probe.bytes)
			sent[probe.TopicPartition] = probe
		}
	}
	resp, err := req.RequestWith(ctx, leader)
	if err != nil {
		return 0, err
	}
	bytes := 0
	first := queue[0]
	from := queue[0].at
	for _, t := range resp.Topics {
		for _, row := range t.Partitions {
			if probe := sent[TopicPartition{t.Topic, row.Partition}]; probe != nil {
				probe.read(row)
				bytes += len(row.RecordBatches)
			}
		}
	}
	if first.at == from { // the first partition gets a batch of any size (KIP-74)
		first.at = first.end
	}
	return bytes, CodeError(resp.ErrorCode, nil)
}

func (p *ageProbe) read(row kmsg.FetchResponseTopicPartition) {
	p.bytes = min(8*p.bytes, countPartitionBytes)
	if row.ErrorCode != 0 {
		p.at = p.end
	}
	aborted := newAbortFilter(row.AbortedTransactions)
	for rest := row.RecordBatches; p.at < p.end; {
		b, next, err := protocol.SplitBatch(rest)
		if err != nil {
			return
		}
		h := b.Header()
		rest = next
		p.at = max(p.at, h.LastOffset()+1)
		if !aborted.covers(&h) && !h.Control() && h.NumRecords > 0 {
			p.at = p.end
			if h.MaxTimestamp >= 0 {
				p.AgeMillis = new(max(0, time.Now().UnixMilli()-h.MaxTimestamp))
			}
		}
	}
}
