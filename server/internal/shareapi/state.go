package shareapi

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/server/internal/handler"
	"oncelog/sharecoordinator"
)

// A Handler serves the APIs of the share coordinator, 83 to 87. They have these rules in common:
//   - Each partition has its own result, from this node's coordinator of its key. A partition that
//     is listed twice is served once.
//   - An empty group ID, or an empty list of topics or partitions, gets an empty response.
type Handler struct {
	*handler.Node
	Persister *sharecoordinator.Persister
}

// A stateCalls is the operations of one request.
type stateCalls struct {
	h     *Handler
	op    sharecoordinator.Op
	group string

	topics []stateTopic
	seen   map[sharecoordinator.Key]bool
	empty  bool
}

type stateTopic struct {
	id         [16]byte
	partitions []statePartition
}

// A statePartition holds the arguments of an operation, and later its result.
type statePartition struct {
	index int32
	sharecoordinator.State
	code    int16
	message *string
	call    sharecoordinator.Call
}

func (h *Handler) calls(op sharecoordinator.Op, group string) *stateCalls {
	return &stateCalls{
		h: h, op: op, group: group, seen: map[sharecoordinator.Key]bool{}, empty: group == "",
	}
}

// topic begins a topic with the given number of partitions.
func (c *stateCalls) topic(id [16]byte, partitions int) {
	c.empty = c.empty || partitions == 0
	c.topics = append(c.topics, stateTopic{id: id})
}

// add adds a partition to the last topic.
func (c *stateCalls) add(index int32, s sharecoordinator.State) {
	t := &c.topics[len(c.topics)-1]
	if key := c.key(t, index); !c.seen[key] {
		c.seen[key] = true
		t.partitions = append(t.partitions, statePartition{index: index, State: s})
	}
}

func (c *stateCalls) key(t *stateTopic, index int32) sharecoordinator.Key {
	return sharecoordinator.Key{Group: c.group, TopicID: t.id, Partition: index}
}

// respond submits the operations. It returns resp after add has been called with the results of
// each topic.
func (c *stateCalls) respond(resp kmsg.Response, add func(stateTopic)) network.Pending {
	if c.empty {
		return network.Respond(resp)
	}
	for _, t := range c.topics {
		for i := range t.partitions {
			p := &t.partitions[i]
			p.call = c.h.Persister.Submit(
				sharecoordinator.Request{Op: c.op, Key: c.key(&t, p.index), State: p.State})
		}
	}
	return network.Await(func(ctx context.Context) kmsg.Response {
		for _, t := range c.topics {
			for i := range t.partitions {
				c.await(ctx, &t.partitions[i])
			}
			add(t)
		}
		return resp
	})
}

func (c *stateCalls) await(ctx context.Context, p *statePartition) {
	var err error
	p.State, err = p.call.Await(ctx)
	if err == nil {
		return
	}
	p.code = c.h.CodeOf(err, "group", c.group, "partition", p.index)
	p.message = &kerr.TypedErrorForCode(p.code).Description
	if e, ok := errors.AsType[*sharecoordinator.Error](err); ok {
		p.message = &e.Message
	}
}
