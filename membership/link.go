package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
)

// Bounds of the exponential backoff between two attempts at the same controller.
const (
	minBackoff = 5 * time.Millisecond
	maxBackoff = 500 * time.Millisecond
)

// A Link reaches the active controller. All fields are required.
type Link struct {
	NodeID     int32
	Controller *cluster.Controller // of this node
	// Send sends a request to the controller listener of another voter.
	Send func(ctx context.Context, voter int32, req kmsg.Request) (kmsg.Response, error)
}

// atLeader calls try with the id of the active controller, repeatedly until it returns nil or
// ctx is done. A call is canceled when another controller takes over, so try may have taken effect
// more than once.
func (l *Link) atLeader(ctx context.Context, try func(context.Context, int32) error) error {
	err := errors.New("no controller is active")
	for backoff := minBackoff; ctx.Err() == nil; backoff = min(2*backoff, maxBackoff) {
		leader := l.Controller.Image().ControllerID
		term, cancel := context.WithCancel(ctx)
		go func() {
			defer cancel()
			l.await(term, func(im *cluster.Image) bool { return im.ControllerID != leader })
		}()
		if leader >= 0 {
			err = try(term, leader)
			if err == nil {
				cancel()
				return nil
			}
		}
		select {
		case <-term.Done():
			backoff = minBackoff
		case <-time.After(backoff):
		}
		cancel()
	}
	return fmt.Errorf("%w: %v", ctx.Err(), err)
}

// await blocks until this node's image satisfies done, or ctx is done.
func (l *Link) await(ctx context.Context, done func(*cluster.Image) bool) error {
	for {
		changed := l.Controller.Changed()
		if done(l.Controller.Image()) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (l *Link) awaitIndex(ctx context.Context, index int64) error {
	return l.await(ctx, func(im *cluster.Image) bool { return im.Index >= index })
}

// AwaitClusterID blocks until this node has heard of its cluster from the active controller.
func (l *Link) AwaitClusterID(ctx context.Context) error {
	return l.await(ctx, func(im *cluster.Image) bool { return im.ClusterID != "" })
}

// unavailable returns the error for a code that another attempt may not get, or else nil.
func unavailable(code int16) error {
	switch code {
	case kerr.NotController.Code, kerr.RequestTimedOut.Code, kerr.KafkaStorageError.Code:
		return kerr.ErrorForCode(code)
	}
	return nil
}

// send sends a broker's request to a voter. local is the handler for the case that it is this node.
func send[Req kmsg.Request, Resp kmsg.Response](
	ctx context.Context, l *Link, to int32, req Req, local func(context.Context, Req) Resp,
) (resp Resp, err error) {
	if to == l.NodeID {
		return local(ctx, req), nil
	}
	got, err := l.Send(ctx, to, req)
	if err != nil {
		return resp, err
	}
	return got.(Resp), nil
}

// call repeats send until the active controller has decided. code returns a response's error code.
func call[Req kmsg.Request, Resp kmsg.Response](
	ctx context.Context, l *Link, req Req,
	local func(context.Context, Req) Resp, code func(Resp) int16,
) (resp Resp, err error) {
	err = l.atLeader(ctx, func(ctx context.Context, leader int32) (err error) {
		resp, err = send(ctx, l, leader, req, local)
		if err != nil {
			return err
		}
		return unavailable(code(resp))
	})
	return resp, err
}

// AlterPartition sends an AlterPartition request, only once: the leader must account for every
// attempt that may have taken effect.
func (l *Link) AlterPartition(
	ctx context.Context, req *kmsg.AlterPartitionRequest,
) (resp *kmsg.AlterPartitionResponse, err error) {
	noLeader := l.atLeader(ctx, func(ctx context.Context, leader int32) error {
		resp, err = send(ctx, l, leader, req, l.Controller.AlterPartition)
		return nil
	})
	return resp, cmp.Or(noLeader, err)
}

// AllocateProducerIDs allocates n ids starting at first to this broker.
func (l *Link) AllocateProducerIDs(
	ctx context.Context, brokerEpoch int64,
) (first int64, n int32, err error) {
	req := &kmsg.AllocateProducerIDsRequest{BrokerID: l.NodeID, BrokerEpoch: brokerEpoch}
	resp, err := call(ctx, l, req, l.Controller.AllocateProducerIDBlock,
		func(r *kmsg.AllocateProducerIDsResponse) int16 { return r.ErrorCode })
	if err != nil {
		return 0, 0, err
	}
	return resp.ProducerIDStart, resp.ProducerIDLen, kerr.ErrorForCode(resp.ErrorCode)
}

// AssignDirectories records the log directories of this broker's replicas, and blocks until this
// node's image has them.
func (l *Link) AssignDirectories(
	ctx context.Context, brokerEpoch int64, placements []cluster.Placement,
) error {
	req := &kmsg.AssignReplicasToDirsRequest{BrokerID: l.NodeID, BrokerEpoch: brokerEpoch}
	for _, p := range placements {
		topic := kmsg.AssignReplicasToDirsRequestDirectoryTopic{TopicID: p.TopicID}
		topic.Partitions = append(topic.Partitions,
			kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{Partition: p.Index})
		dir := kmsg.AssignReplicasToDirsRequestDirectory{ID: p.Directory}
		dir.Topics = append(dir.Topics, topic)
		req.Directories = append(req.Directories, dir)
	}
	resp, err := call(ctx, l, req, l.Controller.AssignReplicasToDirs,
		func(r *kmsg.AssignReplicasToDirsResponse) int16 { return r.ErrorCode })
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return err
	}
	return l.Barrier(ctx)
}
