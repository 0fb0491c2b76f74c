package console

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// listGroups returns the ids of this node's groups by type. It gives the type "other" to classic
// groups whose members are not consumers.
func (c *lagCollector) listGroups(ctx context.Context) (map[string][]string, error) {
	req := kmsg.NewPtrListGroupsRequest()
	req.Version = 5
	resp, err := roundTrip[*kmsg.ListGroupsResponse](ctx, c.request, req)
	if err != nil {
		return nil, err
	}
	groups := map[string][]string{}
	for _, g := range resp.Groups {
		kind := cmp.Or(g.GroupType, "classic")
		if kind == "classic" && cmp.Or(g.ProtocolType, "consumer") != "consumer" {
			kind = "other"
		}
		groups[kind] = append(groups[kind], g.Group)
	}
	if resp.ErrorCode == kerr.CoordinatorLoadInProgress.Code {
		return groups, nil // the other groups appear in a later scrape
	}
	return groups, kerr.ErrorForCode(resp.ErrorCode)
}

// collectMembers describes each type of group with its own API.
func (c *lagCollector) collectMembers(
	ctx context.Context, groups map[string][]string, ch chan<- prometheus.Metric,
) (failed error) {
	export := func(code int16, group, state string, members int) {
		if code == 0 {
			ch <- prometheus.MustNewConstMetric(c.members, prometheus.GaugeValue,
				float64(members), groupLabel(group), state)
		}
	}
	for kind, req := range map[string]kmsg.Request{
		"classic":  &kmsg.DescribeGroupsRequest{Version: 4, Groups: groups["classic"]},
		"consumer": &kmsg.ConsumerGroupDescribeRequest{Groups: groups["consumer"]},
		"share":    &kmsg.ShareGroupDescribeRequest{Version: 1, GroupIDs: groups["share"]},
		"streams":  &kmsg.StreamsGroupDescribeRequest{Groups: groups["streams"]},
	} {
		if len(groups[kind]) == 0 {
			continue
		}
		resp, err := c.request(ctx, req)
		failed = errors.Join(failed, err)
		switch resp := resp.(type) {
		case *kmsg.DescribeGroupsResponse:
			for _, g := range resp.Groups {
				export(g.ErrorCode, g.Group, g.State, len(g.Members))
			}
		case *kmsg.ConsumerGroupDescribeResponse:
			for _, g := range resp.Groups {
				export(g.ErrorCode, g.Group, g.State, len(g.Members))
			}
		case *kmsg.ShareGroupDescribeResponse:
			for _, g := range resp.Groups {
				export(g.ErrorCode, g.GroupID, g.GroupState, len(g.Members))
			}
		case *kmsg.StreamsGroupDescribeResponse:
			for _, g := range resp.Groups {
				export(g.ErrorCode, g.Group, g.State, len(g.Members))
			}
		}
	}
	return failed
}

// collectShareLag exports the lag that the share coordinators compute.
func (c *lagCollector) collectShareLag(
	ctx context.Context, groups []string, ch chan<- prometheus.Metric,
) error {
	for some := range slices.Chunk(groups, groupsPerRequest) {
		req := &kmsg.DescribeShareGroupOffsetsRequest{Version: 1}
		for _, id := range some {
			req.Groups = append(req.Groups, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: id})
		}
		resp, err := roundTrip[*kmsg.DescribeShareGroupOffsetsResponse](ctx, c.request, req)
		if err != nil {
			return err
		}
		for _, g := range resp.Groups {
			for _, t := range g.Topics {
				for _, p := range t.Partitions {
					if p.ErrorCode == 0 && p.Lag >= 0 {
						ch <- prometheus.MustNewConstMetric(c.shareLag, prometheus.GaugeValue,
							float64(p.Lag),
							groupLabel(g.GroupID), t.Topic, strconv.Itoa(int(p.Partition)))
					}
				}
			}
		}
	}
	return nil
}
