package server

import (
	"cmp"
	"context"
	"net/netip"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/membership"
	"oncelog/server/internal/adminapi"
)

// A User sends requests to the nodes of a cluster in the name of a principal. It is a
// survey.Cluster. Each node authorizes, meters and audits them like those of a client on its first
// listener.
type User struct {
	relay  *adminapi.Relay
	client membership.Client
}

// As returns the cluster as a principal, such as "User:alice", sees it from an address. The caller
// has authenticated the principal. An empty one is User:ANONYMOUS.
func (s *Server) As(principal string, from netip.Addr) User {
	return User{s.handlers.voter.Relay, membership.Client{
		ID: "oncelog-console", Principal: cmp.Or(principal, "User:ANONYMOUS"), IP: from,
	}}
}

// Request sends req, at the version set in it, to a node. A negative node is this one. The request
// is not modified, and the response shares no memory with the broker.
func (u User) Request(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
	return u.relay.Request(ctx, u.client, node, req)
}
