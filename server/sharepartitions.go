package server

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/partition"
	"oncelog/server/internal/shareapi"
	"oncelog/sharepartition"
)

// shareLease is sharepartition.Options.Lease in a cluster. A share partition waits that long after
// its load, and an unacknowledged stream of deliveries costs one write in that time.
const shareLease = 100 * time.Millisecond

// newDelivery completes o and returns the handler of ShareFetch and ShareAcknowledge. The caller
// must close its host before the share coordinator. local serves a request in this process.
func newDelivery(
	creator *topicCreator, replicas *partition.LogDirs, m *metrics, o sharepartition.Options,
	local func(context.Context, kmsg.Request) (kmsg.Response, error), peers *peers,
) shareapi.Delivery {
	n := creator.Node
	send := func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
		if node == n.NodeID {
			return local(ctx, req)
		}
		return peers.request(ctx, node, req)
	}
	o.DeadLetters = &shareapi.DeadLetters{Node: n, Create: creator.create, Send: send}
	groups := &shareapi.Configs{Node: n}
	o.Settings, o.Clock = groups.Settings, n.Clock
	if n.Barrier != nil {
		o.Lease = shareLease
	}
	o.MaxSessions = int(n.Limit("group.share.max.share.sessions"))
	o.Partitions = func() int { return n.Image().NumPartitions() }
	return shareapi.Delivery{
		Node: n, Replicas: replicas, Host: sharepartition.NewHost(o), Groups: groups,
		Sent: func(topic string, bytes int) { m.topic(topic).bytesOut.Add(int64(bytes)) },
	}
}
