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
	"oncelog/internal/shared"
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
	// JoinSecrets, if not nil, returns those that only allow joining.
	JoinSecrets func() []string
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
	custodian  *custodian
	channel    enroll.Server
}

// The kinds of callers.
const (
	invited = iota
	standing
	joiner
	anyone
)

func (s *Server) newEnroller() func(context.Context, *network.Session, net.Conn) {
	if s.opts.Enrollment == nil {
		return nil
	}
	e := &enroller{
		env: s.env, controller: s.controller, control: s.operations.Client(), ready: &s.ready,
		hooks: s.opts.Enrollment, custodian: s.custodian,
	}
	e.channel.Handle = e.handle
	e.channel.Lookup = func(id string) (enroll.Verifier, error) {
		v, _, err := e.lookup(id)
		return v, err
	}
	return func(ctx context.Context, from *network.Session, conn net.Conn) {
		if from.Principal == nodePrincipal && s.custodian.store != nil {
			e.channel.ServeNode(ctx, conn)
		} else if err := e.channel.Serve(ctx, conn); errors.Is(err, enroll.ErrUnknown) {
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
	if e.hooks.JoinSecrets != nil {
		for _, secret := range e.hooks.JoinSecrets() {
			if v := enroll.NewKey(secret).Verifier; v.ID() == id {
				return v, joiner, nil
			}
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

// authorize returns the kind of a caller that may run an operation. A node has the empty id.
func (e *enroller) authorize(id, op string) (kind int, err error) {
	if id == "" {
		return standing, nil
	}
	_, kind, err = e.lookup(id)
	joins := op == enroll.OpLayout || op == enroll.OpJoin
	switch {
	case err != nil:
	case (kind == invited || kind == joiner) && !joins, kind == anyone && joins:
		err = errors.New("the token does not allow that")
	case kind == invited:
		// The controller judges invitations by real time, whatever a test has added to the clock.
		err = e.node.Image().CheckInvitation(id, time.Now())
	}
	return kind, err
}

func (e *enroller) handle(
	ctx context.Context, from net.Addr, id string, req *enroll.Request,
) (resp enroll.Response, err error) {
	ctx, cancel := context.WithTimeout(ctx, e.node.RequestTimeout())
	defer cancel()
	kind, err := e.authorize(id, req.Op)
	resp.Node = e.node.NodeID
	resp.ClusterID = e.node.Image().ClusterID
	switch {
	case err != nil:
	case req.Op == enroll.OpLayout:
		resp.Payload, err = e.hooks.Layout()
		resp.Bucket = e.describeBucket()
		resp.Settings = e.node.Image().SharedSettings()
	case req.Op == enroll.OpJoin:
		if kind != invited {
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
	case req.Op == enroll.OpReport:
		var r report.Security
		r, err = e.custodian.report(ctx, nil, "")
		if err == nil {
			resp.Payload, err = json.Marshal(r)
		}
	default:
		err = fmt.Errorf("node %d has no operation %.50q: upgrade it", e.node.NodeID, req.Op)
	}
	return resp, err
}

// describeBucket returns nil if this node has no bucket.
func (e *enroller) describeBucket() *enroll.Bucket {
	if e.node.Config().String(shared.BucketURL) == "" &&
		e.node.Image().SharedSettings()[shared.BucketURL] == "" {
		return nil
	}
	secrets, _ := e.bucketSecrets() // The admission reports the error.
	return &enroll.Bucket{
		Dir: e.bucketDir(), KeyID: e.node.Image().Bucket().KeyID, HasSecrets: secrets != nil,
	}
}

// bucketSecrets returns nil if the node has none, or if anyone could have invited the new node.
func (e *enroller) bucketSecrets() ([]byte, error) {
	secrets, err := shared.ReadSecrets(e.opts.FS, e.opts.Config.MetadataHome())
	if err != nil || secrets == (shared.Secrets{}) || !e.isClosed() {
		return nil, err
	}
	return json.Marshal(secrets)
}

// bucketDir returns the directory to which the cluster has last written, or "".
func (e *env) bucketDir() string {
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
	return written.Name()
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
	op := adminapi.Admit
	if a.Key != nil {
		op = adminapi.AdmitKey
	}
	id, err := control.ToController[int32](ctx, e.control, op, a)
	if err != nil {
		return -1, controllerError(ctx, err)
	}
	return id, nil
}

// admissionOf returns the dry run of a request to join.
func (e *enroller) admissionOf(invitation string, req *enroll.Request) (cluster.Admission, error) {
	const (
		maxAddresses = 8
		maxText      = 300
		maxKey       = 1 << 10
	)
	a := cluster.Admission{
		Node: req.Node, Replace: req.Replace, Controller: req.Controller, Rekey: req.Rekey,
		Invitation: report.Invitation{ID: invitation}, DryRun: true, Directory: req.Directory,
	}
	tooLong := func(s string) bool { return len(s) > maxText }
	if !req.Rekey && (len(req.Addresses) == 0 || req.Nonce == "") || len(req.Key) > maxKey ||
		len(req.Addresses) > maxAddresses || tooLong(req.Nonce) ||
		slices.ContainsFunc(req.Addresses, tooLong) {
		return a, errors.New("the request is malformed")
	}
	if len(req.Addresses) > 0 {
		a.Address = req.Addresses[0]
	}
	if store := e.custodian.store; store != nil && store.Record() != nil && req.Key != nil {
		a.Key = new(cluster.NodeKey)
		if err := json.Unmarshal(req.Key, a.Key); err != nil {
			return a, err
		}
		return a, store.CheckJoiner(a.Key)
	}
	if req.Rekey {
		return a, errors.New("the nodes of this cluster have no keys of their own")
	}
	return a, nil
}

// admit uses the invitation only after everything else has succeeded.
func (e *enroller) admit(
	ctx context.Context, invitation string, req *enroll.Request, resp *enroll.Response,
) error {
	resp.Node = -1
	admission, err := e.admissionOf(invitation, req)
	if err == nil {
		_, err = e.requestID(ctx, admission)
	}
	if err != nil {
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
	secrets, err := e.bucketSecrets()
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
	if err != nil {
		return err
	}
	resp.BucketSecrets = secrets
	if admission.Key == nil {
		return nil
	}
	return e.endorse(ctx, admission.Key, resp)
}

// endorse gives a node that has just been admitted what it needs to log in.
func (e *enroller) endorse(ctx context.Context, key *cluster.NodeKey, resp *enroll.Response) error {
	if err := e.node.Barrier(ctx); err != nil {
		return controllerError(ctx, err)
	}
	chain, record, err := e.custodian.store.Endorse(key.Public)
	if err != nil {
		return err
	}
	resp.Chain = chain
	resp.Record, err = json.Marshal(record)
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
	cmd := s.opts.Provision
	// The first password is only for a new cluster. An earlier controller would not check that.
	if cmd == nil || cmd.Revoke == "" && s.node.Image().ScramUser(cluster.AdminUser) != nil {
		return nil
	}
	op := control.FlatCommand(report.OpProvision)
	_, err := control.ToController[control.None](ctx, s.operations.Client(), op, cmd)
	return err
}
