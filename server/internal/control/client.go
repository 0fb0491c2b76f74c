package control

import (
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/membership"
	"oncelog/server/internal/handler"
)

// A Client sends operations in the name of this node. Such calls are trusted and not audited. If
// this node runs the operation itself, the handler's *network.Request is nil.
type Client struct{ table *Table }

// Client returns the client of the table's node.
func (t *Table) Client() Client { return Client{t} }

// A Failer is a result that may carry a failure, for callers that need more than an error code.
type Failer interface {
	// Err returns the failure that a node has reported, or nil.
	Err(node int32) error
}

// ToBroker runs an operation on a broker. If the broker is this node, the request and the result
// are not copied. A broker that cannot be reached yields kerr.BrokerNotAvailable. An
// operation for OnNode also reaches a node that is only a controller.
func ToBroker[Result any](
	ctx context.Context, c Client, broker int32, op Operation, request any,
) (result Result, err error) {
	if broker == c.table.node.NodeID {
		var untyped any
		untyped, err = c.table.rows[op.id].run(ctx, nil, request)
		result = untyped.(Result)
	} else {
		err = c.send(ctx, broker, op, request, &result)
	}
	if f, ok := any(result).(Failer); ok && err == nil {
		err = f.Err(broker)
	}
	return result, err
}

func (c Client) send(ctx context.Context, broker int32, op Operation, request, result any) error {
	req, err := op.Encode(request)
	if err != nil {
		return err
	}
	n := c.table.node
	exchange := n.Peers.Request
	if c.table.rows[op.id].Where == OnNode && n.Image().Broker(broker) == nil {
		exchange = n.Peers.RequestVoter
	}
	resp, err := exchange(ctx, broker, req)
	if err != nil {
		coded := handler.MessageError{Code: kerr.BrokerNotAvailable, Message: err.Error()}
		return &callError{coded, err}
	}
	return readResult(resp, result)
}

// LiveBrokers returns the IDs of the brokers that are not fenced, for [ToBrokers].
func LiveBrokers(im *cluster.Image) (ids []int32) {
	for _, b := range im.Brokers() {
		if !b.Fenced {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// A Reply is one broker's outcome of [ToBrokers].
type Reply[Result any] struct {
	Broker int32
	Result Result
	Err    error
}

// ToBrokers runs an operation on several brokers concurrently, and returns their replies in the
// same order.
func ToBrokers[Result any](
	ctx context.Context, c Client, brokers []int32, op Operation, request any,
) []Reply[Result] {
	replies := make([]Reply[Result], len(brokers))
	var calls sync.WaitGroup
	for i, broker := range brokers {
		calls.Go(func() {
			result, err := ToBroker[Result](ctx, c, broker, op, request)
			replies[i] = Reply[Result]{broker, result, err}
		})
	}
	calls.Wait()
	return replies
}

// ToController runs a command on the active controller. It follows a change of the controller until
// ctx is done. The controller always receives a copy of the request, because the metadata may keep
// parts of it.
func ToController[Result any](
	ctx context.Context, c Client, op Operation, request any,
) (result Result, err error) {
	req, err := op.Encode(request)
	if err != nil {
		return result, err
	}
	resp := c.table.atController(ctx, membership.Client{}, req, func() kmsg.Response {
		result, err := c.runCopy(ctx, c.table.rows[op.id], req)
		return respond(req, result, err)
	})
	err = readResult(resp, &result)
	return result, err
}

func (c Client) runCopy(ctx context.Context, row Row, req kmsg.Request) (result any, err error) {
	parsed, err := parse(req)
	if err != nil {
		return nil, err
	}
	request, err := row.decode(parsed)
	if err != nil {
		return nil, err
	}
	return row.run(ctx, nil, request)
}
