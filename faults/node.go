package faults

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/coordinator"
	"oncelog/groupcoordinator"
	"oncelog/network"
	"oncelog/partition"
	"oncelog/sharecoordinator"
	"oncelog/sharepartition"
	"oncelog/txncoordinator"
)

// A Node holds the parts of a running server that faults act on.
type Node struct {
	ID              int32
	Controller      *cluster.Controller
	Replicas        *partition.LogDirs
	Groups          *coordinator.Host[*groupcoordinator.Machine]
	Transactions    *coordinator.Host[*txncoordinator.Machine]
	ShareState      *coordinator.Host[*sharecoordinator.Machine]
	SharePartitions *sharepartition.Host

	// Settle blocks until all committed metadata is in effect on this node.
	Settle func(context.Context) error
	// Request sends a request to another node.
	Request func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error)
	// PeerListener is the name of the listener that other nodes use.
	PeerListener string
	// MayCommand reports whether the sender of r has the rights of a node.
	MayCommand func(r *network.Request) bool
}

type attachedNode struct {
	Node
	in      *Injector
	ctx     context.Context // canceled by Detach
	cancel  context.CancelFunc
	running sync.WaitGroup // steps; added to under Injector.mu
}

// Attach connects the injector to a server that is about to serve clients.
func (in *Injector) Attach(node Node) {
	n := &attachedNode{Node: node, in: in}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	in.mu.Lock()
	defer in.mu.Unlock()
	in.node = n
}

// Detach cancels the running events and waits for them. It does nothing for a nil injector.
func (in *Injector) Detach() {
	if in == nil {
		return
	}
	in.mu.Lock()
	n := in.node
	in.node = nil
	in.mu.Unlock()
	if n != nil {
		n.cancel()
		n.running.Wait()
	}
}

func (in *Injector) attached() *attachedNode {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.node
}

var errNotServing = errors.New("the broker is not serving")

// withNode calls f, unless no server is attached. Detach cancels its context and waits for it.
func (in *Injector) withNode(
	ctx context.Context, f func(context.Context, *attachedNode) error,
) error {
	in.mu.Lock()
	n := in.node
	if n == nil {
		in.mu.Unlock()
		return errNotServing
	}
	n.running.Add(1)
	in.mu.Unlock()
	defer n.running.Done()
	ctx, cancel := context.WithTimeout(ctx, eventTimeout)
	defer cancel()
	defer context.AfterFunc(n.ctx, cancel)()
	return f(ctx, n)
}

// fromClient reports whether r comes neither from this process nor from another node. Nodes use the
// client id broker-ID, and their fetchers add a suffix.
func (n *attachedNode) fromClient(r *network.Request) bool {
	s := r.Session
	if s.LocalAddr == nil || s.IsForwarded() || s.Listener.Controller ||
		!fromClients(r.Header.Key) {
		return false
	}
	name, ok := strings.CutPrefix(r.Header.ClientID, "broker-")
	if !ok || n.Controller.Member() == nil || s.Listener.Name != n.PeerListener {
		return true
	}
	name, _, _ = strings.Cut(name, "-fetcher-")
	_, err := strconv.ParseUint(name, 10, 31)
	return err != nil
}

// stepTag is the tagged field of DescribeCluster that carries a step to another node, as JSON. In
// the response it holds the step's error, or nothing. A node without faults ignores it.
const stepTag = 120

func stepOf(tags *kmsg.Tags) (value []byte, ok bool) {
	tags.Each(func(tag uint32, b []byte) {
		if tag == stepTag {
			value = b
			ok = true
		}
	})
	return value, ok
}

// runAt runs a step on any node.
func (n *attachedNode) runAt(ctx context.Context, node int32, s step) error {
	if node == n.ID {
		return n.run(ctx, s)
	}
	req := kmsg.NewPtrDescribeClusterRequest()
	encoded, _ := json.Marshal(s) // its fields cannot fail
	req.UnknownTags.Set(stepTag, encoded)
	resp, err := n.Request(ctx, node, req)
	if err != nil {
		return err
	}
	switch failure, ok := stepOf(&resp.(*kmsg.DescribeClusterResponse).UnknownTags); {
	case !ok:
		return fmt.Errorf("node %d has faults disabled: set test.faults.enable=true on all nodes",
			node)
	case len(failure) > 0:
		return errors.New(string(failure))
	}
	return nil
}

// serveStep handles r if it carries a step from another node.
func (n *attachedNode) serveStep(r *network.Request) (p network.Pending, ok bool) {
	req, ok := r.Body.(*kmsg.DescribeClusterRequest)
	if !ok || n.Controller.Member() == nil {
		return p, false
	}
	var s step
	encoded, ok := stepOf(&req.UnknownTags)
	if !ok || !n.MayCommand(r) || json.Unmarshal(encoded, &s) != nil {
		return p, false
	}
	return network.Await(func(ctx context.Context) kmsg.Response {
		resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
		failure := []byte{}
		run := func(ctx context.Context, n *attachedNode) error { return n.run(ctx, s) }
		if err := n.in.withNode(ctx, run); err != nil {
			failure = []byte(err.Error())
		}
		resp.UnknownTags.Set(stepTag, failure)
		return resp
	}), true
}
