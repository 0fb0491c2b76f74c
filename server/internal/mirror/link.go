package mirror

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/server/internal/control"
	"oncelog/server/internal/handler"
)

// A link is a node's access to the source, to its own replicas and to the other nodes. It is safe
// for concurrent use.
type link struct {
	node     *handler.Node
	source   *source
	replicas *partition.LogDirs
	applied  func() (int64, <-chan struct{}) // see Options.Applied
	control  control.Client
	log      *slog.Logger

	decoded atomic.Pointer[memory] // the last result of memory
}

// change has the controller apply a change to the version in c.Next. It returns the reasons for the
// topics that were refused.
func (l *link) change(
	ctx context.Context, c cluster.MirrorChange,
) (refused map[string]string, err error) {
	ctx, cancel := context.WithTimeout(ctx, l.node.RequestTimeout())
	defer cancel()
	c.Next.Version++
	refused, err = control.ToController[map[string]string](ctx, l.control, Change, c)
	if err != nil {
		return nil, handler.WithMessage(kerr.RequestTimedOut,
			"the controller has not confirmed a change of the mirror: %v", err)
	}
	return refused, nil
}

// leader returns the replica of a partition if this node leads it as t says.
func (l *link) leader(t *cluster.Topic, index int32) *partition.Partition {
	p := &t.Partitions[index]
	if p.Leader != l.node.NodeID {
		return nil
	}
	replica := l.replicas.GetByID(t.ID, index)
	if replica == nil {
		return nil
	}
	if _, err := replica.Leader().Offsets(p.LeaderEpoch); err != nil {
		return nil
	}
	return replica
}

// eachLed calls f for the copied partitions that this node leads.
func (l *link) eachLed(
	im *cluster.Image, f func(t *cluster.Topic, k key, replica *partition.Partition, epoch int32),
) {
	eachPartition(im, func(t *cluster.Topic, k key) {
		if replica := l.leader(t, k.Index); replica != nil {
			f(t, k, replica, t.Partitions[k.Index].LeaderEpoch)
		}
	})
}

// collect sends a call to the live brokers, and gathers the states of the partitions.
func (l *link) collect(ctx context.Context, c call, timeout time.Duration) *nodeStates {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	all := &nodeStates{
		im: l.node.Image(), asked: time.Now(), states: map[key]*state{}, nodes: map[int32]*answer{},
	}
	brokers := control.LiveBrokers(all.im)
	for _, r := range control.ToBrokers[answer](ctx, l.control, brokers, Call, c) {
		if r.Err != nil {
			r.Result = answer{
				Problem: fmt.Sprint("the node does not respond to the director: ", r.Err),
			}
		}
		all.nodes[r.Broker] = &r.Result
	}
	for id, a := range all.nodes { // a deposed leader may have answered too
		for _, s := range a.States {
			topicID, _ := protocol.ParseUUID(s.Key.Topic)
			if t := all.im.TopicByID(topicID); t != nil &&
				uint(s.Key.Index) < uint(len(t.Partitions)) &&
				t.Partitions[s.Key.Index].Leader == id {
				all.states[s.Key] = s
				s.node = id
			}
		}
	}
	for _, a := range all.nodes { // Any replica may lead after the promotion.
		for _, at := range a.Cleaned {
			if s := all.states[at.Key]; s != nil {
				s.cleaned = max(s.cleaned, at.Offset)
			}
		}
	}
	return all
}
