package adminapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// ElectLeaders (43), versions 0 to 2.
//
// Behavior
//   - A partition gets ELECTION_NOT_NEEDED if its first replica leads or, in an unclean election,
//     if any replica does. Without a candidate it gets PREFERRED_LEADER_NOT_AVAILABLE, or
//     ELIGIBLE_LEADERS_NOT_AVAILABLE in an unclean election.
//   - A null topic list selects all partitions. The response then lists every topic, but omits
//     partitions that need no election.
//   - A timeout of 0 or less is REQUEST_TIMED_OUT, and an unknown election type INVALID_REQUEST.
//     Both are set for each partition, and from v1 at the top level.
//
// Version notes: v1 adds unclean elections (KIP-460), and v2 is flexible.

func (h *Handler) ElectLeaders(r *network.Request, req *kmsg.ElectLeadersRequest) network.Pending {
	return forward(h, r, h.Controller.ElectLeaders, req)
}
