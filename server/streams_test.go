package server

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// streamsJoin returns the first heartbeat of an application that reads t and has the given stores.
func streamsJoin(member string, changelogs ...kmsg.TopicInfo) *kmsg.StreamsGroupHeartbeatRequest {
	req := streamsHeartbeat(member, 0)
	req.RebalanceTimeoutMillis = 60_000
	req.ProcessID = &member
	req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{
		Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
			{SubtopologyID: "0", SourceTopics: []string{"t"}, StateChangelogTopics: changelogs},
		},
	}
	return req
}

// streamsHeartbeat returns a heartbeat that reports the given active tasks.
func streamsHeartbeat(
	member string, epoch int32, active ...int32,
) *kmsg.StreamsGroupHeartbeatRequest {
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	req.Version = 1
	req.Group = routedID
	req.MemberID = member
	req.MemberEpoch = epoch
	none := []kmsg.TaskIDs{}
	req.ActiveTasks = none
	req.StandbyTasks = none
	req.WarmupTasks = none
	if active != nil {
		req.ActiveTasks = []kmsg.TaskIDs{{SubtopologyID: "0", Partitions: active}}
	}
	return req
}

func formatStreamsHeartbeat(resp *kmsg.StreamsGroupHeartbeatResponse) string {
	s := fmt.Sprint("epoch ", resp.MemberEpoch)
	for _, t := range resp.ActiveTasks {
		s += fmt.Sprint(" ", t.Partitions)
	}
	for _, status := range resp.Status {
		s += ": " + status.StatusDetail
	}
	return s
}

var streamsAtOnce = []string{
	"group.streams.initial.rebalance.delay.ms=0", "group.streams.assignment.interval.ms=0",
}

// startStreamsCluster returns a cluster with the topic t whose group coordinator is not the active
// controller. The client's bootstrap node is the node that is neither.
func startStreamsCluster(t *testing.T) (c routingClient, coordinator int32) {
	c.testCluster = startCluster(t, streamsAtOnce...)
	c.createTopic("t", allReplicas)
	active := c.controller()
	coordinator = active%3 + 1
	bootstrap := (active+1)%3 + 1
	c.createTopic(offsetsTopic, [][]int32{{coordinator, bootstrap, active}},
		"cleanup.policy=compact")
	c.bootstrap = c.nodes[bootstrap].Server
	return c, coordinator
}

func (c routingClient) streams(req *kmsg.StreamsGroupHeartbeatRequest) string {
	c.t.Helper()
	return formatStreamsHeartbeat(retry(c, offsetsTopic, 0, req,
		func(r *kmsg.StreamsGroupHeartbeatResponse) int16 { return r.ErrorCode }))
}

// The coordinator is lost while a member revokes tasks. Its successor continues the handover.
func TestStreamsGroupSurvivesItsCoordinator(t *testing.T) {
	for name, lose := range map[string]func(*testCluster, int32){
		"kill": (*testCluster).kill, "isolate": (*testCluster).isolate,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, coordinator := startStreamsCluster(t)
				store := kmsg.TopicInfo{Topic: "store", ReplicationFactor: 3}
				equal(t, "join", c.streams(streamsJoin("a", store)),
					"epoch 2: Internal topics are missing: store")
				c.await("the changelog", func() bool {
					return c.nodes[coordinator].node.Image().Topic("store") != nil
				})
				equal(t, "ready", c.streams(streamsHeartbeat("a", 2)), "epoch 3 [0 1 2]")
				equal(t, "second", c.streams(streamsJoin("b", store)), "epoch 4")
				equal(t, "revoke", c.streams(streamsHeartbeat("a", 3, 0, 1, 2)), "epoch 3 [0 1]")

				lose(c.testCluster, coordinator)
				equal(t, "waiting", c.streams(streamsHeartbeat("b", 4)), "epoch 4")
				equal(t, "revoked", c.streams(streamsHeartbeat("a", 3, 0, 1)), "epoch 4")
				equal(t, "handed over", c.streams(streamsHeartbeat("b", 4)), "epoch 4 [2]")
				time.Sleep(30 * time.Second)
				equal(t, "alive", c.streams(streamsHeartbeat("b", 4, 2)), "epoch 4")
				time.Sleep(30 * time.Second)
				equal(t, "alone", c.streams(streamsHeartbeat("b", 4, 2)), "epoch 5 [0 1 2]")
			})
		})
	}
}

// The active controller charges the member's quota. A failure is reported for two heartbeat
// intervals, and then the creation is tried again.
func TestInternalTopicsWaitForTheMutationQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, coordinator := startStreamsCluster(t)
		c.client(coordinator).setQuota(1, "client-id=test", "controller_mutation_rate", 0.2)
		synctest.Wait()
		c.streams(streamsJoin("a", kmsg.TopicInfo{Topic: "one"}, kmsg.TopicInfo{Topic: "two"}))
		time.Sleep(9 * time.Second)
		equal(t, "throttled", c.streams(streamsHeartbeat("a", 2)), "epoch 3: Internal topics are "+
			"missing: two; Creation failed: two ("+kerr.ThrottlingQuotaExceeded.Error()+").")
		time.Sleep(2 * time.Second)
		equal(t, "again", c.streams(streamsHeartbeat("a", 3)),
			"epoch 3: Internal topics are missing: two")
		time.Sleep(time.Second)
		equal(t, "ready", c.streams(streamsHeartbeat("a", 3)), "epoch 4 [0 1 2]")
	})
}

func TestTasksOfAllStreamsGroupsAreLimited(t *testing.T) {
	_, c, _ := startGroups(t, append(streamsAtOnce, "max.streams.tasks=5")...)
	send := func(group string, req *kmsg.StreamsGroupHeartbeatRequest) string {
		req.Group = group
		return formatStreamsHeartbeat(do(c, req))
	}
	const full = "epoch 2: The topology has 2 tasks, and the broker has reached max.streams.tasks."
	equal(t, "first", send("a", streamsJoin("m")), "epoch 2 [0 1]")
	equal(t, "second", send("b", streamsJoin("m")), "epoch 2 [0 1]")
	equal(t, "third", send("c", streamsJoin("m")), full)
	equal(t, "a running one", send("b", streamsHeartbeat("m", 2, 0, 1)), "epoch 2")
	equal(t, "still", send("c", streamsHeartbeat("m", 2)), full)
	send("a", streamsHeartbeat("m", -1))
	equal(t, "with room", send("c", streamsHeartbeat("m", 2)), "epoch 3 [0 1]")
	equal(t, "returning", send("a", streamsJoin("m")), strings.Replace(full, "2", "4", 1))
}

func TestStreamsGroupsCanBeSwitchedOff(t *testing.T) {
	check := func(c *client) {
		t.Helper()
		described := do(c, &kmsg.StreamsGroupDescribeRequest{Groups: []string{routedID}})
		for _, code := range []int16{
			do(c, streamsJoin("a")).ErrorCode, described.Groups[0].ErrorCode,
		} {
			if code != kerr.UnsupportedVersion.Code {
				t.Errorf("got error %d", code)
			}
		}
	}
	_, c, _ := startGroups(t, "group.coordinator.rebalance.protocols=classic")
	check(c)

	_, c, _ = startGroups(t, streamsAtOnce...)
	setLevel := func(level int16) {
		do(c, &kmsg.UpdateFeaturesRequest{
			Version: 1, TimeoutMillis: 10_000,
			FeatureUpdates: []kmsg.UpdateFeaturesRequestFeatureUpdate{
				{Feature: "streams.version", MaxVersionLevel: level, UpgradeType: int8(2 - level)},
			},
		})
	}
	equal(t, "join", formatStreamsHeartbeat(do(c, streamsJoin("a"))), "epoch 2 [0 1]")
	setLevel(0)
	check(c)
	setLevel(1)
	equal(t, "afterwards", formatStreamsHeartbeat(do(c, streamsHeartbeat("a", 2, 0, 1))), "epoch 2")
}

// A request repeats a group of 500 kB. Encoding that for each repetition would allocate 2 GB.
func TestRepeatedStreamsGroupIsMeasuredOnce(t *testing.T) {
	_, c, _ := startGroups(t, streamsAtOnce...)
	join := streamsJoin("a")
	for i := range 16 {
		join.ClientTags = append(join.ClientTags, kmsg.StreamsGroupHeartbeatRequestClientTag{
			Key: fmt.Sprint(i), Value: strings.Repeat("x", 32_000),
		})
	}
	equal(t, "join", formatStreamsHeartbeat(do(c, join)), "epoch 2 [0 1]")
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	names := slices.Repeat([]string{routedID}, 4000)
	groups := do(c, &kmsg.StreamsGroupDescribeRequest{Groups: names}).Groups
	runtime.ReadMemStats(&after)
	equal(t, "errors", codeNames(groups[1].ErrorCode,
		groups[len(names)-1].ErrorCode), "0 INVALID_REQUEST")
	if n := after.TotalAlloc - before.TotalAlloc; n > 1<<30 {
		t.Errorf("allocated %d MiB", n>>20)
	}
}
