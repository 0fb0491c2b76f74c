package adminapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
)

// AlterUserScramCredentials (51), version 0.
//
// Behavior
//   - Sets and deletes SCRAM-SHA-256 and SCRAM-SHA-512 credentials with 4096 to 16384 iterations.
//     The client sends a salted password. The stored keys can verify a login but not perform one.
//   - Each user succeeds or fails separately. More than one change for a user is
//     DUPLICATE_RESOURCE.
//   - The response lists deletions, then upsertions, then failures sorted by user. Kafka uses hash
//     order.
//
// Where we differ: an empty salted password is UNACCEPTABLE_CREDENTIAL. Kafka returns
// UNKNOWN_SERVER_ERROR.

func (h *Handler) AlterUserSCRAMCredentials(
	r *network.Request, req *kmsg.AlterUserSCRAMCredentialsRequest,
) network.Pending {
	return forward(h, r, h.Controller.AlterScramCredentials, req)
}
