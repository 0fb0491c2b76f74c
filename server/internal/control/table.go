package control

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/membership"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/security/access"
	"oncelog/server/internal/handler"
)

// Who says which callers an operation admits. A handler must itself hide the topics, groups and
// transactional IDs that its caller may not describe.
type Who int8

const (
	// Describe admits a client with DESCRIBE on the cluster.
	Describe Who = iota + 1
	// Alter admits a client with ALTER on the cluster.
	Alter
	// Nodes admits only the nodes of the cluster. On a broker, the caller needs CLUSTER_ACTION. On
	// the controller, the call must arrive in a node's own Envelope, so no client can send it.
	Nodes
)

// Where says which node runs an operation.
type Where int8

const (
	// OnBroker runs on the broker that receives the call.
	OnBroker Where = iota + 1
	// OnController runs on the active controller. The node that receives the call authorizes and
	// audits it, and then forwards it.
	OnController
	// OnNode is like OnBroker, and also runs on a node that is only a controller.
	OnNode
)

// An Audit is what the audit log says about a request, besides its caller, its command and its
// outcome. It must hold no secret.
type Audit struct {
	Kind, Name string // of the resource; empty for the cluster as a whole
	Details    []any  // pairs of a key and a value
}

// A Row is one operation of a [Table].
type Row struct {
	Operation
	Who   Who
	Where Where

	decode func(call) (request any, err error)
	run    func(ctx context.Context, r *network.Request, request any) (result any, err error)
	audit  func(request any) Audit // may be nil
}

// Handle returns the row for a handler. The handler may block until its context is done. It
// receives the client's request to check further rights.
//
// audit describes a request for the audit log. Every operation for [Alter] needs it. If audit is
// nil, only refused commands are logged.
func Handle[Req, Result any](
	op Operation, who Who, where Where,
	serve func(context.Context, *network.Request, Req) (Result, error), audit func(Req) Audit,
) Row {
	_, takesString := any(new(Req)).(*string)
	switch {
	case who == Alter && (audit == nil || !op.command):
		panic(fmt.Sprintf("the %v alters the cluster, so it must be an audited command", op))
	case where == OnController && !op.command:
		panic(fmt.Sprintf("the %v cannot be forwarded, because it is not a command", op))
	case !op.command && !op.inPayload && !takesString:
		panic(fmt.Sprintf("the request of the %v must be a string", op))
	}
	row := Row{Operation: op, Who: who, Where: where}
	row.decode = func(c call) (any, error) {
		var request Req
		err := op.decode(c, &request)
		return request, err
	}
	row.run = func(ctx context.Context, r *network.Request, request any) (any, error) {
		return serve(ctx, r, request.(Req))
	}
	if audit != nil {
		row.audit = func(request any) Audit { return audit(request.(Req)) }
	}
	return row
}

// A Table authorizes, routes and audits operations.
type Table struct {
	node *handler.Node
	link *membership.Link
	ctx  context.Context // of commands; canceled when the server stops
	rows map[id]Row
}

// NewTable returns a table without rows. Commands run until ctx is done or their timeout ends.
func NewTable(ctx context.Context, node *handler.Node, link *membership.Link) *Table {
	return &Table{node: node, link: link, ctx: ctx, rows: map[id]Row{}}
}

// Add adds rows before the server starts. A row replaces an earlier row of the same operation.
func (t *Table) Add(rows ...Row) {
	for _, row := range rows {
		t.rows[row.id] = row
	}
}

// Rows returns the rows in any order.
func (t *Table) Rows() []Row { return slices.Collect(maps.Values(t.rows)) }

// Serve responds to a request for which [Carries] reports true. It blocks.
func (t *Table) Serve(r *network.Request) network.Pending {
	c, err := parse(r.Body)
	var row Row
	if err == nil {
		row, err = t.admit(r, c)
	}
	var request any
	if err == nil || row.audit != nil { // The audit line also describes a denied request.
		request, err = decodeUnlessDenied(row, c, err)
	}
	var resp kmsg.Response
	if err == nil {
		resp = t.route(r, row, request)
	} else {
		resp = respond(r.Body, nil, err)
	}
	if resp, ok := resp.(*kmsg.UnregisterBrokerResponse); ok && !r.Session.IsForwarded() {
		t.audit(r, row, c, request, resp.ErrorCode)
	}
	return network.Respond(resp)
}

// decodeUnlessDenied returns the request of c, or nil if it is malformed or too large. A denial
// takes precedence over those errors.
func decodeUnlessDenied(row Row, c call, denied error) (request any, err error) {
	if row.Who != Nodes && len(c.payload) > report.MaxQueryBytes {
		err = handler.WithMessage(kerr.InvalidRequest, "The %v has %d bytes, the limit is %d.",
			row, len(c.payload), report.MaxQueryBytes)
	} else {
		request, err = row.decode(c)
	}
	if err != nil {
		request = nil
	}
	if denied != nil {
		return request, denied
	}
	return request, err
}

var errDenied = handler.WithMessage(kerr.ClusterAuthorizationFailed,
	"Cluster authorization failed.")

// admit returns the row of a call, and an error unless this node may serve the call to r's client.
func (t *Table) admit(r *network.Request, c call) (Row, error) {
	row, known := t.rows[c.id]
	if !known { // Only a caller with the usual right learns which operations a node has.
		row = Row{Who: Describe, Where: OnBroker}
		if c.command {
			row = Row{Who: Alter, Where: OnController}
		}
	}
	switch {
	case !t.authorized(r, row):
		return row, errDenied
	case !known:
		return row, handler.WithMessage(kerr.UnsupportedVersion,
			"node %d has no %v: upgrade it", t.node.NodeID, c.id)
	case row.Where != OnController && r.Session.IsForwarded(): // An earlier release lacks the row.
		return row, handler.WithMessage(kerr.UnsupportedVersion,
			"the broker that you have asked has no %v: upgrade it", c.id)
	case row.Where == OnBroker && t.node.Config().ControllerOnly():
		return row, handler.WithMessage(kerr.UnsupportedVersion,
			"node %d is only a controller: send the %v to a broker", t.node.NodeID, c.id)
	}
	return row, nil
}

func (t *Table) authorized(r *network.Request, row Row) bool {
	has := func(op kmsg.ACLOperation) bool { return t.node.Guard.Authorized(r, op, access.Cluster) }
	switch s := r.Session; {
	case s.IsForwarded():
		// The forwarding node has authorized its client. But a node of v0.5.0 wrongly forwards a
		// client's "describe", so an operation for Nodes must come without a client. InProcess
		// reports that.
		return row.Who != Nodes || s.InProcess()
	case row.Who == Nodes && row.Where == OnController:
		return false
	case s.Listener.Controller && !has(kmsg.ACLOperationAlter): // as for DescribeCluster (KIP-919)
		return false
	case row.Who == Describe:
		return has(kmsg.ACLOperationDescribe)
	case row.Who == Alter:
		return has(kmsg.ACLOperationAlter)
	}
	return has(kmsg.ACLOperationClusterAction)
}

// route runs an admitted call on the node that its row names.
func (t *Table) route(r *network.Request, row Row, request any) kmsg.Response {
	parent := r.Context()
	if row.command {
		parent = t.ctx
	}
	ctx, cancel := context.WithTimeout(parent, t.node.RequestTimeout())
	defer cancel()
	here := func() kmsg.Response {
		result, err := row.run(ctx, r, request)
		return respond(r.Body, result, err)
	}
	if row.Where != OnController || r.Session.IsForwarded() {
		return here()
	}
	return t.atController(ctx, handler.SenderOf(r), r.Body, here)
}

// atController returns the active controller's response to a command. It calls here if this node is
// the active controller, or to report a timeout. It follows a change of the controller until ctx is
// done.
func (t *Table) atController(
	ctx context.Context, from membership.Client, req kmsg.Request, here func() kmsg.Response,
) kmsg.Response {
	for {
		resp, _ := t.link.Forward(ctx, from, req)
		if resp == nil {
			resp = here()
		}
		code := resp.(*kmsg.UnregisterBrokerResponse).ErrorCode
		if code != kerr.NotController.Code || !handler.AwaitSuccessor(ctx) {
			return resp
		}
	}
}

// audit logs the outcome of a command. request is nil if it was not decoded.
func (t *Table) audit(r *network.Request, row Row, c call, request any, code int16) {
	if row.audit == nil || request == nil {
		if code != 0 {
			t.node.Guard.Audit(r, code, "command", c.name)
		}
		return
	}
	line := row.audit(request)
	if line.Kind == "" {
		t.node.Guard.Audit(r, code, "command", c.name, line.Details...)
		return
	}
	details := append([]any{"command", c.name}, line.Details...)
	t.node.Guard.Audit(r, code, line.Kind, line.Name, details...)
}
