package server

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// alter sets ("key=value") or deletes ("!key") configs. It returns the error code and message.
func (c *client) alter(kind kmsg.ConfigResourceType, name string, configs ...string) string {
	c.t.Helper()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Version = 1
	r := kmsg.NewIncrementalAlterConfigsRequestResource()
	r.ResourceType = kind
	r.ResourceName = name
	for _, s := range configs {
		c := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
		if key, ok := strings.CutPrefix(s, "!"); ok {
			c.Name = key
			c.Op = kmsg.IncrementalAlterConfigOpDelete
		} else {
			key, value, _ := strings.Cut(s, "=")
			c.Name = key
			c.Value = &value
		}
		r.Configs = append(r.Configs, c)
	}
	req.Resources = append(req.Resources, r)
	got := do(c, req).Resources[0]
	return fmt.Sprint(codeName(got.ErrorCode), " ", orNull(got.ErrorMessage))
}

func TestChangeOfTopicsWithoutATimeoutWaitsForTheController(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.start(1, 2, 3)
		c.stop(2)
		c.stop(3)
		time.Sleep(3 * time.Second)
		client := c.client(1)
		answer := make(chan int16)
		go func() {
			answer <- do(client, &kmsg.CreateTopicsRequest{
				Version: 7, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "t"}, {Topic: "t"}},
			}).Topics[0].ErrorCode
		}()
		time.Sleep(time.Second)
		c.start(2)
		equal(t, "a duplicate name", codeNames(<-answer), "INVALID_REQUEST")
	})
}

func TestElectionsAndReassignments(t *testing.T) {
	c := dial(t, startServer(t))
	c.createTopic("t", 2)
	for version := range int16(3) {
		req := kmsg.NewPtrElectLeadersRequest()
		req.Version = version
		req.TimeoutMillis = 1000
		req.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: "t", Partitions: []int32{1, 9}}}
		p := do(c, req).Topics[0].Partitions
		got := fmt.Sprintf("%v %s; %v %s",
			codeName(p[0].ErrorCode), orNull(p[0].ErrorMessage), codeName(p[1].ErrorCode),
			orNull(p[1].ErrorMessage))
		if got != "ELECTION_NOT_NEEDED Leader election not needed for topic partition.; "+
			"UNKNOWN_TOPIC_OR_PARTITION No such partition as t-9" {
			t.Errorf("v%d: %s", version, got)
		}
		req.Topics = nil
		all := do(c, req)
		if len(all.Topics) != 1 || all.Topics[0].Topic != "t" || len(all.Topics[0].Partitions) > 0 {
			t.Errorf("v%d: all: %+v", version, all)
		}
		req.TimeoutMillis = 0
		if got := do(c, req); (got.ErrorCode == kerr.RequestTimedOut.Code) != (version > 0) ||
			len(got.Topics) > 0 {
			t.Errorf("v%d: zero timeout: %+v", version, got)
		}
	}
	for version := range int16(2) {
		req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
		req.Version = version
		req.TimeoutMillis = 1000
		req.AllowReplicationFactorChange = false
		req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
			Topic: "t", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{
				{Partition: 0, Replicas: []int32{1}}, {Partition: 1},
				{Partition: 1, Replicas: []int32{1, 2}},
			},
		}}
		got := do(c, req)
		p := got.Topics[0].Partitions
		if got.ErrorCode != 0 || got.ErrorMessage != nil || p[0].ErrorCode != 0 ||
			p[1].ErrorCode != kerr.NoReassignmentInProgress.Code ||
			p[2].ErrorCode != kerr.InvalidReplicaAssignment.Code ||
			got.AllowReplicationFactorChange != (version == 0) {
			t.Errorf("v%d: %+v", version, got)
		}
		req.Topics = nil
		got = do(c, req)
		if got.ErrorCode != 0 || orNull(got.ErrorMessage) != "" ||
			!got.AllowReplicationFactorChange {
			t.Errorf("v%d: nothing: %+v", version, got)
		}
	}
	list := kmsg.NewPtrListPartitionReassignmentsRequest()
	list.Topics = []kmsg.ListPartitionReassignmentsRequestTopic{
		{Topic: "t", Partitions: []int32{0}}, {Topic: "nope", Partitions: []int32{0}},
	}
	if got := do(c, list); got.ErrorCode != 0 || got.ErrorMessage != nil || len(got.Topics) > 0 {
		t.Errorf("%+v", got)
	}
}

// A feature level takes effect immediately in ApiVersions and in the transaction coordinator.
func TestUpdateFeatures(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	update := func(
		version int16, validate bool, level int16, kind int8,
	) *kmsg.UpdateFeaturesResponse {
		req := kmsg.NewPtrUpdateFeaturesRequest()
		req.Version = version
		req.ValidateOnly = validate
		req.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{
			{
				Feature: "transaction.version", MaxVersionLevel: level, UpgradeType: kind,
				AllowDowngrade: kind > 1,
			},
		}
		return do(c, req)
	}
	finalized := func() (level int16) {
		for _, f := range do(c, apiVersions(4)).FinalizedFeatures {
			if f.Name == "transaction.version" {
				level = f.MaxVersionLevel
			}
		}
		return level
	}
	for version := range int16(3) {
		got := update(version, true, 2, 1)
		if got.ErrorCode != 0 || got.ErrorMessage != nil ||
			len(got.Results) != map[bool]int{true: 1, false: 0}[version < 2] {
			t.Errorf("v%d: %+v", version, got)
		}
		if version < 2 && (got.Results[0].Feature != "transaction.version" ||
			got.Results[0].ErrorCode != 0 || orNull(got.Results[0].ErrorMessage) != "NONE") {
			t.Errorf("v%d: %+v", version, got)
		}
		got = update(version, true, 3, 1)
		if got.ErrorCode != kerr.InvalidUpdateVersion.Code ||
			orNull(got.ErrorMessage) !=
				"The update failed for all features since the following feature had an error: "+
					"Invalid update version 3 for feature transaction.version. Local "+
					"controller 1 only "+
					"supports versions 0-2" || len(got.Results) > 0 {
			t.Errorf("v%d: %+v", version, got)
		}
	}
	update(2, true, 1, 2)
	if finalized() != 2 {
		t.Errorf("ValidateOnly changed the level to %d", finalized())
	}
	update(2, false, 1, 2)
	if finalized() != 1 || txnSettings(s.node).TransactionVersion != 1 {
		t.Errorf("finalized %d, coordinators at %d",
			finalized(), txnSettings(s.node).TransactionVersion)
	}
	update(0, false, 2, 1)
	if finalized() != 2 {
		t.Errorf("finalized %d", finalized())
	}
}

func TestDescribeQuorum(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	request := func(version int16, topic string, partitions ...int32) *kmsg.DescribeQuorumResponse {
		req := kmsg.NewPtrDescribeQuorumRequest()
		req.Version = version
		rt := kmsg.NewDescribeQuorumRequestTopic()
		rt.Topic = topic
		for _, p := range partitions {
			rt.Partitions = append(rt.Partitions,
				kmsg.DescribeQuorumRequestTopicPartition{Partition: p})
		}
		req.Topics = append(req.Topics, rt)
		return do(c, req)
	}
	for version := range int16(3) {
		got := request(version, "__cluster_metadata", 0)
		p := got.Topics[0].Partitions[0]
		if got.ErrorCode != 0 || p.ErrorCode != 0 || p.LeaderID != 1 || p.LeaderEpoch < 1 ||
			p.HighWatermark <= s.node.Image().Index || len(p.Observers) > 0 ||
			len(p.CurrentVoters) != 1 || p.CurrentVoters[0].ReplicaID != 1 ||
			p.CurrentVoters[0].LogEndOffset != p.HighWatermark {
			t.Errorf("v%d: %+v", version, got)
		}
		if (version > 0) != (p.CurrentVoters[0].LastFetchTimestamp > 0) ||
			(version > 1) != (len(got.Nodes) == 1 && got.Nodes[0].NodeID == 1) {
			t.Errorf("v%d: %+v", version, got)
		}
		for _, partitions := range [][]int32{{1}, {0, 1}} {
			got := request(version, "__cluster_metadata", partitions...)
			if len(got.Topics[0].Partitions) != len(partitions) ||
				got.Topics[0].Partitions[0].ErrorCode != kerr.UnknownTopicOrPartition.Code ||
				len(got.Nodes) > 0 {
				t.Errorf("v%d: %v: %+v", version, partitions, got)
			}
		}
		unknown := request(version, "t", 0).Topics[0].Partitions[0]
		if unknown.ErrorCode != kerr.UnknownTopicOrPartition.Code || version == 2 &&
			orNull(unknown.ErrorMessage) != "This server does not host this topic-partition." {
			t.Errorf("v%d: %+v", version, unknown)
		}
	}
}

func TestListConfigResources(t *testing.T) {
	c := dial(t, startServer(t))
	c.createTopic("t2", 1)
	c.createTopic("t1", 1)
	for kind, config := range map[kmsg.ConfigResourceType]string{
		kmsg.ConfigResourceTypeClientMetrics: "metrics=*",
		kmsg.ConfigResourceTypeGroupConfig:   "consumer.session.timeout.ms=50000",
	} {
		c.alter(kind, "x", config)
	}
	for _, row := range []struct {
		version int16
		types   []int8
		want    string
	}{
		{0, nil, "0 x:0"},
		{1, nil, "0 x:32 x:16 1:8 1:4 t1:2 t2:2"},
		{1, []int8{2, 4, 2}, "0 1:4 t1:2 t2:2"},
		{1, []int8{16}, "0 x:16"},
		{1, []int8{16, 1}, "UNSUPPORTED_VERSION"},
	} {
		req := kmsg.NewPtrListConfigResourcesRequest()
		req.Version = row.version
		req.ResourceTypes = row.types
		resp := do(c, req)
		got := codeNames(resp.ErrorCode)
		for _, r := range resp.ConfigResources {
			kind := r.Type
			if row.version == 0 {
				kind = 0 // not on the wire
			}
			got += fmt.Sprintf(" %s:%d", r.Name, kind)
		}
		if got != row.want {
			t.Errorf("v%d %v: %s", row.version, row.types, got)
		}
	}
}

func TestUnregisterBroker(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	for id, want := range map[int32]string{
		77: "BROKER_ID_NOT_REGISTERED Broker ID 77 is not currently registered",
		-1: "BROKER_ID_NOT_REGISTERED Broker ID -1 is not currently registered",
		1:  "INVALID_REQUEST Broker ID 1 is running",
	} {
		req := kmsg.NewPtrUnregisterBrokerRequest()
		req.BrokerID = id
		resp := do(c, req)
		got := fmt.Sprint(codeName(resp.ErrorCode), " ", orNull(resp.ErrorMessage))
		if got != want {
			t.Errorf("%d: %s", id, got)
		}
	}
	if s.node.Image().Broker(1) == nil {
		t.Error("the broker has unregistered itself")
	}
}

// With one directory nothing moves.
func TestAlterReplicaLogDirs(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	c.createTopic("t", 3)
	for version := int16(1); version <= 2; version++ {
		req := kmsg.NewPtrAlterReplicaLogDirsRequest()
		req.Version = version
		dir := func(path, topic string, partitions ...int32) {
			req.Dirs = append(req.Dirs, kmsg.AlterReplicaLogDirsRequestDir{
				Dir: path, Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{
					{Topic: topic, Partitions: partitions},
				},
			})
		}
		own := s.replicas.Directories()[0].Path
		dir(own, "t", 0, 9)
		dir("/nowhere", "t", 1)
		dir("/nowhere", "nope", 1)
		dir(own+"/", "t", 2)
		dir("/nowhere", "u", 0)
		dir(own, "u", 0) // the last entry wins
		var got []string
		for _, rt := range do(c, req).Topics {
			for _, p := range rt.Partitions {
				got = append(got,
					fmt.Sprintf("%s-%d:%v", rt.Topic, p.Partition, codeName(p.ErrorCode)))
			}
		}
		equal(t, fmt.Sprint("v", version), strings.Join(got, " "), "t-0:0 "+
			"t-9:UNKNOWN_TOPIC_OR_PARTITION t-1:LOG_DIR_NOT_FOUND t-2:LOG_DIR_NOT_FOUND "+
			"nope-1:LOG_DIR_NOT_FOUND u-0:UNKNOWN_TOPIC_OR_PARTITION")
	}
}
