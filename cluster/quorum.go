package cluster

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster/quorum"
)

// Quorum describes the state of the metadata quorum. Offsets are raft indexes.
type Quorum struct {
	LeaderID      int32 // -1 if none is known
	LeaderEpoch   int32 // raft's term
	HighWatermark int64 // entries below this index are committed
	End           int64 // log end offset on this node
	Voters        []int32
}

// Quorum returns this node's view of the quorum.
func (c *Controller) Quorum() Quorum {
	q := Quorum{
		LeaderID:      c.Image().ControllerID,
		LeaderEpoch:   int32(c.raft.CurrentTerm()),
		HighWatermark: int64(c.raft.CommitIndex()) + 1,
		End:           int64(c.raft.LastIndex()) + 1,
		Voters:        []int32{c.options.NodeID},
	}
	if c.member != nil {
		q.Voters = c.member.Voters()
	}
	return q
}

// Active reports whether this node is the active controller, as far as it knows.
func (c *Controller) Active() bool { return c.Image().ControllerID == c.options.NodeID }

// Confirm returns nil if this node's image holds every change that was acknowledged before the
// call. Only the active controller can know that; other nodes return NOT_CONTROLLER.
func (c *Controller) Confirm(ctx context.Context) error {
	if c.member == nil {
		return nil
	}
	term, err := proposeResult(ctx, c, func(*decider) (uint64, []record) {
		return c.sessions.term, nil
	})
	if err == nil && c.member.Confirm(ctx, term) != nil {
		err = kerr.NotController
	}
	return err
}

// forgetVoter frees the id of a dead node for one with another disk. It reports whether the id was
// taken.
func (c *Controller) forgetVoter(ctx context.Context, id int32) (wasVoter bool, err error) {
	if err := c.Confirm(ctx); c.member == nil || err != nil {
		return false, err
	}
	if b := c.Image().Broker(id); b != nil && !b.Fenced {
		// If it were fenced before the next step, the broker would be removed but not the voter.
		return false, errRunning(id)
	}
	wasVoter, err = c.member.Forget(id)
	if errors.Is(err, quorum.ErrNotRemovable) {
		return false, reject(kerr.InvalidRequest, "%s", err.Error())
	}
	return wasVoter, storageError(err)
}
