package survey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
)

// AnyNode lets a Cluster choose the node.
const AnyNode int32 = -1

// NodeTimeout is how long [Each] waits for a node.
const NodeTimeout = 5 * time.Second

// A Cluster sends a request, at the version set in it, to one node, or to any if node is AnyNode.
// It is safe for concurrent use. The caller must check the error codes in responses.
type Cluster interface {
	Request(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error)
}

// ClusterFunc is a function that is a Cluster.
type ClusterFunc func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error)

// Request calls f.
func (f ClusterFunc) Request(
	ctx context.Context, node int32, req kmsg.Request,
) (kmsg.Response, error) {
	return f(ctx, node, req)
}

// Local returns the cluster as the node with an ID sees it, which is also its AnyNode. own serves a
// request there, and other sends one to another node.
func Local(
	id int32, own func(context.Context, kmsg.Request) (kmsg.Response, error), other ClusterFunc,
) ClusterFunc {
	return func(ctx context.Context, node int32, r kmsg.Request) (kmsg.Response, error) {
		if other == nil || node == AnyNode || node == id {
			return own(ctx, r)
		}
		return other(ctx, node, r)
	}
}

// At returns one node of c, for the typed RequestWith methods of kmsg.
func At(c Cluster, node int32) kmsg.Requestor { return requestor{c, node} }

type requestor struct {
	cluster Cluster
	node    int32
}

func (r requestor) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return r.cluster.Request(ctx, r.node, req)
}

// CodeError returns the error for a response's code and optional message, or nil for code 0. It
// wraps the code's *kerr.Error.
func CodeError(code int16, message *string) error {
	if code == 0 {
		return nil
	}
	e := kerr.TypedErrorForCode(code)
	if message != nil && *message != "" {
		return codeError{e, *message}
	}
	return codeError{e, e.Description}
}

type codeError struct {
	code    *kerr.Error
	message string
}

func (e codeError) Error() string { return e.code.Message + ": " + e.message }
func (e codeError) Unwrap() error { return e.code }

// A Node is a registered broker, with the address that it advertises to the caller.
type Node struct {
	ID         int32  `json:"id"`
	Host       string `json:"host"`
	Port       int32  `json:"port"`
	Rack       string `json:"rack,omitempty"`
	Fenced     bool   `json:"fenced"`
	Controller bool   `json:"controller"`
}

// Nodes returns the brokers, including the fenced ones, sorted by ID.
func Nodes(ctx context.Context, c Cluster) ([]Node, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.Version = 2
	req.IncludeFencedBrokers = true
	resp, err := req.RequestWith(ctx, At(c, AnyNode))
	if err != nil {
		return nil, err
	}
	var nodes []Node
	for _, b := range resp.Brokers {
		n := Node{
			ID: b.NodeID, Host: b.Host, Port: b.Port,
			Fenced: b.IsFenced, Controller: b.NodeID == resp.ControllerID,
		}
		if b.Rack != nil {
			n.Rack = *b.Rack
		}
		nodes = append(nodes, n)
	}
	slices.SortFunc(nodes, func(a, b Node) int { return cmp.Compare(a.ID, b.ID) })
	return nodes, CodeError(resp.ErrorCode, resp.ErrorMessage)
}

// A Silence is a node that did not respond, so its part of a result is missing.
type Silence struct {
	Node   int32  `json:"node"`
	Reason string `json:"reason"`
	Err    error  `json:"-"`
}

// MergeSilences returns the first Silence of each node in lists, sorted by ID.
func MergeSilences(lists ...[]Silence) []Silence {
	all := slices.Concat(lists...)
	slices.SortStableFunc(all, func(a, b Silence) int { return cmp.Compare(a.Node, b.Node) })
	return slices.CompactFunc(all, func(a, b Silence) bool { return a.Node == b.Node })
}

// Each calls ask concurrently for each node of work, with that node's share of it. It returns the
// answers, and the nodes that failed, sorted by ID.
func Each[W, T any](
	ctx context.Context, work map[int32]W, ask func(context.Context, int32, W) (T, error),
) (answers map[int32]T, silent []Silence) {
	ctx, cancel := context.WithTimeout(ctx, NodeTimeout)
	defer cancel()
	answers = make(map[int32]T, len(work))
	var mu sync.Mutex
	var wg sync.WaitGroup
	for node, share := range work {
		wg.Go(func() {
			answer, err := ask(ctx, node, share)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil:
				answers[node] = answer
			case errors.Is(err, context.DeadlineExceeded):
				silent = append(silent, Silence{node, "it did not answer in time", err})
			default:
				silent = append(silent, Silence{node, err.Error(), err})
			}
		})
	}
	wg.Wait()
	slices.SortFunc(silent, func(a, b Silence) int { return cmp.Compare(a.Node, b.Node) })
	return answers, silent
}

var errFenced = errors.New("it is fenced: stopped, starting or cut off from the controller")

// EachNode is like [Each] for all nodes. Fenced nodes get no request and count as silent. If no
// node responds, the error is that of the first unfenced one.
func EachNode[T any](
	ctx context.Context, c Cluster, ask func(context.Context, int32) (T, error),
) (map[int32]T, []Silence, error) {
	nodes, err := Nodes(ctx, c)
	if err != nil {
		return nil, nil, err
	}
	fenced := map[int32]bool{}
	for _, n := range nodes {
		fenced[n.ID] = n.Fenced
	}
	answers, silent := Each(ctx, fenced,
		func(ctx context.Context, node int32, fenced bool) (none T, _ error) {
			if fenced {
				return none, errFenced
			}
			return ask(ctx, node)
		})
	for _, s := range silent {
		if len(answers) == 0 && s.Err != errFenced {
			return answers, silent, fmt.Errorf("node %d: %w", s.Node, s.Err)
		}
	}
	return answers, silent, nil
}

// Report returns a report of one node. T is the type that package report declares with the kind.
// The error is report.ErrUnsupported if the node does not support reports.
func Report[T any](
	ctx context.Context, c Cluster, node int32, kind report.Kind, name string,
) (answer T, err error) {
	resp, err := report.Query{Kind: kind, Name: name}.Request().RequestWith(ctx, At(c, node))
	if err != nil {
		return answer, err
	}
	if err := CodeError(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return answer, err
	}
	err = report.Read(resp, &answer)
	return answer, err
}

// Suspects returns the evidence against each suspect node. It is empty if the node does not
// support that report, as in earlier releases.
func Suspects(ctx context.Context, c Cluster) map[int32]string {
	evidence := map[int32]string{}
	suspects, _ := Report[[]report.Suspect](ctx, c, AnyNode, report.KindSuspects, "")
	for _, s := range suspects {
		evidence[s.Node] = s.Evidence
	}
	return evidence
}

// AvoidSuspects returns the [Suspects], and a Cluster that routes AnyNode to a healthy node,
// because a suspect's metadata may be stale.
func AvoidSuspects(ctx context.Context, c Cluster) (Cluster, map[int32]string) {
	ctx, cancel := context.WithTimeout(ctx, NodeTimeout)
	defer cancel()
	suspects := Suspects(ctx, c)
	if len(suspects) == 0 {
		return c, suspects
	}
	nodes, _ := Nodes(ctx, c)
	for _, n := range nodes {
		if _, suspect := suspects[n.ID]; suspect || n.Fenced {
			continue
		}
		healthy := ClusterFunc(func(
			ctx context.Context, node int32, req kmsg.Request,
		) (kmsg.Response, error) {
			if node == AnyNode {
				node = n.ID
			}
			return c.Request(ctx, node, req)
		})
		if _, err := Nodes(ctx, healthy); err == nil {
			return healthy, suspects
		}
	}
	return c, suspects
}

// Reports returns a report of every node, as [EachNode] does.
func Reports[T any](
	ctx context.Context, c Cluster, kind report.Kind, name string,
) (map[int32]T, []Silence, error) {
	return EachNode(ctx, c, func(ctx context.Context, node int32) (T, error) {
		return Report[T](ctx, c, node, kind, name)
	})
}
