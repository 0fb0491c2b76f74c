package tools

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
)

// allTopics returns a request for the metadata of every topic.
func allTopics() *kmsg.MetadataRequest { return &kmsg.MetadataRequest{} }

// namedTopics returns a request for the metadata of the brokers and of the given topics, if any.
func namedTopics(names ...string) *kmsg.MetadataRequest {
	return &kmsg.MetadataRequest{Topics: mapSlice(names, func(name string) kmsg.MetadataRequestTopic {
		return kmsg.MetadataRequestTopic{Topic: &name}
	})}
}

// metadata sends req and records the brokers' addresses. The topics of the response are sorted, and
// none has a nil name.
func (c *client) metadata(ctx context.Context, req *kmsg.MetadataRequest) (*kmsg.MetadataResponse, error) {
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return nil, err
	}
	c.brokers = map[int32]string{}
	for _, b := range resp.Brokers {
		c.brokers[b.NodeID] = hostPort(b.Host, b.Port)
	}
	resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.MetadataResponseTopic) bool { return t.Topic == nil })
	if len(resp.Topics) < len(req.Topics) {
		return nil, errIncomplete
	}
	slices.SortFunc(resp.Topics, func(a, b kmsg.MetadataResponseTopic) int { return strings.Compare(*a.Topic, *b.Topic) })
	return resp, nil
}

func hostPort(host string, port int32) string { return net.JoinHostPort(host, fmt.Sprint(port)) }

// topicPattern compiles a topic filter as Kafka's IncludeList does: commas separate alternatives,
// and blanks and surrounding quotes are dropped.
func topicPattern(expr string) (*config.Pattern, error) {
	expr = strings.Trim(strings.NewReplacer(",", "|", " ", "").Replace(strings.TrimSpace(expr)), `"'`)
	pattern, err := config.CompilePattern(expr)
	if err != nil {
		return nil, failf("%s is an invalid regex.", expr)
	}
	return pattern, nil
}
