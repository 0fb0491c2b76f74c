package quorum

import (
	"errors"
	"fmt"
	"net"

	"oncelog/config"
	"oncelog/protocol"
)

// A Single is a node that runs without a [Member].
type Single struct {
	NodeID    int32
	ClusterID string
	Voters    []config.Voter
	Dynamic   bool
	// Grow arranges a restart as a Member with Options.Grown, or returns why that is impossible.
	Grow func() error
}

// ErrOutgrown is the error of a single node that a running cluster calls as one of its members.
var ErrOutgrown = errors.New("this directory is a backup from before the node became a cluster")

// Accept is like [Member.Accept]. A node that could join is told to call again, after Grow. The
// error is the reason for any other refusal. After ErrOutgrown, the node must stop.
func (s Single) Accept(conn net.Conn, denied error) error {
	h, err := readHello(conn)
	if err != nil {
		return nil
	}
	directory := protocol.NewUUID()
	own := status{
		identity:  identity{s.NodeID, directory, voterIDs(s.Voters), directory},
		ClusterID: s.ClusterID, Leader: s.NodeID, Level: Level, Dynamic: s.Dynamic,
	}
	own.Refusal, _ = own.refusalOf(&h, Node{}, new(status))
	switch {
	case denied != nil:
		own = denial(denied)
	case h.To == s.NodeID && h.From.NodeID != s.NodeID && h.From.ClusterID == s.ClusterID &&
		len(h.From.Members) > 0:
		err = fmt.Errorf("%w, whose node %d is running: replace node %d with empty directories, "+
			"or stop all other nodes to go back to the backup", ErrOutgrown, h.From.NodeID, h.To)
		own.Refusal = fmt.Sprintf("node %d runs on a single node's backup", h.To)
		own.Retry = true
		conn.Write(appendMessage(nil, own))
		return err
	case own.Refusal != "":
	case h.From.listed() && len(h.From.Voters) > 1 || h.From.Level < Level:
		own.Refusal = fmt.Sprintf("node %d lists the single node %d in its "+
			`controller.quorum.voters: see "Grow a single node" in cluster-settings.md`,
			h.From.NodeID, s.NodeID)
		own.Retry = true // The other node may be about to restart with such a list too.
	default:
		err = s.Grow()
		if err == nil {
			own.Refusal = fmt.Sprintf("node %d restarts as a cluster", s.NodeID)
			own.Retry = true
			conn.Write(appendMessage(nil, own))
			return nil
		}
		own.Refusal = fmt.Sprintf("node %d cannot become a cluster: %v", s.NodeID, err)
	}
	conn.Write(appendMessage(nil, own))
	return refusal(own.Refusal)
}
