package cluster

import (
	"context"
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
)

// Command handles an UnregisterBroker request that carries a [report.Command] of v0.5.0. It checks
// no right.
//
// Deprecated: Call the method for the command, such as [Controller.SetNodeState].
func (c *Controller) Command(
	ctx context.Context, req *kmsg.UnregisterBrokerRequest,
) *kmsg.UnregisterBrokerResponse {
	var result any
	cmd, err := report.CommandOf(req)
	if cmd == nil {
		err = reject(kerr.InvalidRequest, "There is no command: %v", err)
	} else {
		result, err = c.runCommand(ctx, cmd, report.Payload(&req.UnknownTags))
	}
	if err != nil {
		result = nil
	}
	resp := req.ResponseKind().(*kmsg.UnregisterBrokerResponse)
	resp.ErrorCode, resp.ErrorMessage = codeAndMessage(err)
	report.PutResult(resp, result)
	return resp
}

func (c *Controller) runCommand(
	ctx context.Context, cmd *report.Command, payload []byte,
) (any, error) {
	switch cmd.Op {
	case report.OpDescribe:
		return c.Management(cmd.Name == report.Preview)
	case report.NodeCordoned, report.NodeDraining, report.NodeRemoving:
		return 0, c.SetNodeState(ctx, cmd.Node, cmd.Op)
	case report.OpUncordon:
		return 0, c.SetNodeState(ctx, cmd.Node, "")
	case report.OpScale:
		return 0, c.RemoveNodesFrom(ctx, cmd.Node)
	case report.OpInvite:
		return 0, c.Invite(ctx, cmd.Invitation)
	case report.OpRevoke:
		return 0, c.RevokeInvitation(ctx, cmd.Invitation.ID)
	case report.OpAdmit:
		return c.Admit(ctx, Admission{
			Node: cmd.Node, Address: cmd.Name, Invitation: cmd.Invitation, Replace: cmd.Replace,
			Controller: cmd.Controller, DryRun: cmd.DryRun,
		})
	case report.OpProvision:
		return 0, c.Provision(ctx, Provision{cmd.Access, cmd.Revoke})
	case report.OpMirror:
		var change MirrorChange
		if err := json.Unmarshal(payload, &change); err != nil {
			return nil, reject(kerr.InvalidRequest, "The change is malformed: %v", err)
		}
		return c.ChangeMirror(ctx, change)
	case report.OpBucket:
		var change BucketChange
		if err := json.Unmarshal(payload, &change); err != nil {
			return nil, reject(kerr.InvalidRequest, "The change is malformed: %v", err)
		}
		return nil, c.ChangeBucket(ctx, change)
	}
	return nil, reject(kerr.UnsupportedVersion,
		"The controller has no command %.50q: upgrade it.", cmd.Op)
}
