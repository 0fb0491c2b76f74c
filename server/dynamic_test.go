package server

import (
	"crypto/tls"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"oncelog/config"
)

// A dynamicSetting is a non-default value of a broker setting, and the way to observe its effect.
type dynamicSetting struct {
	name, value string
	observe     observer
	want        string
}

type observer func(s *Server, setting string) string

func brokerSetting(s *Server, setting string) string { return s.node.Config().String(setting) }

func topicField(name string) observer {
	return func(s *Server, _ string) string { return fieldOf(*s.node.TopicConfig("t"), name) }
}

func limitField(name string) observer {
	return func(s *Server, _ string) string { return fieldOf(s.network.Stats().Limits, name) }
}

func fieldOf(v any, name string) string { return fmt.Sprint(reflect.ValueOf(v).FieldByName(name)) }

var dynamicSettings = []dynamicSetting{
	{"compression.gzip.level", "7", topicField("CompressionGzipLevel"), "7"},
	{"compression.lz4.level", "3", topicField("CompressionLZ4Level"), "3"},
	{"compression.type", "zstd", topicField("CompressionType"), "zstd"},
	{"compression.zstd.level", "9", topicField("CompressionZstdLevel"), "9"},
	{"errors.deadletterqueue.auto.create.topics.enable", "true", brokerSetting, "true"},
	{"errors.deadletterqueue.topic.name.prefix", "dead.", brokerSetting, "dead."},
	{"group.consumer.assignment.interval.ms", "7", func(s *Server, _ string) string {
		return fieldOf(s.node.Config().Group(nil).Consumer, "AssignmentIntervalMs")
	}, "7"},
	{"group.streams.assignment.interval.ms", "7", func(s *Server, _ string) string {
		return fieldOf(s.node.Config().Group(nil).Streams, "AssignmentIntervalMs")
	}, "7"},
	{"group.share.assignment.interval.ms", "7", func(s *Server, _ string) string {
		return fieldOf(s.node.Config().Group(nil).Share, "AssignmentIntervalMs")
	}, "7"},
	{"log.cleaner.backoff.ms", "20000", brokerSetting, "20000"},
	{"log.cleaner.dedupe.buffer.size", "200000000", brokerSetting, "200000000"},
	{"log.cleaner.delete.retention.ms", "11", topicField("DeleteRetentionMs"), "11"},
	{"log.cleaner.io.buffer.load.factor", "0.8", brokerSetting, "0.8"},
	{"log.cleaner.io.buffer.size", "600000", brokerSetting, "600000"},
	{"log.cleaner.io.max.bytes.per.second", "1000000", brokerSetting, "1000000.0"},
	{"log.cleaner.min.cleanable.ratio", "0.3", topicField("MinCleanableDirtyRatio"), "0.3"},
	{"log.cleaner.min.compaction.lag.ms", "12", topicField("MinCompactionLagMs"), "12"},
	{"log.cleaner.threads", "2", brokerSetting, "2"},
	{"log.cleaner.max.compaction.lag.ms", "99999", topicField("MaxCompactionLagMs"), "99999"},
	{"log.cleanup.policy", "compact,delete", topicField("CleanupCompact"), "true"},
	{"log.flush.interval.messages", "5", topicField("FlushMessages"), "5"},
	{"log.flush.interval.ms", "6", topicField("FlushMs"), "6"},
	{"log.index.interval.bytes", "77", topicField("IndexIntervalBytes"), "77"},
	{"log.index.size.max.bytes", "888", topicField("SegmentIndexBytes"), "888"},
	{"log.local.retention.bytes", "2", brokerSetting, "2"},
	{"log.local.retention.ms", "3", brokerSetting, "3"},
	{"log.message.timestamp.after.max.ms", "1", topicField("TimestampAfterMaxMs"), "1"},
	{"log.message.timestamp.before.max.ms", "2", topicField("TimestampBeforeMaxMs"), "2"},
	{"log.message.timestamp.type", "LogAppendTime", topicField("LogAppendTime"), "true"},
	{"log.retention.bytes", "3", topicField("RetentionBytes"), "3"},
	{"log.retention.ms", "4", topicField("RetentionMs"), "4"},
	{"log.roll.jitter.ms", "5", topicField("SegmentJitterMs"), "5"},
	{"unclean.leader.election.enable", "true", topicField("UncleanLeaderElection"), "true"},
	{"log.roll.ms", "6", topicField("SegmentMs"), "6"},
	{"log.segment.bytes", "2000000", topicField("SegmentBytes"), "2000000"},
	{"log.segment.delete.delay.ms", "8", topicField("FileDeleteDelayMs"), "8"},
	{"max.connection.creation.rate", "5000", brokerSetting, "5000"},
	{"max.connections", "1000", limitField("MaxConnections"), "1000"},
	{"max.connections.per.ip", "100", limitField("MaxPerIP"), "100"},
	{"max.connections.per.ip.overrides", "10.0.0.1:7", limitField("IPOverrides"),
		"map[10.0.0.1:7]"},
	{"max.decompressed.message.bytes", "9000", topicField("MaxDecompressedMessageBytes"), "9000"},
	{"message.max.bytes", "9999", topicField("MaxMessageBytes"), "9999"},
	{"min.insync.replicas", "2", topicField("MinInsyncReplicas"), "2"},
	{"producer.id.expiration.ms", "12345", brokerSetting, "12345"},
	{"num.recovery.threads.per.data.dir", "3", brokerSetting, "3"},
	{"remote.fetch.max.wait.ms", "7", brokerSetting, "7"},
	{"remote.list.offsets.request.timeout.ms", "7", brokerSetting, "7"},
	{"transaction.partition.verification.enable", "false", brokerSetting, "false"},
}

// rejectedDynamicSettings are dynamic in Kafka but fixed at startup here.
var rejectedDynamicSettings = []string{"listeners", "listener.security.protocol.map"}

// Every supported dynamic setting takes effect. A per-broker value overrides the cluster default.
func TestDynamicSettingsTakeEffect(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	c.createTopic("t", 1)
	byName := map[string]dynamicSetting{}
	for _, d := range dynamicSettings {
		byName[d.name] = d
	}
	for _, def := range config.BrokerDefs() {
		d, ok := byName[def.Name]
		supported := def.Scope > config.StaticOnly && def.Use == config.Used &&
			!slices.Contains(rejectedDynamicSettings, def.Name)
		family, _, _ := strings.Cut(def.Name, ".")
		// See TestDynamicSecurity and TestCordonedLogDir.
		if supported && !ok && !slices.Contains([]string{"ssl", "sasl", "cordoned"}, family) {
			t.Errorf("%s is dynamic but has no test case", def.Name)
		}
		if !ok {
			continue
		}
		if before := d.observe(s, d.name); before == d.want {
			t.Errorf("%s is %v before it is set", def.Name, before)
		}
		if got := c.alter(brokerResource, "", def.Name+"="+d.value); got != "0 null" {
			t.Errorf("%s: %s", def.Name, got)
		}
		if got := d.observe(s, d.name); got != d.want {
			t.Errorf("%s: %v, want %v", def.Name, got, d.want)
		}
		if def.Name == "min.insync.replicas" { // cannot be removed
			continue
		}
		for _, name := range []string{"", "1"} {
			c.alter(brokerResource, name, "!"+def.Name)
		}
		if got := d.observe(s, d.name); got == d.want {
			t.Errorf("%s is still %v when it is removed", def.Name, got)
		}
	}
	c.alter(brokerResource, "", "log.retention.ms=1000")
	c.alter(brokerResource, "1", "log.retention.ms=2000")
	if got := s.node.TopicConfig("t").RetentionMs; got != 2000 {
		t.Errorf("retention %d: want the per-broker value", got)
	}
	for _, key := range rejectedDynamicSettings {
		got := c.alter(brokerResource, "1", key+"=PLAINTEXT:PLAINTEXT")
		if !strings.HasPrefix(got, "INVALID_REQUEST Cannot update these configs dynamically") {
			t.Errorf("%s: %s", key, got)
		}
	}
}

func TestDynamicSettingsSurviveRestart(t *testing.T) {
	dir := t.TempDir()
	for run := range 2 {
		t.Run(fmt.Sprint(run), func(t *testing.T) {
			s := startServerWith(t, Options{Config: testConfig(t, dir)})
			c := dial(t, s)
			if run == 0 {
				c.alter(brokerResource, "", "message.max.bytes=7777", "max.connections.per.ip=50")
			}
			if got := s.node.TopicConfig("any").MaxMessageBytes; got != 7777 {
				t.Errorf("message.max.bytes %d", got)
			}
			if got := s.network.Stats().Limits.MaxPerIP; got != 50 {
				t.Errorf("max.connections.per.ip %v", got)
			}
		})
	}
}

// TLS settings are checked before the response and are in effect after it. SASL settings are fixed.
func TestDynamicSecurity(t *testing.T) {
	const (
		own = "listener.name.sasl_ssl."
		dir = "../security/tlsconfig/testdata/"
	)
	const location = own + "ssl.keystore.location"
	s := startServer(t, "listeners=PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0",
		"sasl.enabled.mechanisms=SCRAM-SHA-256", "ssl.keystore.password=store-secret",
		"ssl.keystore.location="+dir+"openssl.p12")
	c := dial(t, s)
	for _, step := range [][3]string{
		{location + "=missing", "SSLFactory failed: " + location + "=missing: no such", "ECDSA"},
		{own + "ssl.keystore.password=s3cr3t", "password is wrong", "ECDSA"},
		{"ssl.enabled.protocols=TLSv1", "neither", "ECDSA"},
		{location + "=" + dir + "openssl-legacy.p12", "0 null", "RSA"},
		{own + "sasl.enabled.mechanisms=PLAIN", "only at startup", "RSA"},
		{own + "scram-sha-256.sasl.jaas.config=s3cr3t", "only at startup", "RSA"},
		{"principal.builder.class=a.B", "cannot be loaded", "RSA"},
		{own + "ssl.key.password=key-secret", "0 null", "RSA"},
		{location + "=" + dir + "keytool.jks", "0 null", "ECDSA"},
		{"!" + own + "ssl.key.password", "password is wrong", "ECDSA"},
	} {
		got := c.alter(brokerResource, "1", step[0])
		if !strings.Contains(got, step[1]) || strings.Contains(got, "s3cr3t") {
			t.Errorf("%s: %s", step[0], got)
		}
		conn, err := tls.Dial("tcp", s.Addrs()["SASL_SSL"].String(),
			&tls.Config{InsecureSkipVerify: true})
		if err != nil {
			t.Fatal(err)
		}
		leaf := conn.ConnectionState().PeerCertificates[0]
		equal(t, step[0], leaf.PublicKeyAlgorithm.String(), step[2])
		conn.Close()
	}
}
