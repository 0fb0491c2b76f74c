package adminapi

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/sleep"
	"oncelog/membership"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/server/internal/handler"
)

// Send has the active controller run a command of this node, and decodes its result. It follows a
// change of the controller until ctx is done.
func (c *ControllerClient) Send(ctx context.Context, cmd report.Command, result any) error {
	resp := c.command(ctx, membership.Client{}, cmd.Request())
	err := kerr.ErrorForCode(resp.ErrorCode)
	if err != nil && resp.ErrorMessage != nil {
		if errors.Is(report.ReadResult(resp, new(json.RawMessage)), report.ErrUnsupported) {
			return handler.WithMessage(kerr.UnsupportedVersion,
				"the controller runs an earlier release: upgrade it")
		}
		return handler.WithMessage(kerr.TypedErrorForCode(resp.ErrorCode), "%s", *resp.ErrorMessage)
	}
	if err != nil {
		return err
	}
	return report.ReadResult(resp, result)
}

// command repeats a command while no controller has decided it.
func (c *ControllerClient) command(
	ctx context.Context, from membership.Client, req *kmsg.UnregisterBrokerRequest,
) *kmsg.UnregisterBrokerResponse {
	for {
		resp := decide(ctx, c, from, c.Command, req)
		if resp.ErrorCode != kerr.NotController.Code || !sleep.For(ctx, successorInterval) {
			return resp
		}
	}
}

// serveCommand serves the command in a request. Only a node may send those that it has authorized
// in another way.
func (h *Handler) serveCommand(
	r *network.Request, req *kmsg.UnregisterBrokerRequest, cmd *report.Command,
) network.Pending {
	ctx, cancel := context.WithTimeout(h.Controller.Context, h.RequestTimeout())
	defer cancel()
	switch {
	case r.Session.IsForwarded():
		return network.Respond(h.Controller.Command(ctx, req))
	case cmd == nil:
	case cmd.Op == report.OpAdmit, cmd.Op == report.OpProvision, cmd.Op == report.OpMirror,
		cmd.Op == report.OpBucket:
		return network.Respond(
			&kmsg.UnregisterBrokerResponse{ErrorCode: kerr.ClusterAuthorizationFailed.Code})
	case cmd.Op == report.OpPromote && h.Promote != nil:
		return respondWith(h.Promote(ctx, r, cmd.Promote))
	case cmd.Op == report.OpBackup && h.Backup != nil:
		return respondWith(h.Backup(ctx, cmd.Name))
	case cmd.Op == report.OpRestore && h.Restore != nil:
		return respondWith(h.Restore(ctx, cmd.Restore))
	}
	return network.Respond(h.Controller.command(ctx, senderOf(r), req))
}

func respondWith(result any, err error) network.Pending {
	resp := &kmsg.UnregisterBrokerResponse{
		ErrorCode: handler.ErrorCode(err), ErrorMessage: handler.ErrorMessage(err),
	}
	report.PutResult(resp, result)
	return network.Respond(resp)
}

// Management returns report.KindManagement, without the topics that the client may not describe.
func (h *Handler) Management(ctx context.Context, r *network.Request, name string) (any, error) {
	var m report.Management
	err := h.Controller.Send(ctx, report.Command{Op: report.OpDescribe, Name: name}, &m)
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
