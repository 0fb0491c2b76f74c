package server

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestDefaultReplicasOfATopic(t *testing.T) {
	type topic = kmsg.CreateTopicsRequestTopic
	plain := topic{ReplicationFactor: -1}
	for name, tt := range map[string]struct {
		nodes       int32
		settings    []string
		clusterWide string // min.insync.replicas
		topic       topic
		want        string // replicas and min.insync.replicas
	}{
		"three voters":    {nodes: 3, topic: plain, want: "3 2"},
		"five voters":     {nodes: 5, topic: plain, want: "3 2"},
		"two voters":      {nodes: 2, topic: plain, want: "1 1"},
		"named factor":    {nodes: 3, topic: topic{ReplicationFactor: 2}, want: "2 1"},
		"broker factor":   {3, []string{"default.replication.factor=1"}, "", plain, "1 1"},
		"broker minimum":  {3, []string{"min.insync.replicas=1"}, "", plain, "3 1"},
		"cluster minimum": {3, nil, "3", plain, "3 3"},
		"topic minimum": {3, nil, "", topic{
			ReplicationFactor: -1,
			Configs: []kmsg.CreateTopicsRequestTopicConfig{
				{Name: "min.insync.replicas", Value: new("1")},
			},
		}, "3 1"},
		"assignment": {3, nil, "", topic{
			ReplicationFactor: -1,
			ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{
				{Replicas: []int32{1, 2}},
			},
		}, "2 1"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, tt.nodes, tt.settings...)
				c.start([]int32{1, 2, 3, 4, 5}[:tt.nodes]...)
				if tt.clusterWide != "" {
					do(c.client(1), &kmsg.IncrementalAlterConfigsRequest{
						Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
							ResourceType: kmsg.ConfigResourceTypeBroker,
							Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
								{Name: "min.insync.replicas", Value: &tt.clusterWide},
							},
						}},
					})
				}
				tt.topic.Topic = "t"
				tt.topic.NumPartitions = -1
				created := do(c.client(1), &kmsg.CreateTopicsRequest{
					Version: 7, TimeoutMillis: 10000, Topics: []topic{tt.topic},
				}).Topics[0]
				minimum := c.nodes[1].node.TopicConfig("t").MinInsyncReplicas
				equal(t, "topic", fmt.Sprint(created.ReplicationFactor, minimum), tt.want)
			})
		})
	}
}

func TestOffsetsNeedTwoReplicasByDefault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		do(c.client(1), &kmsg.FindCoordinatorRequest{CoordinatorKey: "g"})
		if got := c.nodes[1].node.TopicConfig(offsetsTopic).MinInsyncReplicas; got != 2 {
			t.Errorf("min.insync.replicas=%d", got)
		}
	})
}
