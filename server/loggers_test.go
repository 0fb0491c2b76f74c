package server

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// levels returns the levels of loggers from DescribeConfigs.
func (c *client) levels(names ...string) string {
	c.t.Helper()
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Version = 4
	r := kmsg.NewDescribeConfigsRequestResource()
	r.ResourceType = loggerResource
	r.ResourceName = "1"
	r.ConfigNames = names
	req.Resources = append(req.Resources, r)
	var got []string
	for _, row := range do(c, req).Resources[0].Configs {
		got = append(got, row.Name+"="+*row.Value)
	}
	return strings.Join(got, " ")
}

// The responses match Apache Kafka.
func TestLogLevels(t *testing.T) {
	s, out := startLogged(t)
	c := dial(t, s)
	const (
		apis   = "kafka.server.KafkaApis"
		server = "kafka.server.BrokerServer"
	)
	for _, row := range []struct{ alter, want, levels string }{
		{apis + "=DEBUG", "0 null", "DEBUG"},
		{apis + "=trace",
			"INVALID_CONFIG Cannot set the log level of " + apis + " to trace as it is not a " +
				"supported log level. Valid log levels are DEBUG, ERROR, FATAL, INFO, TRACE, WARN",
			"DEBUG"},
		{apis + "=OFF",
			"INVALID_CONFIG Cannot set the log level of " + apis + " to OFF as it is not a " +
				"supported log level. Valid log levels are DEBUG, ERROR, FATAL, INFO, TRACE, WARN",
			"DEBUG"},
		{apis + "=FATAL", "0 null", "FATAL"},
		{"!" + apis, "0 null", "INFO"},
		{"!" + apis, "0 null", "INFO"},
		{"no.such=INFO", "INVALID_CONFIG Logger no.such does not exist!", "INFO"},
		{"!no.such", "INVALID_CONFIG Logger no.such does not exist!", "INFO"},
		{"root=WARN", "0 null", "WARN"},
		{"!root", "INVALID_REQUEST Removing the log level of the root logger is not allowed",
			"WARN"},
		{"root=INFO", "0 null", "INFO"},
	} {
		if got := c.alter(loggerResource, "1", row.alter); got != row.want {
			t.Errorf("%s: %s", row.alter, got)
		}
		if got := c.levels(apis); got != apis+"="+row.levels {
			t.Errorf("after %s: %s", row.alter, got)
		}
	}
	for _, row := range []struct{ want, node string }{
		{"INVALID_REQUEST Node id must be an integer, but it is: ", ""},
		{"INVALID_REQUEST Node id must be an integer, but it is: x", "x"},
		{"INVALID_REQUEST Unexpected node id. Expected 1, but received 9", "9"},
	} {
		if got := c.alter(loggerResource, row.node, "root=INFO"); got != row.want {
			t.Errorf("node %q: %s", row.node, got)
		}
	}
	// A resource changes atomically.
	got := c.alter(loggerResource, "1", apis+"=ERROR", "no.such=INFO")
	if got != "INVALID_CONFIG Logger no.such does not exist!" || c.levels(apis) != apis+"=INFO" {
		t.Errorf("%s, then %s", got, c.levels(apis))
	}
	equal(t, "response", c.alter(loggerResource, "1", apis+"=ERROR", apis+"=INFO"),
		"INVALID_REQUEST Error due to duplicate config keys")
	// A component uses the lowest level of its loggers.
	c.alter(loggerResource, "1", apis+"=ERROR", server+"=WARN")
	for _, level := range []slog.Level{
		slog.LevelDebug, slog.LevelInfo, slog.LevelWarn, slog.LevelError,
	} {
		s.node.Log.Log(t.Context(), level, "say", "level", level)
	}
	if n := out.Count("msg=say"); n != 2 {
		t.Errorf("%d lines", n)
	}
	names, _ := s.loggers.Describe()
	if len(names) < 30 || !slices.IsSorted(names) || !slices.Contains(names, "root") {
		t.Errorf("loggers %v", names)
	}
}

// A request can mix loggers and other resources. Invalid operations are rejected.
func TestLogLevelsAmongOtherResources(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	c.createTopic("t", 1)
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Version = 1
	add := func(
		kind kmsg.ConfigResourceType, name, key string, value *string,
		op kmsg.IncrementalAlterConfigOp,
	) {
		r := kmsg.NewIncrementalAlterConfigsRequestResource()
		r.ResourceType = kind
		r.ResourceName = name
		r.Configs = []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: key, Value: value, Op: op},
		}
		req.Resources = append(req.Resources, r)
	}
	request := func() (got []string) {
		for _, r := range do(c, req).Resources {
			got = append(got, fmt.Sprint(int8(r.ResourceType), " ", r.ResourceName, " ",
				codeName(r.ErrorCode), " ", orNull(r.ErrorMessage)))
		}
		return got
	}
	add(topicResource, "t", "flush.ms", new("5"), 0)
	add(loggerResource, "1", "root", new("DEBUG"), 0)
	add(topicResource, "u", "flush.ms", new("5"), 0)
	want := []string{"2 t 0 null", "8 1 0 null",
		"2 u UNKNOWN_TOPIC_OR_PARTITION The topic 'u' does not exist."}
	got := request()
	if !slices.Equal(got, want) || s.node.TopicConfig("t").FlushMs != 5 ||
		c.levels("root") != "root=DEBUG" {
		t.Errorf("%q", got)
	}
	add(loggerResource, "1", "root", new("INFO"), 0)
	want[1] = "8 1 INVALID_REQUEST Each resource must appear at most once."
	got = request()
	if !slices.Equal(got, append(want, want[1])) || c.levels("root") != "root=DEBUG" {
		t.Errorf("%q", got)
	}
	for op, want := range map[kmsg.IncrementalAlterConfigOp]string{
		2: "APPEND operation is not allowed for the BROKER_LOGGER resource",
		3: "SUBTRACT operation is not allowed for the BROKER_LOGGER resource",
		9: "Unknown operation type 9 is not allowed for the BROKER_LOGGER resource",
	} {
		req.Resources = nil
		add(loggerResource, "1", "root", new("INFO"), op)
		if got := request(); got[0] != "8 1 INVALID_REQUEST "+want {
			t.Errorf("%q", got)
		}
	}
	req.Resources = nil
	add(loggerResource, "1", "root", nil, 0)
	if got := request(); got[0] != "8 1 INVALID_REQUEST Null value not supported for : root" {
		t.Errorf("%q", got)
	}
	req.Resources = nil
	req.ValidateOnly = true
	add(loggerResource, "1", "root", new("INFO"), 0)
	if got := request(); got[0] != "8 1 0 null" || c.levels("root") != "root=DEBUG" {
		t.Errorf("validating only: %q, then %s", got, c.levels("root"))
	}
}

// At DEBUG, the request logger writes one line per request.
func TestRequestsAreLogged(t *testing.T) {
	s, out := startLogged(t)
	c := dial(t, s)
	do(c, apiVersions(3))
	c.alter(loggerResource, "1", "kafka.request.logger=DEBUG")
	do(c, apiVersions(3))
	c.alter(loggerResource, "1", "!kafka.request.logger")
	do(c, apiVersions(3))
	if out.Count("api=ApiVersions version=3") != 1 || out.Count("clientId=test") != 2 {
		t.Error(out.String())
	}
}
