// Package peer connects a node to the listeners of other nodes, with the TLS and SASL that those
// listeners require.
//
// A [Pool] gives each concurrent request a connection of its own. A node answers the requests of
// one connection in order, so on a shared one a request that waits would delay all others.
//
// Both types are safe for concurrent use. Pool.mu is a leaf and is never held across a call to the
// network.
package peer
