package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/internal/enroll"
	"oncelog/internal/loglevel"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/server/internal/adminapi"
	"oncelog/server/internal/control"
)

// callBackTimeout limits the dial to each address of a node that joins.
const callBackTimeout = 5 * time.Second

// An Enrollment is what a node hands to those that join, and takes from "secure". The server checks
// who asks, and does not interpret the payloads. The functions are called concurrently.
type Enrollment struct {
	// Secrets returns the standing tokens, which allow every operation.
	Secrets func() []string
	// OpenSecret, if not empty, allows what Secure needs to a caller that knows the cluster's id.
	OpenSecret func(clusterID string) string

	Layout func() ([]byte, error) // what a joiner needs to choose its listeners
	Grant  func() ([]byte, error) // its secrets
	// Secure applies a policy. ready reports whether the node serves clients.
	Secure func(payload []byte, ready bool) ([]byte, error)
}

// An enroller serves package enroll's channel on a member.
type enroller struct {
	*env
	controller *adminapi.ControllerClient
	control    control.Client
	ready      *atomic.Bool
	hooks      *Enrollment
	channel    enroll.Server
}

// The kinds of callers.
const (
	invited = iota
	standing
	anyone
)

func (s *Server) newEnroller() func(context.Context, *network.Session, net.Conn) {
	if s.opts.Enrollment == nil {
		return nil
	}
	e := &enroller{
		env: s.env, controller: s.controller, control: s.operations.Client(), ready: &s.ready,
		hooks: s.opts.Enrollment,
	}
	e.channel.Handle = e.handle
	e.channel.Lookup = func(id string) (enroll.Verifier, error) {
		v, _, err := e.lookup(id)
		return v, err
	}
	return func(ctx context.Context, from *network.Session, conn net.Conn) {
		if err := e.channel.Serve(ctx, conn); errors.Is(err, enroll.ErrUnknown) {
			s.node.Log.Log(ctx, s.node.Warnings.Level("token "+from.IP.String()),
				"refused a caller with an unknown token", "from", from.RemoteAddr.String())
		}
	}
}

func (e *enroller) lookup(id string) (v enroll.Verifier, kind int, err error) {
	im := e.node.Image()
	for _, secret := range e.hooks.Secrets() {
		if v := enroll.NewKey(secret).Verifier; v.ID() == id {
			return v, standing, nil
		}
	}
	if secret := e.hooks.OpenSecret(im.ClusterID); secret != "" {
		if v := enroll.NewKey(secret).Verifier; v.ID() == id {
			return v, anyone, nil
		}
	}
	if inv := im.Invitation(id); inv != nil {
		return inv.Verifier, invited, nil
	}
	if !e.ready.Load() {
		return nil, 0, enroll.ErrStarting
	}
	return nil, 0, enroll.ErrUnknown
}

func (e *enroller) handle(
	ctx context.Context, from net.Addr, id string, req *enroll.Request,
) (resp enroll.Response, err error) {
	ctx, cancel := context.WithTimeout(ctx, e.node.RequestTimeout())
	defer cancel()
	_, kind, err := e.lookup(id)
	joins := req.Op == enroll.OpLayout || req.Op == enroll.OpJoin
	resp.Node = e.node.NodeID
	resp.ClusterID = e.node.Image().ClusterID
	switch {
	case err != nil:
	case kind == invited && !joins, kind == anyone && joins:
		err = errors.New("the token does not allow that")
	case req.Op == enroll.OpLayout:
		resp.Payload, err = e.hooks.Layout()
		resp.Bucket = e.describeBucket()
	case req.Op == enroll.OpJoin:
		if kind == standing {
			id = ""
		}
		err = e.admit(ctx, id, req, &resp)
		outcome := "OK"
		if err != nil {
			outcome = err.Error()
		}
		e.loggers.Logger(loglevel.Audit).Info("audit", "client", from.String(), "api", "Join",
			"invitation", id, "broker", resp.Node, "outcome", outcome)
	case req.Op == enroll.OpNodes:
		var m report.Management
		m, err = control.ToController[report.Management](ctx, e.control,
			adminapi.DescribeManagement, adminapi.DescribeRequest{})
		err = controllerError(ctx, err)
		if err == nil {
			resp.Payload, err = json.Marshal(m.Nodes)
		}
	case req.Op == enroll.OpSecure:
		resp.Payload, err = e.hooks.Secure(req.Payload, e.ready.Load())
	default:
		err = fmt.Errorf("node %d has no operation %.50q: upgrade it", e.node.NodeID, req.Op)
	}
	return resp, err
}

// describeBucket returns nil if this node has no bucket.
func (e *enroller) describeBucket() *enroll.Bucket {
	if e.node.Config().String("remote.log.storage.url") == "" {
		return nil
	}
	im := e.node.Image()
	b := im.Bucket()
	var written bucket.History
	switch {
	case b.Last != "":
		written = bucket.HistoryOf(b.Last)
	case b.Origin != "": // the cluster is between two histories
		written = bucket.HistoryOf(b.Origin)
	case b.Confirmed != "" && (b.History == "" || bucket.History(b.History).IsLegacy()):
		written = bucket.LegacyHistory(im.ClusterID)
	}
	return &enroll.Bucket{Dir: written.Name(), KeyID: b.KeyID}
}

// controllerError explains a timeout on the way to the controller, and returns any other error
// unchanged.
func controllerError(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		return errors.New("the cluster has no controller: a majority of its voters must be running")
	}
	return err
}

// requestID asks the controller for the ID of a node that joins.
func (e *enroller) requestID(ctx context.Context, a cluster.Admission) (int32, error) {
	id, err := control.ToController[int32](ctx, e.control, adminapi.Admit, a)
	if err != nil {
		return -1, controllerError(ctx, err)
	}
	return id, nil
}

// admit uses the invitation only after everything else has succeeded.
func (e *enroller) admit(
	ctx context.Context, invitation string, req *enroll.Request, resp *enroll.Response,
) (err error) {
	const (
		maxAddresses = 8
		maxText      = 300
	)
	tooLong := func(s string) bool { return len(s) > maxText }
	resp.Node = -1
	if len(req.Addresses) == 0 || len(req.Addresses) > maxAddresses ||
		req.Nonce == "" || tooLong(req.Nonce) || slices.ContainsFunc(req.Addresses, tooLong) {
		return errors.New("the request is malformed")
	}
	admission := cluster.Admission{
		Node: req.Node, Address: req.Addresses[0], Replace: req.Replace,
		Controller: req.Controller, Invitation: report.Invitation{ID: invitation}, DryRun: true,
	}
	if _, err := e.requestID(ctx, admission); err != nil {
		return err
	}
	for _, address := range req.Addresses {
		if err := e.callBack(ctx, address, req.Nonce); err != nil {
			return fmt.Errorf("node %d cannot reach this machine at %s (%v): check the "+
				"firewall, or pass the right name with --host", e.node.NodeID, address, err)
		}
	}
	resp.Payload, err = e.hooks.Grant()
	if err != nil {
		return err
	}
	for _, n := range e.controller.Quorum().Nodes {
		if n.Voter && n.Address != "" {
			resp.Voters = append(resp.Voters, n.Address)
		}
	}
	admission.DryRun = false
	resp.Node, err = e.requestID(ctx, admission)
	return err
}

func (e *enroller) callBack(ctx context.Context, address, nonce string) error {
	ctx, cancel := context.WithTimeout(ctx, callBackTimeout)
	defer cancel()
	conn, err := e.opts.Dial(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	return enroll.CallBack(conn, nonce)
}

// provision has the controller run Options.Provision.
func (s *Server) provision(ctx context.Context) error {
	if s.opts.Provision == nil {
		return nil
	}
	op := control.FlatCommand(report.OpProvision)
	_, err := control.ToController[control.None](ctx, s.operations.Client(), op, s.opts.Provision)
	return err
}
