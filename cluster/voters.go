package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster/quorum"
	"oncelog/protocol"
)

// AddVoter handles an AddRaftVoter request.
func (c *Controller) AddVoter(
	ctx context.Context, req *kmsg.AddRaftVoterRequest,
) *kmsg.AddRaftVoterResponse {
	key := voterKey{req.VoterID, req.VoterDirectoryID}
	name := c.options.Config.ControllerEndpoint().Name
	named := func(l kmsg.AddRaftVoterRequestListener) bool {
		return strings.EqualFold(l.Name, name)
	}
	err := c.checkVoterRequest("Add", req.ClusterID, key)
	if err == nil && !slices.ContainsFunc(req.Listeners, named) {
		err = reject(kerr.InvalidRequest, "Add voter request didn't include the endpoint for the "+
			"default listener ListenerName(%s)", name)
	} else if err == nil {
		err = c.explainRefusal("adding", key, c.voting.addVoter(ctx, key))
	}
	resp := req.ResponseKind().(*kmsg.AddRaftVoterResponse)
	resp.ErrorCode, resp.ErrorMessage = codeAndMessage(err)
	return resp
}

// RemoveVoter handles a RemoveRaftVoter request. If it names the active controller, that hands over
// and returns NOT_LEADER_OR_FOLLOWER.
func (c *Controller) RemoveVoter(
	ctx context.Context, req *kmsg.RemoveRaftVoterRequest,
) *kmsg.RemoveRaftVoterResponse {
	key := voterKey{req.VoterID, req.VoterDirectoryID}
	// A voter that has not run since the quorum became dynamic has no directory id.
	if key.directory.IsZero() && c.Image().dynamic() && slices.ContainsFunc(c.voting.nodes(),
		func(n quorum.Node) bool { return n.ID == key.id && n.DirectoryID.IsZero() }) {
		key.directory = protocol.NewUUID()
	}
	err := c.checkVoterRequest("Remove", req.ClusterID, key)
	if err == nil {
		err = c.explainRefusal("removing", key, c.voting.removeVoter(ctx, key))
	}
	resp := req.ResponseKind().(*kmsg.RemoveRaftVoterResponse)
	resp.ErrorCode, resp.ErrorMessage = codeAndMessage(err)
	return resp
}

// A voterKey names a voter as Kafka's requests do.
type voterKey struct {
	id        int32
	directory protocol.UUID
}

func (k voterKey) String() string {
	return fmt.Sprintf("ReplicaKey(id=%d, directoryId=%s)", k.id, k.directory)
}

var errNotLeader = reject(kerr.NotLeaderForPartition, "This node is not the active controller.")

func (c *Controller) checkVoterRequest(verb string, clusterID *string, key voterKey) error {
	switch own := c.Image().ClusterID; {
	case !c.Active():
		return errNotLeader
	case clusterID != nil && *clusterID != own:
		return reject(kerr.InconsistentClusterID,
			`The given id "%s" doesn't match the cluster id "%s"`, *clusterID, own)
	case key.id < 0 || key.directory.IsZero():
		return reject(kerr.InvalidRequest, "%s voter request didn't include a valid voter", verb)
	}
	return nil
}

// explainRefusal returns Kafka's error for one of package quorum.
func (c *Controller) explainRefusal(change string, key voterKey, err error) error {
	var voters []string
	for _, n := range c.voting.nodes() {
		if n.Voter {
			voters = append(voters, voterKey{n.ID, n.DirectoryID}.String())
		}
	}
	set := "[" + strings.Join(voters, ", ") + "]"
	switch {
	case err == nil, errors.As(err, new(*rejection)):
		return err
	case errors.Is(err, quorum.ErrStatic):
		return reject(kerr.UnsupportedVersion,
			"Cluster doesn't support %s voter because the kraft.version feature is 0", change)
	case errors.Is(err, quorum.ErrIsVoter):
		return reject(kerr.DuplicateVoter,
			"The voter id for %s is already part of the set of voters %s.", key.String(), set)
	case errors.Is(err, quorum.ErrNoVoter):
		return reject(kerr.VoterNotFound,
			"Cannot remove voter %s from the set of voters %s", key.String(), set)
	case errors.Is(err, quorum.ErrUnreachable):
		return reject(kerr.RequestTimedOut, "Aborted add voter operation for %s since no node "+
			"with that id and a controller listener is connected", key.String())
	case errors.Is(err, quorum.ErrLagging):
		return reject(kerr.RequestTimedOut,
			"Aborted add voter operation for %s since it is lagging behind", key.String())
	case errors.Is(err, quorum.ErrNotRemovable):
		return reject(kerr.InvalidRequest, "%s", err.Error())
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, kerr.RequestTimedOut):
		return reject(kerr.RequestTimedOut,
			"Request timed out waiting for leader to handle previous voter change request")
	}
	return errNotLeader
}

// UnregisterController handles an UnregisterController request. A controller is registered while it
// is in raft's configuration, so only one that is neither running nor a voter is removed.
func (c *Controller) UnregisterController(
	ctx context.Context, req *kmsg.UnregisterControllerRequest,
) *kmsg.UnregisterControllerResponse {
	id := req.ControllerID
	nodes := c.voting.nodes()
	i := slices.IndexFunc(nodes, func(n quorum.Node) bool { return n.ID == id && n.Address != "" })
	err := c.Confirm(ctx)
	switch {
	case err != nil:
	case id == c.options.NodeID:
		err = reject(kerr.InvalidRequest, "Controller cannot unregister itself while it is active.")
	case i < 0:
		err = reject(kerr.ControllerIDNotRegistered,
			"Controller ID %d is not currently registered.", id)
	case !nodes[i].Voter:
		_, err = c.member.Forget(id)
		if errors.Is(err, quorum.ErrNotRemovable) {
			err = nil
		}
		err = storageError(err)
		if err == nil {
			err = c.withdrawForgotten(ctx, id)
		}
	}
	resp := req.ResponseKind().(*kmsg.UnregisterControllerResponse)
	resp.ErrorMessage = new("")
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = codeAndMessage(err)
	}
	return resp
}

// dynamic reports whether the voters change by request (KIP-853).
func (im *Image) dynamic() bool { return im.features[KRaftVersion] > 0 }

// prepareChange implements quorum.Options.Prepare.
func (c *Controller) prepareChange(ctx context.Context, dynamic bool) error {
	if im := c.Image(); im.level >= quorum.Level && (im.dynamic() || !dynamic) {
		return nil
	}
	return c.proposeOrReject(ctx, func(d *decider) ([]record, error) {
		return d.allowChanges(dynamic)
	})
}

// allowChanges returns the records that must precede a change of the members, or of the voters if
// dynamic is set.
func (d *decider) allowChanges(dynamic bool) ([]record, error) {
	records, err := d.requireLevel()
	if err == nil && dynamic && !d.im.dynamic() {
		records = append(records, featureRecord{KRaftVersion, 1})
	}
	return records, err
}
