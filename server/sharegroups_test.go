package server

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/protocol"
	"oncelog/sharecoordinator"
)

// fewShareShards keeps the internal topics small, with a leader on each of three nodes.
var fewShareShards = []string{
	"share.coordinator.state.topic.num.partitions=3", "group.share.assignment.interval.ms=0",
}

// shareHeartbeat sends a heartbeat of member a of group g. A join subscribes to t.
func (c *client) shareHeartbeat(epoch int32) *kmsg.ShareGroupHeartbeatResponse {
	req := &kmsg.ShareGroupHeartbeatRequest{
		Version: 1, GroupID: "g", MemberID: "a", MemberEpoch: epoch,
	}
	if epoch == 0 {
		req.SubscribedTopicNames = []string{"t"}
	}
	return do(c, req)
}

// shareOffsets formats all offsets of group g as "t/0=start+lag", or "t/0!code".
func (c *client) shareOffsets() string {
	g := do(c, &kmsg.DescribeShareGroupOffsetsRequest{
		Version: 1, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: "g"}},
	}).Groups[0]
	if g.ErrorCode != 0 {
		return fmt.Sprint("!", codeName(g.ErrorCode))
	}
	var rows []string
	for _, t := range g.Topics {
		for _, p := range t.Partitions {
			row := fmt.Sprintf("%s/%d=%d+%d", t.Topic, p.Partition, p.StartOffset, p.Lag)
			if p.ErrorCode != 0 {
				row = fmt.Sprintf("%s/%d!%v", t.Topic, p.Partition, codeName(p.ErrorCode))
			}
			rows = append(rows, row)
		}
	}
	return strings.Join(rows, " ")
}

// alterShareOffsets sets the offsets of the first partitions of t, and returns the error codes.
func (c *client) alterShareOffsets(offsets ...int64) string {
	t := kmsg.AlterShareGroupOffsetsRequestTopic{Topic: "t"}
	for i, offset := range offsets {
		t.Partitions = append(t.Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{
			Partition: int32(i), StartOffset: offset,
		})
	}
	resp := do(c, &kmsg.AlterShareGroupOffsetsRequest{
		GroupID: "g", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{t},
	})
	codes := []codeName{codeName(resp.ErrorCode)}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			codes = append(codes, codeName(p.ErrorCode))
		}
	}
	return fmt.Sprint(codes)
}

// shareGroupNode returns the coordinator of group g, once one that is running has loaded it.
func (c *testCluster) shareGroupNode() (id int32) {
	c.await("the group's coordinator", func() bool {
		index := protocol.CoordinatorPartition("g", 2)
		id = c.partition(offsetsTopic, index).Leader
		n := c.nodes[id]
		return n != nil && n.Server != nil && n.coordinators.Loaded(offsetsTopic, index)
	})
	return id
}

func (c *testCluster) shareStateNode(k sharecoordinator.Key) int32 {
	return c.partition(shareStateTopic, protocol.CoordinatorPartition(k.String(), 3)).Leader
}

func wantError(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: %v, want %v", what, got, want)
	}
}

// Every operation runs on each node, so that it is both local and remote.
func TestPersisterOnEveryNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, fewShareShards...)
		k := sharecoordinator.Key{Group: "a:b", TopicID: c.createTopic("t", allReplicas)}
		for id := int32(1); id <= 3; id++ {
			p := c.nodes[id].coordinators.persister
			ctx := t.Context()
			_, err := p.Read(ctx, k, 0)
			wantError(t, "first read", err, kerr.InvalidRequest)
			wantError(t, "initialize", p.Initialize(ctx, k, 3, 7), nil)
			wantError(t, "old initialize", p.Initialize(ctx, k, 2, 0), kerr.FencedStateEpoch)
			s := sharecoordinator.State{
				StateEpoch: 3, LeaderEpoch: 1, StartOffset: 8, CompleteCount: 2,
				Batches: []sharecoordinator.StateBatch{{First: 9, Last: 10, State: 2, Count: 4}},
			}
			wantError(t, "write", p.Write(ctx, k, s), nil)
			equal(t, "read", fmt.Sprint(p.Read(ctx, k, 5)), "{3 5 8 -1 [{9 10 2 4}]} <nil>")
			wantError(t, "old write", p.Write(ctx, k, s), kerr.FencedLeaderEpoch)
			equal(t, "summary", fmt.Sprint(p.Summary(ctx, k)), "{3 5 8 2 []} <nil>")
			wantError(t, "delete", p.Delete(ctx, k), nil)
		}
	})
}

// An isolated coordinator still acts as the leader, while its successor accepts writes.
func TestDeposedShareCoordinatorReturnsNoState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, fewShareShards...)
		k := sharecoordinator.Key{Group: "g", TopicID: c.createTopic("t", allReplicas)}
		ctx := t.Context()
		wantError(t, "initialize", c.nodes[1].coordinators.persister.Initialize(ctx, k, 1, 0), nil)
		old := c.shareStateNode(k)
		c.isolate(old)
		write := sharecoordinator.State{StateEpoch: 1, StartOffset: 9}
		successor := c.nodes[others(old)[0]].coordinators.persister
		wantError(t, "write", successor.Write(ctx, k, write), nil)

		p := c.nodes[old].coordinators.persister
		reads := []sharecoordinator.Op{sharecoordinator.OpRead, sharecoordinator.OpSummary}
		for _, op := range reads {
			_, err := p.Submit(sharecoordinator.Request{Op: op, Key: k}).Await(ctx)
			wantError(t, "isolated", err, kerr.CoordinatorNotAvailable)
		}
		brief, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		wantError(t, "isolated write", p.Write(brief, k, write), kerr.CoordinatorNotAvailable)
		c.heal(old)
		equal(t, "healed", fmt.Sprint(p.Read(ctx, k, 0)), "{1 0 9 -1 []} <nil>")
	})
}

// Each node is killed in turn, so the group loses its coordinator, each share coordinator and each
// leader. The first loss interrupts the initialization.
func TestShareGroupSurvivesEveryNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, fewShareShards...)
		id := c.createTopic("t", allReplicas)
		c.await("the topic", func() bool { return c.nodes[3].replicas.Get("t", 2) != nil })
		for p := range int32(3) {
			c.client(p+1).produce("t", p, batch(t, 5, 10))
		}
		c.client(1).findCoordinator()
		first := c.shareGroupNode()
		c.latency.Store(int64(10 * time.Millisecond))
		epoch := c.client(first).shareHeartbeat(0).MemberEpoch
		c.kill(first)
		c.latency.Store(0)
		assigned := ""
		beat := func() bool {
			resp := c.client(c.shareGroupNode()).shareHeartbeat(epoch)
			if resp.ErrorCode != 0 {
				t.Fatalf("heartbeat: %+v", resp)
			}
			epoch = resp.MemberEpoch
			if resp.Assignment != nil {
				assigned = fmt.Sprint(resp.Assignment.TopicPartitions[0].Partitions)
			}
			return assigned == "[0 1 2]"
		}
		c.start(first)
		c.await("the assignment", beat)
		for p := range int32(3) {
			k := sharecoordinator.Key{Group: "g", TopicID: id, Partition: p}
			s := sharecoordinator.State{StateEpoch: epoch, StartOffset: int64(p), CompleteCount: 1}
			wantError(t, "write", c.nodes[1].coordinators.persister.Write(t.Context(), k, s), nil)
		}
		stable := epoch
		for node := int32(1); node <= 3; node++ {
			c.await("replicas in sync", func() bool {
				for topic := range c.image().Topics() {
					for _, p := range topic.Partitions {
						if len(p.ISR) < 3 {
							return false
						}
					}
				}
				return true
			})
			beat()
			c.kill(node)
			c.await("the offsets", func() bool {
				return c.client(c.shareGroupNode()).shareOffsets() == "t/0=0+4 t/1=1+3 t/2=2+2"
			})
			beat()
			if epoch != stable {
				t.Errorf("without node %d the epoch is %d, was %d", node, epoch, stable)
			}
			c.start(node)
		}
		client := c.client(c.shareGroupNode())
		client.shareHeartbeat(-1)
		equal(t, "alter", client.alterShareOffsets(5, 0, 1), "[0 0 0 0]")
		equal(t, "altered", client.shareOffsets(), "t/0=5+0 t/1=0+5 t/2=1+4")
		deleted := do(client, &kmsg.DeleteGroupsRequest{Groups: []string{"g"}}).Groups[0]
		s, err := c.nodes[1].coordinators.persister.Summary(t.Context(),
			sharecoordinator.Key{Group: "g", TopicID: id, Partition: 2})
		equal(t, "deleted", fmt.Sprint(codeName(deleted.ErrorCode), s.StartOffset, err),
			"0 -1 <nil>")
	})
}

// The state outlives pruning, a restart and the broker's retention, but not its topic.
func TestShareStateLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := memoryStorage(t, "share.coordinator.state.topic.num.partitions=1",
			"share.coordinator.state.topic.segment.bytes=1048576", "log.retention.bytes=0",
			"log.retention.ms=1000", "log.roll.ms=1000")
		o.Listen = listenInMemory
		s, stop := startStoppable(t, o)
		c := dial(t, s)
		c.findCoordinator()
		k := sharecoordinator.Key{Group: "g", TopicID: c.createTopic("t", 2)}
		equal(t, "alter", c.alterShareOffsets(0, 0), "[0 0 0]")
		for start := range int64(4) {
			write := sharecoordinator.State{StateEpoch: 1, StartOffset: start}
			wantError(t, "write", s.coordinators.persister.Write(t.Context(), k, write), nil)
			time.Sleep(2 * time.Second)
		}
		span := func() string {
			synctest.Wait()
			offsets := s.replicas.Get(shareStateTopic, 0).Offsets()
			return fmt.Sprint(offsets.Start, offsets.HW)
		}
		time.Sleep(6 * time.Minute)
		equal(t, "before the snapshots", span(), "0 6")
		time.Sleep(time.Hour)
		equal(t, "pruned", span(), "6 8")
		stop()

		s = startServerWith(t, o)
		c = dial(t, s)
		c.findCoordinator()
		equal(t, "restarted", c.shareOffsets(), "t/0=3+-3 t/1=0+0")
		produced := do(c, produceRequest(9, shareStateTopic, 0, -1, batch(t, 1, 1)))
		equal(t, "Produce", codeNames(produced.Topics[0].Partitions[0].ErrorCode),
			"INVALID_TOPIC_EXCEPTION")
		do(c, &kmsg.DeleteTopicsRequest{Version: 5, TopicNames: []string{"t"}, TimeoutMillis: 1000})
		equal(t, "with tombstones", span(), "6 10")
		c.createTopic("t", 2)
		equal(t, "recreated", c.shareOffsets(), "")
	})
}

func TestShareGroupsNeedTheirFeature(t *testing.T) {
	c := dial(t, startInMemory(t, fewShareShards...))
	c.findCoordinator()
	c.createTopic("t", 1)
	setLevel := func(level int16) {
		resp := do(c, &kmsg.UpdateFeaturesRequest{
			Version: 2, TimeoutMillis: 10000,
			FeatureUpdates: []kmsg.UpdateFeaturesRequestFeatureUpdate{{
				Feature: cluster.ShareVersion, MaxVersionLevel: level, UpgradeType: int8(2 - level),
			}},
		})
		if resp.ErrorCode != 0 {
			t.Fatalf("%+v", resp)
		}
	}
	equal(t, "alter", c.alterShareOffsets(0, 0), "[0 0 UNKNOWN_TOPIC_OR_PARTITION]")
	setLevel(0)
	described := do(c, &kmsg.ShareGroupDescribeRequest{Version: 1, GroupIDs: []string{"g"}})
	deleted := do(c, &kmsg.DeleteShareGroupOffsetsRequest{GroupID: "g"})
	equal(t, "disabled", fmt.Sprintln(codeName(c.shareHeartbeat(0).ErrorCode),
		codeName(described.Groups[0].ErrorCode),
		c.shareOffsets(), c.alterShareOffsets(1), codeName(deleted.ErrorCode)),
		fmt.Sprintf("%s %[1]s !%[1]s [%[1]s] %[1]s\n", "UNSUPPORTED_VERSION"))
	setLevel(1)
	equal(t, "enabled", c.shareOffsets(), "t/0=0+0")
	missing := do(c, &kmsg.DescribeShareGroupOffsetsRequest{
		Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{
			GroupID: "g", Topics: []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{
				{Topic: "t", Partitions: []int32{1}},
			},
		}},
	}).Groups[0].Topics[0].Partitions[0]
	equal(t, "missing partition", fmt.Sprint(codeName(missing.ErrorCode), missing.StartOffset),
		"UNKNOWN_TOPIC_OR_PARTITION -1")
}
