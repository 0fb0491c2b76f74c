package cluster

import (
	"context"

	"oncelog/cluster/quorum"
)

// Quorum describes the state of the metadata quorum. Offsets are raft indexes.
type Quorum struct {
	LeaderID      int32 // -1 if none is known
	LeaderEpoch   int32 // raft's term
	HighWatermark int64 // entries below this index are committed
	End           int64 // log end offset on this node
	Voters        []int32
	Nodes         []quorum.Node // the voters and the observers
}

// Quorum returns this node's view of the quorum.
func (c *Controller) Quorum() Quorum {
	return Quorum{
		LeaderID:      c.Image().ControllerID,
		LeaderEpoch:   int32(c.raft.CurrentTerm()),
		HighWatermark: int64(c.raft.CommitIndex()) + 1,
		End:           int64(c.raft.LastIndex()) + 1,
		Voters:        c.voting.voters(),
		Nodes:         c.voting.nodes(),
	}
}

// Active reports whether this node is the active controller, according to its image.
func (c *Controller) Active() bool { return c.Image().ControllerID == c.options.NodeID }

// Confirm returns nil if this node's image holds every change that was acknowledged before the
// call. Only the active controller can confirm that; other nodes return NOT_CONTROLLER.
func (c *Controller) Confirm(ctx context.Context) error { return c.voting.confirm(ctx) }
