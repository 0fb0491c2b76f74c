package mirror

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/partition"
	"oncelog/protocol"
)

// A source that hides __consumer_offsets is asked for the offsets of each group. The promotion then
// creates that topic, and writes them as its first records.

// A groupOffset is a committed offset.
type groupOffset struct {
	Group     []byte `json:"g"`
	Topic     string `json:"t"`
	Partition int32  `json:"p"`
	Offset    int64  `json:"o"`
	Epoch     int32  `json:"e"`
	Metadata  []byte `json:"m,omitempty"`
}

// listGroups returns the address of each group's coordinator. A broker that fails matters only if
// the offsets depend on it.
func (c *settingsCopy) listGroups() (map[string]string, error) {
	groups := map[string]string{}
	needed := c.link.node.Image().Topic(cluster.ConsumerOffsets) == nil
	addresses := c.layout.addresses()
	lists := make([][]kmsg.ListGroupsResponseGroup, len(addresses))
	err := each(addresses, func(address string) error {
		resp, err := ask[*kmsg.ListGroupsResponse](c.ctx, c.link.source, address,
			new(kmsg.ListGroupsRequest))
		if err == nil {
			lists[slices.Index(addresses, address)] = resp.Groups
			err = kerr.ErrorForCode(resp.ErrorCode)
		}
		return err
	})
	for i, list := range lists {
		for _, g := range list {
			groups[g.Group] = addresses[i]
		}
	}
	if _, listed := c.layout.topics[cluster.ConsumerOffsets]; err != nil && needed &&
		(!listed || c.previous.hidden[cluster.ConsumerOffsets]) {
		return nil, fmt.Errorf("its groups cannot be listed: %w", err)
	}
	return groups, nil
}

func (c *settingsCopy) fetchOffsets(groups map[string]string) error {
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		resp, err := ask[*kmsg.OffsetFetchResponse](c.ctx, c.link.source, groups[group],
			&kmsg.OffsetFetchRequest{Group: group, RequireStable: c.needsStable})
		if err != nil {
			return err
		}
		switch err := kerr.ErrorForCode(resp.ErrorCode); err {
		case nil, kerr.GroupIDNotFound: // a share group has none
		case kerr.GroupAuthorizationFailed:
			c.lacksRight("the offsets of some groups", resp.ErrorCode, "DESCRIBE on them")
		default:
			c.link.source.drop(groups[group])
			return fmt.Errorf("the offsets of a group cannot be read: %w", err)
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode != 0 {
					c.found.unstable = true
				} else if p.Offset >= 0 {
					c.found.offsets = append(c.found.offsets, groupOffset{
						[]byte(group), t.Topic, p.Partition, p.Offset, p.LeaderEpoch,
						[]byte(*cmp.Or(p.Metadata, new(""))),
					})
				}
			}
		}
	}
	return nil
}

// appendOffsets appends the offsets that belong to a partition of __consumer_offsets, one record
// each, after those that it has.
func appendOffsets(replica *partition.Partition, epoch, partitions int32, all []groupOffset) error {
	end := replica.Offsets().End
	now := time.Now()
	for _, o := range all {
		if protocol.CoordinatorPartition(string(o.Group), partitions) != replica.Index() {
			continue
		}
		end--
		if end >= 0 {
			continue
		}
		key := kmsg.OffsetCommitKey{
			Version: 1, Group: string(o.Group), Topic: o.Topic, Partition: o.Partition,
		}
		value := kmsg.OffsetCommitValue{
			Version: 3, Offset: o.Offset, LeaderEpoch: o.Epoch, Metadata: string(o.Metadata),
			CommitTimestamp: now.UnixMilli(),
		}
		b, err := protocol.AppendBatch(nil, protocol.BatchSpec{
			BaseTimestamp: now.UnixMilli(), ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
		}, []protocol.Record{{Key: key.AppendTo(nil), Value: value.AppendTo(nil)}})
		if err == nil {
			_, err = replica.CoordinatorLog(epoch).Append(b, 0, 0, now)
		}
		if err != nil {
			return err
		}
	}
	return replica.Sync()
}
