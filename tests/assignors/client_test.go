package assignors

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/groupcoordinator/assignor"
)

// A coordinator is the recorder or a broker.
type coordinator interface {
	setTopic(*topic)
	request(kmsg.Request) kmsg.Response
}

// A client is the watcher that plays all members of a group.
type client struct {
	coordinator
	t      *testing.T
	group  *group
	epochs map[*member]int32
}

// watchedGroup returns a new group, and a client of it for each coordinator.
func watchedGroup(t *testing.T, seed int, coordinators ...coordinator) (*group, []*client) {
	var clients []*client
	var watchers []watcher
	for _, c := range coordinators {
		clients = append(clients, &client{coordinator: c, t: t, epochs: map[*member]int32{}})
		watchers = append(watchers, clients[len(clients)-1])
	}
	g := newGroup(seed, watchers...)
	for _, c := range clients {
		c.group = g
	}
	return g, clients
}

func (c *client) leave(m *member, epoch int32) {
	c.epochs[m] = epoch
	c.heartbeat(m)
}

func (c *client) heartbeat(m *member) {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Group = c.group.id
	req.MemberID = m.ID
	req.MemberEpoch = c.epochs[m]
	req.InstanceID = m.InstanceID
	req.RackID = m.rack
	req.ServerAssignor = &c.group.assignor
	if req.MemberEpoch == 0 {
		req.RebalanceTimeoutMillis = 300_000
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	}
	req.SubscribedTopicNames = m.names()
	resp := c.request(req).(*kmsg.ConsumerGroupHeartbeatResponse)
	must(c.t, kerr.ErrorForCode(resp.ErrorCode))
	c.epochs[m] = resp.MemberEpoch
}

// targets returns the coordinator's targets of the group's members.
func (c *client) targets() []assignor.Target {
	req := kmsg.NewPtrConsumerGroupDescribeRequest()
	req.Groups = []string{c.group.id}
	described := c.request(req).(*kmsg.ConsumerGroupDescribeResponse).Groups[0]
	must(c.t, kerr.ErrorForCode(described.ErrorCode))
	if len(described.Members) != len(c.group.members) {
		c.t.Fatalf("%s has %d members", c.group.id, len(described.Members))
	}
	targets := make([]assignor.Target, len(c.group.members))
	for _, d := range described.Members {
		target := assignor.Assignment{}
		for _, t := range d.TargetAssignment.TopicPartitions {
			target[t.TopicID] = slices.Sorted(slices.Values(t.Partitions))
		}
		is := func(m *member) bool { return m.ID == d.MemberID }
		targets[slices.IndexFunc(c.group.members, is)].Assignment = target
	}
	return targets
}
