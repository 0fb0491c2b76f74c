package mirror

import (
	"bytes"
	"cmp"
	"context"
	"errors"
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
// writes them to that topic. It creates the topic, unless the source has just begun to show it.

// A groupOffset is a committed offset.
type groupOffset struct {
	Group     []byte `json:"g"`
	Topic     string `json:"t"`
	Partition int32  `json:"p"`
	Offset    int64  `json:"o"`
	Epoch     int32  `json:"e"`
	Metadata  []byte `json:"m,omitempty"`
	// TopicID is empty if the topic is unknown, and in a ledger of v0.5.0.
	TopicID string `json:"i,omitempty"`
	// Stale means that the source has not confirmed it in the last pass.
	Stale bool `json:"s,omitempty"`
	// Before is the offset that a promotion has lowered to this one, or 0.
	Before int64 `json:"b,omitempty"`
	// missed means that the group's coordinator has left it out in the last pass.
	missed bool
}

// listGroups returns the address of each group's coordinator. A broker that fails matters only if
// the offsets or a cutover depend on it.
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
			if g.ProtocolType == "share" {
				c.shareGroups = append(c.shareGroups, g.Group)
			}
		}
	}
	if _, listed := c.layout.topics[cluster.ConsumerOffsets]; err != nil &&
		(c.needsStable || needed && (!listed || c.previous.hidden[cluster.ConsumerOffsets])) {
		return nil, fmt.Errorf("its groups cannot be listed: %w", err)
	}
	return groups, nil
}

// fetchedOffsets are the results of OffsetFetch.
type fetchedOffsets struct {
	offsets  []groupOffset
	unstable bool     // some are left out, because a transaction has pending ones
	denied   []string // the groups that the login may not describe
}

// fetchOffsets returns the offsets of groups in the order of their names. coordinators has the
// address for each group.
func (s *source) fetchOffsets(
	ctx context.Context, coordinators map[string]string, stable bool,
) (all fetchedOffsets, _ error) {
	groups := map[string][]string{}
	for group, address := range coordinators {
		groups[address] = append(groups[address], group)
	}
	addresses := slices.Sorted(maps.Keys(groups))
	results := make([]fetchedOffsets, len(addresses))
	err := each(addresses, func(address string) error {
		for left := groups[address]; len(left) > 0; {
			n, err := s.fetchSome(ctx, address, left[:min(len(left), maxDescribed)], stable,
				&results[slices.Index(addresses, address)])
			if err != nil {
				return err
			}
			left = left[n:]
		}
		return nil
	})
	for _, r := range results {
		all.offsets = append(all.offsets, r.offsets...)
		all.unstable = all.unstable || r.unstable
		all.denied = append(all.denied, r.denied...)
	}
	slices.SortFunc(all.offsets, compareGroupOffsets)
	return all, err
}

func compareGroupOffsets(a, b groupOffset) int {
	return cmp.Or(bytes.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic),
		cmp.Compare(a.Partition, b.Partition))
}

// fetchSome adds the offsets of the first n groups to found. Before version 8, n is 1.
func (s *source) fetchSome(
	ctx context.Context, address string, groups []string, stable bool, found *fetchedOffsets,
) (n int, _ error) {
	req := &kmsg.OffsetFetchRequest{Group: groups[0], RequireStable: stable}
	for _, group := range groups {
		req.Groups = append(req.Groups, kmsg.OffsetFetchRequestGroup{Group: group})
	}
	resp, err := ask[*kmsg.OffsetFetchResponse](ctx, s, address, req)
	if err != nil {
		return 0, err
	}
	if req.Version < 8 {
		groups = groups[:1]
		resp.Groups = []kmsg.OffsetFetchResponseGroup{soleGroup(groups[0], resp)}
	}
	if len(resp.Groups) != len(groups) {
		return 0, errors.New("it leaves out the offsets of a group")
	}
	for _, g := range resp.Groups {
		switch err := kerr.ErrorForCode(g.ErrorCode); err {
		case nil, kerr.GroupIDNotFound: // a share group has none
			found.add(g)
		case kerr.GroupAuthorizationFailed:
			found.denied = append(found.denied, g.Group)
		default:
			s.drop(address)
			return 0, fmt.Errorf("the offsets of a group cannot be read: %w", err)
		}
	}
	return len(groups), nil
}

// soleGroup returns a response of version 7 in the form of the later ones.
func soleGroup(name string, resp *kmsg.OffsetFetchResponse) kmsg.OffsetFetchResponseGroup {
	g := kmsg.OffsetFetchResponseGroup{Group: name, ErrorCode: resp.ErrorCode}
	for _, t := range resp.Topics {
		topic := kmsg.OffsetFetchResponseGroupTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions,
				kmsg.OffsetFetchResponseGroupTopicPartition(p))
		}
		g.Topics = append(g.Topics, topic)
	}
	return g
}

func (f *fetchedOffsets) add(g kmsg.OffsetFetchResponseGroup) {
	for _, t := range g.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				f.unstable = true
			} else if p.Offset >= 0 {
				f.offsets = append(f.offsets, groupOffset{
					Group: []byte(g.Group), Topic: t.Topic, Partition: p.Partition,
					Offset: p.Offset, Epoch: p.LeaderEpoch,
					Metadata: []byte(*cmp.Or(p.Metadata, new(""))),
				})
			}
		}
	}
}

// appendOffsets appends the offsets that belong to a partition of __consumer_offsets, one record
// each, from the offset first on. It skips those that the log has.
func appendOffsets(
	replica *partition.Partition, epoch, partitions int32, first int64, all []groupOffset,
) error {
	var records []protocol.Record
	now := time.Now()
	for _, o := range all {
		if protocol.CoordinatorPartition(string(o.Group), partitions) != replica.Index() {
			continue
		}
		key := kmsg.OffsetCommitKey{
			Version: 1, Group: string(o.Group), Topic: o.Topic, Partition: o.Partition,
		}
		value := kmsg.OffsetCommitValue{
			Version: 3, Offset: o.Offset, LeaderEpoch: o.Epoch, Metadata: string(o.Metadata),
			CommitTimestamp: now.UnixMilli(),
		}
		if o.Before > 0 && o.TopicID != "" { // It replaces a record that has this id.
			value.Version = 4
			value.TopicID = parseIDs([]string{o.TopicID})[0]
		}
		records = append(records,
			protocol.Record{Key: key.AppendTo(nil), Value: value.AppendTo(nil)})
	}
	return appendMissing(replica, epoch, first, records)
}

// appendMissing appends those records that the log does not have from the offset first on.
func appendMissing(
	replica *partition.Partition, epoch int32, first int64, records []protocol.Record,
) error {
	present := min(max(replica.Offsets().End-first, 0), int64(len(records)))
	now := time.Now()
	for _, record := range records[present:] {
		b, err := protocol.AppendBatch(nil, protocol.BatchSpec{
			BaseTimestamp: now.UnixMilli(), ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
		}, []protocol.Record{record})
		if err == nil {
			_, err = replica.CoordinatorLog(epoch).Append(b, 0, 0, now)
		}
		if err != nil {
			return err
		}
	}
	return replica.Sync()
}
