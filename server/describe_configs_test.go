package server

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
	"oncelog/server/internal/handler"
)

func describeConfigs(
	c *client, version int16, resources ...kmsg.DescribeConfigsRequestResource,
) []kmsg.DescribeConfigsResponseResource {
	c.t.Helper()
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Version = version
	req.IncludeSynonyms = true
	req.IncludeDocumentation = version >= 3
	req.Resources = resources
	return do(c, req).Resources
}

func resource(
	kind kmsg.ConfigResourceType, name string, keys ...string,
) kmsg.DescribeConfigsRequestResource {
	return kmsg.DescribeConfigsRequestResource{
		ResourceType: kind, ResourceName: name, ConfigNames: keys,
	}
}

// formatConfig formats a config as "name=value/source type flags [synonyms]".
func formatConfig(c kmsg.DescribeConfigsResponseResourceConfig) string {
	text := fmt.Sprintf("%s=%s/%d %v", c.Name, orNull(c.Value), c.Source, c.ConfigType)
	if c.ReadOnly {
		text += " R"
	}
	if c.IsSensitive {
		text += " S"
	}
	for _, s := range c.ConfigSynonyms {
		text += fmt.Sprintf(" [%s=%s/%d]", s.Name, orNull(s.Value), s.Source)
	}
	return text
}

func orNull(s *string) string {
	if s == nil {
		return "null"
	}
	return *s
}

func wantConfigs(t *testing.T, r kmsg.DescribeConfigsResponseResource, want ...string) {
	t.Helper()
	if r.ErrorCode != 0 || r.ErrorMessage == nil || *r.ErrorMessage != "" {
		t.Fatalf("%v %q: error %d %s",
			r.ResourceType, r.ResourceName, r.ErrorCode, orNull(r.ErrorMessage))
	}
	var got []string
	for _, c := range r.Configs {
		got = append(got, formatConfig(c))
	}
	if !slices.Equal(got, want) {
		t.Errorf("%v %q: got\n%s\nwant\n%s",
			r.ResourceType, r.ResourceName, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// alterConfig sets one config and fails the test on an error.
func alterConfig(c *client, kind kmsg.ConfigResourceType, name, key, value string) {
	c.t.Helper()
	if got := c.alter(kind, name, key+"="+value); got != "0 null" {
		c.t.Fatalf("alter %s of %q: %s", key, name, got)
	}
}

const (
	topicResource   = kmsg.ConfigResourceTypeTopic
	brokerResource  = kmsg.ConfigResourceTypeBroker
	loggerResource  = kmsg.ConfigResourceTypeBrokerLogger
	groupResource   = kmsg.ConfigResourceTypeGroupConfig
	metricsResource = kmsg.ConfigResourceTypeClientMetrics
)

// Sources and synonyms match Apache Kafka.
func TestDescribeConfigsSources(t *testing.T) {
	c := dial(t, startServer(t, "log.roll.hours=24"))
	c.createTopic("t", 1, "retention.ms=123456", "cleanup.policy=compact,delete",
		"min.insync.replicas=1", "compression.type=zstd")
	keys := []string{
		"retention.ms", "cleanup.policy", "min.insync.replicas", "segment.bytes", "nope",
		"flush.ms", "segment.ms", "compression.type", "retention.ms",
	}
	wantConfigs(t, describeConfigs(c, 4, resource(topicResource, "t", keys...))[0],
		"cleanup.policy=compact,delete/1 LIST [cleanup.policy=compact,delete/1] "+
			"[log.cleanup.policy=delete/5]",
		"compression.type=zstd/1 STRING [compression.type=zstd/1] [compression.type=producer/5]",
		"flush.ms=9223372036854775807/5 LONG",
		"min.insync.replicas=1/1 INT [min.insync.replicas=1/1] [min.insync.replicas=1/3] "+
			"[min.insync.replicas=1/5]",
		"retention.ms=123456/1 LONG [retention.ms=123456/1]",
		"segment.bytes=1073741824/5 INT [log.segment.bytes=1073741824/5]",
		"segment.ms=86400000/5 LONG")

	alterConfig(c, brokerResource, "1", "log.cleaner.backoff.ms", "14000")
	alterConfig(c, brokerResource, "", "log.cleaner.backoff.ms", "13000")
	alterConfig(c, brokerResource, "", "log.retention.ms", "700000000")
	alterConfig(c, groupResource, "g", "consumer.session.timeout.ms", "50000")
	alterConfig(c, metricsResource, "m", "interval.ms", "10000")
	got := describeConfigs(c, 4,
		resource(brokerResource, "1", "log.cleaner.backoff.ms", "log.retention.ms",
			"log.retention.hours", "log.retention.minutes", "node.id", "broker.id",
			"ssl.key.password", "log.dirs"),
		resource(brokerResource, ""),
		resource(topicResource, "t", "retention.ms"),
		resource(groupResource, "g", "consumer.session.timeout.ms", "share.auto.offset.reset",
			"consumer.heartbeat.interval.ms"),
		resource(metricsResource, "m"),
		resource(metricsResource, "other", "match"),
		resource(loggerResource, "1", "root"))
	for i := range got[0].Configs {
		if cfg := &got[0].Configs[i]; cfg.Name == "log.dirs" { // a temporary directory
			cfg.Value = nil
			cfg.ConfigSynonyms[0].Value = nil
		}
	}
	wantConfigs(t, got[0],
		"broker.id=1/4 INT R [broker.id=1/4] [broker.id=-1/5]",
		"log.cleaner.backoff.ms=14000/2 LONG [log.cleaner.backoff.ms=14000/2] "+
			"[log.cleaner.backoff.ms=13000/3] [log.cleaner.backoff.ms=15000/5]",
		"log.dirs=null/4 LIST R [log.dirs=null/4]",
		"log.retention.hours=168/5 INT R [log.retention.hours=168/5]",
		"log.retention.minutes=null/5 INT R",
		"log.retention.ms=700000000/3 LONG [log.retention.ms=700000000/3] "+
			"[log.retention.hours=168/5]",
		"node.id=1/4 INT R [node.id=1/4]",
		"ssl.key.password=null/5 PASSWORD S")
	wantConfigs(t, got[1],
		"log.cleaner.backoff.ms=13000/3 LONG [log.cleaner.backoff.ms=13000/3]",
		"log.retention.ms=700000000/3 LONG [log.retention.ms=700000000/3]",
		"min.insync.replicas=1/3 INT [min.insync.replicas=1/3]")
	wantConfigs(t, got[2], "retention.ms=123456/1 LONG [retention.ms=123456/1] "+
		"[log.retention.ms=700000000/3] [log.retention.hours=168/5]")
	wantConfigs(t, got[3],
		"consumer.heartbeat.interval.ms=5000/5 INT [group.consumer.heartbeat.interval.ms=5000/5]",
		"consumer.session.timeout.ms=50000/8 INT [consumer.session.timeout.ms=50000/8] "+
			"[group.consumer.session.timeout.ms=45000/5]",
		"share.auto.offset.reset=latest/5 STRING [share.auto.offset.reset=latest/5]")
	wantConfigs(t, got[4], "interval.ms=10000/7 INT [interval.ms=10000/7]", "match=/5 LIST",
		"metrics=/5 LIST")
	wantConfigs(t, got[5], "match=/5 LIST")
	wantConfigs(t, got[6], "root=INFO/6 UNKNOWN")
}

// Every version lists all defined configs, with documentation from v3.
func TestDescribeConfigsShowsAll(t *testing.T) {
	c := dial(t, startServer(t))
	c.createTopic("t", 1)
	for version := int16(1); version <= 4; version++ {
		for i, want := range [][]config.Def{config.BrokerDefs(), config.GroupDefs()} {
			r := describeConfigs(c, version, []kmsg.DescribeConfigsRequestResource{
				resource(brokerResource, "1"), resource(groupResource, "g"),
			}[i])[0]
			if len(r.Configs) != len(want) || len(want) == 0 {
				t.Fatalf("version %d: %v has %d settings, want %d",
					version, r.ResourceType, len(r.Configs), len(want))
			}
			for j, def := range want {
				got := r.Configs[j]
				if got.Name != def.Name || got.ReadOnly != def.ReadOnly ||
					version >= 3 && (orNull(got.Documentation) != def.Doc || def.Doc == "") {
					t.Errorf("version %d: %s", version, formatConfig(got))
				}
			}
		}
	}
	r := describeConfigs(c, 4, resource(topicResource, "t"))[0]
	for _, cfg := range r.Configs {
		if strings.HasPrefix(cfg.Name, "internal.") || orNull(cfg.Documentation) == "null" ||
			cfg.Value == nil {
			t.Errorf("topic: %s", formatConfig(cfg))
		}
	}
	if len(r.Configs) != 37 {
		t.Errorf("a topic has %d settings, want 37", len(r.Configs))
	}
}

func TestDescribeConfigsErrors(t *testing.T) {
	c := dial(t, startServer(t))
	for _, test := range []struct {
		kind kmsg.ConfigResourceType
		name string
		want string
	}{
		{topicResource, "none", "UNKNOWN_TOPIC_OR_PARTITION "},
		{topicResource, "",
			"INVALID_TOPIC_EXCEPTION Topic name is invalid: the empty string is not allowed"},
		{topicResource, "bad/name",
			"INVALID_TOPIC_EXCEPTION Topic name is invalid: 'bad/name' contains one or more " +
				"characters other than ASCII alphanumerics, '.', '_' and '-'"},
		{brokerResource,
			"2",
			"INVALID_REQUEST Unexpected broker id, expected 1 or empty string, but received 2"},
		{brokerResource, "x", "INVALID_REQUEST Broker id must be an integer, but it is: x"},
		{brokerResource, " 1", "INVALID_REQUEST Broker id must be an integer, but it is:  1"},
		{brokerResource, "+1", "0 "},
		{brokerResource, "01", "0 "},
		{loggerResource, "", "INVALID_REQUEST Broker id must not be empty"},
		{loggerResource, "2", "INVALID_REQUEST Unexpected broker id, expected 1 but received 2"},
		{loggerResource, "x", "INVALID_REQUEST Broker id must be an integer, but it is: x"},
		{groupResource, "", "INVALID_REQUEST Group name must not be empty"},
		{metricsResource, "", "INVALID_REQUEST Client metrics subscription name must not be empty"},
		{3, "x", "INVALID_REQUEST " + handler.MalformedRequest},
		{0, "x", "INVALID_REQUEST " + handler.MalformedRequest},
		{-1, "x", "INVALID_REQUEST " + handler.MalformedRequest},
	} {
		r := describeConfigs(c, 4, resource(test.kind, test.name, "node.id"),
			resource(brokerResource, ""))
		got := fmt.Sprint(codeName(r[0].ErrorCode), " ", orNull(r[0].ErrorMessage))
		if got != test.want {
			t.Errorf("%d %q: got %s, want %s", test.kind, test.name, got, test.want)
		}
		if r[0].ResourceType != test.kind || r[0].ResourceName != test.name {
			t.Errorf("%d %q: echoed as %d %q",
				test.kind, test.name, r[0].ResourceType, r[0].ResourceName)
		}
		malformed := strings.HasSuffix(test.want, handler.MalformedRequest)
		if malformed != (r[1].ErrorCode != 0) {
			t.Errorf("%d %q: the other resource has error %d", test.kind, test.name, r[1].ErrorCode)
		}
	}
}
