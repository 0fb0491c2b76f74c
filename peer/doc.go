// Package peer connects a node to the listeners of other nodes, with the TLS and SASL that those
// listeners require.
//
// A [Pool] gives each concurrent request a connection of its own. A node answers the requests of
// one connection in order, so on a shared one a request that waits would delay all others.
//
// A name may lead to another node for a while, and a connection would outlast that. So a connection
// to a given node begins with a check of who has answered.
//
// Both types are safe for concurrent use. Pool.mu is a leaf and is never held across a call to the
// network.
package peer
