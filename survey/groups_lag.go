package survey

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// fetchOffsets is the groupStep that sets the partitions with an offset.
func fetchOffsets(
	ctx context.Context, at kmsg.Requestor, kind GroupType, groups map[string]*Group,
) error {
	for _, g := range groups {
		g.Partitions = []GroupPartition{}
	}
	if kind == ShareGroup {
		return fetchShareOffsets(ctx, at, groups)
	}
	req := &kmsg.OffsetFetchRequest{Version: 8}
	for id := range groups {
		req.Groups = append(req.Groups, kmsg.OffsetFetchRequestGroup{Group: id, MemberEpoch: -1})
	}
	resp, err := req.RequestWith(ctx, at)
	if err != nil {
		return err
	}
	for _, row := range resp.Groups {
		g := groups[row.Group]
		if g == nil {
			continue
		}
		g.fail(CodeError(row.ErrorCode, nil))
		for _, t := range row.Topics {
			for _, p := range t.Partitions {
				g.fail(CodeError(p.ErrorCode, nil))
				if p.ErrorCode == 0 && p.Offset >= 0 {
					added := g.addPartition(TopicPartition{t.Topic, p.Partition}, p.Offset, -1)
					added.LeaderEpoch = p.LeaderEpoch
				}
			}
		}
	}
	return nil
}

func fetchShareOffsets(ctx context.Context, at kmsg.Requestor, groups map[string]*Group) error {
	req := &kmsg.DescribeShareGroupOffsetsRequest{Version: 1}
	for id := range groups {
		req.Groups = append(req.Groups, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: id})
	}
	resp, err := req.RequestWith(ctx, at)
	if err != nil {
		return err
	}
	for _, row := range resp.Groups {
		g := groups[row.GroupID]
		if g == nil {
			continue
		}
		g.fail(CodeError(row.ErrorCode, row.ErrorMessage))
		for _, t := range row.Topics {
			for _, p := range t.Partitions {
				added := g.addPartition(TopicPartition{t.Topic, p.Partition}, p.StartOffset, p.Lag)
				added.LeaderEpoch = p.LeaderEpoch
				added.TopicID = t.TopicID
				added.err = CodeError(p.ErrorCode, p.ErrorMessage)
				if added.err != nil {
					added.Offset = -1
					added.unfinished = -1
					added.Error = added.err.Error()
				}
			}
		}
	}
	return nil
}

func (g *Group) addPartition(p TopicPartition, offset, unfinished int64) *GroupPartition {
	g.Partitions = append(g.Partitions, GroupPartition{
		TopicPartition: p, Offset: offset, unfinished: unfinished,
		Start: -1, LastStable: -1, End: -1, LeaderEpoch: -1,
	})
	return &g.Partitions[len(g.Partitions)-1]
}

// Unfinished returns the number of offsets that a share group has neither accepted nor given up on,
// as its coordinator computes it. It is -1 if that is unknown, and for other groups.
func (p GroupPartition) Unfinished() int64 { return p.unfinished }

// addRanges completes the groups' partitions with those of their members and of the subscribed
// topics, and sets their offsets and an estimate of the lag.
func addRanges(
	ctx context.Context, c Cluster, groups []Group, subscribed ...string,
) (offsetRanges, error) {
	wanted := map[TopicPartition]bool{}
	for i := range groups {
		g := &groups[i]
		g.addOwners()
		for _, p := range g.Partitions {
			wanted[p.TopicPartition] = true
		}
	}
	x, err := rangesOf(ctx, c, slices.Collect(maps.Keys(wanted)), subscribed...)
	if err != nil {
		return x, err
	}
	for i := range groups {
		g := &groups[i]
		if len(subscribed) > 0 {
			for p := range x.known {
				if !wanted[p] {
					g.addPartition(p, -1, -1)
				}
			}
		}
		slices.SortFunc(g.Partitions, func(a, b GroupPartition) int {
			return a.Compare(b.TopicPartition)
		})
		for j := range g.Partitions {
			e := x.of(g.Partitions[j].TopicPartition)
			g.Partitions[j].setRange(e)
			if errors.Is(e.err, errSilentLeader) {
				g.unanswered = cmp.Or(g.unanswered, e.err)
			}
		}
		g.sumLag()
	}
	return x, nil
}

// addOwners sets the Members of each partition.
func (g *Group) addOwners() {
	if len(g.Members) == 0 {
		return
	}
	index := make(map[TopicPartition]int, len(g.Partitions))
	for i, p := range g.Partitions {
		index[p.TopicPartition] = i
	}
	for _, m := range g.Members {
		for _, p := range m.Assigned {
			if _, ok := index[p]; !ok {
				index[p] = len(g.Partitions)
				g.addPartition(p, -1, -1)
			}
			g.Partitions[index[p]].Members = append(g.Partitions[index[p]].Members, m.ID)
		}
	}
}

func (p *GroupPartition) setRange(e *offsetRange) {
	if e.err != nil {
		p.Error = e.err.Error()
		return
	}
	p.Start = e.start
	p.LastStable = e.stable
	p.End = e.end
	if from := max(p.Offset, p.Start); p.HasLag() && from < p.End {
		p.Lag = Count{p.End - from, max(0, p.LastStable-from), true}
	}
}

// addLag replaces the estimates by counts.
func addLag(ctx context.Context, c Cluster, groups []Group, x offsetRanges, counter *Counter) {
	var queries []countQuery
	for _, g := range groups {
		for i := range g.Partitions {
			if p := &g.Partitions[i]; p.HasLag() {
				queries = append(queries,
					countQuery{p.TopicPartition, max(p.Offset, p.Start), p.End, &p.Lag})
			}
		}
	}
	counter.count(ctx, c, x, queries)
	for i := range groups {
		groups[i].sumLag()
	}
}

// sumLag sets the group's lag. A share group finishes records in any order, and only their number
// is known, so its lag is an estimate if it has finished a part of a range with markers or gaps.
func (g *Group) sumLag() {
	g.Lag = Count{}
	for i := range g.Partitions {
		p := &g.Partitions[i]
		if offsets := p.End - max(p.Offset, p.Start); 0 <= p.unfinished && p.unfinished < offsets {
			mixed := p.Lag.ReadCommitted != offsets
			p.Lag.Records = min(p.Lag.Records, p.unfinished)
			p.Lag.ReadCommitted = min(p.Lag.ReadCommitted, p.unfinished)
			p.Lag.Estimated = (p.Lag.Estimated || mixed) && p.Lag.Records > 0
		}
		g.Lag = g.Lag.Plus(p.Lag)
	}
}
