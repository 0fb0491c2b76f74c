package adminapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// AddRaftVoter (80), versions 0 and 1.
//
// Behavior
//   - Makes a voter of an observer that has a controller listener and has caught up (KIP-853).
//     Another node, or another directory ID, gets REQUEST_TIMED_OUT.
//   - A static quorum answers UNSUPPORTED_VERSION, and a voter's ID DUPLICATE_VOTER.
//
// Where we differ: the voter's address is the one that it advertises itself, not the request's.
// The response always waits for the commit.
//
// Version notes: v1 adds AckWhenCommitted.

func (h *Handler) AddRaftVoter(r *network.Request, req *kmsg.AddRaftVoterRequest) network.Pending {
	never := func(*kmsg.AddRaftVoterResponse) bool { return false }
	return network.Respond(changeMetadata(h.Controller, r, adminTimeout(req.TimeoutMillis),
		h.Controller.AddVoter, req, never))
}
