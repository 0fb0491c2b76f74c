package server

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
)

func consumerJoin(group, regex string) *kmsg.ConsumerGroupHeartbeatRequest {
	return &kmsg.ConsumerGroupHeartbeatRequest{
		Version: 1, Group: group, MemberID: "m", RebalanceTimeoutMillis: 1000,
		SubscribedTopicRegex: &regex, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}
}

func (c *client) describeConsumers(group string) string {
	g := do(c, &kmsg.ConsumerGroupDescribeRequest{Groups: []string{group}}).Groups[0]
	return fmt.Sprintf("%v %s", codeName(g.ErrorCode), g.State)
}

func TestConsumerGroupsCanBeSwitchedOff(t *testing.T) {
	_, c, _ := startGroups(t, "group.coordinator.rebalance.protocols=classic")
	equal(t, "join", codeNames(do(c, consumerJoin("g", "t")).ErrorCode),
		"UNSUPPORTED_VERSION")
	equal(t, "describe", c.describeConsumers("g"), "UNSUPPORTED_VERSION ")

	_, c, _ = startGroups(t)
	equal(t, "join at level 1", codeNames(do(c, consumerJoin("g", "t")).ErrorCode), "0")
	do(c, &kmsg.UpdateFeaturesRequest{
		Version: 1, TimeoutMillis: 10000,
		FeatureUpdates: []kmsg.UpdateFeaturesRequestFeatureUpdate{
			{Feature: cluster.GroupVersion, UpgradeType: 2},
		},
	})
	equal(t, "join at level 0", codeNames(do(c, consumerJoin("g", "t")).ErrorCode),
		"UNSUPPORTED_VERSION")
}

// A group counts towards max.groups from its first join until it has expired.
func TestConsumerGroupResolvesTimesOutAndExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := memoryStorage(t, "max.groups=1", "connections.max.idle.ms=-1")
		o.Listen = listenInMemory
		c := dial(t, startServerWith(t, o))
		c.findCoordinator()
		c.createTopic("t", 2)
		do(c, consumerJoin("g", "[st]"))
		synctest.Wait()
		topics := do(c, consumerJoin("g", "[st]")).Assignment.Topics
		equal(t, "assignment", fmt.Sprint(len(topics), topics[0].Partitions), "1 [0 1]")
		equal(t, "second group", codeNames(do(c, consumerJoin("h", "t")).ErrorCode),
			"POLICY_VIOLATION")
		time.Sleep(44 * time.Second)
		equal(t, "within the session", c.describeConsumers("g"), "0 Stable")
		time.Sleep(2 * time.Second)
		equal(t, "after it", c.describeConsumers("g"), "0 Empty")
		time.Sleep(10 * time.Minute)
		equal(t, "after a sweep", c.describeConsumers("g"), "GROUP_ID_NOT_FOUND ")
		equal(t, "second group again",
			codeNames(do(c, consumerJoin("h", "t")).ErrorCode), "0")
	})
}
