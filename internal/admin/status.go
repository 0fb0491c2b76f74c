package admin

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
	"oncelog/protocol"
	"oncelog/survey"
	"oncelog/survey/health"
)

// Status examines the cluster; see health.Examine.
func (a Admin) Status(ctx context.Context) (*health.Status, error) {
	c := a.client.NewNegotiatingCluster()
	defer c.Close()
	return health.Examine(ctx, c)
}

// Replace removes the registration of a stopped node, so that a node with an empty disk can take
// its id. It reports whether the node was still registered. Unless forced, it refuses if the node
// may have the only complete copy of a partition. In a dynamic quorum the node is removed from the
// voters.
func (a Admin) Replace(ctx context.Context, id int32, o health.ReplaceOptions) (bool, error) {
	status, err := a.Status(ctx)
	if err == nil {
		err = status.CheckReplace(id, o)
	}
	if err == nil {
		err = a.removeVoter(ctx, id)
	}
	if err != nil {
		return false, err
	}
	req := &kmsg.UnregisterBrokerRequest{BrokerID: id}
	if o.Force {
		protocol.PutForced(req)
	}
	resp, err := req.RequestWith(ctx, a.client)
	if err != nil || resp.ErrorCode == kerr.BrokerIDNotRegistered.Code {
		return false, err
	}
	if resp.ErrorCode == kerr.ClusterAuthorizationFailed.Code {
		return false,
			kclient.Coded("the user needs the right to alter the cluster",
				kerr.ClusterAuthorizationFailed)
	}
	return resp.ErrorCode == 0, kclient.CodeError(resp.ErrorCode, resp.ErrorMessage)
}

// removeVoter does nothing in a static quorum, where UnregisterBroker frees the voter's ID.
func (a Admin) removeVoter(ctx context.Context, id int32) error {
	ctx, cancel := context.WithTimeout(ctx, kclient.ChangeTimeout)
	defer cancel()
	q, err := survey.DescribeQuorum(ctx, a.cluster)
	if err == nil && q.Dynamic() {
		_, err = survey.RemoveVoter(ctx, a.cluster, id)
	}
	return err
}
