package adminapi

import (
	"context"
	"strconv"

	"oncelog/cluster"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/server/internal/control"
	"oncelog/server/internal/handler"
)

// The operations that a node sends to the active controller.
var (
	DescribeManagement = control.FlatCommand(report.OpDescribe)
	Admit              = control.FlatCommand(report.OpAdmit)
	AdmitKey           = control.Command("admit-key") // like Admit, with the node's key
)

// A Management serves the operations that change the cluster's nodes, and the other operations that
// run on the active controller.
type Management struct {
	*handler.Node
	Controller *ControllerClient
	Control    control.Client
}

// A NodeRequest names a node.
type NodeRequest struct {
	Node int32 `json:"node"`
}

// Audit describes the request for the audit log.
func (req NodeRequest) Audit() control.Audit {
	return control.Audit{Kind: "broker", Name: strconv.Itoa(int(req.Node))}
}

// An InvitationRequest holds a new invitation, or the ID of an invitation to revoke.
type InvitationRequest struct {
	Invitation report.Invitation `json:"invitation"`
}

// Audit describes the request for the audit log. It omits the verifier.
func (req InvitationRequest) Audit() control.Audit {
	return control.Audit{Kind: "invitation", Name: req.Invitation.ID}
}

// A DescribeRequest is the request of [DescribeManagement].
type DescribeRequest struct {
	Name string `json:"name"` // empty, or report.Preview
}

// Cordon keeps new replicas off a node.
func (h *Management) Cordon(
	ctx context.Context, _ *network.Request, req NodeRequest,
) (control.None, error) {
	return control.None{}, h.Controller.SetNodeState(ctx, req.Node, report.NodeCordoned)
}

// Drain reassigns the replicas of a node.
func (h *Management) Drain(
	ctx context.Context, _ *network.Request, req NodeRequest,
) (control.None, error) {
	return control.None{}, h.Controller.SetNodeState(ctx, req.Node, report.NodeDraining)
}

// Remove drains a node and then removes it from the cluster.
func (h *Management) Remove(
	ctx context.Context, _ *network.Request, req NodeRequest,
) (control.None, error) {
	return control.None{}, h.Controller.SetNodeState(ctx, req.Node, report.NodeRemoving)
}

// Uncordon ends a cordon, a drain or a removal.
func (h *Management) Uncordon(
	ctx context.Context, _ *network.Request, req NodeRequest,
) (control.None, error) {
	return control.None{}, h.Controller.SetNodeState(ctx, req.Node, "")
}

// Scale removes the nodes whose IDs are req.Node or higher.
func (h *Management) Scale(
	ctx context.Context, _ *network.Request, req NodeRequest,
) (control.None, error) {
	return control.None{}, h.Controller.RemoveNodesFrom(ctx, req.Node)
}

// Invite stores an invitation.
func (h *Management) Invite(
	ctx context.Context, _ *network.Request, req InvitationRequest,
) (control.None, error) {
	return control.None{}, h.Controller.Invite(ctx, req.Invitation)
}

// Revoke revokes an invitation.
func (h *Management) Revoke(
	ctx context.Context, _ *network.Request, req InvitationRequest,
) (control.None, error) {
	return control.None{}, h.Controller.RevokeInvitation(ctx, req.Invitation.ID)
}

// Admit returns the ID for a node that joins.
func (h *Management) Admit(
	ctx context.Context, _ *network.Request, a cluster.Admission,
) (int32, error) {
	return h.Controller.Admit(ctx, a)
}

// Provision stores the first users of a secured cluster.
func (h *Management) Provision(
	ctx context.Context, _ *network.Request, p cluster.Provision,
) (control.None, error) {
	return control.None{}, h.Controller.Provision(ctx, p)
}

// ChangePassword serves report.OpPassword.
func (h *Management) ChangePassword(
	ctx context.Context, _ *network.Request, p report.PasswordChange,
) ([]report.Salted, error) {
	return h.Controller.ChangePassword(ctx, p)
}

// AuditPassword describes a request of report.OpPassword for the audit log.
func AuditPassword(p report.PasswordChange) control.Audit {
	return control.Audit{Kind: "user", Name: p.User, Details: []any{
		"overlapMs", p.OverlapMillis, "dryRun", p.Salted == nil,
	}}
}

// ChangeMirror returns the reason for each topic that the controller has refused.
func (h *Management) ChangeMirror(
	ctx context.Context, _ *network.Request, c cluster.MirrorChange,
) (map[string]string, error) {
	return h.Controller.ChangeMirror(ctx, c)
}

// ChangeBucket records an upload, the state of the bucket or the progress of a restore.
func (h *Management) ChangeBucket(
	ctx context.Context, _ *network.Request, c cluster.BucketChange,
) (control.None, error) {
	return control.None{}, h.Controller.ChangeBucket(ctx, c)
}

// Describe returns the controller's whole view.
func (h *Management) Describe(
	_ context.Context, _ *network.Request, req DescribeRequest,
) (report.Management, error) {
	return h.Controller.Management(req.Name == report.Preview)
}

// Report returns report.KindManagement, without the topics that the client may not describe.
func (h *Management) Report(
	ctx context.Context, r *network.Request, name string,
) (report.Management, error) {
	m, err := control.ToController[report.Management](ctx, h.Control, DescribeManagement,
		DescribeRequest{name})
	visible := []report.PlannedMove{}
	for _, move := range m.Moves {
		if !h.Guard.Hides(r, move.Topic) {
			visible = append(visible, move)
		}
	}
	m.Moves = visible
	m.Waits = append([]report.Wait{}, m.Waits...)
	m.Nodes = append([]report.ManagedNode{}, m.Nodes...)
	m.Invitations = append([]report.Invitation{}, m.Invitations...)
	return m, err
}
