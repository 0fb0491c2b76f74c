package server

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// createTopicsRequest builds a request for topics with one partition each.
func createTopicsRequest(version int16, names ...string) *kmsg.CreateTopicsRequest {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.SetVersion(version)
	req.TimeoutMillis = 10000
	for _, name := range names {
		t := kmsg.NewCreateTopicsRequestTopic()
		t.Topic = name
		t.NumPartitions = 1
		t.ReplicationFactor = 1
		req.Topics = append(req.Topics, t)
	}
	return req
}

func (c *client) create(names ...string) {
	c.t.Helper()
	for _, t := range do(c, createTopicsRequest(7, names...)).Topics {
		if t.ErrorCode != 0 {
			c.t.Fatalf("topic %s: %d %v", t.Topic, t.ErrorCode, t.ErrorMessage)
		}
	}
}

// metadataRequest selects topics by name (string) or ID ([16]byte). No topics means the null list.
func metadataRequest(version int16, auto bool, topics ...any) *kmsg.MetadataRequest {
	req := kmsg.NewPtrMetadataRequest()
	req.SetVersion(version)
	req.AllowAutoTopicCreation = auto
	for _, x := range topics {
		t := kmsg.NewMetadataRequestTopic()
		switch x := x.(type) {
		case string:
			t.Topic = &x
		case [16]byte:
			t.TopicID = x
		}
		req.Topics = append(req.Topics, t)
	}
	return req
}

// formatMetadata formats each topic as "name*partitions" or "name:ERROR".
func formatMetadata(resp *kmsg.MetadataResponse) string {
	var b strings.Builder
	for _, t := range resp.Topics {
		name := "null"
		if t.Topic != nil {
			name = fmt.Sprintf("%q", *t.Topic)
		}
		if t.IsInternal {
			name += "(internal)"
		}
		if t.ErrorCode != 0 {
			fmt.Fprintf(&b, "%s:%s ", name, kerr.ErrorForCode(t.ErrorCode).(*kerr.Error).Message)
			continue
		}
		fmt.Fprintf(&b, "%s*%d ", name, len(t.Partitions))
	}
	return strings.TrimSpace(b.String())
}

// Order, duplicates, and unknown and invalid names are handled alike in every version.
func TestMetadataByName(t *testing.T) {
	s := startServer(t, "auto.create.topics.enable=false")
	c := dial(t, s)
	c.create("b", "a")
	for v := int16(0); v <= 13; v++ {
		resp := do(c,
			metadataRequest(v, true, "a/b", "b", "nope", "a", "b", "", "__consumer_offsets"))
		internal := "(internal)"
		if v == 0 {
			internal = ""
		}
		want := `"b"*1 "a"*1 "a/b":INVALID_TOPIC_EXCEPTION ` +
			`"nope":UNKNOWN_TOPIC_OR_PARTITION "":INVALID_TOPIC_EXCEPTION ` +
			`"__consumer_offsets"` + internal + `:UNKNOWN_TOPIC_OR_PARTITION`
		if got := formatMetadata(resp); got != want {
			t.Errorf("v%d: %s\nwant %s", v, got, want)
		}
		host, port := network.SplitAddr(c.conn.RemoteAddr())
		if len(resp.Brokers) != 1 || resp.Brokers[0].Host != host || resp.Brokers[0].Port != port ||
			resp.Brokers[0].Rack != nil {
			t.Errorf("v%d: brokers %+v, want %s:%d", v, resp.Brokers, host, port)
		}
		if v >= 1 && resp.ControllerID != 1 ||
			v >= 2 && (resp.ClusterID == nil || *resp.ClusterID != s.node.Image().ClusterID) {
			t.Errorf("v%d: controller %d of cluster %v", v, resp.ControllerID, resp.ClusterID)
		}
		p := resp.Topics[0].Partitions[0]
		if p.Leader != 1 || !slices.Equal(p.Replicas, []int32{1}) ||
			!slices.Equal(p.ISR, []int32{1}) || p.OfflineReplicas != nil ||
			v >= 7 && p.LeaderEpoch != 0 {
			t.Errorf("v%d: partition %+v", v, p)
		}
	}
	// The null list selects all topics, and the empty list none.
	for v, want := range map[int16]string{0: `"a"*1 "b"*1`, 1: `"a"*1 "b"*1`, 13: `"a"*1 "b"*1`} {
		if got := formatMetadata(do(c, metadataRequest(v, true))); got != want {
			t.Errorf("v%d, null: %s", v, got)
		}
	}
	none := metadataRequest(9, true)
	none.Topics = []kmsg.MetadataRequestTopic{}
	if got := formatMetadata(do(c, none)); got != "" {
		t.Errorf("empty list: %s", got)
	}
}

// Topic IDs work from v12 and take precedence over names.
func TestMetadataByID(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	c.create("a", "b")
	id := s.node.Image().Topic("a").ID
	unknown := [16]byte{9}
	for v := int16(12); v <= 13; v++ {
		got := formatMetadata(do(c, metadataRequest(v, true, "b", id, unknown, id, unknown)))
		if got != `null:UNKNOWN_TOPIC_ID "a"*1` {
			t.Errorf("v%d: %s", v, got)
		}
	}
	for v := int16(10); v <= 13; v++ {
		topics := []any{"b", id}
		want := `"b":INVALID_REQUEST "":INVALID_REQUEST`
		if v >= 12 {
			topics[1] = nil // neither name nor id
		}
		resp := do(c, metadataRequest(v, true, topics...))
		got := formatMetadata(resp)
		if got != want || resp.Brokers != nil || resp.ControllerID != -1 {
			t.Errorf("v%d: %s, %+v", v, got, resp)
		}
		if v == 13 && resp.ErrorCode != kerr.InvalidRequest.Code {
			t.Errorf("v%d: error %d", v, resp.ErrorCode)
		}
	}
}

// All operations are authorized, and they are listed only on request.
func TestMetadataOperations(t *testing.T) {
	c := dial(t, startServer(t, "auto.create.topics.enable=false"))
	c.create("a")
	req := metadataRequest(10, true, "a", "nope")
	resp := do(c, req)
	if resp.AuthorizedOperations != -2147483648 ||
		resp.Topics[0].AuthorizedOperations != -2147483648 {
		t.Errorf("not requested: %d, %d",
			resp.AuthorizedOperations, resp.Topics[0].AuthorizedOperations)
	}
	req.IncludeClusterAuthorizedOperations = true
	req.IncludeTopicAuthorizedOperations = true
	resp = do(c, req)
	if resp.AuthorizedOperations != 8096 || resp.Topics[0].AuthorizedOperations != 3576 ||
		resp.Topics[1].AuthorizedOperations != 3576 {
		t.Errorf("operations %d, %d, %d", resp.AuthorizedOperations,
			resp.Topics[0].AuthorizedOperations, resp.Topics[1].AuthorizedOperations)
	}
}

// checkWritable returns an error unless s leads every partition of the topic.
func checkWritable(s *Server, topic string) error {
	t := s.node.Image().Topic(topic)
	if t == nil {
		return fmt.Errorf("topic %s is not in the image", topic)
	}
	for i := range t.Partitions {
		p := s.replicas.Get(topic, int32(i))
		if p == nil {
			return fmt.Errorf("replica %s-%d does not exist", topic, i)
		}
		got := p.Offsets().LeaderEpoch
		want := t.Partitions[i].LeaderEpoch
		if p.Err() != nil || got != want {
			return fmt.Errorf("replica %s-%d is at epoch %d, want %d: %v",
				topic, i, got, want, p.Err())
		}
	}
	return nil
}

// When the response arrives, a created topic accepts writes and a deleted one is gone.
func TestTopicChangesWaitForReplicas(t *testing.T) {
	s := startServer(t, "num.partitions=3")
	c := dial(t, s)
	for i := range 20 {
		name := fmt.Sprint("t", i)
		c.create(name)
		if err := checkWritable(s, name); err != nil {
			t.Fatal(err)
		}
	}
	more := kmsg.NewPtrCreatePartitionsRequest()
	more.TimeoutMillis = 10000
	grow := kmsg.NewCreatePartitionsRequestTopic()
	grow.Topic = "t0"
	grow.Count = 5
	more.Topics = append(more.Topics, grow)
	if resp := do(c, more); resp.Topics[0].ErrorCode != 0 {
		t.Fatal(resp.Topics[0].ErrorCode)
	}
	err := checkWritable(s, "t0")
	if err != nil || len(s.node.Image().Topic("t0").Partitions) != 5 {
		t.Fatal(err)
	}
	del := kmsg.NewPtrDeleteTopicsRequest()
	del.SetVersion(5)
	del.TimeoutMillis = 10000
	del.TopicNames = []string{"t0"}
	if resp := do(c, del); resp.Topics[0].ErrorCode != 0 {
		t.Fatal(resp.Topics[0].ErrorCode)
	}
	if s.replicas.Get("t0", 0) != nil {
		t.Error("deleted replica is still there")
	}
	c.create("t0")
	if err := checkWritable(s, "t0"); err != nil {
		t.Error(err)
	}
}

// Valid topics are created in the background if both broker and client allow it. Internal topics
// get their coordinator's settings.
func TestAutoCreate(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	const unknown = ":UNKNOWN_TOPIC_OR_PARTITION"
	for _, step := range []struct {
		req         *kmsg.MetadataRequest
		first, then string
	}{
		{metadataRequest(4, false, "a"), `"a"` + unknown, `"a"` + unknown},
		{metadataRequest(3, false, "a"), `"a"` + unknown, `"a"*1`},
		{metadataRequest(9, true, "c.d", "c_d"), `"c.d"` + unknown + ` "c_d"` + unknown,
			`"c.d"*1 "c_d"*1`},
		{metadataRequest(9, true, "c-d", "e.f"), `"c-d"` + unknown + ` "e.f"` + unknown,
			`"c-d"*1 "e.f"*1`},
		{metadataRequest(9, true, "e_f", "g"), `"e_f"` + unknown + ` "g"` + unknown,
			`"g"*1 "e_f"` + unknown},
		{metadataRequest(9, true, "__consumer_offsets"), `"__consumer_offsets"(internal)` + unknown,
			`"__consumer_offsets"(internal)*2`},
		{metadataRequest(9, true, "__cluster_metadata", "a/b"),
			`"__cluster_metadata"` + unknown + ` "a/b":INVALID_TOPIC_EXCEPTION`,
			`"__cluster_metadata"` + unknown + ` "a/b":INVALID_TOPIC_EXCEPTION`},
	} {
		if got := formatMetadata(do(c, step.req)); got != step.first {
			t.Errorf("%s, want %s", got, step.first)
		}
		waitFor(t, step.then, func() bool { return formatMetadata(do(c, step.req)) == step.then })
	}
	got := s.node.Image().Config(topicResource, "__consumer_offsets")["cleanup.policy"]
	if got != "compact" {
		t.Errorf("offsets topic has cleanup.policy %q", got)
	}
}

// The error code depends on the version.
func TestDeletionDisabled(t *testing.T) {
	c := dial(t, startServer(t, "delete.topic.enable=false"))
	c.create("a")
	for v := int16(1); v <= 6; v++ {
		req := kmsg.NewPtrDeleteTopicsRequest()
		req.SetVersion(v)
		req.TimeoutMillis = 1000
		req.TopicNames = []string{"a"}
		e := kmsg.NewDeleteTopicsRequestTopic()
		e.Topic = kmsg.StringPtr("a")
		req.Topics = append(req.Topics, e)
		want := kerr.TopicDeletionDisabled.Code
		if v < 3 {
			want = kerr.InvalidRequest.Code
		}
		if resp := do(c, req); len(resp.Topics) != 1 || resp.Topics[0].ErrorCode != want {
			t.Errorf("v%d: %+v", v, resp.Topics)
		}
	}
}

// Configs are in effect when the response to either alter API arrives.
func TestConfigsTakeEffectAtOnce(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	c.create("a", "b")
	alterConfig(c, topicResource, "a", "max.message.bytes", "1000")
	alterConfig(c, brokerResource, "", "message.max.bytes", "2000")
	a := s.node.TopicConfig("a").MaxMessageBytes
	b := s.node.TopicConfig("b").MaxMessageBytes
	if a != 1000 || b != 2000 {
		t.Errorf("max.message.bytes %d and %d", a, b)
	}
	alterConfig(c, brokerResource, "1", "message.max.bytes", "3000")
	if got := s.node.Config().Int("message.max.bytes"); got != 3000 {
		t.Errorf("message.max.bytes %d", got)
	}
	req := kmsg.NewPtrAlterConfigsRequest()
	r := kmsg.NewAlterConfigsRequestResource()
	r.ResourceType = topicResource
	r.ResourceName = "a"
	req.Resources = append(req.Resources, r)
	if resp := do(c, req); resp.Resources[0].ErrorCode != 0 {
		t.Fatal(*resp.Resources[0].ErrorMessage)
	}
	if a := s.node.TopicConfig("a").MaxMessageBytes; a != 3000 {
		t.Errorf("max.message.bytes %d after AlterConfigs without any", a)
	}
}

// A restart keeps topic IDs, raises leader epochs, and starts a new block of producer IDs.
func TestRestartRaisesEpochs(t *testing.T) {
	cfg := testConfig(t, t.TempDir())
	var ids []int64
	var topic [16]byte
	for run := range 3 {
		s, stop := startStoppable(t, Options{Config: cfg})
		c := dial(t, s)
		if run == 0 {
			c.create("a")
			topic = s.node.Image().Topic("a").ID
		}
		resp := do(c, metadataRequest(12, false, topic))
		p := resp.Topics[0].Partitions[0]
		if *resp.Topics[0].Topic != "a" || p.LeaderEpoch != int32(2*run) {
			t.Errorf("run %d: %+v", run, resp.Topics[0])
		}
		if err := checkWritable(s, "a"); err != nil {
			t.Error(err)
		}
		ids = append(ids, do(c, kmsg.NewPtrInitProducerIDRequest()).ProducerID)
		stop()
	}
	if ids[0] != 0 || ids[1] < ids[0]+1000 || ids[2] < ids[1]+1000 {
		t.Errorf("producer ids %v", ids)
	}
}
