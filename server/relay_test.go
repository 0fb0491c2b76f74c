package server

import (
	"errors"
	"net/netip"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/membership"
	"oncelog/protocol/report"
)

// Requests enter at every node and target every node. One user has no rights, and the other has
// them from one address only.
func TestUserHasOnlyItsOwnRightsOnEveryNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, append(securedCluster(t), "create.topics=t:3:1")...)
		allowedIP := netip.MustParseAddr("192.0.2.7")
		otherIP := netip.MustParseAddr("192.0.2.8")
		grant := &kmsg.CreateACLsRequest{Version: 3}
		for kind, name := range map[kmsg.ACLResourceType]string{
			kmsg.ACLResourceTypeTopic: "t", kmsg.ACLResourceTypeCluster: "kafka-cluster",
		} {
			grant.Creations = append(grant.Creations, kmsg.CreateACLsRequestCreation{
				ResourceType: kind, ResourceName: name, Principal: "User:carol",
				Host:                allowedIP.String(),
				ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
				Operation:           kmsg.ACLOperationAll,
				PermissionType:      kmsg.ACLPermissionTypeAllow,
			})
		}
		c.requestAs("bob", 1, 9092, grant)
		c.await("the ACLs", func() bool {
			index := c.image().Index
			return c.nodes[2].node.Image().Index == index && c.nodes[3].node.Image().Index == index
		})
		led := map[int32]int32{}
		for i, p := range c.image().Topic("t").Partitions {
			led[p.Leader] = int32(i)
		}
		for entry, node := range c.nodes {
			for to := range c.nodes {
				denied := [3]int16{
					kerr.TopicAuthorizationFailed.Code, kerr.TopicAuthorizationFailed.Code,
					kerr.ClusterAuthorizationFailed.Code,
				}
				for user, want := range map[User][3]int16{
					node.As("User:alice", allowedIP): denied, node.As("", allowedIP): denied,
					node.As("User:carol", otherIP):   denied,
					node.As("User:carol", allowedIP): {0, 0, kerr.UnsupportedVersion.Code},
				} {
					if got := fetchAlterAndReport(t, user, to, led[to]); got != want {
						t.Errorf("%+v through %d at %d: codes %v", user.client, entry, to, got)
					}
				}
				_, err := node.As("nobody", allowedIP).Request(t.Context(), to, grant)
				if !errors.Is(err, kerr.PrincipalDeserializationFailure) {
					t.Errorf("a malformed principal through %d at %d: %v", entry, to, err)
				}
			}
			c.expectLog(entry, "principal=User:carol client=192.0.2.7:0 listener=PLAINTEXT "+
				"clientId=oncelog-console api=IncrementalAlterConfigs")
		}

		asBob := membership.SealRelayed(membership.Client{Principal: "User:bob"}, grant)
		resp := c.requestAs("alice", 1, 9093, asBob).(*kmsg.EnvelopeResponse)
		if resp.ErrorCode != kerr.ClusterAuthorizationFailed.Code {
			t.Errorf("alice names another principal: code %d", resp.ErrorCode)
		}
		if _, _, _, err := membership.Open(asBob); err == nil {
			t.Error("an earlier release would run the request unchecked")
		}
	})
}

// fetchAlterAndReport returns the codes of a fetch, a change of the topic and an unknown report.
func fetchAlterAndReport(t *testing.T, u User, node, partition int32) [3]int16 {
	t.Helper()
	send := func(req kmsg.Request) kmsg.Response {
		resp, err := u.Request(t.Context(), node, req)
		if err != nil {
			t.Fatal(err)
		}
		return resp
	}
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = partition
	read := send(&kmsg.FetchRequest{
		Version: 12, ReplicaID: -1, SessionEpoch: -1,
		Topics: []kmsg.FetchRequestTopic{
			{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{p}},
		},
	}).(*kmsg.FetchResponse)
	change := send(&kmsg.IncrementalAlterConfigsRequest{
		Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
				{Name: "retention.ms", Value: new("1000")},
			},
		}},
	}).(*kmsg.IncrementalAlterConfigsResponse)
	ask := send(report.Query{Kind: "none"}.Request()).(*kmsg.DescribeClusterResponse)
	return [3]int16{
		read.Topics[0].Partitions[0].ErrorCode, change.Resources[0].ErrorCode, ask.ErrorCode,
	}
}
