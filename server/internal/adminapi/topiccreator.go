package adminapi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/membership"
	"oncelog/network"
	"oncelog/server/internal/handler"
)

const (
	// autoCreateTimeout bounds the creation of one request's topics.
	autoCreateTimeout = 3 * time.Second
	// maxAutoCreations limits concurrent creations. Further requests create nothing, and their
	// clients retry.
	maxAutoCreations = 16
)

// A TopicCreator creates topics without a CreateTopics request: internal topics, auto-created
// topics, those of streams groups, and those of create.topics.
type TopicCreator struct {
	*handler.Node
	controller *ControllerClient

	slots   chan struct{} // semaphore of capacity maxAutoCreations
	running sync.WaitGroup
	streams creations
}

// NewTopicCreator returns a creator whose background work ends with the controller's Context.
func NewTopicCreator(n *handler.Node, controller *ControllerClient) *TopicCreator {
	slots := make(chan struct{}, maxAutoCreations)
	return &TopicCreator{Node: n, controller: controller, slots: slots}
}

// Wait blocks until no creation runs in the background.
func (c *TopicCreator) Wait() { c.running.Wait() }

// EnsureInternalTopic creates an internal topic if necessary and blocks until it is in the image.
func (c *TopicCreator) EnsureInternalTopic(
	ctx context.Context, topic string,
) (*cluster.Topic, error) {
	if t := c.Image().Topic(topic); t != nil {
		return t, nil
	}
	req := &kmsg.CreateTopicsRequest{
		Version: 7, TimeoutMillis: int32(findCoordinatorTimeout.Milliseconds()),
		Topics: []kmsg.CreateTopicsRequestTopic{c.InternalTopic(topic)},
	}
	for _, result := range c.Create(ctx, req).Topics {
		if result.ErrorCode == kerr.RequestTimedOut.Code && ctx.Err() != nil {
			return nil, ctx.Err() // the caller gave up, which needs no warning
		}
		err := kerr.ErrorForCode(result.ErrorCode)
		if err == nil || errors.Is(err, kerr.TopicAlreadyExists) {
			continue
		}
		text := ""
		if result.ErrorMessage != nil {
			text = *result.ErrorMessage
		}
		c.Log.Log(ctx, c.Warnings.Level(topic), "cannot create internal topic",
			"topic", topic, "error", err, "message", text)
		return nil, fmt.Errorf("topic %s: %s: %w", topic, text, err)
	}
	return c.AwaitTopic(ctx, topic)
}

// Create creates topics in the broker's own name.
func (c *TopicCreator) Create(
	ctx context.Context, req *kmsg.CreateTopicsRequest,
) *kmsg.CreateTopicsResponse {
	return decide(ctx, c.controller, membership.Client{}, c.controller.CreateTopics, req)
}

// autoCreate creates topics in the background, within the mutation quota of r's sender.
func (c *TopicCreator) autoCreate(r *network.Request, names []string) {
	req := &kmsg.CreateTopicsRequest{Version: 4} // the response omits configs
	for _, name := range names {
		t := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
		if cluster.IsInternal(name) {
			t = c.InternalTopic(name)
		}
		req.Topics = append(req.Topics, t)
	}
	c.tryCreate(r, req, func([]kmsg.CreateTopicsResponseTopic) {})
}

// tryCreate sends req in the background, within the mutation quota of r's sender, and passes the
// results to done. It reports false if too many creations are running.
func (c *TopicCreator) tryCreate(
	r *network.Request, req *kmsg.CreateTopicsRequest, done func([]kmsg.CreateTopicsResponseTopic),
) bool {
	select {
	case c.slots <- struct{}{}:
	default:
		return false
	}
	req.TimeoutMillis = int32(autoCreateTimeout.Milliseconds())
	controller := c.controller.Metered(c.Quotas.Mutations(r).Take)
	from := handler.SenderOf(r)
	c.running.Go(func() {
		ctx, cancel := context.WithTimeout(c.controller.Context, autoCreateTimeout)
		defer cancel()
		resp := decide(ctx, c.controller, from, controller.CreateTopics, req)
		for _, t := range resp.Topics {
			if t.ErrorCode != 0 && t.ErrorCode != kerr.TopicAlreadyExists.Code {
				c.Log.Log(ctx, c.Warnings.Level(t.Topic), "topic was not created automatically",
					slog.String("topic", t.Topic), slog.String("reason", CreationError(t)))
			}
		}
		done(resp.Topics)
		<-c.slots
	})
	return true
}

// CreateInitialTopics creates the missing topics of create.topics. It runs before connections are
// served, so that no client can auto-create one of them with other settings.
func (c *TopicCreator) CreateInitialTopics(
	ctx context.Context, topics []config.InitialTopic,
) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.SetVersion(7)
	for _, initial := range topics {
		if c.Image().Topic(initial.Name) != nil || c.Mirroring() {
			continue
		}
		t := kmsg.CreateTopicsRequestTopic{Topic: initial.Name}
		t.NumPartitions = initial.Partitions
		t.ReplicationFactor = initial.Replicas
		if cluster.IsInternal(t.Topic) {
			t.Configs = c.InternalTopic(t.Topic).Configs
		} else if initial.CleanupPolicy != "" {
			t.Configs = []kmsg.CreateTopicsRequestTopicConfig{
				{Name: "cleanup.policy", Value: &initial.CleanupPolicy},
			}
		}
		req.Topics = append(req.Topics, t)
	}
	if len(req.Topics) == 0 {
		return nil
	}
	for _, t := range c.Create(ctx, req).Topics {
		if t.ErrorCode != 0 && t.ErrorCode != kerr.TopicAlreadyExists.Code { // by another node
			return fmt.Errorf("topic %s: %s", t.Topic, CreationError(t))
		}
	}
	c.controller.awaitApplied(ctx)
	return nil
}

// CreationError returns why a topic was not created.
func CreationError(t kmsg.CreateTopicsResponseTopic) string {
	if t.ErrorMessage != nil {
		return *t.ErrorMessage
	}
	return kerr.ErrorForCode(t.ErrorCode).Error()
}
