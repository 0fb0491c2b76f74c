package handler

import (
	"context"
	"time"

	"oncelog/internal/sleep"
	"oncelog/membership"
	"oncelog/network"
)

// SenderOf returns the client of r for a request that is forwarded to the active controller.
func SenderOf(r *network.Request) membership.Client {
	s := r.Session
	if s.InProcess() {
		return membership.Client{}
	}
	return membership.Client{
		ID: r.Header.ClientID, Principal: s.Principal, Mechanism: s.Mechanism,
		DelegationToken: s.DelegationToken, IP: s.IP,
	}
}

// AwaitSuccessor pauses between two attempts to reach the successor of the active controller. It
// returns false if ctx is done.
func AwaitSuccessor(ctx context.Context) bool { return sleep.For(ctx, 20*time.Millisecond) }
